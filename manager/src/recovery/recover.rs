//! Recovers a cluster from the Raft directory of a single stopped manager.

use super::single_manager::{
    ExistingState, PreparedRecovery, RecoverError, Successor, build_single_manager_raft, raft_config,
};
use crate::config::ManagerConfig;
use crate::replica::{StateMachine, member_file};
use std::sync::Arc;
use swarm_codec::Encoded;
use swarm_raft::{Export, export};
use swarm_state::{Snapshot, State};

/// Builds a Raft with only this manager from its existing directory. No Raft may be running there.
pub async fn recover(config: &ManagerConfig, survivor: &Successor) -> Result<PreparedRecovery, RecoverError> {
    let old = raft_config(config, member_file::load_or_make(&config.dir)?);
    let Export { index, term, state, .. } =
        export(old, StateMachine { replica: Arc::default(), features: config.features, events: None })
            .await?;
    let snapshot = Snapshot::decode(&state).map_err(|e| RecoverError::State(e.to_string()))?;
    let state = State::from_snapshot(snapshot).map_err(|e| RecoverError::State(e.to_string()))?;
    build_single_manager_raft(
        config,
        ExistingState { state, index, term, fork: Default::default() },
        survivor,
    )
    .await
}
