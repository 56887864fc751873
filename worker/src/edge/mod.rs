//! Runs the HTTP proxy of an edge node.
//!
//! The proxy is a process of its own, so it keeps serving while the daemon restarts. It accepts connections on listeners that the daemon
//! has opened in the host's network namespace, and connects to tasks from the router's namespace.

mod busy_tasks;
mod check;
mod draining;
mod entrances;
mod keeper;
mod listeners;
mod process;
mod replacement;
mod request_log;
mod silent_targets;
mod table;
mod traffic;

pub(crate) use busy_tasks::busy_tasks;
pub(crate) use check::{check_edge, response_counts};
pub(crate) use keeper::keep_proxy;
pub use process::{PROXY_NAME, stop_proxies};
pub(crate) use request_log::read_request_log;
pub(crate) use traffic::read_route_traffic;

use crate::context::WorkerContext;
use swarm_netns::NetNs;

/// `None` until the router has its interfaces.
fn router_namespace(host: &WorkerContext) -> Option<NetNs> {
    let id = crate::sandbox::router(host)?;
    let store = &host.sandboxes.store;
    let is_ready =
        store.read(|contents| contents.sandboxes.get(&id).is_some_and(|one| one.phase.is_settled()));
    host.sandboxes.live.get(id).filter(|_| is_ready).map(|live| live.netns.clone())
}
