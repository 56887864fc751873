//! Probes whether hosts are alive, whatever their daemons do. `swarm_planner::HostWatch` decides which to probe, and what follows.
//!
//! A probe connects to the gossip port. The host's kernel accepts the connection for a daemon that is starting or frozen, and resets it if
//! there is none. A firewall's ICMP error also fails with "connection refused", but says nothing about the host.

use super::PARALLEL_PROPOSALS;
use crate::rpc::ManagerContext;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};
use swarm_model::{GOSSIP_PORT, NodeId};
use swarm_os::now_ms;
use swarm_planner::{HostWatch, Now};
use swarm_state::{Command, State};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const PROBE_DEADLINE: Duration = Duration::from_secs(1);
/// The connection attempts of one probe. TCP itself would repeat a lost packet only after the deadline.
const ATTEMPTS: u32 = 3;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);

pub struct HostProbes {
    watch: HostWatch,
    /// Each returns whether the node's host has responded.
    running: JoinSet<(NodeId, bool)>,
    clock_origin: Instant,
}

impl Default for HostProbes {
    fn default() -> Self {
        Self { watch: HostWatch::default(), running: JoinSet::new(), clock_origin: Instant::now() }
    }
}

impl HostProbes {
    /// Collects finished probes, starts new ones, and begins and ends graces. It waits for no probe.
    pub async fn run_round(&mut self, ctx: &ManagerContext, leads: bool) {
        let steady_ms = u64::try_from(self.clock_origin.elapsed().as_millis()).unwrap_or(u64::MAX);
        let now = Now { wall_ms: now_ms(), steady_ms };
        let suspects = ctx.no_answer_reports.suspects(Instant::now());
        ctx.replica.read(|state| self.collect_results(state));
        ctx.replica.read(|state| self.watch.observe(state, &suspects, leads, now));
        ctx.replica.read(|state| self.start_probes(state, now));
        let commands = ctx.replica.read(|state| self.watch.commands(state));
        let proposals = commands.into_iter().map(|command| record_grace(ctx, command));
        futures::stream::iter(proposals).buffer_unordered(PARALLEL_PROPOSALS).collect::<()>().await;
    }

    pub fn delays_down(&self, ctx: &ManagerContext, node: &NodeId) -> bool {
        ctx.replica.read(|state| self.watch.delays_down(state, node))
    }

    pub fn confirms_failure(&self, ctx: &ManagerContext, node: &NodeId) -> bool {
        ctx.replica.read(|state| self.watch.confirms_failure(state, node))
    }

    fn collect_results(&mut self, state: &State) {
        while let Some(Ok((id, has_responded))) = self.running.try_join_next() {
            if let Some(node) = state.node(&id) {
                self.watch.finish_probe(node, has_responded);
            }
        }
    }

    fn start_probes(&mut self, state: &State, now: Now) {
        for id in self.watch.begin_probes(now) {
            let Some(node) = state.node(&id) else { continue };
            let addr = SocketAddr::new(node.addr, GOSSIP_PORT);
            self.running.spawn(async move { (id, responds(addr).await) });
        }
    }
}

async fn record_grace(ctx: &ManagerContext, command: Command) {
    if let Err(reason) = ctx.write_own(command).await {
        tracing::debug!(reason, "could not record yet whether a node keeps its tasks");
    }
}

async fn responds(addr: SocketAddr) -> bool {
    timeout(PROBE_DEADLINE, wait_for_response(addr)).await.is_ok()
}

/// Never returns if all attempts fail, so that a brief routing error counts no more than a brief silence.
async fn wait_for_response(addr: SocketAddr) {
    let mut attempts = FuturesUnordered::new();
    for number in 0..ATTEMPTS {
        attempts.push(reach_after(ATTEMPT_INTERVAL * number, addr));
    }
    while let Some(result) = attempts.next().await {
        if result.is_ok() {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Succeeds if a connection is accepted or reset.
async fn reach_after(delay: Duration, addr: SocketAddr) -> io::Result<()> {
    sleep(delay).await;
    let socket = socket_with_error_queue(addr)?;
    // A failed `connect` closes its descriptor.
    let duplicate = socket.as_fd().try_clone_to_owned()?;
    match socket.connect(addr).await {
        // Closing with a reset leaves no state on this host.
        Ok(stream) => stream.set_zero_linger(),
        Err(e) if e.kind() == ErrorKind::ConnectionRefused && !has_icmp_error(&duplicate) => Ok(()),
        Err(e) => Err(e),
    }
}

fn socket_with_error_queue(addr: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    match addr {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
    }
    Ok(socket)
}

fn has_icmp_error(socket: &impl AsRawFd) -> bool {
    recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_ERRQUEUE).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn host_responds_without_a_daemon_and_with_a_frozen_one() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let addr = socket.local_addr().unwrap();
        reach_after(Duration::ZERO, addr).await.unwrap();
        let _never_accepts = socket.listen(1).unwrap();
        reach_after(Duration::ZERO, addr).await.unwrap();
    }
}
