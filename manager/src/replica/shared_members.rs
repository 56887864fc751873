//! Encodes each gossip member once, for all sessions.
//!
//! Every node is told of every other one, so 5,000 joins send 25 million members. Protobuf merges messages that are concatenated.
//! Each member is therefore kept as a whole `ManagerMessage` without other fields, and a session appends these bytes to its own message.

use super::recent_events::RecentEvents;
use prost::Message;
use std::collections::BTreeMap;
use swarm_model::{Change, Member, NodeId, Revision};
use swarm_proto::v1::manager_message::Message as Content;
use swarm_proto::v1::{CompleteAssignment, IncrementalAssignment, ManagerMessage};
use swarm_state::State;

/// Bytes to append to an encoded assignment of the same kind, complete or incremental.
pub type EncodedMembers = Vec<u8>;

#[derive(Debug, Default)]
pub struct SharedMembers {
    current: BTreeMap<NodeId, EncodedMembers>,
    changes: RecentEvents<EncodedMembers>,
}

impl SharedMembers {
    pub fn of(state: &State) -> Self {
        let members = state.nodes().filter_map(|node| state.member(node));
        Self {
            current: members.map(|member| (member.node, as_complete(&member))).collect(),
            changes: RecentEvents::starting_at(state.revision()),
        }
    }

    /// `state` is the state after the entry that has changed this member.
    pub fn note_change(&mut self, state: &State, index: Revision, node: NodeId) {
        let change = state.member_change(node);
        match &change {
            Change::PutMember(member) => self.current.insert(node, as_complete(member)),
            _ => self.current.remove(&node),
        };
        self.changes.push(index, as_incremental(&change));
    }

    /// For a complete assignment.
    pub fn all(&self) -> EncodedMembers {
        self.current.values().map(Vec::as_slice).collect::<Vec<_>>().concat()
    }

    /// For an incremental assignment that continues this revision. `None` if some changes are no longer known.
    pub fn changed_after(&self, revision: Revision) -> Option<EncodedMembers> {
        Some(self.changes.after(revision)?.map(Vec::as_slice).collect::<Vec<_>>().concat())
    }
}

fn as_complete(member: &Member) -> EncodedMembers {
    encode(Content::Complete(CompleteAssignment { members: vec![member.into()], ..Default::default() }))
}

fn as_incremental(change: &Change) -> EncodedMembers {
    encode(Content::Incremental(IncrementalAssignment { changes: vec![change.into()], ..Default::default() }))
}

fn encode(content: Content) -> EncodedMembers {
    ManagerMessage { message: Some(content) }.encode_to_vec()
}
