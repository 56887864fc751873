//! Reads which directories of the project are volumes already, and words the command that imports another one.

use super::node_paths::{allows, takes_tasks};
use crate::client::Client;
use crate::error::CliError;
use std::collections::BTreeSet;
use swarm_model::{Node, NodeState, shell_word, short_name};
use swarm_proto::v1::{self, VolumeStatus};
use swarm_spec::ServiceSpec;
use swarm_stack::Stack;
use swarm_stack::project_mounts::{ProjectMount, ProjectVolumes, Subpaths};

pub struct StackVolumes<'s> {
    stack: &'s str,
    nodes: Vec<&'s Node>,
    recorded: Vec<v1::Volume>,
}

impl<'s> StackVolumes<'s> {
    pub async fn read(client: &Client, stack: &'s str, nodes: &'s [Node]) -> Result<Self, CliError> {
        let mut recorded = client.volumes().await?;
        recorded.retain(|volume| {
            volume.status() != VolumeStatus::Outdated && short_name(stack, &volume.name).is_some()
        });
        Ok(Self { stack, nodes: nodes.iter().filter(|node| takes_tasks(node)).collect(), recorded })
    }

    /// `listed`: the nodes as the managers list them. Those of a deployer have too few fields to be a [`Node`].
    pub fn of_project<'d>(
        &'d self,
        deployed: impl Iterator<Item = &'d ServiceSpec>,
        listed: &[v1::Node],
    ) -> ProjectVolumes {
        let engines = listed.iter().flat_map(|node| &node.engine);
        let subpaths = Subpaths::of_engines(engines.map(|engine| engine.version.as_str()));
        let names = self.recorded.iter().map(|volume| volume.name.as_str());
        ProjectVolumes::existing(self.stack, names, deployed, subpaths)
    }

    /// The arguments of `swarmctl`.
    pub fn import(&self, mount: &ProjectMount<'_>, volume: &str, stack: &Stack) -> String {
        let node = self.node_for(mount, stack).map_or("NODE".into(), |node| shell_word(&node.hostname));
        format!(
            "volume import --node {node} --stack {} {volume} {}",
            self.stack,
            shell_word(&mount.path.absolute)
        )
    }

    /// Linked services need one node. So this prefers the node with their volumes, and otherwise the same one for all directories.
    fn node_for(&self, mount: &ProjectMount<'_>, stack: &Stack) -> Option<&Node> {
        let users = stack.sharing_with(mount.service);
        let sources: BTreeSet<String> =
            users.iter().flat_map(|user| user.spec.task.local_volumes()).collect();
        let is_linked = |volume: &&v1::Volume| {
            sources.contains(&volume.name) || users.iter().any(|user| user.name == volume.service)
        };
        let is_on = |volume: &v1::Volume, node: &Node| volume.node == node.id.as_str();
        let lacks_linked = |node| !self.recorded.iter().filter(is_linked).any(|volume| is_on(volume, node));
        let ready = self.nodes.iter().copied().filter(|node| node.status.state == NodeState::Ready);
        let allowed = ready.filter(|node| users.iter().all(|user| allows(user, node)));
        allowed.min_by_key(|node| (lacks_linked(node), &node.hostname))
    }
}
