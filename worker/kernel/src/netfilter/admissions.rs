//! Builds and reads netlink messages about the elements of the filter of `ingress`.

use super::filter::{ElementChange, element_keys};
use crate::netlink::uapi::NFT_FAMILY_BRIDGE;
use swarm_model::{HostPort, MacAddr, Protocol};
use swarm_overlay::{Admission, TABLE};

/// `kind` is `NFT_NEW_SETELEM` or `NFT_DEL_SETELEM`.
pub fn change(kind: u16, admission: Admission) -> ElementChange<'static> {
    ElementChange { kind, family: NFT_FAMILY_BRIDGE, table: TABLE, set: admission.set(), key: key(admission) }
}

/// The elements in a response or a notification.
pub fn read(body: &[u8]) -> impl Iterator<Item = Admission> {
    element_keys(body).filter_map(read_key)
}

/// If a key has several parts, each is padded to a multiple of four bytes.
fn key(admission: Admission) -> Vec<u8> {
    match admission {
        Admission::Router(mac) => mac.0.into(),
        Admission::Target(mac, HostPort { protocol, port }) => {
            [&mac.0[..], &[0, 0, protocol.number(), 0, 0, 0], &port.to_be_bytes(), &[0, 0]].concat()
        }
    }
}

fn read_key(key: &[u8]) -> Option<Admission> {
    let (mac, rest) = key.split_first_chunk()?;
    match *rest {
        [] => Some(Admission::Router(MacAddr(*mac))),
        [_, _, protocol, _, _, _, high, low, _, _] => {
            let port = HostPort {
                protocol: Protocol::from_number(protocol)?,
                port: u16::from_be_bytes([high, low]),
            };
            Some(Admission::Target(MacAddr(*mac), port))
        }
        _ => None,
    }
}
