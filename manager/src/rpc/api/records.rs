//! Converts a request to a command in the same way for the replicated state and for a copy of it.

use crate::replica::StateReplica;
use swarm_state::State;

pub trait Records {
    /// Keep `read` short: on the replicated state, it holds up writes.
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T;
}

impl Records for StateReplica {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        Self::read(self, read)
    }
}

impl Records for State {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(self)
    }
}
