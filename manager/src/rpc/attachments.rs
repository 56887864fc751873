//! Creates and releases the calling node's own endpoints. The node is the one in the certificate.

use crate::access::{ApiListener, Method};
use crate::rpc::api::catalog;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, calling_node, node_requests, request_id};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{
    Driver, EndpointId, NodeId, PublishedPort, Purpose, READINESS_LEVEL, RESTARTS_LEVEL, Readiness,
    check_new_name,
};
use swarm_proto::v1::attachments_server::Attachments;
use swarm_proto::v1::question::Kind;
use swarm_proto::{ConvertError, aliases, network_labels, optional, parse, parse_all, required, v1};
use swarm_state::{
    Command, CreateEndpoints, LabelEndpoint, NameEndpoint, NewEndpoint, Refusal, Reply, State,
};
use tonic::{Request, Response, Status};

const ID: &str = "an id: 25 characters of 0-9a-z";
const NAME: &str = "a name: 1 to 63 letters, digits, '-' or '_', beginning and ending with a letter or digit";

/// How long `offer_networks` waits for a change. The caller's own timeout is longer.
const MAX_NETWORKS_WAIT: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub struct AttachmentsService {
    pub ctx: Arc<ManagerContext>,
}

#[tonic::async_trait]
impl Attachments for AttachmentsService {
    async fn create_endpoints(
        &self,
        request: Request<v1::CreateEndpointsRequest>,
    ) -> Result<Response<v1::CreateEndpointsResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::CreateEndpoints, &request);
        let call = async {
            let permit =
                self.ctx.access.admit(ApiListener::Tls, Method::CreateEndpoints, request).await?.permit;
            let id = request_id(&permit.request().request_id)?;
            let node = calling_node(&permit)?;
            let has_former_address = |endpoint: &v1::NewEndpoint| endpoint.existed && !endpoint.ip.is_empty();
            // A new address may have to wait until the other nodes have registered the addresses that they use.
            if !permit.request().endpoints.iter().all(has_former_address) {
                self.ctx.address_hold.wait(&self.ctx).await;
            }
            let endpoints = self.resolve(&permit.request().endpoints).await?;
            let command = permit.map(|_| Command::CreateEndpoints(CreateEndpoints { node, endpoints }));
            match self.ctx.proposer.propose(command, id).await?.reply {
                Reply::Endpoints { endpoints, revision } => Ok(Response::new(v1::CreateEndpointsResponse {
                    endpoints: endpoints.iter().map(|endpoint| endpoint.as_ref().into()).collect(),
                    revision,
                })),
                other => Err(unexpected(&other)),
            }
        };
        audit_record.close(call).await
    }

    async fn release_endpoints(
        &self,
        request: Request<v1::ReleaseEndpointsRequest>,
    ) -> Result<Response<v1::ReleaseEndpointsResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::ReleaseEndpoints, &request);
        let call = async {
            let permit =
                self.ctx.access.admit(ApiListener::Tls, Method::ReleaseEndpoints, request).await?.permit;
            let id = request_id(&permit.request().request_id)?;
            let node = calling_node(&permit)?;
            let endpoints = parse_all("ids", &permit.request().ids, ID)?;
            let command = permit.map(|_| Command::ReleaseEndpoints { node, endpoints });
            match self.ctx.proposer.propose(command, id).await?.reply {
                Reply::Released { revision } => Ok(Response::new(v1::ReleaseEndpointsResponse { revision })),
                other => Err(unexpected(&other)),
            }
        };
        audit_record.close(call).await
    }

    async fn name_endpoint(
        &self,
        request: Request<v1::NameEndpointRequest>,
    ) -> Result<Response<v1::NameEndpointResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::NameEndpoint, &request);
        let call = async {
            let permit = self.ctx.access.admit(ApiListener::Tls, Method::NameEndpoint, request).await?.permit;
            let id = request_id(&permit.request().request_id)?;
            let rename = name_command(calling_node(&permit)?, permit.request())?;
            match self.ctx.proposer.propose(permit.map(|_| Command::NameEndpoint(rename)), id).await?.reply {
                Reply::Endpoints { revision, .. } => Ok(Response::new(v1::NameEndpointResponse { revision })),
                other => Err(unexpected(&other)),
            }
        };
        audit_record.close(call).await
    }

    async fn label_endpoint(
        &self,
        request: Request<v1::LabelEndpointRequest>,
    ) -> Result<Response<v1::LabelEndpointResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::LabelEndpoint, &request);
        let call = async {
            let permit =
                self.ctx.access.admit(ApiListener::Tls, Method::LabelEndpoint, request).await?.permit;
            let params = permit.request();
            let id = request_id(&params.request_id)?;
            let label = Box::new(LabelEndpoint {
                node: calling_node(&permit)?,
                endpoint: parse("id", &params.id, ID)?,
                labels: required("labels", params.labels.as_ref())?.try_into()?,
            });
            match self.ctx.proposer.propose(permit.map(|_| Command::LabelEndpoint(label)), id).await?.reply {
                Reply::Endpoints { revision, .. } => {
                    Ok(Response::new(v1::LabelEndpointResponse { revision }))
                }
                other => Err(unexpected(&other)),
            }
        };
        audit_record.close(call).await
    }

    async fn offer_networks(
        &self,
        request: Request<v1::OfferNetworksRequest>,
    ) -> Result<Response<v1::OfferNetworksResponse>, Status> {
        let permit = self.ctx.access.admit(ApiListener::Tls, Method::OfferNetworks, request).await?.permit;
        let seen = permit.request().seen;
        let mut newest = self.ctx.replica.watch_networks();
        let change = newest.wait_for(|revision| *revision > seen);
        let has_changed = matches!(tokio::time::timeout(MAX_NETWORKS_WAIT, change).await, Ok(Ok(_)));
        if !has_changed {
            return Ok(Response::new(v1::OfferNetworksResponse { revision: seen, ..Default::default() }));
        }
        Ok(Response::new(self.ctx.replica.read(offered_networks)))
    }

    async fn follow_packets(
        &self,
        request: Request<v1::FollowPacketsRequest>,
    ) -> Result<Response<v1::FollowPacketsResponse>, Status> {
        let permit = self.ctx.access.admit(ApiListener::Tls, Method::FollowPackets, request).await?.permit;
        let caller = calling_node(&permit)?;
        let (_, v1::FollowPacketsRequest { endpoint, question }) = permit.split();
        let question = required("question", question)?;
        if !matches!(question.kind, Some(Kind::WatchPackets(_) | Kind::ReportPackets(_))) {
            return Err(Status::permission_denied(
                "a node may send only packet trace requests to another node",
            ));
        }
        let endpoint: EndpointId = parse("endpoint", &endpoint, ID)?;
        let node = self.ctx.replica.read(|state| {
            check_trace_endpoints(state, caller, endpoint, &question)?;
            host_of_neighbour(state, caller, endpoint).ok_or_else(|| {
                Status::failed_precondition(format!(
                    "endpoint {endpoint} is not on any network of the requesting node"
                ))
            })
        })?;
        let answer = node_requests::ask(&self.ctx, node, question).await?;
        Ok(Response::new(v1::FollowPacketsResponse { answer: Some(v1::Answer::new(0, Ok(answer))) }))
    }

    async fn read_catalog(
        &self,
        request: Request<v1::ReadCatalogRequest>,
    ) -> Result<Response<v1::ReadCatalogResponse>, Status> {
        let permit = self.ctx.access.admit(ApiListener::Tls, Method::ReadCatalog, request).await?.permit;
        catalog::read(&self.ctx, permit).await.map(Response::new)
    }

    async fn fetch_file(
        &self,
        request: Request<v1::FetchFileRequest>,
    ) -> Result<Response<v1::FetchFileResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::FetchFile, &request);
        let call = async {
            let permit = self.ctx.access.admit(ApiListener::Tls, Method::FetchFile, request).await?.permit;
            let node = calling_node(&permit)?;
            let (file, version) = (parse("file", &permit.request().file, ID)?, permit.request().version);
            let find =
                || self.ctx.replica.read(|state| state.secret_or_config_for(&node, &file, version).cloned());
            let mut found = find();
            if found.is_none() {
                // Another manager may have sent the task, and these records may be older.
                self.ctx.linearizer.barrier().await?;
                found = find();
            }
            let data = found.ok_or_else(|| {
                Status::not_found(format!("no task on this node uses a secret or config with ID {file}"))
            })?;
            Ok(Response::new(v1::FetchFileResponse { data: data.0.clone() }))
        };
        audit_record.close(call).await
    }
}

/// The node of an endpoint, if the caller has an endpoint on the same network.
fn host_of_neighbour(state: &State, caller: NodeId, endpoint: EndpointId) -> Option<NodeId> {
    let target = state.endpoint(&endpoint)?;
    state.endpoints_of(&caller).any(|own| own.network == target.network).then_some(target.node)
}

/// A node may trace packets only between the endpoint of its request and an endpoint of its own on the same network.
fn check_trace_endpoints(
    state: &State,
    caller: NodeId,
    endpoint: EndpointId,
    question: &v1::Question,
) -> Result<(), Status> {
    let Some(Kind::WatchPackets(watch)) = &question.kind else { return Ok(()) };
    let watched: EndpointId = parse("endpoint", &watch.endpoint, ID)?;
    let other: EndpointId = parse("other", &watch.other, ID)?;
    let own_network = state.endpoint(&other).filter(|own| own.node == caller).map(|own| own.network);
    let target_network = state.endpoint(&endpoint).map(|target| target.network);
    let is_same_network = own_network.is_some() && own_network == target_network;
    if watched == endpoint && is_same_network {
        return Ok(());
    }
    Err(Status::permission_denied("a node may trace packets only to and from its own endpoints"))
}

fn offered_networks(state: &State) -> v1::OfferNetworksResponse {
    let attachable = || state.networks().filter(|network| network.spec.attachable);
    let with_driver =
        |driver| attachable().filter(|network| network.spec.driver == driver).map(Into::into).collect();
    v1::OfferNetworksResponse {
        revision: state.revision(),
        networks: with_driver(Driver::Overlay),
        macvlans: with_driver(Driver::Macvlan),
    }
}

fn name_command(
    node: NodeId,
    request: &v1::NameEndpointRequest,
) -> Result<NameEndpoint, swarm_proto::ConvertError> {
    check_not_reserved("name", &request.name, &request.aliases)?;
    Ok(NameEndpoint {
        node,
        endpoint: parse("id", &request.id, ID)?,
        sandbox: parse("sandbox", &request.sandbox, ID)?,
        name: parse("name", &request.name, NAME)?,
        aliases: aliases("aliases", &request.aliases)?,
    })
}

/// Rejects reserved names. `apply` rejects them too, but only once all managers have a release that does so.
fn check_not_reserved(field: &str, name: &str, aliases: &[String]) -> Result<(), ConvertError> {
    let mut names = aliases.iter().map(String::as_str).chain([name]);
    match names.find(|name| check_new_name(name).is_err()) {
        None => Ok(()),
        Some(name) => Err(ConvertError::new(field, &name, "a name that is not reserved")),
    }
}

impl AttachmentsService {
    /// Resolves network references. If a network is not found, the records may be out of date. So they are updated,
    /// and the references are resolved again.
    async fn resolve(&self, requested: &[v1::NewEndpoint]) -> Result<Vec<NewEndpoint>, Status> {
        let resolve_now = || self.ctx.replica.read(|state| resolve_all(state, requested));
        let mut resolved = resolve_now();
        if matches!(resolved, Err(NotResolved::Network(Refusal::NetworkNotFound(_)))) {
            self.ctx.linearizer.barrier().await?;
            resolved = resolve_now();
        }
        resolved.map_err(Status::from)
    }
}

#[derive(Debug)]
enum NotResolved {
    Network(Refusal),
    Field(ConvertError),
}

impl From<NotResolved> for Status {
    fn from(error: NotResolved) -> Self {
        match error {
            NotResolved::Network(reason) => refusal(&reason),
            NotResolved::Field(error) => error.into(),
        }
    }
}

fn resolve_all(state: &State, requested: &[v1::NewEndpoint]) -> Result<Vec<NewEndpoint>, NotResolved> {
    requested.iter().map(|endpoint| resolve(state, endpoint)).collect()
}

fn resolve(state: &State, requested: &v1::NewEndpoint) -> Result<NewEndpoint, NotResolved> {
    let network =
        state.resolve_network(&requested.network, Purpose::Change).map_err(NotResolved::Network)?.id;
    let level = state.feature_level();
    let convert = || {
        check_not_reserved("endpoints.name", &requested.name, &requested.aliases)?;
        Ok(NewEndpoint {
            id: parse("endpoints.id", &requested.id, ID)?,
            network,
            sandbox: parse("endpoints.sandbox", &requested.sandbox, ID)?,
            name: parse("endpoints.name", &requested.name, NAME)?,
            aliases: aliases("endpoints.aliases", &requested.aliases)?,
            ip: optional("endpoints.ip", &requested.ip, "an IP address")?,
            second_ip: optional("endpoints.second_ip", &requested.second_ip, "an IP address")?,
            mac: optional("endpoints.mac", &requested.mac, "a MAC address as in 02:42:0a:00:00:05")?,
            ports: ports(&requested.ports)?,
            is_router: requested.is_router,
            // Managers of an older release cannot read the next two fields, so each keeps its default below its feature level.
            existed: requested.existed && level >= RESTARTS_LEVEL,
            readiness: if level >= READINESS_LEVEL { requested.readiness().into() } else { Readiness::Ready },
            virtuals: Vec::new(),
            labels: network_labels(requested.labels.as_ref())?,
            route_target: None,
        })
    };
    convert().map_err(NotResolved::Field)
}

fn ports(requested: &[v1::PublishedPort]) -> Result<Vec<PublishedPort>, ConvertError> {
    let convert =
        |port: &v1::PublishedPort| PublishedPort::try_from(*port).map_err(|e| e.within("endpoints.ports"));
    requested.iter().map(convert).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::of_level;

    #[test]
    fn older_managers_see_a_container_that_starts_again_as_new() {
        let id = swarm_identity::random::new_id::<NodeId>().to_string();
        let asked = v1::NewEndpoint {
            id: id.clone(),
            network: "ingress".into(),
            sandbox: id,
            name: "web".into(),
            existed: true,
            ..Default::default()
        };
        for (level, existed) in [(RESTARTS_LEVEL - 1, false), (RESTARTS_LEVEL, true)] {
            let resolved = resolve(&of_level(level, &[(1, level)]), &asked).unwrap();
            assert_eq!(resolved.existed, existed, "level {level}");
        }
    }
}
