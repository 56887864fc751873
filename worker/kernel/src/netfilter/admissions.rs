//! Builds and reads netlink messages about the elements of a bridge's filter.

use super::filter::{self, ElementChange, IFNAME};
use crate::netlink::uapi::NFT_FAMILY_BRIDGE;
use crate::netlink::wire;
use swarm_model::{HostPort, MacAddr, Protocol};
use swarm_overlay::ingress::{SET_OWN_ROUTER, SET_ROUTERS, SET_TARGETS};
use swarm_overlay::policy::table::{MAP_CALLER_PORTS, MAP_CALLERS, SET_ENFORCED, SET_PROTECTED};
use swarm_overlay::policy::{PolicyElement, RuleId};
use swarm_overlay::{Admission, FilterElement, PortName, TABLE};

/// `kind` is `NFT_NEW_SETELEM` or `NFT_DEL_SETELEM`.
pub fn change(kind: u16, element: FilterElement) -> ElementChange<'static> {
    let value = match element {
        FilterElement::Policy(PolicyElement::Caller { rule, .. }) => Some(rule.0.to_ne_bytes()),
        _ => None,
    };
    ElementChange {
        kind,
        family: NFT_FAMILY_BRIDGE,
        table: TABLE,
        set: element.set(),
        key: key(element),
        value,
    }
}

/// The elements in a response or a notification.
pub fn read(body: &[u8]) -> impl Iterator<Item = FilterElement> {
    let set = filter::set_name(body).unwrap_or_default();
    filter::elements(body).filter_map(move |element| {
        let mut key = KeyReader(filter::key_of(element)?);
        let rule = || wire::u32_at(filter::value_of(element)?, 0).map(RuleId);
        Some(match set {
            SET_ROUTERS => FilterElement::Ingress(Admission::Router(key.mac()?)),
            SET_TARGETS => FilterElement::Ingress(Admission::Target(key.mac()?, key.host_port()?)),
            SET_OWN_ROUTER => FilterElement::OwnRouter(key.port_name()?, key.mac()?),
            SET_PROTECTED => FilterElement::Policy(PolicyElement::Protected(key.port_name()?)),
            SET_ENFORCED => FilterElement::Policy(PolicyElement::Enforced(key.port_name()?)),
            MAP_CALLERS | MAP_CALLER_PORTS => FilterElement::Policy(PolicyElement::Caller {
                receiver: key.port_name()?,
                mac: key.mac()?,
                port: if set == MAP_CALLERS { None } else { Some(key.host_port()?) },
                rule: rule()?,
            }),
            _ => return None,
        })
    })
}

/// If a key has several parts, each is padded to a multiple of four bytes.
fn key(element: FilterElement) -> Vec<u8> {
    let name = |port: PortName| port.as_str().bytes().chain([0; IFNAME]).take(IFNAME).collect::<Vec<u8>>();
    let padded = |mac: MacAddr| [&mac.0[..], &[0, 0]].concat();
    let host_port = |HostPort { protocol, port }| {
        [&[protocol.number(), 0, 0, 0][..], &port.to_be_bytes(), &[0, 0]].concat()
    };
    match element {
        FilterElement::Ingress(Admission::Router(mac)) => mac.0.into(),
        FilterElement::Ingress(Admission::Target(mac, port)) => [padded(mac), host_port(port)].concat(),
        FilterElement::OwnRouter(port, mac) => [name(port), padded(mac)].concat(),
        FilterElement::Policy(PolicyElement::Protected(port) | PolicyElement::Enforced(port)) => name(port),
        FilterElement::Policy(PolicyElement::Caller { receiver, mac, port, .. }) => {
            [name(receiver), padded(mac), port.map(host_port).unwrap_or_default()].concat()
        }
    }
}

/// Reads the parts of a key in order.
pub(super) struct KeyReader<'k>(pub(super) &'k [u8]);

impl KeyReader<'_> {
    pub(super) fn part<const BYTES: usize>(&mut self) -> Option<[u8; BYTES]> {
        let part = *self.0.first_chunk()?;
        self.0 = self.0.get(BYTES.next_multiple_of(4)..).unwrap_or_default();
        Some(part)
    }

    pub(super) fn port_name(&mut self) -> Option<PortName> {
        PortName::from_kernel(wire::text(&self.part::<IFNAME>()?))
    }

    pub(super) fn mac(&mut self) -> Option<MacAddr> {
        self.part().map(MacAddr)
    }

    pub(super) fn host_port(&mut self) -> Option<HostPort> {
        let [protocol] = self.part()?;
        Some(HostPort { protocol: Protocol::from_number(protocol)?, port: u16::from_be_bytes(self.part()?) })
    }
}
