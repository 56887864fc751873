//! Resolves an image's tag for a client, through the engine of a node. So the result is the same wherever the client runs.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::{AskFailed, ask};
use futures::future::join_all;
use swarm_deployer::StackScope;
use swarm_model::{ImageRef, Node, NodeId, NodeState, RegistryLogin, ServiceId};
use swarm_proto::v1::{self, answer, question};
use swarm_services::{check_login, login_for};
use swarm_state::State;
use tonic::Status;

/// How long a registry may take. The engine itself gives up on an unreachable one sooner, and its error says more.
const REGISTRY_DEADLINE_MS: u64 = 55_000;
/// How many other nodes are asked, one after the other, if this host has no engine.
const MAX_OTHER_NODES: usize = 3;
const ENGINE_DEADLINE_MS: u64 = 5_000;
const MAX_PARALLEL_NODES: usize = 32;

pub async fn resolve(
    ctx: &ManagerContext,
    permit: Authorized<v1::ResolveImageRequest>,
) -> Result<v1::ImageResolution, Status> {
    let (permit, v1::ResolveImageRequest { image, registry_login, service, is_local }) = permit.split();
    if ImageRef::is_meant_by(&image) {
        let reference = image.parse::<ImageRef>().map_err(|e| Status::invalid_argument(e.to_string()))?;
        // Another manager may have just recorded the image.
        if ctx.replica.read(|state| permit.scope().image(state, &reference).is_err()) {
            ctx.linearizer.barrier().await?;
        }
        return Ok(ctx.replica.read(|state| from_record(state, permit.scope(), &reference)));
    }
    if is_local {
        let is_missing_locally = is_missing_on_all_nodes(ctx, &image).await;
        return Ok(v1::ImageResolution { is_missing_locally, ..Default::default() });
    }
    let login = if registry_login.is_empty() {
        ctx.replica.read(|state| stored_login(state, permit.scope(), &service, &image))
    } else {
        Some(RegistryLogin(registry_login))
    };
    if let Some(login) = &login {
        check_login(login, &image).map_err(|e| Status::invalid_argument(e.to_string()))?;
    }
    let others = ctx.replica.read(|state| other_engines(state, ctx.me().node, |_| true));
    Ok(look_up(ctx, others, image, login.as_ref(), REGISTRY_DEADLINE_MS).await)
}

/// Nodes that are down do not count, because no task could start from their copies.
async fn is_missing_on_all_nodes(ctx: &ManagerContext, image: &str) -> bool {
    let runs_tasks = |node: &&Node| node.engine.is_some() && node.status.state == NodeState::Ready;
    let nodes: Vec<NodeId> =
        ctx.replica.read(|state| state.nodes().filter(runs_tasks).map(|node| node.id).collect());
    for batch in nodes.chunks(MAX_PARALLEL_NODES) {
        if join_all(batch.iter().map(|node| is_missing_on(ctx, *node, image))).await.contains(&false) {
            return false;
        }
    }
    true
}

async fn is_missing_on(ctx: &ManagerContext, node: NodeId, image: &str) -> bool {
    let request = v1::ResolveImage { image: image.to_owned(), is_local: true, ..Default::default() };
    let kind = Some(question::Kind::ResolveImage(request));
    let response = ask(ctx, node, v1::Question { number: 0, deadline_ms: ENGINE_DEADLINE_MS, kind }).await;
    matches!(response, Ok(answer::Kind::ImageResolution(found)) if found.is_missing_locally)
}

/// Names no platform, because a client would copy it into the placement. The planner reads it from the record.
fn from_record(state: &State, scope: &StackScope, reference: &ImageRef) -> v1::ImageResolution {
    match scope.image(state, reference) {
        Ok(_) => v1::ImageResolution { digest: reference.config().to_string(), ..Default::default() },
        Err(unknown) => v1::ImageResolution { error: unknown.to_string(), ..Default::default() },
    }
}

/// Asks the registry through this host's engine, or else through that of one of `others`. The login must belong to the image's registry.
pub async fn look_up(
    ctx: &ManagerContext,
    others: Vec<NodeId>,
    image: String,
    login: Option<&RegistryLogin>,
    deadline_ms: u64,
) -> v1::ImageResolution {
    let registry_login = login.map(|login| login.0.clone()).unwrap_or_default();
    let kind =
        Some(question::Kind::ResolveImage(v1::ResolveImage { image, registry_login, is_local: false }));
    let question = v1::Question { number: 0, deadline_ms, kind };
    let me = ctx.me().node;
    let mut error = "no node has a Docker engine to look up the image".to_owned();
    for node in [me].into_iter().chain(others) {
        match ask(ctx, node, question.clone()).await {
            Ok(answer::Kind::ImageResolution(resolution)) => return resolution,
            // The deadline has passed once, and the client would not wait for a second node.
            Err(silent @ AskFailed::Silent { .. }) => {
                return v1::ImageResolution { error: silent.to_string(), ..Default::default() };
            }
            Err(failed) if node != me => error = format!("no node could look up the image: {failed}"),
            // This host usually fails because it has no engine, which the first error text already says.
            Ok(_) | Err(_) => {}
        }
    }
    v1::ImageResolution { error, ..Default::default() }
}

fn stored_login(state: &State, scope: &StackScope, service: &str, image: &str) -> Option<RegistryLogin> {
    let service = state
        .service(&service.parse::<ServiceId>().ok()?)
        .filter(|service| scope.includes(&service.stack))?;
    login_for(&service.spec, image).cloned()
}

/// Other nodes that can look up an image. Such a node gets the registry login and chooses the digest, so
/// workers are asked only if no manager has an engine, and only those that `may_ask_worker` accepts.
pub fn other_engines(state: &State, me: NodeId, may_ask_worker: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let with_engine = || state.nodes().filter(|node| node.engine.is_some());
    let a_manager_has_engine = with_engine().any(|node| node.manager.is_some());
    let is_trusted =
        |node: &Node| node.manager.is_some() || (!a_manager_has_engine && may_ask_worker(node.id));
    let is_candidate =
        |node: &&Node| node.id != me && node.status.state == NodeState::Ready && is_trusted(node);
    with_engine().filter(is_candidate).map(|node| node.id).take(MAX_OTHER_NODES).collect()
}
