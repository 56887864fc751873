//! The fuzz target for frames with which nodes check the data path between them.

use std::net::IpAddr;
use swarm_health::NodeRef;
use swarm_health::data_path::{DataPath, ETHERTYPE, Here, Life, Peer};
use swarm_model::{Id, mac_for_id};

/// The length of an answer: an Ethernet header and a message.
const ANSWER_BYTES: usize = 24;

/// The bytes are the contents of a frame from a node that this one knows.
///
/// # Panics
/// If the answer has another length.
pub fn path_frame(bytes: &[u8]) {
    let [own, other] = [1, 2].map(|number| Id::from_random([number; 16]));
    let addr = |number: u8| IpAddr::from([192, 0, 2, number]);
    let node = NodeRef { id: own, hostname: "h1".into() };
    let here = Here { node, addr: addr(1), port: 4789, overhead: 50, interface: String::new() };
    let peer = Peer { hostname: "h2".into(), addr: addr(2), is_separate: true, full_size: 1450 };
    let mut path = DataPath::new(here.clone(), 1);
    path.follow((0, 0), here, [(other, peer)].into());
    path.examine(1);
    path.tick(1, &|_| Life::default());
    let mut frame = [mac_for_id(own).0, mac_for_id(other).0].concat();
    frame.extend(ETHERTYPE.to_be_bytes());
    frame.extend(bytes);
    let answer = path.receive(2, &frame).and_then(|received| received.answer);
    assert!(answer.is_none_or(|answer| answer.len() == ANSWER_BYTES), "the answer has another length");
    path.tick(500, &|_| Life::default());
}
