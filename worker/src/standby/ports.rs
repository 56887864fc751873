//! Accepts the IPv6 connections to published ports, within limits.

use super::message::NextHops;
use super::relay::relay;
use crate::mesh::descriptor_limit;
use parking_lot::Mutex;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnections};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

/// The maximum number of connections at a time; each takes 16 KB.
const MAX_CONNECTIONS: usize = 16_384;
/// The pause after a connection that could not be accepted, most likely because there are no file descriptors left.
const PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between two warnings about refused callers.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Ports {
    pub(super) next_hops: Mutex<NextHops>,
    callers: Arc<PendingConnections<u16>>,
    /// Connections continue after their listener has closed.
    connections: TaskTracker,
}

impl Ports {
    pub(super) fn new(connections: TaskTracker) -> Self {
        // Connections take two descriptors each, and at most an eighth of all, so that a flood of callers does not stop the name servers.
        let total = (descriptor_limit() / 16).min(MAX_CONNECTIONS);
        // One port may use at most half of the connections, so that its callers do not block all other ports.
        let callers = PendingConnections::new(Cap { total, per_address: total.div_ceil(2) });
        Self { next_hops: Mutex::default(), callers, connections }
    }

    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener, port: u16) {
        let mut turn = 0usize;
        let mut warned = None::<Instant>;
        loop {
            let Ok((caller, _)) = listener.accept().await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            // At the limit, a connection that has carried no data is closed to make room for the new one.
            let Some(slot) = self.callers.try_enter(port) else {
                if warned.is_none_or(|warned| warned.elapsed() > WARN_INTERVAL) {
                    tracing::warn!(
                        "refusing IPv6 connections to port {port}: the connection limit is reached"
                    );
                    warned = Some(Instant::now());
                }
                let _ = caller.set_zero_linger();
                continue;
            };
            turn = turn.wrapping_add(1);
            self.connections.spawn(relay(caller, self.hops_in_turn(port, turn), slot));
        }
    }

    fn hops_in_turn(&self, port: u16, turn: usize) -> Vec<SocketAddrV4> {
        let mut hops = self.next_hops.lock().get(&port).cloned().unwrap_or_default();
        let first = turn.checked_rem(hops.len()).unwrap_or_default();
        hops.rotate_left(first);
        hops
    }
}
