//! Finds out the largest packet that each other node accepts.
//!
//! A network has the same MTU on all nodes: that of the node with the smallest one. `core/overlay/src/paths.rs` decides which nodes are
//! asked.

use crate::cluster::assignment::Assignments;
use crate::cluster::gossip::Liveness;
use crate::context::HostKernel;
use crate::context::tunnel_board::TunnelStatus;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::tunnels::TunnelState;
use swarm_model::{EncryptionPhase, GOSSIP_PORT, NodeId};
use swarm_overlay::mtu::largest_vxlan_packet;
use swarm_overlay::paths::Paths;
use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Nodes asked at a time.
const MAX_CONCURRENT_PROBES: usize = 16;
const DEADLINE: Duration = Duration::from_secs(2);
/// The minimum pause between two rounds, however often the assignment changes.
const PACE: Duration = Duration::from_millis(100);
/// Every link that can carry IPv6 has an MTU of at least 1280, which leaves this much inside a tunnel. So a smaller value comes from a
/// device on the path and not from the node, and is ignored.
const MIN_MTU: u32 = 1216;
/// The MSS is at most half of the peer's window, which begins with 64 KB. So a value above this says nothing about the MTU.
const MAX_KNOWN_MTU: u32 = 30_000;

/// Runs until the worker stops.
pub(crate) async fn learn_paths(
    assignments: Arc<Assignments>,
    kernel: Arc<HostKernel>,
    liveness: Arc<Liveness>,
    stop: CancellationToken,
) {
    let (mut revisions, mut facts) = (assignments.watch(), kernel.facts.facts.clone());
    let (mut paths, mut previous, begun) = (Paths::default(), None, Instant::now());
    let mut tunnels = kernel.tunnels.status.subscribe();
    loop {
        revisions.mark_unchanged();
        let own = facts.borrow_and_update().clone();
        let addr = own.data_path_addr;
        let mtu = assignments.read(|assigned| largest_vxlan_packet(assigned, &own));
        paths.set_nodes(&other_nodes(&assignments, (own.node, addr)));
        // The connections go through the tunnels, so the answers change when either end switches, or a tunnel comes up.
        let current = Some((addr, mtu, tunnel_progress(&tunnels.borrow_and_update())));
        if previous != current {
            previous = current;
            paths.ask_all();
        }
        let mut due = paths.take_due(begun.elapsed(), MAX_CONCURRENT_PROBES);
        // With MTU probing every connection begins with small segments, which say nothing about the other node.
        if swarm_kernel::is_probing_mtu() {
            due.clear();
        }
        let probing = join_all(due.iter().map(|peer| mtu_towards(addr, *peer)));
        let Some(answers) = stop.run_until_cancelled(probing).await else { return };
        for (peer, peer_mtu) in due.into_iter().zip(answers) {
            paths.record_answer(peer, peer_mtu);
        }
        let smaller = paths.smaller_than(mtu);
        kernel.facts.smaller_mtus.send_if_modified(|current| {
            let changed = **current != smaller;
            if changed {
                *current = Arc::new(smaller);
            }
            changed
        });
        // Wait for the next round. In the meantime, record the MTUs that other nodes announce.
        loop {
            let next = paths.next_due();
            tokio::select! {
                Ok(()) = revisions.changed() => break,
                Ok(()) = facts.changed() => break,
                Ok(()) = tunnels.changed() => break,
                () = sleep_until(begun + next.unwrap_or_default()), if next.is_some() => break,
                callers = liveness.contacts.announced() => {
                    for (peer, payload) in callers {
                        if let Some(peer_mtu) = known_mtu(peer, payload) {
                            paths.note_announced(peer, peer_mtu);
                        }
                    }
                }
                () = stop.cancelled() => return,
            }
        }
        sleep(PACE).await;
    }
}

fn tunnel_progress(status: &TunnelStatus) -> (EncryptionPhase, usize) {
    (status.phase, status.peers.values().filter(|state| **state == TunnelState::Connected).count())
}

/// Data-path addresses of the other nodes on this host's networks.
fn other_nodes(assignments: &Assignments, (node, own): (NodeId, IpAddr)) -> BTreeSet<IpAddr> {
    let is_other = |addr: &IpAddr| *addr != own && addr.is_ipv4() == own.is_ipv4();
    assignments.read(|assigned| {
        let others = assigned.peers.values().filter(|peer| peer.node != node);
        others.map(|peer| peer.data_path_addr).filter(is_other).collect()
    })
}

/// The size in bytes of the largest packet that the node accepts; `None` if that is unknown.
async fn mtu_towards(from: IpAddr, node: IpAddr) -> Option<u32> {
    let socket = if from.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()?;
    socket.bind(SocketAddr::new(from, 0)).ok()?;
    let connected = timeout(DEADLINE, socket.connect(SocketAddr::new(node, GOSSIP_PORT))).await;
    let stream = connected.ok()?.ok()?;
    // Closes the connection with a reset, which leaves no state on either side. No data is lost, because none was sent.
    let _ = stream.set_zero_linger();
    known_mtu(node, swarm_netns::largest_payload(&stream).ok()?)
}

/// The size in bytes of the largest packet that a node accepts, if packets to it can carry `payload` bytes after their IP header. `None` if
/// that says nothing about the node.
fn known_mtu(node: IpAddr, payload: u32) -> Option<u32> {
    let ip_header_bytes = if node.is_ipv4() { 20 } else { 40 };
    let mtu = payload + ip_header_bytes;
    match mtu {
        ..MIN_MTU => None,
        MIN_MTU..MAX_KNOWN_MTU => Some(mtu),
        // The node sets no limit that can be seen here.
        MAX_KNOWN_MTU.. => Some(u32::MAX),
    }
}
