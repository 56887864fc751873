//! Finds flows that connection tracking must forget because the rules now send them elsewhere.
//!
//! Connection tracking gives a flow its target with the first packet, and keeps that target as long as more packets
//! follow. For datagrams this means that a caller that always sends from the same port would never reach an endpoint
//! that was added or moved since. For TCP it means that all attempts of a caller to connect go to the same endpoint,
//! even if that endpoint's host has failed in the meantime. So such flows are deleted from connection tracking.
//!
//! Deleting an established TCP connection would end it, so that is done only after its task has exited. Its next segment then
//! goes to another task, which resets it. Otherwise the caller would retransmit for a quarter of an hour. A lost host reports no
//! exit: see `mesh/lost_targets.rs`.

use super::Table;
use alloc::collections::BTreeSet;
use core::net::{Ipv4Addr, SocketAddrV4};
use ipnet::Ipv4Net;
use swarm_model::{HostPort, Protocol};

/// The flows that a rule redirects, and their targets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redirect {
    pub to: Destination,
    /// Never empty. Port 0 means the port that the packets were sent to.
    pub targets: BTreeSet<SocketAddrV4>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// This port at all addresses of the namespace itself.
    Port(HostPort),
    /// This port at one address.
    Socket(Ipv4Addr, HostPort),
    /// Every port of this address.
    Address(Ipv4Addr),
}

/// One flow as recorded by connection tracking: a TCP connection, or the datagrams between two sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub protocol: Protocol,
    pub from: SocketAddrV4,
    pub to: SocketAddrV4,
    /// The target it was redirected to; equals `to` if it was not redirected.
    pub answered_by: SocketAddrV4,
    /// The address that the target answers to; equals `from` if the source was not translated.
    pub answered_to: SocketAddrV4,
    /// The target has sent at least one packet.
    pub is_answered: bool,
}

impl Flow {
    /// True if the flow must be forgotten, so that the rules decide again about its next packet. `wanted` are the new
    /// rules, `held` the previous ones. `is_local` tells whether an address is the namespace's own.
    pub fn is_outdated(
        &self,
        wanted: Option<&Table>,
        held: Option<&Table>,
        is_local: &dyn Fn(Ipv4Addr) -> bool,
    ) -> bool {
        let retired = wanted.and_then(|table| table.retired.get(self.answered_by.ip()));
        let has_target_exited = retired.is_some_and(|retired| retired.has_exited);
        let may_forget = self.can_be_forgotten() || has_target_exited;
        if !may_forget {
            return false;
        }
        if let Some(redirect) = self.redirect_in(wanted, is_local) {
            return !redirect.has_target(self.answered_by);
        }
        // If no rule applies anymore, only flows that an earlier rule redirected are outdated.
        self.redirect_in(held, is_local).is_some_and(|redirect| redirect.has_target(self.answered_by))
    }

    /// The first redirect of the table that covers this flow. A retired address counts as its service's virtual IP.
    fn redirect_in<'t>(
        &self,
        table: Option<&'t Table>,
        is_local: &dyn Fn(Ipv4Addr) -> bool,
    ) -> Option<&'t Redirect> {
        let table = table?;
        let ip = table.retired.get(self.to.ip()).map_or(*self.to.ip(), |retired| retired.service);
        let port = HostPort { protocol: self.protocol, port: self.to.port() };
        table.redirects.iter().find(|redirect| redirect.to.covers(ip, port, is_local))
    }

    /// True if the flow leaves the gateway's subnet with a sandbox's own address, because it began while the
    /// masquerade rule was missing. Flows to the host itself look the same, but lose nothing if they are forgotten.
    pub fn is_untranslated(&self, gateway: Ipv4Net) -> bool {
        let is_outgoing = gateway.contains(self.from.ip()) && !gateway.contains(self.to.ip());
        self.can_be_forgotten() && is_outgoing && self.answered_to == self.from
    }

    /// False for an answered TCP connection, which would end if connection tracking forgot it.
    fn can_be_forgotten(&self) -> bool {
        self.protocol == Protocol::Udp || !self.is_answered
    }

    /// True if a sandbox's datagrams leave the host from one of these ports. TCP connections are left out, because
    /// they would end if they were forgotten. `gateway`: the subnet of the gateway bridge.
    pub fn leaves_from(&self, gateway: Ipv4Net, ports: &BTreeSet<u16>) -> bool {
        let is_translated = gateway.contains(self.from.ip()) && !gateway.contains(self.answered_to.ip());
        self.protocol == Protocol::Udp && is_translated && ports.contains(&self.answered_to.port())
    }
}

impl Redirect {
    fn has_target(&self, target: SocketAddrV4) -> bool {
        self.targets.contains(&target) || self.targets.contains(&SocketAddrV4::new(*target.ip(), 0))
    }
}

impl Destination {
    /// `None` if it covers all protocols.
    pub fn protocol(&self) -> Option<Protocol> {
        match self {
            Self::Port(port) | Self::Socket(_, port) => Some(port.protocol),
            Self::Address(_) => None,
        }
    }

    fn covers(&self, ip: Ipv4Addr, port: HostPort, is_local: &dyn Fn(Ipv4Addr) -> bool) -> bool {
        match self {
            Self::Port(published) => *published == port && is_local(ip),
            Self::Socket(at, published) => *published == port && *at == ip,
            Self::Address(at) => *at == ip,
        }
    }
}
