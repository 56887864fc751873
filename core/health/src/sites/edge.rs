//! Finds the problems of edge nodes, which affect all routes.

use super::problem::{Cause, Problem, RouteState, sentence};
use super::{Entrance, MAX_NAMED, SiteFacts};
use crate::{NodeRef, name_some};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::SiteName;

const SELECT_NODES: &str = "Label a node so that it matches, or change the cluster's --edge-constraint.";
const START_NODES: &str = "Start an edge node, or change the cluster's --edge-constraint.";
const FREE_PORT: &str = "If another program holds the port, stop it. Otherwise change the cluster's --http-port and \
    --https-port, or exclude the node with --edge-constraint.";

#[derive(Debug, Clone)]
pub struct EdgeFacts {
    pub node: NodeRef,
    pub addr: IpAddr,
    pub report: EdgeReport,
    /// The ports to which the manager could not connect, although the node serves. A deploy does not try.
    pub closed_ports: Vec<u16>,
    /// Empty if the node has not tried its firewall.
    pub entrances: Vec<Entrance>,
    /// The hosts whose certificate its proxy has rejected, with the reason.
    pub unusable_certificates: BTreeMap<SiteName, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum EdgeReport {
    Serves,
    /// The node's proxy does not have the current routes and certificates yet.
    Behind,
    /// It counts as connected, but has not responded.
    Silent,
    Down,
    /// With the node's reason.
    CannotServe(String),
}

impl SiteFacts {
    /// Nodes with the same report share one problem.
    pub(super) fn edge_problems(&self) -> Vec<Problem> {
        if self.edges.iter().all(|edge| edge.report == EdgeReport::Down) {
            return Vec::from([self.no_edge_node()]);
        }
        let mut by_report: BTreeMap<&EdgeReport, Vec<&str>> = BTreeMap::new();
        for edge in &self.edges {
            by_report.entry(&edge.report).or_default().push(&edge.node.hostname);
        }
        by_report.into_iter().filter_map(|(report, hosts)| problem_of(report, hosts)).collect()
    }

    fn no_edge_node(&self) -> Problem {
        let (reason, help) = if self.edges.is_empty() {
            let constraints: Vec<String> =
                self.settings.edge_constraints.iter().map(ToString::to_string).collect();
            (format!("No node matches the edge constraints ({}).", constraints.join(", ")), SELECT_NODES)
        } else {
            let hosts = name_some(self.edges.iter().map(|edge| edge.node.hostname.as_str()), MAX_NAMED);
            (format!("Every edge node is down: {hosts}."), START_NODES)
        };
        Problem::new(Cause::NoEdgeNode, RouteState::Failed, reason, help)
    }
}

fn problem_of(report: &EdgeReport, hosts: Vec<&str>) -> Option<Problem> {
    let (nodes, are, have) =
        if hosts.len() == 1 { ("Edge node", "is", "has") } else { ("Edge nodes", "are", "have") };
    let nodes = format!("{nodes} {}", name_some(hosts.into_iter(), MAX_NAMED));
    Some(match report {
        EdgeReport::Serves => return None,
        EdgeReport::Behind => Problem::pending(format!("{nodes} {have} not loaded the current routes yet.")),
        EdgeReport::Silent => Problem::pending(format!("{nodes} {have} not responded.")),
        EdgeReport::Down => Problem::warning(format!("{nodes} {are} down.")),
        EdgeReport::CannotServe(why) => {
            let reason = format!("{nodes} cannot serve routes: {}", sentence(why));
            Problem::new(Cause::CannotServe, RouteState::Unreachable, reason, FREE_PORT)
        }
    })
}
