//! Packs copies of the project's files that stay bind mounts, so that the backups have them. `CopyRule` decides which.

use super::on_client::{is_text, look_at};
use super::{Shipment, Surroundings};
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use swarm_model::{BIND_COPIES_LEVEL, IMAGES_LEVEL, Node};
use swarm_proto::v1;
use swarm_stack::project_mounts::{CopyRule, MountPlan, Outcome, ProjectMount, WrittenPaths};
use swarm_stack::{Problem, Stack};

impl Surroundings<'_> {
    /// A copy is an image of the cluster, and would keep the service's tasks off a node that is too old for those.
    pub(super) fn makes_copies(&self, stack: &Stack, listed: &[v1::Node]) -> bool {
        let mut nodes = listed.iter().filter_map(|node| Node::try_from(node.clone()).ok());
        let has_copies = self.deployed.values().any(|spec| !spec.bind_copies().is_empty());
        (self.has_repository || stack.asks_for_backups() || has_copies)
            && self.level >= BIND_COPIES_LEVEL
            && nodes.all(|node| node.engine.is_none() || node.features >= IMAGES_LEVEL)
    }

    /// Returns warnings. The service runs without a copy, so a file that cannot be packed fails no deploy.
    pub(super) fn copy_binds(
        &self,
        stack: &Stack,
        cluster: &Cluster,
        plan: &MountPlan,
        shipment: &mut Shipment,
    ) -> Vec<Problem> {
        let written = written_paths(stack, cluster);
        let mut warnings = Vec::new();
        for mount in stack.project_mounts().iter().filter(|mount| plan.outcome(mount) == Some(Outcome::Bind))
        {
            if let Err(cause) = self.copy_bind(mount, &written, shipment) {
                shipment.drop_copy(mount);
                warnings
                    .push(Problem::new(mount.path.at, format!("no backup has {}: {cause}", mount.path.name)));
            }
        }
        warnings
    }

    fn copy_bind(
        &self,
        mount: &ProjectMount<'_>,
        written: &WrittenPaths,
        shipment: &mut Shipment,
    ) -> Result<(), String> {
        let source = &mount.path.absolute;
        match mount.copy_rule(&look_at(source), self.target.is_remote(), written) {
            CopyRule::CopyIfText if !is_text(source) => {
                Err("a service can write to it, and it may be a database; mount it with `:ro`, or keep it in a volume".into())
            }
            CopyRule::Copy | CopyRule::CopyIfText => {
                shipment.add_copy(self.name, mount, self.deployed.get(&mount.service.name))
            }
            CopyRule::Keep => Ok(()),
            CopyRule::Never => {
                shipment.drop_copy(mount);
                Ok(())
            }
        }
    }
}

/// Other stacks may write to a directory that this one only reads.
fn written_paths(stack: &Stack, cluster: &Cluster) -> WrittenPaths {
    let is_other = |service: &&v1::Service| stack.services.iter().all(|own| own.name != service.name);
    let others = Vec::from_iter(
        cluster.services.values().filter(is_other).filter_map(|service| spec_of(service).ok()),
    );
    WrittenPaths::of(stack.services.iter().map(|service| &service.spec).chain(&others))
}
