//! Follows packets to another endpoint of the sandbox's network.

use super::capture::{Capture, CaptureSource};
use super::observer::{ObservedPair, Observer, VxlanTunnel};
use super::peer::{EndReport, OtherEnd};
use super::probe::{EchoSocket, Outcome, Probe};
use super::{Tracer, end};
use std::net::IpAddr;
use swarm_health::trace::{
    CapturePoint, End, HostView, Listening, PacketPattern, Pair, Path, PortTest, Reply, Rule, SizedPath,
    Stopped, Underlay, is_answered, policy_step,
};
use swarm_kernel::{Outgoing, RouteTo};
use swarm_overlay::mtu::overhead;

/// Bytes that ESP adds to a packet at least: header, initialization vector, trailer and checksum.
const ESP_BYTES: u32 = 8 + 8 + 2 + 16;

/// Enough to lose at least one of them on a path that loses many.
const PINGS: usize = 20;

/// What an attempt looks for.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    PacketsOnly,
    /// Also for a firewall rule that drops the packets.
    WithRules,
}

/// One of the two ends of a trace.
pub(super) enum Side {
    Sender,
    Receiver,
}

/// The result of one [`Tracer::attempt`].
struct Attempt {
    outcome: Outcome,
    sender: HostView,
    receiver: Result<EndReport, String>,
    /// Packets that were encrypted; `None` if the network is not encrypted.
    encrypted: Option<u64>,
}

impl Attempt {
    fn is_answered(&self) -> bool {
        is_answered(self.outcome.reply, &self.sender, self.receiver.as_ref().ok().map(|report| &report.view))
    }

    /// True if a firewall rule may be the reason for the result.
    fn may_be_filtered(&self) -> bool {
        let listening = self.receiver.as_ref().ok().and_then(|report| report.listening.as_ref());
        let is_refused_despite_listener =
            self.outcome.reply == Reply::Refused && listening == Some(&Listening::Here);
        !self.is_answered() || is_refused_despite_listener
    }
}

impl Tracer<'_> {
    pub(super) async fn follow_to_endpoint(&mut self, pair: Pair, to: IpAddr) -> Result<(), Stopped> {
        let sandbox = self.host.sandboxes.store.get(self.from.id);
        let ifname = sandbox.and_then(|sandbox| Some(sandbox.link(pair.own.id)?.ifname.clone()));
        let route_out = self.route(to, ifname.as_deref()).await?;
        self.report.add(policy_step(&pair, self.port))?;
        let tunnel = VxlanTunnel::between(self.host, &pair);
        let mut attempt = self.attempt(&pair, to, tunnel, Extent::PacketsOnly).await?;
        if attempt.may_be_filtered() {
            attempt = self.attempt(&pair, to, tunnel, Extent::WithRules).await?;
        }
        let is_answered = attempt.is_answered();
        let Attempt { outcome, sender, receiver, encrypted } = attempt;
        let remote_end =
            self.other_end(&pair, receiver.as_ref().map(|report| report.netns.as_str()).unwrap_or_default());
        let (receiver, listening, receiver_mtu) = match receiver {
            Ok(report) => (Ok(report.view), report.listening, report.mtu),
            Err(why) => (Err(why), None, None),
        };
        let from = self.from.end.clone();
        let path = Path {
            from: &from,
            to: &remote_end,
            network: &pair.network_name,
            source: route_out.source.unwrap_or(to),
            target: to,
            underlay: tunnel.map(|tunnel| underlay(&tunnel, encrypted)),
            sender,
            receiver,
            has_port: self.port.is_some(),
        };
        self.report.add(path.steps(is_answered))?;
        if let Some(port) = self.port {
            let rule = path.receiver.as_ref().ok().and_then(|view| view.rule.as_ref());
            let test = PortTest { to: &remote_end, ip: to, port, reply: outcome.reply, listening, rule };
            self.report.add([test.step()])?;
        }
        let underlay = path.underlay.as_ref().zip(tunnel.as_ref().map(added_bytes));
        let sized = SizedPath { from: &from, to: Some(&remote_end), accepted: receiver_mtu, underlay };
        self.measure((to, route_out.mtu), &sized, outcome, Some((&pair, tunnel))).await
    }

    /// Sends pings, and looks for a firewall rule that drops some of them. A rule at the receiver is preferred.
    pub(super) async fn rule_that_drops_some(
        &self,
        (pair, tunnel): (&Pair, Option<VxlanTunnel>),
        to: IpAddr,
        socket: &mut EchoSocket,
    ) -> Option<(Side, Rule)> {
        let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: Some(to), flow: socket.flow() };
        let finds_rule = true;
        let observed = ObservedPair { pair: pair.clone(), tunnel, is_sender: true, finds_rule };
        let mut sender = Observer::begin(self.host, observed, pattern).await?;
        let receiver = OtherEnd::watch(self.host, pair, pattern, finds_rule).await;
        // Size 0 gives the smallest possible ping.
        socket.answered_sizes(&[0; PINGS]).await;
        let receiver_rule =
            receiver.report(self.host, (to, None)).await.ok().and_then(|report| report.view.rule);
        let sender_rule = sender.view(self.host).await.rule;
        receiver_rule.map(|rule| (Side::Receiver, rule)).or(sender_rule.map(|rule| (Side::Sender, rule)))
    }

    /// Sends requests, and looks for them at both ends.
    async fn attempt(
        &mut self,
        pair: &Pair,
        to: IpAddr,
        tunnel: Option<VxlanTunnel>,
        extent: Extent,
    ) -> Result<Attempt, Stopped> {
        let finds_rule = extent == Extent::WithRules;
        let probe = match Probe::prepare(&self.from.netns, to, self.port).await {
            Ok(probe) => probe,
            Err(error) => return self.cannot_send(&error),
        };
        let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: Some(to), flow: probe.flow() };
        let observed = ObservedPair { pair: pair.clone(), tunnel, is_sender: true, finds_rule };
        let Some(mut sender) = Observer::begin(self.host, observed, pattern).await else {
            return self.cannot_send(&"the sandbox no longer exists");
        };
        let receiver = OtherEnd::watch(self.host, pair, pattern, finds_rule).await;
        let outcome = probe.send().await;
        let receiver = receiver.report(self.host, (to, self.port)).await;
        let encrypted = sender.encrypted();
        Ok(Attempt { outcome, sender: sender.view(self.host).await, receiver, encrypted })
    }

    /// The other endpoint's sandbox and host, as far as this host knows them.
    fn other_end(&self, pair: &Pair, netns: &str) -> End {
        if let Some(sandbox) = self.host.sandboxes.store.get(pair.other.sandbox) {
            return end(self.host, &sandbox);
        }
        let name = |assigned: &swarm_overlay::IndexedAssignment| {
            assigned.peers.get(&pair.other.node).map(|peer| peer.hostname.clone())
        };
        let hostname =
            self.host.cluster.assignments.read(name).unwrap_or_else(|| pair.other.node.short().to_owned());
        End { name: pair.other.name.to_string(), host: hostname, netns: netns.to_owned() }
    }
}

fn underlay(tunnel: &VxlanTunnel, encrypted: Option<u64>) -> Underlay {
    let interface = match swarm_kernel::outgoing(tunnel.other) {
        Ok(RouteTo::Leads(Outgoing { interface, .. })) => interface,
        Ok(RouteTo::Missing | RouteTo::Refuses) | Err(_) => String::new(),
    };
    Underlay {
        from: tunnel.own,
        to: tunnel.other,
        port: tunnel.encapsulation.port,
        interface,
        encrypted,
        wireguard_port: tunnel.wireguard_port,
    }
}

/// Bytes by which a packet grows between the hosts.
fn added_bytes(tunnel: &VxlanTunnel) -> u32 {
    overhead(tunnel.own, tunnel.wireguard_port.is_some()) + if tunnel.is_encrypted { ESP_BYTES } else { 0 }
}

/// Finds out to which endpoint the sandbox's packets to a virtual IP go: sends some, and reads the address that they have when they
/// leave the sandbox.
pub(super) async fn behind_virtual_address(
    tracer: &Tracer<'_>,
    to: IpAddr,
    behind: &[Pair],
) -> Option<(Pair, IpAddr)> {
    let probe = Probe::prepare(&tracer.from.netns, to, tracer.port).await.ok()?;
    let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: None, flow: probe.flow() };
    // In the sandbox, a packet socket sees what leaves after the translation.
    let netns = Some(tracer.from.netns.clone());
    let everywhere = CaptureSource { point: CapturePoint::Port, netns, interface: None, encapsulation: None };
    let mut capture = Capture::begin(pattern, vec![everywhere]).await;
    probe.send().await;
    let mut sent =
        capture.read().iter().filter(|captured| captured.is_outgoing && !captured.packet.is_answer);
    let target = sent.next()?.packet.to;
    let pair = behind.iter().find(|pair| pair.other.ips().any(|ip| ip == target))?;
    Some((pair.clone(), target))
}
