//! Reports the progress of a node's drain.

use crate::replica::step_jobs::step_owner;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::collections::BTreeSet;
use swarm_model::{Node, Purpose, ServiceId};
use swarm_os::now_ms;
use swarm_planner::{DrainPhase, DrainSlot, drain_status, must_stay_worker, removal_losses};
use swarm_proto::v1;
use swarm_state::State;
use tonic::Status;

pub fn get(ctx: &ManagerContext, request: &v1::GetDrainRequest) -> Result<v1::GetDrainResponse, Status> {
    let followed: Option<BTreeSet<(ServiceId, u32)>> =
        request.followed.iter().map(|slot| Some((slot.service.parse().ok()?, slot.slot))).collect();
    let followed =
        followed.ok_or_else(|| Status::invalid_argument("a followed slot has an invalid service ID"))?;
    ctx.replica.read(|state| {
        let node = state.resolve_node(&request.node, Purpose::Change).map_err(|e| refusal(&e))?;
        let mut slots = drain_status(state, node, &followed, now_ms());
        // A step concerns the drain only while it runs on the node.
        slots.retain(|slot| slot.is_on_node || step_owner(state, &slot.service).is_none());
        Ok(v1::GetDrainResponse {
            node: node.id.to_string(),
            hostname: node.hostname.clone(),
            is_drained: node.is_drained(),
            removal: request.checks_removal.then(|| check_removal(state, node)),
            slots: slots.into_iter().map(to_message).collect(),
        })
    })
}

fn check_removal(state: &State, node: &Node) -> v1::RemovalCheck {
    v1::RemovalCheck {
        losses: Vec::from_iter(removal_losses(state, node)),
        must_stay_worker: must_stay_worker(state, node),
    }
}

fn to_message(slot: DrainSlot) -> v1::DrainSlot {
    let phase = match slot.phase {
        DrainPhase::Moving => v1::DrainPhase::Moving,
        DrainPhase::Done => v1::DrainPhase::Done,
        DrainPhase::Stuck => v1::DrainPhase::Stuck,
    };
    v1::DrainSlot {
        service: slot.service.to_string(),
        service_name: slot.service_name.to_string(),
        slot: slot.slot,
        phase: phase.into(),
        message: slot.message,
        is_on_node: slot.is_on_node,
        volumes: slot.volumes,
        leaves_volumes: slot.leaves_volumes,
        left_behind: slot.left_behind.iter().map(ToString::to_string).collect(),
    }
}
