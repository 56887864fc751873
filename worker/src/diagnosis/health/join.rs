//! Runs the check of the VXLAN port for `join`. `core/health/src/data_path/join.rs` decides how long to try.

use super::data_path::receive;
use crate::context::WorkerContext;
use crate::context::health_board::ms;
use crate::context::tunnel_board::TunnelStatus;
use std::time::Duration;
use swarm_health::data_path::{ETHERTYPE, JoinCheck, JoinStep};
use swarm_health::tunnels::TunnelState;
use swarm_kernel::PathSocket;
use swarm_model::NodeId;
use swarm_overlay::path_check::{neighbors, path_target};
use tokio::time::{Instant, timeout};

/// How long to wait for the first assignment, which lists the other nodes.
const ASSIGNMENT_DEADLINE: Duration = Duration::from_secs(2);
/// Enough for three handshakes.
const TUNNEL_DEADLINE: Duration = Duration::from_secs(12);

/// A warning if no other node answers over the data path.
pub(crate) async fn data_path_warning(host: &WorkerContext) -> Option<String> {
    let mut revisions = host.cluster.assignments.watch();
    drop(timeout(ASSIGNMENT_DEADLINE, revisions.wait_for(Option::is_some)).await);
    if host.uses_tunnels() {
        return tunnel_warning(host).await;
    }
    let begun = Instant::now();
    let mut socket: Option<PathSocket> = None;
    loop {
        let check = read_check(host);
        let pause_ms = match check.next_step(ms(begun.elapsed()), &alive_neighbors(host, &check)) {
            JoinStep::Probe { pause_ms } => pause_ms,
            JoinStep::Skip => return None,
            JoinStep::Warn(warning) if socket.is_some() => return Some(warning),
            JoinStep::Warn(_) => {
                return Some("this host could not set up VXLAN; run `swarmctl doctor`".into());
            }
        };
        if socket.is_none() {
            socket = PathSocket::open(&host.config.netns_dir(), ETHERTYPE).await.unwrap_or_default();
        }
        if let Some(socket) = &socket {
            check.hellos().iter().for_each(|hello| socket.send(hello));
        }
        if timeout(Duration::from_millis(pause_ms), wait_for_answer(&mut socket, &check)).await.is_ok() {
            return None;
        }
    }
}

async fn tunnel_warning(host: &WorkerContext) -> Option<String> {
    let mut status = host.kernel.tunnels.status.subscribe();
    let has_tunnel =
        |status: &TunnelStatus| status.peers.values().any(|state| *state == TunnelState::Connected);
    if timeout(TUNNEL_DEADLINE, status.wait_for(has_tunnel)).await.is_ok() {
        return None;
    }
    let cause = status.borrow().findings.first().map(|finding| format!("{} {}", finding.what, finding.fix));
    Some(cause.unwrap_or_else(|| "this node has no tunnel to any other; run `swarmctl doctor`".into()))
}

fn read_check(host: &WorkerContext) -> JoinCheck {
    let facts = host.kernel.facts.facts.borrow().clone();
    host.cluster.assignments.read(|assigned| JoinCheck {
        node: facts.node,
        port: assigned.settings.data_path_port,
        neighbors: neighbors(assigned, &facts).into_keys().collect(),
    })
}

/// The session counts as a sign of life, because a firewall that blocks VXLAN often blocks gossip too.
fn alive_neighbors(host: &WorkerContext, check: &JoinCheck) -> Vec<String> {
    let liveness = &host.cluster.liveness;
    let manager = host.cluster.managers.reachability().heard.map(|(manager, _)| manager);
    let gossips = |node: &NodeId| liveness.contacts.of(node).heard.is_some() && !liveness.is_doubted(node);
    let alive = check.neighbors.iter().filter(|node| manager == Some(**node) || gossips(node));
    let targets =
        alive.filter_map(|node| host.cluster.assignments.read(|assigned| path_target(assigned, node)));
    targets.map(|target| target.hostname).collect()
}

/// Closes the socket if it fails, as while the network is being built.
async fn wait_for_answer(socket: &mut Option<PathSocket>, check: &JoinCheck) {
    loop {
        match receive(socket).await {
            Ok(frame) if check.is_answer(&frame) => return,
            Ok(_) => {}
            Err(_) => *socket = None,
        }
    }
}
