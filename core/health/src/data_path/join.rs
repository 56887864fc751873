//! Checks the VXLAN port of a node that has just joined.
//!
//! One answer of any neighbor shows that the port is open in both directions, so a healthy join waits for one round trip. The result is
//! only a warning for the operator. The regular check finds the direction and the cause.

use super::GRACE_MS;
use super::frame::{Frame, Kind, Message, SMALL};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{NodeId, mac_for_id};

/// How long to wait if no neighbor gives a sign of life.
const SIGN_OF_LIFE_MS: u64 = 2_000;
/// The first hellos follow each other quickly, because both nodes are still building the network.
const MIN_PAUSE_MS: u64 = 5;
const MAX_PAUSE_MS: u64 = 500;

pub struct JoinCheck {
    pub node: NodeId,
    /// The UDP port of VXLAN.
    pub port: u16,
    pub neighbors: Vec<NodeId>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum JoinStep {
    /// Send the hellos, and wait this long for an answer.
    Probe {
        pause_ms: u64,
    },
    /// No node could have answered.
    Skip,
    Warn(String),
}

impl JoinCheck {
    pub fn hellos(&self) -> Vec<Vec<u8>> {
        let message = Message { kind: Kind::Hello, probe: 0, turn: 0, unanswered: 0 };
        let from = mac_for_id(self.node);
        let hello = |to: &NodeId| Frame { to: mac_for_id(*to), from, message, size: SMALL }.encode();
        self.neighbors.iter().map(hello).collect()
    }

    pub fn is_answer(&self, bytes: &[u8]) -> bool {
        Frame::decode(bytes)
            .is_some_and(|frame| frame.to == mac_for_id(self.node) && frame.message.kind != Kind::Hello)
    }

    /// The next step after `waited_ms` without an answer. `alive`: the host names of the neighbors whose daemons are known to run.
    pub fn next_step(&self, waited_ms: u64, alive: &[String]) -> JoinStep {
        if self.neighbors.is_empty() || (alive.is_empty() && waited_ms >= SIGN_OF_LIFE_MS) {
            return JoinStep::Skip;
        }
        if waited_ms < GRACE_MS {
            return JoinStep::Probe { pause_ms: (waited_ms / 4).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS) };
        }
        let port = self.port;
        let nodes = alive.join(", ");
        JoinStep::Warn(format!(
            "VXLAN packets (UDP {port}) are lost between this host and {nodes}, so their containers cannot reach each other; \
             allow UDP {port} between all nodes, then run `{}` on a manager",
            crate::commands::examine()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(node: u8, neighbors: &[u8]) -> JoinCheck {
        let id = |number: &u8| NodeId::from_random([*number; 16]);
        JoinCheck { node: id(&node), port: 4789, neighbors: neighbors.iter().map(id).collect() }
    }

    #[test]
    fn only_long_silence_of_a_running_neighbor_gives_a_warning() {
        let alive = [String::from("h2")];
        assert_eq!(check(1, &[]).next_step(0, &[]), JoinStep::Skip);
        assert_eq!(check(1, &[2]).next_step(SIGN_OF_LIFE_MS, &[]), JoinStep::Skip);
        assert!(matches!(check(1, &[2]).next_step(GRACE_MS - 1, &alive), JoinStep::Probe { .. }));
        assert!(matches!(check(1, &[2]).next_step(GRACE_MS, &alive), JoinStep::Warn(_)));
    }

    #[test]
    fn hello_of_a_neighbor_proves_only_one_direction() {
        assert!(!check(2, &[1]).hellos().iter().any(|hello| check(1, &[2]).is_answer(hello)));
    }
}
