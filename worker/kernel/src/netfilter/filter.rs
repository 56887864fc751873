//! Builds and reads netlink messages about the elements and rules of our nftables tables.

use crate::netlink::socket::Answer;
use crate::netlink::uapi::*;
use crate::netlink::wire::{self, Messages};
use std::collections::BTreeSet;
use std::net::IpAddr;
use swarm_model::MacAddr;
use swarm_overlay::rules::{self, SET_V4, SET_V6};
use swarm_overlay::{Allowed, PortName, Rules, TABLE};

/// `nfgenmsg`: family, version 0, resource in network order.
pub(crate) fn header(family: u8, resource: u16) -> [u8; 4] {
    let [high, low] = resource.to_be_bytes();
    [family, 0, high, low]
}

/// The size of [`header`], which precedes the attributes.
const NFGENMSG_BYTES: usize = 4;

/// `IFNAMSIZ`: nftables pads the name of an interface to this many bytes.
pub(super) const IFNAME: usize = 16;
/// The MAC, padded to eight bytes.
const MAC: usize = 8;

/// The key `ifname . ether_addr . address`: each part padded to four bytes.
fn key(allowed: &Allowed) -> Vec<u8> {
    let mut key = vec![0; IFNAME + MAC];
    key.iter_mut().zip(allowed.port.as_str().bytes()).for_each(|(to, from)| *to = from);
    key.iter_mut().skip(IFNAME).zip(allowed.mac.0).for_each(|(to, from)| *to = from);
    match allowed.ip {
        IpAddr::V4(ip) => key.extend_from_slice(&ip.octets()),
        IpAddr::V6(ip) => key.extend_from_slice(&ip.octets()),
    }
    key
}

fn read_key(key: &[u8]) -> Option<Allowed> {
    let port = PortName::from_kernel(wire::text(key.get(..IFNAME)?))?;
    let mac: [u8; 6] = key.get(IFNAME..IFNAME + 6)?.try_into().ok()?;
    let address = key.get(IFNAME + MAC..)?;
    let ip = match address.len() {
        4 => IpAddr::from(<[u8; 4]>::try_from(address).ok()?),
        16 => IpAddr::from(<[u8; 16]>::try_from(address).ok()?),
        _ => return None,
    };
    Some(Allowed { port, mac: MacAddr(mac), ip })
}

/// A change of one element of an nftables set.
pub struct ElementChange<'a> {
    /// `NFT_NEW_SETELEM` or `NFT_DEL_SETELEM`.
    pub kind: u16,
    pub family: u8,
    pub table: &'a str,
    pub set: &'a str,
    pub key: Vec<u8>,
    /// Only for a map.
    pub value: Option<[u8; 4]>,
}

/// Begins a batch of messages. The kernel applies all of them or none.
pub(super) fn begin_batch() -> Messages {
    let mut messages = Messages::default();
    messages.begin(NFNL_BATCH_BEGIN, 0, &header(0, NFNL_SUBSYSTEM_NFTABLES));
    messages
}

/// Ends a batch. Also returns the index of the message that asks for an acknowledgment. The kernel reports errors without being asked, so
/// only the last message asks.
pub(super) fn end_batch(mut messages: Messages) -> (Messages, usize) {
    let last = messages.flag_last(ACK);
    messages.begin(NFNL_BATCH_END, 0, &header(0, NFNL_SUBSYSTEM_NFTABLES));
    (messages, last)
}

/// Builds one transaction of at least one change. Returns the same as [`end_batch`].
pub fn transaction(changes: &[ElementChange<'_>]) -> (Messages, usize) {
    let mut messages = begin_batch();
    for change in changes {
        let create = if change.kind == NFT_NEW_SETELEM { CREATE } else { 0 };
        messages.begin(NFT | change.kind, create, &header(change.family, 0));
        messages.attr_text(NFTA_ELEMS_TABLE, change.table).attr_text(NFTA_ELEMS_SET, change.set);
        let list = messages.open(NFTA_ELEMS_LIST);
        let element = messages.open(NFTA_LIST_ELEM);
        let key = messages.open(NFTA_ELEM_KEY);
        messages.attr(NFTA_DATA_VALUE, &change.key);
        messages.close(key);
        if let Some(value) = change.value.filter(|_| change.kind == NFT_NEW_SETELEM) {
            let data = messages.open(NFTA_ELEM_DATA);
            messages.attr(NFTA_DATA_VALUE, &value).close(data);
        }
        messages.close(element).close(list);
    }
    end_batch(messages)
}

/// Adds or deletes an element of the port check.
pub fn change(kind: u16, allowed: &Allowed) -> ElementChange<'static> {
    let set = if allowed.ip.is_ipv4() { SET_V4 } else { SET_V6 };
    ElementChange { kind, family: NFT_FAMILY_BRIDGE, table: TABLE, set, key: key(allowed), value: None }
}

/// Asks for the elements of one set.
pub fn get_elements(messages: &mut Messages, family: u8, table: &str, set: &str) {
    messages.begin(NFT | NFT_GET_SETELEM, 0, &header(family, 0));
    messages.attr_text(NFTA_ELEMS_TABLE, table).attr_text(NFTA_ELEMS_SET, set);
}

/// The keys of the elements in an answer to [`get_elements`], or in a notification.
pub fn element_keys(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    elements(body).filter_map(key_of)
}

/// The attributes of each element in an answer or a notification.
pub(super) fn elements(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    let list = wire::attr(body, NFGENMSG_BYTES, NFTA_ELEMS_LIST).unwrap_or_default();
    wire::attrs(list, 0).map(|(_, element)| element)
}

pub(super) fn set_name(body: &[u8]) -> Option<&str> {
    wire::attr(body, NFGENMSG_BYTES, NFTA_ELEMS_SET).map(wire::text)
}

pub(super) fn key_of(element: &[u8]) -> Option<&[u8]> {
    wire::attr(wire::attr(element, 0, NFTA_ELEM_KEY)?, 0, NFTA_DATA_VALUE)
}

pub(super) fn value_of(element: &[u8]) -> Option<&[u8]> {
    wire::attr(wire::attr(element, 0, NFTA_ELEM_DATA)?, 0, NFTA_DATA_VALUE)
}

/// The elements of the port check in answers to [`get_elements`].
pub fn read_elements(answers: &[Answer]) -> BTreeSet<Allowed> {
    answers.iter().flat_map(|answer| element_keys(&answer.body)).filter_map(read_key).collect()
}

/// The element of the port check that a notification is about.
pub fn read_event_element(body: &[u8]) -> Option<Allowed> {
    element_keys(body).next().filter(|_| matches!(set_name(body), Some(SET_V4 | SET_V6))).and_then(read_key)
}

/// Asks for the rules of one of our tables.
pub fn get_rules(messages: &mut Messages, family: u8, table: &str) {
    messages.begin(NFT | NFT_GET_RULE, 0, &header(family, 0)).attr_text(NFTA_RULE_TABLE, table);
}

/// Compares dumped rules (bridge family first, chains in their order) with both forms of the tables. Returns `wanted` if every rule of one form
/// is there, once, in order, and no other; [`Rules::wrong`] if something differs; `None` if there are no rules.
pub fn read_rules(
    answers: &[Answer],
    wanted: Option<Rules>,
    expected: [rules::Expected; 2],
) -> Option<Rules> {
    match expected.map(|form| compare_rules(answers, TABLE, form)) {
        [LoadedRules::None, _] => None,
        [LoadedRules::Expected, _] | [_, LoadedRules::Expected] => Some(wanted.unwrap_or(Rules::wrong())),
        [LoadedRules::Other, _] => Some(Rules::wrong()),
    }
}

/// The rules that a table has in the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadedRules {
    None,
    /// Each expected rule is there, once, in order, and no other.
    Expected,
    Other,
}

pub fn compare_rules(answers: &[Answer], table: &str, expected: rules::Expected) -> LoadedRules {
    let ours =
        |a: &&Answer| wire::attr(&a.body, NFGENMSG_BYTES, NFTA_RULE_TABLE).map(wire::text) == Some(table);
    let rules: Vec<&Answer> = answers.iter().filter(ours).collect();
    // The comment of each rule contains its position and the digest of all rules, so comparing the comments is enough.
    let is_right = |(number, rule): (usize, &&Answer)| {
        let loaded_comment = wire::attr(&rule.body, NFGENMSG_BYTES, NFTA_RULE_USERDATA).and_then(comment);
        loaded_comment == Some(rules::comment(expected.digest, number).as_str())
    };
    match rules.len() {
        0 => LoadedRules::None,
        count if count == expected.rules && rules.iter().enumerate().all(is_right) => LoadedRules::Expected,
        _ => LoadedRules::Other,
    }
}

/// nft's userdata is a list of type (u8), length (u8) and value. Type 0 is the comment.
fn comment(mut userdata: &[u8]) -> Option<&str> {
    loop {
        let (kind, length) = (*userdata.first()?, *userdata.get(1)? as usize);
        let value = userdata.get(2..2 + length)?;
        if kind == 0 {
            return Some(wire::text(value));
        }
        userdata = userdata.get(2 + length..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(port: &str, ip: &str) -> Allowed {
        let port = PortName::from_kernel(port).expect("a name");
        Allowed { port, mac: MacAddr([2, 0x42, 10, 0, 0, 5]), ip: ip.parse().expect("an address") }
    }

    /// Expected bytes: what `nft --debug=netlink` prints for `add element bridge swarmd v4 { "abc" . 02:42:0a:00:00:05 . 10.0.0.5 }`.
    #[test]
    fn set_keys_are_encoded_as_nft_does() {
        let expected = b"abc\0\0\0\0\0\0\0\0\0\0\0\0\0\x02\x42\x0a\0\0\x05\0\0\x0a\0\0\x05";
        assert_eq!(key(&allowed("abc", "10.0.0.5")), expected);
        assert_eq!(key(&allowed("abc", "fd00::1")).len(), 40);
        for one in [allowed("abc", "10.0.0.5"), allowed("v123456789abcde", "fd00::1")] {
            assert_eq!(read_key(&key(&one)), Some(one));
        }
    }

    #[test]
    fn a_batch_asks_for_one_acknowledgement() {
        let all = [allowed("a", "10.0.0.5"), allowed("b", "fd00::1")];
        let (messages, answers_to) = transaction(&all.map(|one| change(NFT_NEW_SETELEM, &one)));
        let [piece] = <[_; 1]>::try_from(messages.pieces(1, usize::MAX, REQUEST, 0)).ok().expect("one piece");
        let received: Vec<_> = wire::split(&piece.bytes).collect();
        let kinds: Vec<u16> = received.iter().map(|r| r.kind).collect();
        assert_eq!(kinds, [0x10, 0x0a0c, 0x0a0c, 0x11]);
        let acks: Vec<bool> = received.iter().map(|r| r.flags & ACK != 0).collect();
        assert_eq!(acks, [false, false, true, false]);
        assert_eq!(answers_to, 2);
        let bodies = received.iter().map(|r| Answer { kind: r.kind, body: r.body.to_vec() });
        assert_eq!(read_elements(&bodies.collect::<Vec<_>>()), all.into_iter().collect());
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = (comment(&body), read_key(&body), read_event_element(&body));
            let answers = [Answer { kind: 0, body }];
            let _ = read_elements(&answers);
        }
    }
}
