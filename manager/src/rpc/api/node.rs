//! Lists, shows, changes and removes nodes.

use crate::access::{Authorized, Denied, permits_role};
use crate::audit::AuditObject;
use crate::consensus::ProposeFailed;
use crate::peers::{ManagerReachability, epochs, reachabilities, reachability_without_survey, survey};
use crate::rpc::api::freshness::barrier;
use crate::rpc::api::health;
use crate::rpc::api::liveness::LivenessView;
use crate::rpc::api::root::tls_status;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::image_copies::image_copies;
use crate::rpc::sites::no_edge_node_warning;
use crate::rpc::{ManagerContext, request_id};
use swarm_deployer::StackScope;
use swarm_model::{Endpoint, Node, NodeId, NodeUpdate, Purpose, Role};
use swarm_proto::v1;
use swarm_state::{Command, Refusal, Reply, State, UpdateNode};
use tonic::Status;

pub async fn list(ctx: &ManagerContext, scope: &StackScope) -> v1::ListNodesResponse {
    if scope.grants().is_some() {
        return ctx.replica.read(list_for_deployer);
    }
    let reachable = reachabilities(&ctx.peers).await;
    let epoch_warnings = ctx.peers.other_epochs.warnings(&epochs::lineage(&ctx.peers));
    let liveness = LivenessView::new(ctx, &reachable);
    let mut findings = health::findings_by_node(&ctx.health.findings());
    ctx.replica.read(|state| v1::ListNodesResponse {
        nodes: state
            .nodes()
            .map(|node| v1::Node {
                findings: findings.remove(&node.id).unwrap_or_default(),
                ..with_liveness(ctx, state, node, &liveness, &reachable)
            })
            .collect(),
        warnings: [reachable.losses(&ctx.raft.status(), state).warnings(), epoch_warnings].concat(),
    })
}

/// The node with this ID, or else all nodes, without their findings. It asks no other follower, because proxies call it for each task.
pub async fn list_records(ctx: &ManagerContext, id: Option<NodeId>) -> Vec<v1::Node> {
    let reachable = reachability_without_survey(&ctx.peers).await;
    ctx.replica.read(|state| match id.and_then(|id| state.node(&id)) {
        Some(node) => vec![to_proto(state, node, &reachable)],
        None => state.nodes().map(|node| to_proto(state, node, &reachable)).collect(),
    })
}

/// Only what a client needs to build images and choose mounts for the nodes, to show where tasks run, and to wait for them.
fn list_for_deployer(state: &State) -> v1::ListNodesResponse {
    let outline = |node: v1::Node| v1::Node {
        id: node.id,
        hostname: node.hostname,
        role: node.role,
        availability: node.availability,
        features: node.features,
        status: node.status.map(|status| v1::NodeStatus { state: status.state, ..Default::default() }),
        engine: node.engine.map(|engine| v1::Engine {
            version: engine.version,
            os: engine.os,
            architecture: engine.architecture,
            is_away: engine.is_away,
            ..Default::default()
        }),
        ..Default::default()
    };
    v1::ListNodesResponse {
        nodes: state.nodes().map(|node| outline(node.into())).collect(),
        warnings: Vec::new(),
    }
}

pub async fn get(ctx: &ManagerContext, request: &v1::GetNodeRequest) -> Result<v1::GetNodeResponse, Status> {
    let reachable = reachabilities(&ctx.peers).await;
    let liveness = LivenessView::new(ctx, &reachable);
    ctx.replica.read(|state| {
        let node = state.resolve_node(&request.reference, Purpose::Show).map_err(|e| refusal(&e))?;
        Ok(v1::GetNodeResponse {
            node: Some(v1::Node {
                findings: health::findings_of(&ctx.health.findings(), node.id),
                ..with_liveness(ctx, state, node, &liveness, &reachable)
            }),
            endpoints: state.endpoints_of(&node.id).map(Into::into).collect(),
        })
    })
}

pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateNodeRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateNodeResponse, Status> {
    let params = permit.request();
    if needs_barrier(ctx, params) {
        barrier(ctx).await?;
    }
    let request = request_id(&params.request_id)?;
    let (node, _) = resolve_to_change(ctx, &params.reference, object)?;
    let (update, if_revision) = (NodeUpdate::try_from(params)?, params.if_revision);
    if update.role.is_some() && !permits_role(permit.caller_role()) {
        return Err(Denied::RoleNotPermitted { caller_role: permit.caller_role() }.into());
    }
    let mut image_warning = None;
    if update.role == Some(Role::Worker) {
        check_demotion(ctx, node).await?;
        image_warning = demotion_warning(ctx, node).await;
    }
    let command = permit.map(|_| Command::UpdateNode(UpdateNode { node, update, if_revision }));
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Node(node) => {
            let reachable = reachability_without_survey(&ctx.peers).await;
            Ok(ctx.replica.read(|state| v1::UpdateNodeResponse {
                node: Some(to_proto(state, &node, &reachable)),
                endpoints: state
                    .endpoints_of(&node.id)
                    .filter(|endpoint| must_be_moved_by_operator(state, endpoint))
                    .map(Into::into)
                    .collect(),
                tasks: u32::try_from(state.live_tasks_on(&node.id)).unwrap_or(u32::MAX),
                warnings: image_warning.into_iter().chain(no_edge_node_warning(state, Some(&node))).collect(),
            }))
        }
        other => Err(unexpected(&other)),
    }
}

/// Whether an operator who drains the node has to move this endpoint. Tasks move by themselves, and the ingress router stays.
fn must_be_moved_by_operator(state: &State, endpoint: &Endpoint) -> bool {
    let is_ingress_router =
        endpoint.is_router() && state.network(&endpoint.network).is_some_and(|network| network.predefined);
    !is_ingress_router && state.task_with(endpoint).is_none()
}

/// Whether a change must wait for current records: it changes the role, or the node is not found. Otherwise the records
/// are used only to find the node, and `apply` rejects the change if that node has been removed since.
fn needs_barrier(ctx: &ManagerContext, params: &v1::UpdateNodeRequest) -> bool {
    params.role() != v1::Role::Unspecified || resolve(ctx, &params.reference, Purpose::Change).is_err()
}

/// Checks that the managers keep a quorum without this node. The managers are asked directly, because the replicated
/// state shows a lost node only after some seconds.
pub async fn check_demotion(ctx: &ManagerContext, node: NodeId) -> Result<(), Status> {
    let is_one_of_several_voters = ctx.replica.read(|state| {
        let votes = state.node(&node).is_some_and(Node::votes);
        votes && state.managers().len() > 1
    });
    // A node without a vote does not change the quorum. `apply` decides about the last manager.
    if !is_one_of_several_voters {
        return Ok(());
    }
    survey::check_quorum_without(&ctx.peers, node).await.map_err(|reason| {
        Status::failed_precondition(format!(
            "the remaining managers would have no quorum without this one ({reason}); bring them back or demote them first"
        ))
    })
}

/// Warns that the node keeps its images, and that the leader may keep it in Raft until the others have them.
async fn demotion_warning(ctx: &ManagerContext, node: NodeId) -> Option<String> {
    let copies = image_copies(ctx).await;
    let kept = "the node keeps `images` in its state directory; delete that once `swarmctl image ls` shows copies on the \
                remaining managers, or promote the node again to serve them";
    match copies.reason_to_stay(node, false) {
        Some(reason) => Some(format!(
            "the node stays a manager for now, because {reason}; keep it running while `swarmctl doctor` reports this. \
             Afterward, {kept}"
        )),
        None => (!copies.images.is_empty()).then(|| kept.to_owned()),
    }
}

pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveNodeRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveNodeResponse, Status> {
    let params = permit.request();
    let (request, force) = (request_id(&params.request_id)?, params.force);
    let (node, name) = resolve_to_change(ctx, &params.reference, object)?;
    match ctx.proposer.propose(permit.map(|_| Command::RemoveNode { node, force }), request).await {
        Ok(done) if done.reply == Reply::Done => Ok(v1::RemoveNodeResponse { id: node.to_string(), name }),
        Ok(done) => Err(unexpected(&done.reply)),
        Err(ProposeFailed::Refused(Refusal::NodeNotDown(_))) => {
            Err(refusal(&Refusal::NodeNotDown(unambiguous_reference(ctx, node))))
        }
        Err(ProposeFailed::Refused(Refusal::NodeIsManager(_))) => {
            Err(refusal(&Refusal::NodeIsManager(unambiguous_reference(ctx, node))))
        }
        Err(failed) => Err(failed.into()),
    }
}

/// How to name a node in a suggested command: its hostname, or its ID if the name is ambiguous.
fn unambiguous_reference(ctx: &ManagerContext, id: NodeId) -> String {
    ctx.replica.read(|state| match state.node(&id).map(|node| &node.hostname) {
        Some(host) if state.resolve_node(host, Purpose::Change).is_ok_and(|found| found.id == id) => {
            host.clone()
        }
        Some(_) | None => id.to_string(),
    })
}

/// Finds a node for a change. Returns its ID and hostname, and passes them to the audit log.
fn resolve_to_change(
    ctx: &ManagerContext,
    reference: &str,
    object: &AuditObject,
) -> Result<(NodeId, String), Status> {
    let find = |state: &State| {
        state.resolve_node(reference, Purpose::Change).map(|node| (node.id, node.hostname.clone()))
    };
    let (id, hostname) = ctx.replica.read(find).map_err(|e| refusal(&e))?;
    object.set(&hostname, id.as_str());
    Ok((id, hostname))
}

pub fn resolve(ctx: &ManagerContext, reference: &str, purpose: Purpose) -> Result<NodeId, Status> {
    let find = |state: &State| state.resolve_node(reference, purpose).map(|node| node.id);
    ctx.replica.read(find).map_err(|e| refusal(&e))
}

fn to_proto(state: &State, node: &Node, reachable: &ManagerReachability) -> v1::Node {
    let mut shown = v1::Node::from(node);
    shown.is_edge = Some(state.is_edge_node(node));
    shown.tls = tls_status(state, node).into();
    if let (Some(wire), Some(manager)) = (&mut shown.manager, &node.manager) {
        wire.reachability = reachable.of(manager.raft_id).into();
        reachable.problem_text(manager.raft_id).clone_into(&mut wire.trouble);
    }
    shown
}

fn with_liveness(
    ctx: &ManagerContext,
    state: &State,
    node: &Node,
    liveness: &LivenessView<'_>,
    reachable: &ManagerReachability,
) -> v1::Node {
    v1::Node { liveness: Some(liveness.of(ctx, state, node)), ..to_proto(state, node, reachable) }
}
