//! Asks the nodes which of the client's paths they have too.

use crate::client::{Client, call};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Constraint, Node, NodeId, NodeState, PROJECT_FILES_LEVEL};
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::{self, answer, question};
use swarm_stack::StackService;
use swarm_stack::project_mounts::{OnNodes, ProjectMount};
use tokio::task::JoinSet;
use tonic::transport::Channel;

const NODES_AT_ONCE: usize = 32;

pub struct NodePaths<'n> {
    nodes: &'n [Node],
    found: BTreeMap<NodeId, v1::FoundPaths>,
}

impl<'n> NodePaths<'n> {
    pub async fn ask(client: &Client, nodes: &'n [Node], mounts: &[ProjectMount<'_>]) -> Self {
        let paths: BTreeSet<String> = mounts.iter().map(|mount| mount.path.absolute.clone()).collect();
        let request = v1::FindPaths { paths: paths.into_iter().collect() };
        let asked: Vec<&Node> = nodes.iter().filter(|node| can_respond(node)).collect();
        let mut found = BTreeMap::new();
        for batch in asked.chunks(NODES_AT_ONCE) {
            let responses: JoinSet<_> =
                batch.iter().map(|node| ask_node(client.control(), node.id, request.clone())).collect();
            found.extend(responses.join_all().await.into_iter().flatten());
        }
        Self { nodes, found }
    }

    /// True if none of the service's nodes could mount shipped files.
    pub fn are_too_old(&self, mount: &ProjectMount<'_>) -> bool {
        let levels = self.allowed(mount).filter(|node| takes_tasks(node)).map(|node| node.features);
        levels.max().is_some_and(|level| level < PROJECT_FILES_LEVEL)
    }

    /// A node that takes no tasks now may be the one with the files, but does not need them.
    pub fn count(&self, mount: &ProjectMount<'_>) -> OnNodes {
        let path = &mount.path.absolute;
        let mut count = OnNodes::default();
        for node in self.allowed(mount) {
            match self.found.get(&node.id) {
                Some(found) if found.present.contains(path) => count.present += 1,
                Some(found) if found.absent.contains(path) => count.absent += usize::from(takes_tasks(node)),
                _ => count.unknown += 1,
            }
        }
        count
    }

    fn allowed(&self, mount: &ProjectMount<'_>) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| allows(mount.service, node))
    }
}

/// True if the constraints of the service allow the node.
pub fn allows(service: &StackService, node: &Node) -> bool {
    let texts = &service.spec.task.placement.constraints;
    texts.iter().filter_map(|text| text.parse::<Constraint>().ok()).all(|constraint| constraint.allows(node))
}

pub fn takes_tasks(node: &Node) -> bool {
    node.engine.is_some() && !node.is_drained()
}

fn can_respond(node: &Node) -> bool {
    node.features >= PROJECT_FILES_LEVEL && node.status.state == NodeState::Ready
}

async fn ask_node(
    mut control: ControlClient<Channel>,
    node: NodeId,
    request: v1::FindPaths,
) -> Option<(NodeId, v1::FoundPaths)> {
    let question =
        Some(v1::Question { kind: Some(question::Kind::FindPaths(request)), ..Default::default() });
    let response = call(control.ask_node(v1::AskNodeRequest { reference: node.to_string(), question })).await;
    let answer::Kind::FoundPaths(found) = response.ok()?.answer?.kind? else { return None };
    Some((node, found))
}
