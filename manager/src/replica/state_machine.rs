//! Connects Raft to the replicated state: decodes entries and snapshots, and applies them.

use crate::replica::{SavedEvents, StateReplica};
use std::sync::Arc;
use swarm_codec::{CodecError, Encoded};
use swarm_raft::{AnyReply, ReplicatedStateMachine, StateMachineError};
use swarm_state::{Entry, Snapshot, State};

/// Raft's side of [`StateReplica`].
pub struct StateMachine {
    pub replica: Arc<StateReplica>,
    /// The highest feature level that this manager can read.
    pub features: u32,
    pub events: Option<SavedEvents>,
}

impl ReplicatedStateMachine for StateMachine {
    /// Returns a [`swarm_state::Reply`].
    fn apply(&mut self, index: u64, entry: &[u8]) -> Result<AnyReply, StateMachineError> {
        let entry = Entry::decode(entry).map_err(|e| stop(index, &e))?;
        self.check_level(index, entry.command.level())?;
        let reply = self.replica.apply(index, &entry);
        self.check_cluster_level(index)?;
        Ok(Box::new(reply))
    }

    #[expect(clippy::expect_used, reason = "half a snapshot must never reach the disk")]
    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let snapshot = self.replica.read(State::snapshot);
        let revision = self.replica.read(State::revision);
        // The file of events is not encrypted.
        let is_locked =
            self.replica.read(|state| state.cluster().is_some_and(|all| all.unlock_key.is_some()));
        let history = (!is_locked).then(|| self.replica.event_feed().history());
        let events = self.events.clone();
        Box::new(move || {
            events.inspect(|events| events.save(revision, history.as_ref()));
            // The state holds only types that can be encoded.
            snapshot.encode().expect("the state's own tables can be encoded")
        })
    }

    fn restore(&mut self, index: u64, bytes: &[u8]) -> Result<(), StateMachineError> {
        let snapshot = Snapshot::decode(bytes).map_err(|e| stop(index, &e))?;
        let state = State::from_snapshot(snapshot).map_err(|e| stop_because(index, &e.to_string()))?;
        let history = self.events.as_ref().and_then(|events| events.load(state.revision()));
        self.replica.replace(state);
        if let Some(history) = history {
            self.replica.event_feed().set_history(history);
        }
        self.check_cluster_level(index)
    }
}

impl StateMachine {
    /// Stops this manager if the cluster's feature level is now above its own: later entries may use commands
    /// it cannot read.
    fn check_cluster_level(&self, index: u64) -> Result<(), StateMachineError> {
        let level = self.replica.read(State::feature_level);
        self.check_level(index, level)
    }

    fn check_level(&self, index: u64, level: u32) -> Result<(), StateMachineError> {
        let features = self.features;
        if level <= features {
            return Ok(());
        }
        Err(stop_because(
            index,
            &format!("it requires feature level {level}, but this swarmd supports {features}"),
        ))
    }
}

fn stop(index: u64, error: &CodecError) -> StateMachineError {
    stop_because(index, &error.to_string())
}

/// Raft must stop here. Skipping an entry would give this manager another state than the others have.
fn stop_because(index: u64, reason: &str) -> StateMachineError {
    StateMachineError(format!(
        "this manager cannot apply entry {index} and is stopping: {reason}; a newer swarmd may have written the entry, so upgrade this one"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{FEATURE_LEVEL, FIRST_RELEASED_LEVEL, SERVICES_LEVEL};
    use swarm_state::Command;

    fn machine() -> StateMachine {
        StateMachine { replica: Arc::default(), features: FEATURE_LEVEL, events: None }
    }

    fn entry(command: &str) -> Vec<u8> {
        let entry = Entry { request: None, now_ms: 1, command: Command::NoOp };
        let mut text = serde_json::to_value(&entry).unwrap();
        text["command"] = command.into();
        rmp_serde::to_vec_named(&text).unwrap()
    }

    #[test]
    fn entry_that_cannot_be_read_stops_the_manager() {
        let mut machine = machine();
        for bytes in [b"garbage".to_vec(), Vec::new(), entry("DropEverything")] {
            let error = machine.apply(1, &bytes).unwrap_err().to_string();
            assert!(error.contains("cannot apply entry 1") && error.contains("upgrade"), "{error}");
        }
        assert_eq!(machine.replica.read(State::revision), 0);
    }

    #[test]
    fn unknown_field_of_a_newer_release_is_ignored() {
        let mut value =
            serde_json::to_value(Entry { request: None, now_ms: 1, command: Command::NoOp }).unwrap();
        value["invented_later"] = 7.into();
        let mut machine = machine();
        machine.apply(1, &rmp_serde::to_vec_named(&value).unwrap()).unwrap();
        assert_eq!(machine.replica.read(State::revision), 1);
    }

    #[test]
    fn snapshot_restores_the_state_and_garbage_is_rejected() {
        let mut machine = machine();
        machine.apply(5, &entry("NoOp")).unwrap();
        let bytes = machine.snapshot()();
        let mut other = self::machine();
        assert!(other.restore(5, &bytes[..bytes.len() / 2]).is_err());
        other.restore(5, &bytes).unwrap();
        assert!(other.replica.read(State::clone) == machine.replica.read(State::clone));
    }

    /// The machine with the lower level stands for an older release, which could not even decode the entry.
    #[test]
    fn entry_above_the_feature_level_stops_the_manager() {
        let mut old = StateMachine { features: FIRST_RELEASED_LEVEL, ..machine() };
        let command = Command::StopTasks(Vec::new());
        let bytes = Entry { request: None, now_ms: 1, command }.encode().unwrap();
        let error = old.apply(1, &bytes).unwrap_err().to_string();
        assert!(
            error.contains(&format!("feature level {SERVICES_LEVEL}")) && error.contains("upgrade"),
            "{error}"
        );
        assert_eq!(old.replica.read(State::revision), 0);

        let state = crate::testing::with_managers(&[1]);
        let bytes = state.snapshot().encode().unwrap();
        let error = old.restore(9, &bytes).unwrap_err().to_string();
        assert!(error.contains(&format!("feature level {FEATURE_LEVEL}")), "{error}");
        machine().restore(9, &bytes).unwrap();
    }
}
