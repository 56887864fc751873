//! What the daemon wants the standby to serve: sockets, and the names to answer with. `standby/keeper.rs` sends it there.

mod directory;
mod sockets;

pub(crate) use directory::SharedDirectory;
pub(crate) use sockets::{
    Descriptors, SandboxRole, ServedSockets, SocketRole, SocketTable, WatchedProcess, copies,
};

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{SandboxId, TaskId};
use swarm_netns::Process;
use swarm_overlay::dns::HostChange;
use tokio::sync::watch;

/// How long an operation waits for the standby. If that hangs, queries wait in their sockets for its replacement.
const DELIVERY_DEADLINE: Duration = Duration::from_secs(3);

pub(crate) struct Served {
    pub(crate) directory: Arc<SharedDirectory>,
    pub(crate) sockets: ServedSockets,
    /// Counts the calls of [`Self::delivered`].
    pub(crate) requested: watch::Sender<u64>,
    /// The last of those calls that the standby has caught up with; `None` while waiting for it would be in vain.
    pub(crate) confirmed: watch::Sender<Option<u64>>,
}

impl Served {
    pub(crate) fn new(directory: Arc<SharedDirectory>) -> Self {
        Self {
            directory,
            sockets: ServedSockets::default(),
            requested: watch::Sender::new(0),
            confirmed: watch::Sender::new(None),
        }
    }

    /// Waits until the standby has all earlier changes, including those of the routing mesh.
    pub(crate) async fn delivered(&self) {
        self.requested.send_modify(|count| *count += 1);
        let wanted = *self.requested.borrow();
        let mut confirmed = self.confirmed.subscribe();
        let caught_up = confirmed.wait_for(|count| count.is_none_or(|count| count >= wanted));
        let _ = tokio::time::timeout(DELIVERY_DEADLINE, caught_up).await;
    }

    /// The standby tells the leader if the process exits while the daemon is away. `None` means that there is one that cannot be watched.
    pub(crate) fn watch_process(&self, watched: WatchedProcess, process: Option<Process>) {
        let role = SocketRole::Process(watched);
        match process {
            Some(process) => self.sockets.put(role, [process.into()]),
            None => drop(self.sockets.close(|other| *other == role)),
        }
    }

    pub(crate) fn forget_tasks_except(&self, kept: &BTreeSet<TaskId>) {
        self.sockets.close(
            |role| matches!(role, SocketRole::Process(WatchedProcess::Task(id)) if !kept.contains(id)),
        );
    }

    pub(crate) fn forget_sandbox(&self, id: SandboxId) {
        self.sockets.close(|role| role.sandbox() == Some(id));
        self.directory.change_host(HostChange::DropSandbox(id));
    }

    pub(crate) fn sandboxes(&self) -> Vec<SandboxId> {
        let mut all: Vec<SandboxId> = self.directory.read().host().sandboxes().collect();
        all.extend(self.sockets.all().keys().filter_map(SocketRole::sandbox));
        all
    }
}
