//! Reports the progress of a node's drain, and forecasts its removal or reboot.

use super::state_copy::{StateCopy, limit_for};
use crate::access::Authorized;
use crate::replica::step_jobs::step_owner;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::collections::BTreeSet;
use swarm_identity::random;
use swarm_model::{Node, Purpose, ServiceId};
use swarm_os::now_ms;
use swarm_planner::{
    DrainPhase, DrainSlot, RebootFate, RebootTask, drain_status, must_stay_worker, reboot_tasks,
    removal_losses, work_before_reboot,
};
use swarm_proto::v1;
use swarm_state::State;
use tokio::task::spawn_blocking;
use tonic::Status;

pub async fn get(
    ctx: &ManagerContext,
    permit: &Authorized<v1::GetDrainRequest>,
) -> Result<v1::GetDrainResponse, Status> {
    let mut response = report(ctx, permit.request())?;
    if permit.request().checks_removal {
        let _running = limit_for(permit.scope()).acquire().await;
        let copy = StateCopy::new(ctx, permit.scope()).await?.state;
        let node = response.node.clone();
        let check = spawn_blocking(move || check_removal(&copy, &node)).await;
        response.removal = Some(check.map_err(|_| Status::internal("cannot forecast the removal"))??);
    }
    Ok(response)
}

fn report(ctx: &ManagerContext, request: &v1::GetDrainRequest) -> Result<v1::GetDrainResponse, Status> {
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
            is_drained: node.is_vacated(),
            reboot: request.checks_reboot.then(|| check_reboot(state, node)),
            removal: None,
            must_stay_worker: request.checks_promotion.then(|| must_stay_worker(state, node)),
            slots: slots.into_iter().map(to_message).collect(),
        })
    })
}

fn check_removal(state: &State, node: &str) -> Result<v1::RemovalCheck, Status> {
    let node = state.resolve_node(node, Purpose::Change).map_err(|e| refusal(&e))?;
    Ok(v1::RemovalCheck { losses: Vec::from_iter(removal_losses(state, node, now_ms(), &mut random::bytes)) })
}

fn check_reboot(state: &State, node: &Node) -> v1::RebootCheck {
    let tasks = reboot_tasks(state, node).into_iter().map(reboot_task).collect();
    v1::RebootCheck { tasks, awaited: work_before_reboot(state) }
}

fn reboot_task(task: RebootTask) -> v1::RebootTask {
    let fate = match task.fate {
        RebootFate::Stays => v1::RebootFate::Stays,
        RebootFate::Moves => v1::RebootFate::Moves,
        RebootFate::IsCovered => v1::RebootFate::IsCovered,
        RebootFate::Ends => v1::RebootFate::Ends,
    };
    v1::RebootTask {
        service: task.service.to_string(),
        service_name: task.service_name.to_string(),
        slot: task.slot,
        fate: fate.into(),
        reason: task.reason.to_owned(),
        stop_rank: task.stop_rank,
        is_running: task.is_running,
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
        stays_with_linked: slot.stays_with_linked,
        left_behind: slot.left_behind.iter().map(ToString::to_string).collect(),
    }
}
