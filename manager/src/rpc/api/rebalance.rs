//! Starts the rebalance of a service.

use super::node;
use super::service::find;
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::{ManagerContext, request_id};
use swarm_model::Purpose;
use swarm_os::now_ms;
use swarm_planner::{TaskMove, Unmovable, moves_back, rebalance};
use swarm_proto::v1::{self, RebalanceObstacle};
use swarm_state::{Command, MoveTasks, State};
use tonic::Status;

/// The caller must have waited for current records.
pub async fn start(
    ctx: &ManagerContext,
    permit: Authorized<v1::RebalanceServiceRequest>,
    object: &AuditObject,
) -> Result<v1::RebalanceServiceResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let service = find(&*ctx.replica, permit.scope(), &params.reference)?;
    object.set(service.spec.name.as_str(), service.id.as_str());
    let back = match &params.slot_return {
        Some(_) if permit.scope().stack().is_some() => {
            return Err(Status::permission_denied("a deployer cannot choose the node of a task"));
        }
        Some(back) => Some((&back.slots, node::resolve(ctx, &back.node, Purpose::Change)?)),
        None => None,
    };
    let (mut response, mut moves) = (v1::RebalanceServiceResponse::default(), Vec::new());
    ctx.replica.read(|state| {
        match back.map_or_else(
            || rebalance(state, &service, now_ms()),
            |(slots, to)| moves_back(state, &service, slots, to, now_ms()),
        ) {
            Ok(chosen) => {
                response.moves = chosen.iter().map(|chosen| to_message(state, chosen)).collect();
                let new = chosen.iter().filter(|chosen| chosen.task.moves_to.is_none());
                moves.extend(new.map(|chosen| (chosen.task.id, chosen.to)));
            }
            Err(Unmovable::NotReplicated) => response.set_obstacle(RebalanceObstacle::NotReplicated),
            Err(Unmovable::LocalVolume) => response.set_obstacle(RebalanceObstacle::LocalVolume),
            Err(Unmovable::Linked) => response.set_obstacle(RebalanceObstacle::Linked),
            Err(Unmovable::Unsettled) => response.set_obstacle(RebalanceObstacle::Unsettled),
        }
    });
    if !params.dry_run && !moves.is_empty() {
        let command = MoveTasks { service: service.id, if_revision: service.revision, moves };
        ctx.proposer.propose(permit.map(|_| Command::MoveTasks(command)), request).await?;
    }
    Ok(response)
}

fn to_message(state: &State, &TaskMove { task, to }: &TaskMove<'_>) -> v1::TaskMove {
    v1::TaskMove {
        task: task.id.to_string(),
        slot: task.slot,
        from_hostname: state.hostname(task.node),
        to_hostname: state.hostname(to),
        to_node: to.to_string(),
        is_under_way: task.moves_to.is_some(),
    }
}
