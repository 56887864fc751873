//! Decides what to refetch after an event.

use std::collections::BTreeSet;
use swarm_proto::v1;

/// Above this number of changed nodes, it is cheaper to fetch all endpoints at once.
const MAX_SINGLE_NODES: usize = 16;

/// The parts of the model to fetch in the next round of requests.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Refetch {
    /// Quorum, settings, warnings, and the nodes with their states.
    pub cluster: bool,
    pub networks: bool,
    pub endpoints: Endpoints,
    /// The services and their tasks.
    pub services: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Endpoints {
    /// The endpoints of the nodes with these ids.
    Of(BTreeSet<String>),
    All,
}

impl Default for Endpoints {
    fn default() -> Self {
        Self::Of(BTreeSet::new())
    }
}

impl Refetch {
    pub fn everything() -> Self {
        Self { cluster: true, networks: true, endpoints: Endpoints::All, services: true }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Marks the objects that an event affects. `nodes_named` returns the ids of the nodes with a host name.
    pub fn add(&mut self, event: &v1::ClusterEvent, nodes_named: impl Fn(&str) -> Vec<String>) {
        match event.r#type.as_str() {
            "endpoint" => {
                let host = event.attributes.get("node").map(String::as_str).unwrap_or_default();
                self.add_endpoints_of(nodes_named(host));
            }
            "network" => self.networks = true,
            "service" | "task" | "release" => self.services = true,
            _ => self.cluster = true,
        }
    }

    fn add_endpoints_of(&mut self, nodes: Vec<String>) {
        let Endpoints::Of(marked) = &mut self.endpoints else { return };
        let is_node_unknown = nodes.is_empty();
        marked.extend(nodes);
        if is_node_unknown || marked.len() > MAX_SINGLE_NODES {
            self.endpoints = Endpoints::All;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(of: &str, node: &str) -> v1::ClusterEvent {
        let attributes = [("node".to_owned(), node.to_owned())].into();
        v1::ClusterEvent { r#type: of.into(), attributes, ..Default::default() }
    }

    fn after(events: &[(&str, &str)]) -> Refetch {
        let mut questions = Refetch::default();
        for (of, node) in events {
            questions.add(&event(of, node), |host| match host {
                "unknown" => Vec::new(),
                "twins" => vec!["id-one".into(), "id-two".into()],
                host => vec![format!("id-{host}")],
            });
        }
        questions
    }

    #[test]
    fn only_affected_objects_are_refetched() {
        assert!(after(&[]).is_empty());
        assert_eq!(after(&[("network", "")]), Refetch { networks: true, ..Refetch::default() });
        assert_eq!(after(&[("service", "")]), Refetch { services: true, ..Refetch::default() });
        assert_eq!(after(&[("node", "")]), Refetch { cluster: true, ..Refetch::default() });
        let both = after(&[("endpoint", "h1"), ("endpoint", "twins"), ("endpoint", "h1")]);
        let ids = ["id-h1", "id-one", "id-two"].map(String::from);
        assert_eq!(both, Refetch { endpoints: Endpoints::Of(ids.into()), ..Refetch::default() });
    }

    #[test]
    fn all_endpoints_are_refetched_if_many_nodes_or_an_unknown_one_changed() {
        assert_eq!(after(&[("endpoint", "unknown"), ("endpoint", "h1")]).endpoints, Endpoints::All);
        let hosts: Vec<String> = (0..=MAX_SINGLE_NODES).map(|number| format!("h{number}")).collect();
        let events: Vec<(&str, &str)> = hosts.iter().map(|host| ("endpoint", host.as_str())).collect();
        assert_eq!(after(&events).endpoints, Endpoints::All);
    }
}
