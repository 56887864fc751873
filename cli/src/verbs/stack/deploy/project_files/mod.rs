//! Ships the files and directories of the project that services mount, or gives them volumes. `swarm_stack::project_mounts` decides.

mod copies;
mod node_paths;
mod on_client;
mod shipment;
mod volumes;

pub use shipment::Shipment;

use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::problems::{notes_of, report, warnings_of};
use node_paths::NodePaths;
use on_client::look_at;
use std::collections::BTreeMap;
use swarm_model::{Node, PROJECT_FILES_LEVEL, PROJECT_VOLUMES_LEVEL};
use swarm_proto::v1;
use swarm_spec::ServiceSpec;
use swarm_stack::project_mounts::{Anchor, Circumstances, MountPlan, Outcome, ProjectMount, ProjectVolumes};
use swarm_stack::{Problem, Stack};
use volumes::StackVolumes;

/// The client, cluster and running services by which a stack's mounts are judged.
struct Surroundings<'s> {
    client: &'s Client,
    target: &'s Target,
    name: &'s str,
    level: u32,
    is_deployer: bool,
    has_repository: bool,
    /// The stack's services as they run now, by name.
    deployed: BTreeMap<String, ServiceSpec>,
}

/// Packs the files, and puts their mounts and the volumes into the specs. Reports all mounts that cannot work. Changes nothing in
/// the cluster.
pub async fn pack(
    client: &Client,
    cluster: &Cluster,
    name: &str,
    stack: &mut Stack,
    target: &Target,
) -> Result<Shipment, CliError> {
    let deployed = cluster.services_of(name).map(|service| Ok((service.name.clone(), spec_of(service)?)));
    let deployed = deployed.collect::<Result<_, CliError>>()?;
    if stack.project_mounts().is_empty() && stack.project_volumes.is_empty() {
        let shipment = Shipment::default();
        shipment.set_copies(stack, &deployed);
        return Ok(shipment);
    }
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    let listed = client.nodes().await?;
    let surroundings = Surroundings {
        client,
        target,
        name,
        level: overview.cluster.unwrap_or_default().feature_level,
        is_deployer: !overview.deployer_stack.is_empty(),
        has_repository: overview.backups.is_some(),
        deployed,
    };
    let mut plan = surroundings.plan(stack, &listed).await?;
    plan.mount_volumes(stack);
    let mut shipment = surroundings.ship(stack, &mut plan);
    if !plan.problems.is_empty() {
        plan.problems.sort();
        let kind = if surroundings.is_deployer { CliError::NotPermitted } else { CliError::Failed };
        return Err(report(kind, &stack.sources, &plan.problems));
    }
    if surroundings.makes_copies(stack, &listed) {
        let warnings = surroundings.copy_binds(stack, cluster, &plan, &mut shipment);
        plan.warnings.extend(warnings);
    }
    plan.notes.sort();
    plan.warnings.sort();
    notes_of(&stack.sources, &plan.notes).for_each(|note| say(&note));
    warnings_of(&stack.sources, &plan.warnings).for_each(|warning| say(&warning));
    shipment.replace_mounts(stack);
    shipment.set_copies(stack, &surroundings.deployed);
    Ok(shipment)
}

impl Surroundings<'_> {
    async fn plan(&self, stack: &Stack, listed: &[v1::Node]) -> Result<MountPlan, CliError> {
        let mounts = stack.project_mounts();
        let nodes: Vec<Node> = listed.iter().filter_map(|node| node.clone().try_into().ok()).collect();
        // A deployer may not mount the paths of nodes.
        let paths = NodePaths::ask(self.client, if self.is_deployer { &[] } else { &nodes }, &mounts).await;
        let (possible, too_new): (Vec<&ProjectMount<'_>>, Vec<_>) =
            mounts.iter().partition(|mount| self.can_ship(mount, &paths));
        let judged = possible.into_iter().map(|mount| (*mount, self.circumstances(mount, &paths))).collect();
        let mut plan = if self.level >= PROJECT_VOLUMES_LEVEL {
            let volumes = StackVolumes::read(self.client, self.name, &nodes).await?;
            let import =
                |mount: &ProjectMount<'_>, volume: &str| self.advise(&volumes.import(mount, volume, stack));
            MountPlan::new(judged, volumes.of_project(self.deployed.values(), listed), &import)
        } else {
            MountPlan::new(judged, ProjectVolumes::unsupported(self.name), &|_, _| String::new())
        };
        too_new.into_iter().for_each(|mount| self.leave_bound(mount, &mut plan));
        Ok(plan)
    }

    /// For a command that only admins may run.
    fn advise(&self, arguments: &str) -> String {
        match self.is_deployer {
            true => format!("ask an admin to run `swarmctl {arguments}`"),
            false => format!("run `{} {arguments}`", self.target.command),
        }
    }

    fn can_ship(&self, mount: &ProjectMount<'_>, paths: &NodePaths<'_>) -> bool {
        let was_shipped =
            self.deployed.get(&mount.service.name).is_some_and(|spec| mount.is_shipped_in(spec));
        self.level >= PROJECT_FILES_LEVEL && (was_shipped || !paths.are_too_old(mount))
    }

    fn circumstances(&self, mount: &ProjectMount<'_>, paths: &NodePaths<'_>) -> Circumstances<'_> {
        Circumstances {
            on_client: look_at(&mount.path.absolute),
            on_nodes: paths.count(mount),
            deployed: self.deployed.get(&mount.service.name),
            is_remote: self.target.is_remote(),
        }
    }

    fn leave_bound(&self, mount: &ProjectMount<'_>, plan: &mut MountPlan) {
        if !self.is_deployer {
            let consequence = "shipping it requires a newer swarmd on the managers and those nodes";
            return plan.notes.extend(self.bind_note(mount, consequence));
        }
        let text = format!(
            "shipping {} requires a newer swarmd on the managers; ask an admin to upgrade them, or use a config or a named volume",
            mount.path.name
        );
        plan.problems.push(Problem::new(mount.path.at, text));
    }

    fn ship(&self, stack: &Stack, plan: &mut MountPlan) -> Shipment {
        let mut shipment = Shipment::default();
        for mount in stack.project_mounts() {
            match plan.outcome(&mount) {
                Some(Outcome::Ship) => {
                    let added = shipment.add(self.name, &mount, self.deployed.get(&mount.service.name));
                    plan.problems.extend(added.err().map(|text| Problem::new(mount.path.at, text)));
                }
                Some(Outcome::Bind) => {
                    plan.notes.extend(self.bind_note(&mount, "changes on this machine do not reach it"));
                }
                Some(Outcome::Volume) | None => {}
            }
        }
        shipment
    }

    fn bind_note(&self, ProjectMount { path, .. }: &ProjectMount<'_>, consequence: &str) -> Option<Problem> {
        let text = format!(
            "{} is not shipped, so {} must exist on the node; {consequence}",
            path.name, path.absolute
        );
        (self.target.is_remote() && path.anchor != Anchor::Absolute).then(|| Problem::new(path.at, text))
    }
}
