//! The task that gossips: it connects a member with sockets and the clock. Without a manager it keeps using the members and keys of the
//! last assignment.

use super::Liveness;
use super::assigned::{GossipAssignment, follow};
use super::member::{LocalMember, MemberIdentity, Outgoing};
use super::runs::{ClockAhead, Runs};
use super::streams::{MAX_WAITING, StreamRequest, Streams};
use crate::WorkerConfig;
use crate::cluster::assignment::Assignments;
use crate::concurrency::background::BackgroundTasks;
use nix::sys::socket::{Backlog, listen};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_gossip::frame::MAX_DATAGRAM;
use swarm_gossip::{MAX_AHEAD_S, Number};
use swarm_model::GOSSIP_PORT;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The pause before a port that is in use is tried again.
const PORT_PAUSE: Duration = Duration::from_secs(10);
/// The maximum number of datagrams that are read before timers are handled.
const DATAGRAM_BATCH: usize = 64;
/// The maximum number of units of work in a second. A frame costs one unit, and so does each notification in it (see
/// `member.rs`). This many take 10 to 20 % of a CPU. Only an attack causes more; further input then has to wait.
const MAX_WORK_PER_SECOND: u32 = 100_000;

/// Runs until the worker stops. If the host cannot gossip, the worker runs without gossip.
pub(crate) async fn run(
    config: Arc<WorkerConfig>,
    assignments: Arc<Assignments>,
    liveness: Arc<Liveness>,
    clock_ahead: ClockAhead,
    tasks: BackgroundTasks,
) {
    let Some(number) = Number::of(&config.node) else { return };
    let mut runs = Runs::new(config.gossip_run_file(), clock_ahead);
    let run = match runs.begin_first().await {
        Ok(run) => run,
        Err(e) => {
            return tracing::warn!(
                "gossip is disabled because {} cannot be updated: {e}",
                runs.path().display()
            );
        }
    };
    let sockets = async { Sockets { datagrams: bind_datagrams().await, listener: bind_streams().await } };
    let Some(sockets) = tasks.stop.run_until_cancelled(sockets).await else { return };
    let me = MemberIdentity { number, addr: SocketAddr::new(config.addresses.addr, GOSSIP_PORT), run };
    let seed = u64::from_be_bytes(swarm_identity::random::bytes());
    let member = LocalMember::new(me, seed, liveness);
    let assignment = follow(config.node, assignments, &tasks);
    gossip(member, runs, sockets, assignment, tasks.stop.clone()).await;
}

/// The sockets on which other members reach this one.
pub(super) struct Sockets {
    pub datagrams: UdpSocket,
    pub listener: TcpListener,
}

/// The first of these that can be bound is used. The IPv6 address also receives IPv4. The other one is for hosts without IPv6.
fn wildcard_addresses() -> [SocketAddr; 2] {
    let any = [IpAddr::from(Ipv6Addr::UNSPECIFIED), IpAddr::from(Ipv4Addr::UNSPECIFIED)];
    any.map(|ip| SocketAddr::new(ip, GOSSIP_PORT))
}

async fn bind_datagrams() -> UdpSocket {
    bind_when_free("UDP", || async { UdpSocket::bind(&wildcard_addresses()[..]).await }).await
}

async fn bind_streams() -> TcpListener {
    bind_when_free("TCP", listen_for_streams).await
}

pub(crate) async fn listen_for_streams() -> io::Result<TcpListener> {
    let listener = TcpListener::bind(&wildcard_addresses()[..]).await?;
    // The leader's probes queue up while this daemon is frozen. With a full queue, the host would look dead.
    listen(&listener, Backlog::MAXALLOWABLE)?;
    Ok(listener)
}

async fn bind_when_free<T, F: Future<Output = io::Result<T>>>(kind: &str, bind: impl Fn() -> F) -> T {
    let mut is_reported = false;
    loop {
        match bind().await {
            Ok(socket) => return socket,
            Err(e) if !is_reported => {
                is_reported = true;
                tracing::warn!("gossip is disabled until {kind} port {GOSSIP_PORT} is free: {e}");
            }
            Err(_) => {}
        }
        tokio::time::sleep(PORT_PAUSE).await;
    }
}

/// Gossips until `stop` is cancelled.
pub(super) async fn gossip(
    member: LocalMember,
    runs: Runs,
    sockets: Sockets,
    assignment: watch::Receiver<GossipAssignment>,
    stop: CancellationToken,
) {
    let (request_sender, requests) = mpsc::channel(MAX_WAITING);
    let streams = Streams::new(request_sender, stop.clone());
    tokio::spawn(streams.clone().accept(sockets.listener, member.liveness()));
    let peak_latest = runs.latest();
    let task = GossipTask { member, runs, peak_latest, datagrams: sockets.datagrams, streams };
    stop.run_until_cancelled(task.run_loop(assignment, requests)).await;
}

struct GossipTask {
    member: LocalMember,
    runs: Runs,
    /// The highest value of [`Runs::latest`] so far. If a later value is much lower, a clock moved backward.
    peak_latest: u32,
    datagrams: UdpSocket,
    streams: Streams,
}

impl GossipTask {
    async fn run_loop(
        mut self,
        mut assignment: watch::Receiver<GossipAssignment>,
        mut requests: mpsc::Receiver<StreamRequest>,
    ) {
        assignment.mark_changed();
        let (mut window_start, mut work) = (Instant::now(), 0);
        // The extra byte shows that a datagram is too long.
        let mut buffer = [0; MAX_DATAGRAM + 1];
        let liveness = self.member.liveness();
        self.member.set_latest_run(self.peak_latest);
        loop {
            let due = self.member.due();
            tokio::select! {
                Ok(()) = assignment.changed() => {
                    let current = assignment.borrow_and_update().clone();
                    let outgoing = self.member.set_assignment(&current);
                    self.send(outgoing);
                }
                Ok(()) = self.datagrams.readable(), if work < MAX_WORK_PER_SECOND => self.drain(&mut buffer),
                nodes = liveness.contacts.to_ask() => {
                    let outgoing = nodes.iter().flat_map(|node| self.member.ask(node)).collect();
                    self.send(outgoing);
                }
                Some(request) = requests.recv(), if work < MAX_WORK_PER_SECOND => {
                    let outgoing = self.member.answer_stream(request);
                    self.send(outgoing);
                }
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    // Read what has arrived before the timers declare anybody suspect or dead.
                    self.drain(&mut buffer);
                    let outgoing = self.member.tick();
                    self.send(outgoing);
                }
            }
            if let Some(other) = self.member.take_later_run() {
                self.begin_later_run(other).await;
            }
            work += self.member.take_work();
            if window_start.elapsed() >= Duration::from_secs(1) {
                window_start = Instant::now();
                work = 0;
                let is_relied_on = assignment.borrow().is_relied_on;
                self.follow_clock(is_relied_on).await;
            }
        }
    }

    /// Restarts gossip after a clock that was far ahead has been corrected. Run numbers are taken from the clock, so:
    /// - If this node's clock was ahead, other members ignore its run, because the number is too high.
    /// - If their clocks were ahead too, their new runs have lower numbers than before, and this node would ignore them.
    async fn follow_clock(&mut self, is_relied_on: bool) {
        let latest = self.runs.latest();
        // `latest` is the current time plus `MAX_AHEAD_S`.
        let now_s = latest.saturating_sub(MAX_AHEAD_S);
        let went_back = latest < self.peak_latest.saturating_sub(MAX_AHEAD_S);
        if went_back || self.runs.is_ignored() {
            let Some(run) = self.runs.begin_again(now_s).await else { return };
            tracing::warn!("restarting gossip because a clock that was far ahead has been corrected");
            self.member.set_latest_run(latest);
            let seed = u64::from_be_bytes(swarm_identity::random::bytes());
            let outgoing = self.member.start_again(run, seed, is_relied_on);
            self.send(outgoing);
            self.peak_latest = latest;
        } else {
            self.peak_latest = latest.max(self.peak_latest);
        }
        self.member.set_latest_run(latest);
    }

    /// Begins a later run after other members have received frames of a copy of this node. They ignore this node's frames, because its run
    /// is earlier than the copy's.
    ///
    /// Other members cannot tell a copied state directory from a restarted node, so they believe the later run. They
    /// send their answers to the node's address on record, so this node learns of the other run.
    async fn begin_later_run(&mut self, other: u32) {
        let Some(run) = self.runs.begin_after(other).await else { return };
        tracing::warn!(
            "restarting gossip because other nodes mistook another daemon for this node; if a second host runs on a \
             copy of this node's state directory, run `swarmctl leave --force` there"
        );
        let outgoing = self.member.begin_run(run);
        self.send(outgoing);
    }

    /// Handles the datagrams that have arrived, at most `DATAGRAM_BATCH`.
    fn drain(&mut self, buffer: &mut [u8]) {
        for _ in 0..DATAGRAM_BATCH {
            match self.datagrams.try_recv_from(buffer) {
                Ok((length, _)) => {
                    let outgoing = self.member.receive_datagram(buffer.get(..length).unwrap_or_default());
                    self.send(outgoing);
                }
                // The reply to a datagram that was sent to a closed port.
                Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(_) => break,
            }
        }
    }

    fn send(&self, outgoing: Vec<Outgoing>) {
        for action in outgoing {
            match action {
                // A datagram that cannot be sent now is dropped. Gossip copes with that, because datagrams can also be lost on the way.
                Outgoing::Datagram { frame, to } => {
                    drop(self.datagrams.try_send_to(&frame, mapped(to, &self.datagrams)));
                }
                Outgoing::Stream { with, to } => self.streams.open(with, to),
            }
        }
    }
}

/// A socket for both IP versions needs IPv4 addresses in their IPv6 form.
fn mapped(addr: SocketAddr, socket: &UdpSocket) -> SocketAddr {
    match (addr.ip(), socket.local_addr().is_ok_and(|local| local.is_ipv6())) {
        (IpAddr::V4(ip), true) => SocketAddr::new(ip.to_ipv6_mapped().into(), addr.port()),
        (IpAddr::V4(_) | IpAddr::V6(_), _) => addr,
    }
}
