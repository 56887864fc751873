//! Reads and changes the elements of the guard's sets by netlink.

use super::filter;
use crate::KernelError;
use crate::netlink::read::ip;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire;
use crate::netlink::wire::Messages;
use std::collections::BTreeSet;
use std::net::IpAddr;
use swarm_model::Vni;
use swarm_overlay::esp::{GUARD_TABLE, GuardElement, GuardSet};

/// A transaction must fit into the socket's send buffer. This many changes take about 84 KB.
const MAX_CHANGES: usize = 1000;

/// The VNI, and for a member also the address. Each part of a key with several parts is padded to four bytes.
fn key(element: GuardElement) -> Vec<u8> {
    let [_, vni @ ..] = element.vni().get().to_be_bytes();
    let mut key = vni.to_vec();
    if let GuardElement::Member(_, address) = element {
        key.push(0);
        match address {
            IpAddr::V4(v4) => key.extend(v4.octets()),
            IpAddr::V6(v6) => key.extend(v6.octets()),
        }
    }
    key
}

fn read_key(set: GuardSet, key: &[u8]) -> Option<GuardElement> {
    let [high, middle, low] = *key.first_chunk()?;
    let vni = Vni::from_kernel(u32::from_be_bytes([0, high, middle, low]))?;
    match set {
        GuardSet::Plain => Some(GuardElement::Plain(vni)),
        GuardSet::Encrypted => Some(GuardElement::Encrypted(vni)),
        // The address follows the VNI and its byte of padding.
        GuardSet::Members => Some(GuardElement::Member(vni, ip(key.get(4..)?)?)),
    }
}

/// Reads the elements of all sets in the socket's namespace.
pub fn read(socket: &mut NetlinkSocket) -> Result<BTreeSet<GuardElement>, KernelError> {
    let mut elements = BTreeSet::new();
    for set in GuardSet::ALL {
        let request = |m: &mut Messages| filter::get_elements(m, NFT_FAMILY_INET, GUARD_TABLE, set.name());
        let answers = socket.dump_or_nothing(request, "read the guard's sets")?;
        let keys = answers.iter().flat_map(|answer| filter::element_keys(&answer.body));
        elements.extend(keys.filter_map(|key| read_key(set, key)));
    }
    Ok(elements)
}

/// The element that a notification is about.
pub fn read_event(body: &[u8]) -> Option<GuardElement> {
    let name = wire::attr(body, 4, NFTA_ELEMS_SET).map(wire::text)?;
    let set = GuardSet::ALL.into_iter().find(|set| set.name() == name)?;
    filter::element_keys(body).next().and_then(|key| read_key(set, key))
}

/// Turns the elements `held` into the elements `wanted`, in one transaction. Returns false if that is not possible, because there are too
/// many changes, or because the kernel does not have the elements `held`.
pub fn change(
    socket: &mut NetlinkSocket,
    held: &BTreeSet<GuardElement>,
    wanted: &BTreeSet<GuardElement>,
) -> Result<bool, KernelError> {
    let change = |kind, element: GuardElement| filter::ElementChange {
        value: None,
        kind,
        family: NFT_FAMILY_INET,
        table: GUARD_TABLE,
        set: element.set().name(),
        key: key(element),
    };
    let gone = held.difference(wanted).map(|element| change(NFT_DEL_SETELEM, *element));
    let new = wanted.difference(held).map(|element| change(NFT_NEW_SETELEM, *element));
    let changes: Vec<_> = gone.chain(new).take(MAX_CHANGES + 1).collect();
    if changes.is_empty() {
        return Ok(true);
    }
    if changes.len() > MAX_CHANGES {
        return Ok(false);
    }
    let (batch, ack_index) = filter::transaction(&changes);
    let failures = socket.transact(batch, ack_index)?;
    failures.iter().for_each(|failure| tracing::debug!(?failure, "cannot change the guard's sets"));
    Ok(failures.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expected bytes: what `nft --debug=netlink` prints for such elements.
    #[test]
    fn keys_are_encoded_as_nft_does() {
        let vni = Vni::new(0x01_0203).expect("a VNI");
        let member = GuardElement::Member(vni, "10.0.0.2".parse().expect("an address"));
        assert_eq!(key(GuardElement::Plain(vni)), [1, 2, 3]);
        assert_eq!(key(member), [1, 2, 3, 0, 10, 0, 0, 2]);
        let other = GuardElement::Member(vni, "fd00::2".parse().expect("an address"));
        let path_check = GuardElement::Plain(Vni::PATH_CHECK);
        for element in [GuardElement::Plain(vni), GuardElement::Encrypted(vni), path_check, member, other] {
            assert_eq!(read_key(element.set(), &key(element)), Some(element));
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = (GuardSet::ALL.map(|set| read_key(set, &body)), read_event(&body));
        }
    }
}
