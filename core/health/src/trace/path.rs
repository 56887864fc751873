//! The steps between two endpoints of one network: where the packets of a trace were seen, and where they were lost.

use super::port::Reply;
use super::step::{End, Rule, Step, StepName};
use crate::{Misconfiguration, MisconfigurationKind};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;

/// A point where a host captures the packets of its sandboxes, from the sandbox outwards. In a set of them, `first`
/// is therefore the innermost point and `last` the outermost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CapturePoint {
    /// The host's end of the sandbox's interface.
    Port,
    /// The VXLAN device of the network.
    Vxlan,
    /// The host's own interfaces, where the packets are in VXLAN. With encryption, the counters of the security
    /// association substitute for a capture.
    Wire,
}

/// A problem that a host finds on the path between one of its endpoints and another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathProblem {
    /// The sandbox got no answer to its ARP requests or neighbor solicitations for the other end.
    NoNeighbour,
    /// The port check does not accept the MAC and address that the sandbox sends from.
    SourceRefused,
    /// The host has no route to the other host.
    NoRoute,
    /// The next hop towards the other host does not answer ARP requests or neighbor solicitations.
    SilentNextHop,
    /// The guard does not accept the other host on this network.
    NotMember,
    /// The sandbox's interface is down or missing.
    InterfaceDown,
}

/// One host's observations of the packets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostView {
    pub requests: BTreeSet<CapturePoint>,
    pub answers: BTreeSet<CapturePoint>,
    pub problems: BTreeSet<PathProblem>,
    /// The rule that dropped a packet on this host or in its sandbox.
    pub rule: Option<Rule>,
    /// Settings of this host or its sandbox that lose such packets.
    pub misconfigurations: Vec<Misconfiguration>,
}

impl HostView {
    fn misconfiguration(&self, kind: MisconfigurationKind) -> Option<&Misconfiguration> {
        self.misconfigurations.iter().find(|setting| setting.kind == kind)
    }
}

/// True if a reply comes from the other end. A refusal may also come from a firewall on the way, or inside the
/// sandbox. `receiver`: `None` if the other host could not be asked.
pub fn is_answered(reply: Reply, sender: &HostView, receiver: Option<&HostView>) -> bool {
    match reply {
        Reply::Open => true,
        Reply::Refused => {
            let came_from_outside_sandbox = sender.answers.contains(&CapturePoint::Port);
            let may_be_delivered = receiver.is_none_or(|view| view.requests.contains(&CapturePoint::Port));
            came_from_outside_sandbox || may_be_delivered
        }
        Reply::Silent | Reply::Unreachable => false,
    }
}

/// The path between two hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Underlay {
    /// The data-path addresses.
    pub from: IpAddr,
    pub to: IpAddr,
    /// The UDP port of VXLAN.
    pub port: u16,
    /// The interface by which the packets leave; empty if there is none.
    pub interface: String,
    /// Packets that the security association has encrypted since the trace began. `None`: the network is not encrypted.
    pub encrypted: Option<u64>,
    /// Set if the packets travel inside WireGuard.
    pub wireguard_port: Option<u16>,
}

/// The path between two endpoints of one network, and what was seen there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path<'a> {
    pub from: &'a End,
    pub to: &'a End,
    pub network: &'a str,
    /// The addresses on the network.
    pub source: IpAddr,
    pub target: IpAddr,
    /// `None` if both are on one host.
    pub underlay: Option<Underlay>,
    pub sender: HostView,
    /// The error says why the other host could not be asked.
    pub receiver: Result<HostView, String>,
    /// The packets belong to a connection or datagram to a port. If they are delivered, the step `port` tells the rest.
    pub has_port: bool,
}

/// The part of the path on which packets are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LostAt {
    /// They do not come out of the sandbox.
    OutOfSandbox,
    /// They do not get from the sandbox's port to the network's VXLAN device, or to the other port.
    Bridge,
    OutOfHost,
    BetweenHosts,
    IntoHost,
    /// They do not get to the other sandbox's port.
    Delivery,
    /// They are delivered, and nothing comes back.
    Receiver,
}

/// One direction of the path.
struct Direction<'a> {
    from: &'a End,
    to: &'a End,
    /// The hosts' views; `None` if a host could not be asked.
    sender: Option<&'a HostView>,
    receiver: Option<&'a HostView>,
    /// The data-path addresses.
    hosts: Option<(IpAddr, IpAddr)>,
}

impl Path<'_> {
    /// All steps if there was an answer, otherwise those up to the first one that failed.
    pub fn steps(&self, is_answered: bool) -> Vec<Step> {
        let mut steps = self.all_passed();
        if is_answered {
            return steps;
        }
        let failed = if let Some(at) = self.answer_lost_at() {
            self.explain_lost_answer(at)
        } else if self.has_port && self.is_delivered() {
            steps.retain(|step| step.name < StepName::Answered);
            return steps;
        } else {
            self.explain(&self.outbound(), self.request_lost_at())
        };
        steps.retain(|step| step.name < failed.name);
        steps.push(failed);
        steps
    }

    /// True if the request reached the other sandbox, as far as its host could be asked.
    pub fn is_delivered(&self) -> bool {
        self.receiver.as_ref().is_ok_and(|view| view.requests.contains(&CapturePoint::Port))
    }

    /// The steps of a trace in which nothing fails.
    fn all_passed(&self) -> Vec<Step> {
        use StepName::{Answered, Arrives, Delivered, Forwarding, Guard, Leaves, SourceCheck};
        let (from, to) = (self.from, self.to);
        let mut steps = Vec::from([Step::passed(
            SourceCheck,
            format!("{} accepts {} from {}", from.host, self.source, from.name),
        )]);
        match &self.underlay {
            None => steps
                .push(Step::passed(Forwarding, format!("{} is {}, on the same host", self.target, to.name))),
            Some(underlay) => {
                let there = format!("{} is {}, on {}", self.target, to.name, to.host);
                let (arrives, guard) = match &self.receiver {
                    Ok(_) => (
                        format!("at {}", to.host),
                        format!("{} accepts {} on {}", to.host, from.host, self.network),
                    ),
                    Err(why) => {
                        let unseen =
                            format!("yes, inferred from the reply ({} could not be queried: {why})", to.host);
                        (unseen, "yes, inferred from the reply".to_string())
                    }
                };
                steps.push(Step::passed(Forwarding, there));
                steps.push(Step::passed(Leaves, underlay.describe()));
                steps.push(Step::passed(Arrives, arrives));
                steps.push(Step::passed(Guard, guard));
            }
        }
        steps.push(Step::passed(Delivered, format!("to {}", to.name)));
        steps.push(Step::passed(Answered, format!("by {}", to.name)));
        steps
    }

    /// `None` if no answer was seen anywhere. An answer shows that the request was delivered.
    fn answer_lost_at(&self) -> Option<LostAt> {
        // An answer travels from the receiver's host to the sender's.
        let leaving = self.receiver.as_ref().ok().and_then(|view| view.answers.last());
        let arriving = self.sender.answers.first();
        lost_at(leaving, arriving)
    }

    fn request_lost_at(&self) -> LostAt {
        let leaving = self.sender.requests.last();
        let arriving = self.receiver.as_ref().ok().and_then(|view| view.requests.first());
        lost_at(leaving, arriving).unwrap_or(LostAt::OutOfSandbox)
    }

    /// The direction of the requests.
    fn outbound(&self) -> Direction<'_> {
        Direction {
            from: self.from,
            to: self.to,
            sender: Some(&self.sender),
            receiver: self.receiver.as_ref().ok(),
            hosts: self.underlay.as_ref().map(|underlay| (underlay.from, underlay.to)),
        }
    }

    fn explain_lost_answer(&self, at: LostAt) -> Step {
        // The receiver of an answer is the sandbox that sent the request.
        if at == LostAt::Receiver {
            let result = format!("{} replies, but {} drops the reply", self.to.name, self.from.name);
            return dropped_inside(StepName::Answered, result, self.from, self.sender.rule.as_ref());
        }
        let lost = self.explain(&self.outbound().reversed(), at);
        let result = format!("{} replies, but the reply is lost: {}", self.to.name, lost.result);
        Step { name: StepName::Answered, result, ..lost }
    }

    fn explain(&self, direction: &Direction<'_>, at: LostAt) -> Step {
        if let Some(step) = misconfigured(direction, at) {
            return step;
        }
        match at {
            LostAt::OutOfSandbox => self.not_sent(direction),
            LostAt::Bridge => self.not_forwarded(direction),
            LostAt::OutOfHost => self.not_leaving(direction),
            LostAt::BetweenHosts => self.not_arriving(direction),
            LostAt::IntoHost => self.not_admitted(direction),
            LostAt::Delivery => self.not_delivered(direction),
            LostAt::Receiver => self.not_answered(direction),
        }
    }

    fn not_sent(&self, direction: &Direction<'_>) -> Step {
        let from = direction.from;
        if direction.sender_has(PathProblem::NoNeighbour) {
            return Step::failed(
                StepName::Forwarding,
                format!("no ARP or NDP reply for {}", self.target),
                format!("{} has no neighbor entry for this address, so ARP requests get no reply", from.host),
                from.on_host("swarmctl info (see the last error)"),
            );
        }
        let rule = direction.sender.and_then(|view| view.rule.as_ref());
        dropped_inside(StepName::Sent, format!("no packet leaves {}", from.name), from, rule)
    }

    fn not_forwarded(&self, direction: &Direction<'_>) -> Step {
        let (from, to) = (direction.from, direction.to);
        if direction.sender_has(PathProblem::SourceRefused) {
            return Step::failed(
                StepName::SourceCheck,
                format!("{} drops packets from {}", from.host, from.name),
                format!(
                    "{} does not send from its assigned MAC and IP address on {}",
                    from.name, self.network
                ),
                from.inside(
                    "ip address (the addresses must match what `swarmctl sandbox ps --format json` shows)",
                ),
            );
        }
        if self.underlay.is_none() {
            return self.not_delivered(direction);
        }
        Step::failed(
            StepName::Forwarding,
            format!("{} does not forward the packets", from.host),
            format!("{} has no forwarding entry for {}", from.host, to.name),
            from.on_host("swarmctl info (see the last error)"),
        )
    }

    fn not_leaving(&self, direction: &Direction<'_>) -> Step {
        let (from, to, packets) = (direction.from, direction.to, self.packets());
        let there = direction.hosts.map(|(_, to)| to.to_string()).unwrap_or_default();
        let failed = |cause, fix| {
            Step::failed(StepName::Leaves, format!("no packet leaves {}", from.host), cause, fix)
        };
        if direction.sender_has(PathProblem::NoRoute) {
            let cause =
                format!("{} has no route to {there}, the data-path address of {}", from.host, to.host);
            return failed(cause, from.on_host(&format!("ip route get {there} (add the missing route)")));
        }
        if direction.sender_has(PathProblem::SilentNextHop) {
            return failed(
                format!(
                    "{there}, the data-path address of {}, is not responding; the host is down or has lost the address",
                    to.host
                ),
                to.examine(),
            );
        }
        match direction.sender.and_then(|view| view.rule.as_ref()) {
            Some(rule) => failed(rule.describe(), from.on_host(&rule.accept(&self.nft_match()))),
            None => failed(
                format!("a firewall on {} drops {packets} to {there}", from.host),
                from.on_host(&format!("nft list ruleset (allow outbound {packets})")),
            ),
        }
    }

    fn not_arriving(&self, direction: &Direction<'_>) -> Step {
        let (from, to, packets) = (direction.from, direction.to, self.packets());
        let (here, there) =
            direction.hosts.map(|(here, there)| (here.to_string(), there.to_string())).unwrap_or_default();
        match &self.receiver {
            Err(why) => Step::failed(
                StepName::Arrives,
                format!(
                    "no reply, and {} could not be queried to check whether the packets arrive",
                    self.to.host
                ),
                format!("{why}, so it is down, or something drops {packets} from {here} to {there}"),
                self.to.examine(),
            ),
            Ok(_) => Step::failed(
                StepName::Arrives,
                format!("no packet arrives at {}", to.host),
                format!("{packets} from {here} to {there} is dropped between the hosts"),
                format!(
                    "allow {packets} in the firewalls and security groups between {} and {}",
                    from.host, to.host
                ),
            ),
        }
    }

    fn not_admitted(&self, direction: &Direction<'_>) -> Step {
        let (from, to, packets) = (direction.from, direction.to, self.packets());
        let failed =
            |cause, fix| Step::failed(StepName::Guard, format!("{} drops the packets", to.host), cause, fix);
        if direction.receiver_has(PathProblem::NotMember) {
            return failed(
                format!("{} does not know that {} is on network \"{}\"", to.host, from.host, self.network),
                to.on_host("swarmctl info (shows why it has no session with a manager)"),
            );
        }
        match direction.receiver.and_then(|view| view.rule.as_ref()) {
            Some(rule) => failed(
                format!("the firewall of {} drops {packets}: {}", to.host, rule.describe()),
                to.on_host(&rule.accept(&self.nft_match())),
            ),
            None => failed(
                format!("the firewall of {} drops {packets}", to.host),
                to.on_host(&self.iptables_accept()),
            ),
        }
    }

    fn not_delivered(&self, direction: &Direction<'_>) -> Step {
        let to = direction.to;
        let failed = |cause, fix| {
            Step::failed(StepName::Delivered, format!("{} does not receive the packets", to.name), cause, fix)
        };
        if direction.receiver_has(PathProblem::InterfaceDown) {
            let cause = format!("the interface of {} on {} is down or missing", to.name, self.network);
            return failed(cause, to.inside("ip link (bring the interface up)"));
        }
        failed(
            format!("{} does not forward them to the interface of {}", to.host, to.name),
            to.on_host("swarmctl info (see the last error)"),
        )
    }

    fn not_answered(&self, direction: &Direction<'_>) -> Step {
        let to = direction.to;
        let result = format!("{} receives the packets but does not reply", to.name);
        match direction.receiver.and_then(|view| view.rule.as_ref()) {
            None => Step::failed(
                StepName::Answered,
                result,
                format!("{} ignores pings; its ports may still be reachable", to.name),
                format!("trace a port that it serves: swarmctl trace {} {}:PORT", self.from.name, to.name),
            ),
            rule => dropped_inside(StepName::Answered, result, to, rule),
        }
    }

    /// The user-facing name of the packets that the hosts exchange.
    fn packets(&self) -> String {
        self.underlay.as_ref().map_or_else(|| "the packets".into(), Underlay::packets)
    }

    /// An nft expression that matches these packets.
    fn nft_match(&self) -> String {
        self.underlay.as_ref().map(Underlay::nft_match).unwrap_or_default()
    }

    /// The command that lets the same packets into a host with iptables.
    fn iptables_accept(&self) -> String {
        let Some(Underlay { from, to, port, encrypted, .. }) = &self.underlay else { return String::new() };
        let program = if from.is_ipv4() { "iptables" } else { "ip6tables" };
        let traffic = if encrypted.is_some() { "esp".to_string() } else { format!("udp --dport {port}") };
        format!("{program} -I INPUT -s {from},{to} -d {from},{to} -p {traffic} -j ACCEPT")
    }
}

/// The part of the path after the furthest point that a packet has reached; `None` if it was seen nowhere.
///
/// `leaving` is the outermost point at which the host that sends the packet saw it, and `arriving` is the innermost one
/// on the host that receives it.
fn lost_at(leaving: Option<&CapturePoint>, arriving: Option<&CapturePoint>) -> Option<LostAt> {
    match (leaving, arriving) {
        (None, None) => None,
        (Some(CapturePoint::Port), None) => Some(LostAt::Bridge),
        (Some(CapturePoint::Vxlan), None) => Some(LostAt::OutOfHost),
        (Some(CapturePoint::Wire), None) => Some(LostAt::BetweenHosts),
        (_, Some(CapturePoint::Wire)) => Some(LostAt::IntoHost),
        (_, Some(CapturePoint::Vxlan)) => Some(LostAt::Delivery),
        (_, Some(CapturePoint::Port)) => Some(LostAt::Receiver),
    }
}

/// The failed step if a setting loses the packets on this part of the path.
fn misconfigured(direction: &Direction<'_>, at: LostAt) -> Option<Step> {
    let (from, to) = (direction.from, direction.to);
    // A neighbor entry with a wrong MAC explains a loss at any point before the packets are delivered.
    let neighbour = direction.sender.and_then(|view| view.misconfiguration(MisconfigurationKind::Neighbour));
    if at != LostAt::Receiver
        && let Some(entry) = neighbour
    {
        return Some(Step::failed(
            StepName::Forwarding,
            format!("{} does not send the packets to {}", from.name, to.name),
            format!("inside {}, {}", from.name, entry.text),
            from.inside(&entry.command),
        ));
    }
    let failed = |name: StepName, result: String, end: &End, setting: &Misconfiguration| {
        Step::failed(
            name,
            result,
            format!("on {}, {}", end.host, setting.text),
            end.on_host(&setting.command),
        )
    };
    match at {
        LostAt::OutOfHost => {
            let setting = direction.sender?.misconfiguration(MisconfigurationKind::Refusal)?;
            Some(failed(StepName::Leaves, format!("no packet leaves {}", from.host), from, setting))
        }
        LostAt::BetweenHosts => {
            let setting = direction.sender?.misconfiguration(MisconfigurationKind::NextHop)?;
            Some(failed(StepName::Arrives, format!("no packet arrives at {}", to.host), from, setting))
        }
        LostAt::IntoHost => {
            let setting = direction.receiver?.misconfiguration(MisconfigurationKind::ReversePath)?;
            Some(failed(StepName::Guard, format!("{} drops the packets", to.host), to, setting))
        }
        LostAt::OutOfSandbox | LostAt::Bridge | LostAt::Delivery | LostAt::Receiver => None,
    }
}

impl Direction<'_> {
    fn reversed(self) -> Self {
        let Self { from, to, sender, receiver, hosts } = self;
        Self {
            from: to,
            to: from,
            sender: receiver,
            receiver: sender,
            hosts: hosts.map(|(from, to)| (to, from)),
        }
    }

    fn sender_has(&self, problem: PathProblem) -> bool {
        self.sender.is_some_and(|view| view.problems.contains(&problem))
    }

    fn receiver_has(&self, problem: PathProblem) -> bool {
        self.receiver.is_some_and(|view| view.problems.contains(&problem))
    }
}

impl Underlay {
    /// The user-facing name of the packets that the hosts exchange.
    pub(super) fn packets(&self) -> String {
        match (self.encrypted, self.wireguard_port) {
            (Some(_), _) => "ESP (IP protocol 50)".to_string(),
            (None, Some(outer)) => format!("WireGuard (UDP {outer}, with UDP {} inside)", self.port),
            (None, None) => format!("UDP {}", self.port),
        }
    }

    /// An nft expression that matches these packets. It matches them only between these two hosts, because
    /// VXLAN does not authenticate senders.
    pub(super) fn nft_match(&self) -> String {
        let Self { from, to, port, .. } = self;
        let ip = if from.is_ipv4() { "ip" } else { "ip6" };
        let hosts = format!("{ip} saddr {{ {from}, {to} }} {ip} daddr {{ {from}, {to} }}");
        match self.encrypted {
            Some(_) => format!("{hosts} meta l4proto esp"),
            None => format!("{hosts} udp dport {port}"),
        }
    }

    fn describe(&self) -> String {
        let Self { from, to, port, interface, encrypted, wireguard_port } = self;
        let by = if interface.is_empty() { String::new() } else { format!("via {interface} ") };
        match encrypted {
            None if wireguard_port.is_some() => {
                format!("{by}from {from} to {to}, encrypted by {}", self.packets())
            }
            None => format!("{by}from {from} to {to}, in VXLAN (UDP {port})"),
            Some(1) => format!("{by}from {from} to {to}, encrypted: ESP has counted 1 packet"),
            Some(packets) => format!("{by}from {from} to {to}, encrypted: ESP has counted {packets} packets"),
        }
    }
}

/// The failure if a firewall inside a sandbox drops the packets.
pub(super) fn dropped_inside(name: StepName, result: String, end: &End, rule: Option<&Rule>) -> Step {
    match rule {
        Some(rule) => Step::failed(
            name,
            result,
            format!("inside {}, {}", end.name, rule.describe()),
            end.inside(&format!("nft -a list table {} (remove the rule that drops them)", rule.table)),
        ),
        None => Step::failed(
            name,
            result,
            format!("a firewall rule inside {} drops them", end.name),
            end.inside("nft -a list ruleset (remove the rule that drops them)"),
        ),
    }
}

#[cfg(test)]
#[path = "path_tests.rs"]
mod tests;
