//! Fuzz target: answers any bytes as a DNS query.

use super::message::{QueryAction, Transport, answer_query};
use hickory_proto::op::Message;
use std::net::IpAddr;
use swarm_overlay::dns::{Answer, Kind};

/// The maximum number of bytes that are sent over UDP.
const MAX_ANSWER: usize = 4096;

/// Panics if an answer is malformed, belongs to another query, or is too long for UDP.
pub fn dns_query(bytes: &[u8]) {
    for transport in [Transport::Udp, Transport::Tcp] {
        if let QueryAction::Reply(reply) = answer_query(bytes, transport, ask) {
            assert!(
                transport == Transport::Tcp || reply.len() <= MAX_ANSWER,
                "{} bytes over UDP",
                reply.len()
            );
            let answer = Message::from_vec(&reply);
            assert!(
                answer.is_ok_and(|a| bytes.starts_with(&a.metadata.id.to_be_bytes())),
                "no valid answer to this query"
            );
        }
    }
}

/// A zone in which the first letter of a name decides its records.
fn ask(name: &str, kind: Kind) -> (Answer, bool) {
    let answer = match (name.bytes().next(), kind) {
        (Some(b'n'), _) | (_, Kind::Ptr) => Answer::Names(vec!["a.my_net".into(), "b.my_net".into()]),
        (Some(b'e'), _) => Answer::Empty,
        (Some(b'a'..=b'm'), _) => Answer::Addresses((0..200).map(|n| IpAddr::from([10, 0, 0, n])).collect()),
        (Some(b'x'), _) => Answer::Addresses(vec![IpAddr::from([0xfd; 16])]),
        _ => Answer::Unknown,
    };
    (answer, name.len().is_multiple_of(2))
}
