//! Runs the check of the control ports: that of gossip, and the managers'. `core/health/src/control_ports` decides which nodes to try,
//! and what is wrong.

use super::CHANGES;
use crate::cluster::gossip::Liveness;
use crate::cluster::session::ManagerReachability;
use crate::context::WorkerContext;
use crate::context::health_board::{Check, Due, ms};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::Area;
use swarm_health::control_ports::{ControlPorts, Effect, Member, Signs};
use swarm_model::{NodeAssignment, NodeId};
use swarm_overlay::path_check::path_target;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// The longest pause when there are no other nodes.
const IDLE: Duration = Duration::from_secs(3600);
/// Attempts to connect to a manager, and the pause between them. Single packets may be lost.
const ATTEMPTS: u32 = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(400);
/// How long all attempts together may take.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// Runs until the worker stops.
pub(crate) async fn check_control_ports(host: Arc<WorkerContext>) {
    let addr = host.cluster.report.addresses.borrow().addr;
    let task = ControlPortsTask {
        check: host.health.check(Area::ControlPorts),
        ports: ControlPorts::new(host.health.node.clone(), addr),
        begun: Instant::now(),
        attempts: FuturesUnordered::new(),
        host: host.clone(),
    };
    host.tasks.stop.run_until_cancelled(task.run()).await;
}

struct ControlPortsTask {
    host: Arc<WorkerContext>,
    check: Check,
    ports: ControlPorts,
    /// The times of `ports` count from here.
    begun: Instant,
    /// Attempts to connect to managers: each returns whether it succeeded.
    attempts: FuturesUnordered<BoxFuture<'static, (NodeId, bool)>>,
}

impl ControlPortsTask {
    async fn run(mut self) {
        let (mut revisions, mut addresses) =
            (self.host.cluster.assignments.watch(), self.host.cluster.report.addresses.subscribe());
        // When to read the members and the address again; `None` until one of them changes.
        let mut refresh_at = Some(Instant::now());
        loop {
            if refresh_at.is_some_and(|at| Instant::now() >= at) {
                refresh_at = None;
                self.refresh();
            }
            let tick_at = self.ports.next_ms().map(|ms| self.begun + Duration::from_millis(ms));
            let next = tick_at.into_iter().chain(refresh_at).min();
            let pause = next.map_or(IDLE, |next| next.saturating_duration_since(Instant::now()));
            tokio::select! {
                Some((node, is_connected)) = self.attempts.next() => self.ports.connected(&node, is_connected),
                Ok(()) = revisions.changed(), if refresh_at.is_none() => refresh_at = Some(Instant::now() + CHANGES),
                Ok(()) = addresses.changed() => refresh_at = Some(Instant::now()),
                due = self.check.due(pause) => self.tick(due),
            }
            self.report();
        }
    }

    /// Passes this node's current address and the other members on to the check.
    fn refresh(&mut self) {
        let members =
            self.host.cluster.assignments.read(|assigned| members(assigned, &self.host.health.node.id));
        self.ports.follow(self.host.cluster.report.addresses.borrow().addr, members);
    }

    fn tick(&mut self, due: Due) {
        let now = ms(Instant::now().saturating_duration_since(self.begun));
        if due == Due::Examination {
            self.ports.examine(now);
        }
        let cluster = &self.host.cluster;
        let reader = SignReader {
            liveness: &cluster.liveness,
            session: cluster.managers.reachability(),
            begun: self.begun,
        };
        self.ports.set_session(reader.session.heard.is_some());
        for effect in self.ports.tick(now, &|node| reader.signs(node)) {
            match effect {
                Effect::Ask(node) => {
                    cluster.liveness.contacts.ask([node]);
                    cluster.liveness.contacts.greet([node]);
                }
                Effect::Connect(node, addr) => {
                    self.attempts.push(Box::pin(async move { (node, can_connect(addr).await) }));
                }
            }
        }
    }

    fn report(&mut self) {
        if !self.ports.is_examining() {
            self.check.report(self.host.kernel.tunnels.without_superseded(self.ports.findings()));
        }
    }
}

fn members(assigned: &NodeAssignment, own: &NodeId) -> BTreeMap<NodeId, Member> {
    let managers: BTreeMap<NodeId, SocketAddr> =
        assigned.managers.iter().map(|manager| (manager.node, manager.addr)).collect();
    let others = assigned.members.values().filter(|member| member.node != *own);
    let member = |member: &swarm_model::Member| Member {
        // This node knows the host name of an older node only if they share a network.
        hostname: path_target(assigned, &member.node)
            .map_or_else(|| member.addr.ip().to_string(), |target| target.hostname),
        addr: member.addr.ip(),
        manager: managers.get(&member.node).copied(),
    };
    others.map(|other| (other.node, member(other))).collect()
}

/// Collects the signs of life of each node, from gossip and from the session.
struct SignReader<'a> {
    liveness: &'a Liveness,
    session: ManagerReachability,
    /// The times count from here.
    begun: Instant,
}

impl SignReader<'_> {
    fn signs(&self, node: &NodeId) -> Signs {
        let to_ms = |at: Instant| ms(at.saturating_duration_since(self.begun));
        let contact = self.liveness.contacts.of(node);
        let heard_in_session = self.session.heard.filter(|(manager, _)| manager == node).map(|(_, at)| at);
        let last_other_sign = contact.greeted.max(contact.relayed).max(heard_in_session);
        Signs {
            gossip_ms: contact.heard.map(to_ms),
            answered_ms: contact.answered.map(to_ms),
            missed_ms: contact.missed.map(to_ms),
            is_doubted: self.liveness.is_doubted(node),
            since_ms: contact.started.map_or(0, to_ms),
            other_ms: last_other_sign.map(to_ms),
            lost_ms: self.session.lost.get(node).copied().map(to_ms),
            round_trip: contact.round_trip.map(|(at, took)| (to_ms(at), ms(took))),
        }
    }
}

/// True if one of several attempts succeeds.
async fn can_connect(addr: SocketAddr) -> bool {
    let attempt = |number: u32| async move {
        sleep(ATTEMPT_PAUSE * number).await;
        let stream = TcpStream::connect(addr).await?;
        // Closes the connection with a reset, which leaves no state on either side.
        stream.set_zero_linger()
    };
    let mut attempts: FuturesUnordered<_> = (0..ATTEMPTS).map(attempt).collect();
    let connected = async {
        while let Some(result) = attempts.next().await {
            if result.is_ok() {
                return true;
            }
        }
        false
    };
    timeout(CONNECT_DEADLINE, connected).await.unwrap_or(false)
}
