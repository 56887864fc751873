//! Keeps this node's router while a published port can be reached only through it, or an HTTP proxy runs in its namespace.
//!
//! The router is a sandbox without a command, on the network `ingress` only. Users do not see it.

use super::create::{NewSandbox, create_sandbox};
use super::end::remove_without_waiting;
use super::publish::INGRESS;
use super::request::{self, WantedEndpoint};
use crate::WorkerError;
use crate::config::proxy_dir;
use crate::context::WorkerContext;
use crate::store::{Origin, Phase, Sandbox};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Backoff, ROUTER_PREFIX, SandboxId};
use swarm_proxy::control::ProxyClient;

/// How long a router is kept after it was last needed, because published services are often restarted.
const LINGER: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Runs until the worker stops or the node leaves.
pub(crate) async fn keep_router(host: Arc<WorkerContext>) {
    let (mut targets, mut backoff) =
        (host.balancer.watch_target(), Backoff::new(RETRY_FIRST, MAX_RETRY_PAUSE));
    loop {
        let needed = targets.borrow_and_update().needs_router();
        let existing = router(&host);
        // When the wait is over, a failed creation is tried again, or an unneeded router is removed.
        let wait = match (needed, existing) {
            (true, None) => try_make_router(&host, &mut backoff).await,
            (false, Some(_)) => Some(LINGER),
            (true, Some(_)) => None,
            (false, None) => {
                host.balancer.set_router_trouble(String::new());
                None
            }
        };
        let changed = async { targets.wait_for(|target| target.needs_router() != needed).await.map(drop) };
        let unneeded_router = if needed { None } else { existing };
        tokio::select! {
            changed = changed => if changed.is_err() { return },
            () = sleep_or_forever(wait) => {
                if let Some(id) = unneeded_router && !has_proxy(&host).await {
                    remove_without_waiting(&host, id).await;
                }
            }
            () = host.balancer.leaving.cancelled() => return,
        }
    }
}

/// A draining proxy still needs the router.
async fn has_proxy(host: &WorkerContext) -> bool {
    !ProxyClient::connect_all(&proxy_dir(&host.config.run_dir)).await.is_empty()
}

/// After a failure, returns when to try again.
async fn try_make_router(host: &Arc<WorkerContext>, backoff: &mut Backoff) -> Option<Duration> {
    let Err(e) = host.tasks.finish(make_router(host.clone())).await else {
        host.balancer.set_router_trouble(String::new());
        backoff.reset();
        return None;
    };
    host.balancer.set_router_trouble(format!(
        "this node cannot forward connections to published ports on other nodes: {e}"
    ));
    Some(backoff.next_wait())
}

/// Never returns if `wait` is `None`.
async fn sleep_or_forever(wait: Option<Duration>) {
    match wait {
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}

/// The router's id, also while it is being created.
pub(crate) fn router(host: &WorkerContext) -> Option<SandboxId> {
    let is_router = |sandbox: &&Sandbox| sandbox.origin == Origin::Router && sandbox.phase.is_desired();
    host.sandboxes
        .store
        .read(|contents| contents.sandboxes.values().find(is_router).map(|sandbox| sandbox.id))
}

async fn make_router(host: Arc<WorkerContext>) -> Result<(), WorkerError> {
    // All routers are on one network, so their names must differ.
    let name = request::name(&format!("{ROUTER_PREFIX}{}", host.config.node.short()))?;
    let new_sandbox = NewSandbox {
        labels: None,
        id: swarm_identity::random::new_id(),
        hostname: name.to_string(),
        name,
        origin: Origin::Router,
        command: Vec::new(),
        wanted: vec![WantedEndpoint { network: INGRESS.into(), ..WantedEndpoint::default() }],
        ports: Vec::new(),
        netns: None,
        owner: String::new(),
    };
    create_sandbox(&host, new_sandbox, Phase::Running(None)).await
}
