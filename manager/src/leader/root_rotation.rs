//! Ends a rotation of the root CA.
//!
//! A rotation ends when every node has reported that it trusts the new root and uses a certificate that the new root
//! has signed. `core/state/src/apply/ca.rs` gives the reasons.

use crate::rpc::ManagerContext;
use swarm_state::{Command, State};

/// Removes the old root once every node has renewed.
pub async fn finish(ctx: &ManagerContext) {
    let Some(rotation) = ctx.replica.read(finished_rotation) else { return };
    match ctx.propose_own(Command::FinishRotation { rotation }).await {
        Ok(_) => tracing::info!("every node has a new certificate; the old root CA is no longer valid"),
        Err(e) => tracing::debug!(reason = %e, "could not finish the root CA rotation yet"),
    }
}

/// The rotation that can be ended, if there is one.
pub fn finished_rotation(state: &State) -> Option<u64> {
    let rotation = state.cluster()?.rotation.as_ref()?;
    state.not_renewed().next().is_none().then_some(rotation.number)
}
