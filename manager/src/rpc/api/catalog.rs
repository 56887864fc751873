//! Serves the catalog: the lists behind a node's read-only Docker API socket.
//!
//! The manager redacts them, so the node never gets more than its containers may see.

use super::{network, node, service_list, task_list};
use crate::access::Authorized;
use crate::rpc::{ManagerContext, calling_node};
use swarm_model::{NodeId, has_read_socket};
use swarm_proto::v1::read_catalog_request::List;
use swarm_proto::{required, v1};
use swarm_state::State;
use tonic::Status;

pub async fn read(
    ctx: &ManagerContext,
    permit: Authorized<v1::ReadCatalogRequest>,
) -> Result<v1::ReadCatalogResponse, Status> {
    let caller = calling_node(&permit)?;
    // A proxy keeps its routes after an error, but would replace them with those of a stale list.
    ctx.linearizer.barrier().await?;
    if !ctx.replica.read(|state| has_reader(state, caller)) {
        return Err(Status::permission_denied("no task on this node has the label swarm.socket=read"));
    }
    let (permit, request) = permit.split();
    let mut response = v1::ReadCatalogResponse::default();
    match required("list", request.list)? {
        List::Services(request) => {
            response.services = Some(service_list::list(ctx, &permit.map(|()| request))?)
        }
        List::Tasks(request) => response.tasks = Some(task_list::list(ctx, &permit.map(|()| request))?),
        List::Nodes(reference) => response.nodes = node::list_records(ctx, reference.parse().ok()).await,
        List::Networks(_) => response.networks = network::list(ctx, permit.scope()).networks,
    }
    Ok(response)
}

/// A task that is being replaced counts until it has exited, because it may still serve connections.
fn has_reader(state: &State, node: NodeId) -> bool {
    state
        .tasks_on(&node)
        .filter(|task| !task.status.state.is_final())
        .filter_map(|task| state.service(&task.service)?.spec_of(task.version))
        .any(|spec| has_read_socket(&spec.labels))
}
