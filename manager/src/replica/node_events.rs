//! Compares two records of a node, for `swarmctl events`.
//!
//! Thousands of nodes can change within seconds, and most such events are never read. So an event keeps both records, and is formatted
//! only for a reader.

use super::event_feed::{changed_pairs, event};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{Availability, Labels, MemberState, Node, NodeState, Role};
use swarm_proto::v1::ClusterEvent;

#[derive(Clone)]
pub struct NodeChange {
    pub at_ms: u64,
    before: Option<Arc<Node>>,
    now: Arc<Node>,
}

impl NodeChange {
    /// `None` if the change is internal.
    pub fn between(before: Option<Arc<Node>>, now: Arc<Node>, at_ms: u64) -> Option<Self> {
        let has_new_message = |before: &Node| {
            now.status.state == NodeState::Ready && now.status.message != before.status.message
        };
        let is_shown = |before: &Node| Shown::of(before) != Shown::of(&now) || has_new_message(before);
        before.as_deref().is_none_or(is_shown).then_some(Self { at_ms, before, now })
    }

    /// `KEY.old` and `KEY.new` have the changed values, as in Docker's events. If only the message of a Ready node changes, the event is
    /// `trouble` or `trouble-over`, so that people can wait for it.
    pub fn to_event(&self) -> ClusterEvent {
        let now = &*self.now;
        let attribute = |key: &str, value: String| (key.to_owned(), value);
        let (action, attributes) = match self.before.as_deref() {
            None => (
                "create",
                [attribute("role", now.role.to_string()), attribute("address", now.addr.to_string())].into(),
            ),
            Some(before) if Shown::of(before) != Shown::of(now) => ("update", node_changes(before, now)),
            Some(_) if now.status.message.is_empty() => ("trouble-over", BTreeMap::new()),
            Some(_) => ("trouble", [attribute("message", now.status.message.clone())].into()),
        };
        ClusterEvent {
            at_ms: self.at_ms,
            attributes,
            ..event("node", action, now.id.as_str(), &now.hostname, [])
        }
    }
}

/// The fields whose changes an `update` event shows.
#[derive(PartialEq)]
struct Shown<'n> {
    state: NodeState,
    role: Role,
    availability: Availability,
    in_raft: Option<MemberState>,
    address: IpAddr,
    hostname: &'n str,
    version: &'n str,
    labels: &'n Labels,
}

impl<'n> Shown<'n> {
    fn of(node: &'n Node) -> Self {
        Self {
            state: node.status.state,
            role: node.role,
            availability: node.availability,
            in_raft: node.manager.as_ref().map(|manager| manager.member),
            address: node.addr,
            hostname: &node.hostname,
            version: &node.version,
            labels: &node.labels,
        }
    }

    fn attributes(&self) -> [(&'static str, String); 8] {
        [
            ("state", self.state.to_string()),
            ("role", self.role.to_string()),
            ("availability", self.availability.to_string()),
            ("manager", self.in_raft.map_or("none".into(), |member| member.to_string())),
            ("address", self.address.to_string()),
            ("hostname", self.hostname.to_owned()),
            ("version", self.version.to_owned()),
            ("labels", joined_labels(self.labels)),
        ]
    }
}

fn node_changes(before: &Node, now: &Node) -> BTreeMap<String, String> {
    let mut attributes = changed_pairs(Shown::of(before).attributes(), Shown::of(now).attributes());
    // Each changed label also gets an attribute of its own, because in the joined text the one label `note=x,rack=7`
    // looks like two.
    attributes.extend(label_attributes("old", &before.labels, &now.labels));
    attributes.extend(label_attributes("new", &now.labels, &before.labels));
    if attributes.contains_key("state.new") && !now.status.message.is_empty() {
        attributes.insert("message".to_owned(), now.status.message.clone());
    }
    attributes
}

/// `label.KEY.SIDE` for each of `labels` that is missing in `others`, or has another value there.
fn label_attributes(side: &str, labels: &Labels, others: &Labels) -> Vec<(String, String)> {
    let changed = labels.iter().filter(|label| !others.iter().any(|other| other == *label));
    changed.map(|(key, value)| (format!("label.{key}.{side}"), value.to_string())).collect()
}

fn joined_labels(labels: &Labels) -> String {
    let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_of(before: Option<&Node>, now: &Node) -> Option<ClusterEvent> {
        Some(NodeChange::between(before.cloned().map(Arc::new), Arc::new(now.clone()), 0)?.to_event())
    }

    fn node() -> Node {
        let state = crate::testing::with_managers(&[1]);
        state.nodes().next().unwrap().clone()
    }

    fn with(state: NodeState, message: &str) -> Node {
        let mut node = node();
        (node.status.state, node.status.message) = (state, message.into());
        node
    }

    #[test]
    fn each_changed_label_is_an_attribute() {
        let labelled = |pairs: &[(&str, &str)]| Node {
            labels: pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            ..node()
        };
        let one = labelled(&[("a", "1"), ("note", "x,rack=7")]);
        let two = labelled(&[("a", "1"), ("note", "x"), ("rack", "7")]);
        let made: Vec<_> = node_changes(&one, &two).iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(made, ["label.note.new=x", "label.note.old=x,rack=7", "label.rack.new=7"]);
    }

    #[test]
    fn node_update_event_has_old_and_new_values() {
        let made = event_of(None, &node()).unwrap();
        assert_eq!((made.r#type.as_str(), made.action.as_str()), ("node", "create"));
        let down = event_of(Some(&with(NodeState::Ready, "")), &with(NodeState::Down, "silent")).unwrap();
        assert_eq!(down.action, "update");
        let made: Vec<_> = down.attributes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(made, ["message=silent", "state.new=down", "state.old=ready"]);
        assert_eq!(event_of(Some(&node()), &node()), None);
    }

    #[test]
    fn trouble_of_a_ready_node_begins_and_ends() {
        let (healthy, unhealthy) = (with(NodeState::Ready, ""), with(NodeState::Ready, "no certificate"));
        let began = event_of(Some(&healthy), &unhealthy).unwrap();
        assert_eq!(
            (began.action.as_str(), began.attributes["message"].as_str()),
            ("trouble", "no certificate")
        );
        assert_eq!(event_of(Some(&unhealthy), &healthy).unwrap().action, "trouble-over");
        assert_eq!(event_of(Some(&unhealthy), &unhealthy), None);
    }
}
