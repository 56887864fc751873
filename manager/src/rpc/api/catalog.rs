//! Serves the catalog: the lists behind a node's read-only Docker API socket.
//!
//! The manager redacts them, so the node never gets more than its containers may see.

use super::{network, node, service_list, task_list};
use crate::access::Authorized;
use crate::rpc::{ManagerContext, calling_node};
use swarm_deployer::SocketView;
use swarm_model::{NetworkId, NodeId, Revision, ServiceId, TaskId};
use swarm_proto::v1::read_catalog_request::List;
use swarm_proto::{required, v1};
use swarm_services::{document_without_labels, is_stack_label, template_without_labels};
use swarm_state::State;
use tonic::Status;

pub async fn read(
    ctx: &ManagerContext,
    permit: Authorized<v1::ReadCatalogRequest>,
) -> Result<v1::ReadCatalogResponse, Status> {
    let caller = calling_node(&permit)?;
    // A proxy keeps its routes after an error, but would replace them with those of a stale list.
    ctx.linearizer.barrier().await?;
    let (permit, request) = permit.split();
    let client: Option<TaskId> = request.task.parse().ok();
    ctx.replica.read(|state| socket_view(state, caller, client).map(drop))?;
    let mut response = v1::ReadCatalogResponse::default();
    match required("list", request.list)? {
        List::Services(request) => {
            response.services = Some(service_list::list(ctx, &permit.map(|()| request))?)
        }
        List::Tasks(request) => response.tasks = Some(task_list::list(ctx, &permit.map(|()| request))?),
        List::Nodes(reference) => response.nodes = node::list_records(ctx, reference.parse().ok()).await,
        List::Networks(_) => response.networks = network::list(ctx, permit.scope()).networks,
    }
    // This view is newer than the list, so it knows the deployer of every listed object.
    let listed = &mut response;
    let hidden = ctx.replica.read(move |state| {
        socket_view(state, caller, client).map(move |view| Hidden::select(listed, &view))
    })?;
    hidden.remove_labels();
    Ok(response)
}

fn socket_view(state: &State, node: NodeId, client: Option<TaskId>) -> Result<SocketView<'_>, Status> {
    SocketView::new(state, node, client)
        .ok_or_else(|| Status::permission_denied("no task on this node has the label swarm.socket=read"))
}

/// The parts of a response that lose their labels.
struct Hidden<'r> {
    services: Vec<&'r mut v1::Service>,
    templates: Vec<&'r mut v1::TaskTemplate>,
    networks: Vec<&'r mut v1::Network>,
}

impl<'r> Hidden<'r> {
    fn select(response: &'r mut v1::ReadCatalogResponse, view: &SocketView<'_>) -> Self {
        let shows_service = |id: &str, version: Revision| {
            id.parse::<ServiceId>().is_ok_and(|id| view.shows_service_labels(&id, version))
        };
        let shows_network = |id: &str| id.parse::<NetworkId>().is_ok_and(|id| view.shows_network_labels(&id));
        let services = response.services.iter_mut().flat_map(|list| &mut list.services);
        let templates = response.tasks.iter_mut().flat_map(|list| &mut list.templates);
        Self {
            services: services.filter(|service| !shows_service(&service.id, service.version)).collect(),
            templates: templates
                .filter(|template| !shows_service(&template.service, template.version))
                .collect(),
            networks: response.networks.iter_mut().filter(|network| !shows_network(&network.id)).collect(),
        }
    }

    /// Parses documents, so the caller must not hold the lock on the state. The catalog has no previous specs.
    fn remove_labels(self) {
        for service in self.services {
            service.document = document_without_labels(&service.document);
        }
        for template in self.templates {
            template.document = template_without_labels(&template.document);
        }
        for spec in self.networks.into_iter().filter_map(|network| network.spec.as_mut()) {
            spec.labels.retain(|name, _| is_stack_label(name));
        }
    }
}
