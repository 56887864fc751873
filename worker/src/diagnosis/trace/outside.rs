//! Follows packets to an address that belongs to no endpoint: through this host, to the external network, or to this
//! host itself.

use super::Tracer;
use super::capture::{Capture, CaptureSource, CapturedPacket, places};
use super::probe::{Outcome, Probe};
use super::rules::{RulePlace, RuleSearch};
use crate::context::WorkerContext;
use nix::net::if_::if_indextoname;
use std::net::IpAddr;
use swarm_health::Finding;
use swarm_health::host::WayOut;
use swarm_health::trace::{CapturePoint, Flow, OutsidePath, PacketPattern, Reply, Rule, SizedPath, Stopped};
use swarm_kernel::RouteTo;
use swarm_netns::NetNs;
use swarm_overlay::PortName;

impl Tracer<'_> {
    pub(super) async fn follow_to_outside(&mut self, to: IpAddr) -> Result<(), Stopped> {
        let way = self.route(to, None).await?;
        if way.is_local {
            return self.test_own_port(to).await;
        }
        let probe = match Probe::prepare(&self.from.netns, to, self.port).await {
            Ok(probe) => probe,
            Err(error) => return self.cannot_send(&error),
        };
        let has_gateway = !self.from.has_engine && way.interface == swarm_overlay::GATEWAY_IFNAME;
        let mut capture = self.capture_on_host(to, probe.flow(), has_gateway).await;
        let outcome = probe.send().await;
        let seen = capture.read();
        let is_answered = outcome.reply.is_answer();
        let left_by = left_by(seen);
        let mut sender = places(seen);
        let is_host_answered = self.try_from_host(to, outcome.reply).await;
        // The cause is probably on this host if the packets never left it, or if the host's own packets get an answer.
        let is_cause_local = left_by.is_none() || is_host_answered == Some(true);
        if !is_answered && is_cause_local {
            sender.rule = self.rule_towards(to).await;
        }
        let blocked = blocked(self.host, left_by.as_ref().map(|(interface, _)| interface.as_str()));
        let from = self.from.end.clone();
        let path = OutsidePath {
            from: &from,
            target: to,
            has_gateway,
            is_host: is_of_host(to),
            sender,
            left_by,
            blocked: &blocked,
            has_port: self.port.is_some(),
            is_host_answered,
        };
        self.report.add(path.steps(is_answered))?;
        if let Some(port) = self.port {
            self.report.add([path.port(port, outcome.reply)])?;
        }
        let sized = SizedPath { from: &from, to: None, accepted: None, underlay: None };
        self.measure((to, way.mtu), &sized, outcome, None).await
    }

    /// Looks at the sandbox's port on the gateway bridge, and at all interfaces of the host.
    async fn capture_on_host(&self, to: IpAddr, flow: Flow, has_gateway: bool) -> Capture {
        let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: Some(to), flow };
        let at = |point, interface| CaptureSource { point, netns: None, interface, encapsulation: None };
        let port =
            has_gateway.then(|| at(CapturePoint::Port, Some(PortName::of_gateway(self.from.id).to_string())));
        Capture::begin(pattern, port.into_iter().chain([at(CapturePoint::Wire, None)]).collect()).await
    }

    /// Sends again, and looks for a firewall rule in the sandbox or on this host that drops the packets.
    async fn rule_towards(&self, to: IpAddr) -> Option<Rule> {
        let probe = Probe::prepare(&self.from.netns, to, self.port).await.ok()?;
        let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: Some(to), flow: probe.flow() };
        let sandbox = RulePlace {
            netns: self.from.netns.clone(),
            is_inside: true,
            encapsulation: None,
            interface: None,
        };
        let host = RulePlace {
            netns: NetNs::current().ok()?,
            is_inside: false,
            encapsulation: None,
            interface: None,
        };
        let rules = RuleSearch::begin(pattern, vec![sandbox, host]).await;
        probe.send().await;
        rules.end().await
    }

    /// If the sandbox got no answer, finds out whether the host gets one.
    async fn try_from_host(&self, to: IpAddr, reply: Reply) -> Option<bool> {
        if reply.is_answer() {
            return None;
        }
        let probe = Probe::prepare(&NetNs::current().ok()?, to, self.port).await.ok()?;
        let Outcome { reply, .. } = probe.send().await;
        Some(reply.is_answer())
    }
}

/// Returns the problems that block forwarding between this host's sandboxes and an interface.
pub(super) fn blocked(host: &WorkerContext, interface: Option<&str>) -> Vec<Finding> {
    let way_out = WayOut {
        is_needed: true,
        is_forwarding: swarm_kernel::is_gateway_forwarding(),
        has_subnet: host.kernel.facts.facts.borrow().gateway_cidr.is_some(),
        obstacles: host.kernel.obstacles.borrow().clone(),
    };
    way_out.on_path(&host.health.node, interface)
}

fn is_of_host(ip: IpAddr) -> bool {
    matches!(swarm_kernel::outgoing(ip), Ok(RouteTo::Leads(way)) if way.is_local)
}

/// The interface by which the first packet left the host, and the address that it then came from.
fn left_by(seen: &[CapturedPacket]) -> Option<(String, IpAddr)> {
    let mut outgoing = seen.iter().filter(|captured| {
        captured.point == CapturePoint::Wire && captured.is_outgoing && !captured.packet.is_answer
    });
    let first = outgoing.next()?;
    let name = if_indextoname(u32::try_from(first.interface).ok()?).ok()?;
    Some((name.to_string_lossy().into_owned(), first.packet.from))
}
