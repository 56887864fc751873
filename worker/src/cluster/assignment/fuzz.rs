//! Fuzz targets: any bytes as messages of a manager, and as the file with the last assignment.

use super::Assignments;
use super::saved::{FileEncoder, decode};
use prost::Message;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{Id, NodeAssignment, NodeId};
use swarm_overlay::{Desired, HostFacts, IndexedAssignment, Observed, diff};
use swarm_proto::AssignmentDecoder;
use swarm_proto::v1::ManagerMessage;

/// Reads messages one after another. Each is preceded by its length (two bytes, big-endian).
///
/// # Panics
/// If a message that does not follow the one before changes the assignment, if the index differs from the endpoints, or if no desired state
/// of the kernel can be derived from the assignment.
pub fn assignment_chain(bytes: &[u8]) {
    let node = Id::from_random([1; 16]);
    let (held, mut decoder) = (Assignments::new(node, None), AssignmentDecoder::default());
    for message in pieces(bytes) {
        let Ok(message) = ManagerMessage::decode(message) else { return };
        let Some(assignment) = decoder.decode(message) else { continue };
        let Ok(assignment) = assignment else { return };
        let before = held.read(IndexedAssignment::clone);
        match held.apply(assignment) {
            Ok(()) => held.zones.reveal(held.revision().unwrap_or_default()),
            Err(_) => assert!(held.read(|now| *now == before), "a refused message changed something"),
        }
    }
    held.read(|now| {
        let anew = IndexedAssignment::new(node, NodeAssignment::clone(now));
        assert!(*now == anew, "the changes led to another index than all endpoints");
        check_desired_state(now);
    });
}

/// # Panics
/// If an assignment that was read differs after it was written and read again.
pub fn assignment_file(bytes: &[u8]) {
    let decode = |bytes: &[u8]| decode(&mut AssignmentDecoder::default(), bytes);
    if let Ok(mut assigned) = decode(bytes) {
        // Only earlier releases wrote gossip keys into this file, so they are left out.
        assigned.settings.gossip_keys.clear();
        assert!(
            decode(&FileEncoder::default().whole(&assigned)).as_ref() == Ok(&assigned),
            "the assignment differs after it was written and read again"
        );
        check_desired_state(&assigned);
    }
}

/// Derives what the kernel should look like, as seen from several nodes.
fn check_desired_state(assigned: &NodeAssignment) {
    let unknown: NodeId = Id::from_random([1; 16]);
    for node in assigned.peers.keys().copied().take(3).chain([unknown]) {
        let facts = HostFacts {
            node,
            data_path_addr: IpAddr::from([192, 0, 2, 1]),
            underlay_mtu: 1500,
            smaller_mtus: Arc::default(),
            outside_mtu: 1500,
            lacks_esp: None,
            gateway_cidr: None,
            interfaces: Arc::default(),
        };
        let desired = Desired::derive(assigned, &[], &facts);
        let _ = diff(&Observed::default(), &desired);
    }
}

fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<2>()?;
        let (piece, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        bytes = rest;
        Some(piece)
    })
}
