//! Runs openraft's storage conformance suite against our log, snapshots and applier.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::api::{AnyReply, DiskState, ReplicatedStateMachine, StateMachineError};
use crate::apply::Applier;
use crate::config::StoreKey;
use crate::log::{DiskEngine, LogStore};
use crate::snapshots::Snapshots;
use crate::types::Types;

/// A state machine without state. The suite checks only the storage around it.
pub struct EmptyStateMachine;

impl ReplicatedStateMachine for EmptyStateMachine {
    fn apply(&mut self, _: u64, _: &[u8]) -> Result<AnyReply, StateMachineError> {
        Ok(Box::new(()))
    }
    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        Box::new(Vec::new)
    }
    fn restore(&mut self, _: u64, _: &[u8]) -> Result<(), StateMachineError> {
        Ok(())
    }
}

struct StoreFactory;

impl StoreBuilder<Types, LogStore, Applier, TempDir> for StoreFactory {
    async fn build(&self) -> Result<(TempDir, LogStore, Applier), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let key = StoreKey::new([3; 32]);
        let engine = DiskEngine::on_sled(&dir.path().join("log")).unwrap();
        let log = LogStore::open(Box::new(engine), &dir.path().join("mark"), &key, 1).unwrap();
        let snapshots = Snapshots::open(
            dir.path().join("snapshots"),
            &key,
            crate::config::SnapshotSettings::default().fixed(),
        )
        .unwrap();
        let (progress, _) = watch::channel(0);
        let (_, disk) = watch::channel(DiskState::default());
        Ok((dir, log, Applier::new(Box::new(EmptyStateMachine), Arc::new(snapshots), progress, disk)))
    }
}

// openraft's suite creates members with default values. No other code may do that.
impl Default for crate::Member {
    fn default() -> Self {
        Self { node: String::new(), addr: ([127, 0, 0, 1], 1).into() }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openraft_storage_suite_passes() {
    Suite::test_all(StoreFactory).await.unwrap();
}
