//! Reminds the operator of the DNS records that may point at a node. The cluster cannot change them.

use crate::client::{Client, call};
use crate::render::route::RouteRow;
use crate::render::words::some_of;
use crate::stdio::say;
use std::collections::BTreeSet;
use swarm_proto::v1;

pub struct Sites {
    hostname: String,
    hosts: Vec<String>,
}

impl Sites {
    /// `None` if the node serves no site, or if that cannot be read: a reminder must not fail the command.
    pub async fn of_node(client: &Client, reference: &str) -> Option<Self> {
        let request = v1::GetNodeRequest { reference: reference.to_owned() };
        let node = call(client.control().get_node(request)).await.ok()?.node?;
        // A node that has left is no edge node any more, but its records may remain.
        let has_left = node.status.is_some_and(|status| status.state() == v1::NodeState::Disconnected);
        if node.is_edge == Some(false) && !has_left {
            return None;
        }
        let routes = call(client.control().list_routes(v1::ListRoutesRequest {})).await.ok()?.routes;
        let hosts = routes.into_iter().map(|route| RouteRow::new(route).host);
        let hosts: BTreeSet<String> = hosts.filter(|host| !host.is_empty()).collect();
        (!hosts.is_empty()).then(|| Self { hostname: node.hostname, hosts: hosts.into_iter().collect() })
    }

    pub fn note_drain(&self) {
        say(&format!(
            "note: a drained node still serves sites; before you shut down {}, remove its address from the DNS records of {}",
            self.hostname,
            some_of(&self.hosts)
        ));
    }

    pub fn note_removal(&self) {
        say(&format!(
            "note: if the DNS records of {} have the address of {}, remove it",
            some_of(&self.hosts),
            self.hostname
        ));
    }
}
