//! Ships the files and directories of the project that services mount. `swarm_stack::project_mounts` decides which.

mod node_paths;
mod shipment;

pub use shipment::Shipment;

use crate::client::{Client, call};
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::problems::report;
use node_paths::NodePaths;
use std::io::ErrorKind;
use swarm_model::PROJECT_FILES_LEVEL;
use swarm_proto::v1;
use swarm_stack::project_mounts::{Anchor, Circumstances, Decision, OnClient, ProjectMount};
use swarm_stack::{Problem, Stack};

/// Packs the files, and puts their mounts into the specs. Reports all mounts that cannot work. Changes nothing in the cluster.
pub async fn pack(
    client: &Client,
    cluster: &Cluster,
    name: &str,
    stack: &mut Stack,
    is_remote: bool,
) -> Result<Shipment, CliError> {
    let mut shipment = Shipment::default();
    let mounts = stack.project_mounts();
    if mounts.is_empty() {
        return Ok(shipment);
    }
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    let is_deployer = !overview.deployer_stack.is_empty();
    let has_level = overview.cluster.unwrap_or_default().feature_level >= PROJECT_FILES_LEVEL;
    // A deployer may not mount the paths of nodes.
    let nodes = if is_deployer { NodePaths::default() } else { NodePaths::ask(client, &mounts).await? };
    let mut problems = Vec::new();
    for mount in &mounts {
        if is_deployer && !has_level {
            let text = format!(
                "shipping {} requires a newer swarmd on the managers; ask an admin to upgrade them, or use a config or a named volume",
                mount.path.name
            );
            problems.push(Problem::new(mount.path.at, text));
            continue;
        }
        let deployed = cluster.services.get(&mount.service.name).map(spec_of).transpose()?;
        let deployed = deployed.as_ref();
        let was_shipped = deployed.is_some_and(|spec| mount.is_shipped_in(spec));
        if !has_level || (nodes.are_too_old(mount) && !was_shipped) {
            note_bind(
                stack,
                mount,
                is_remote,
                "shipping it requires a newer swarmd on the managers and those nodes",
            );
            continue;
        }
        let on_client = look_at(&mount.path.absolute);
        let problem = match mount.decide(&Circumstances {
            on_client,
            on_nodes: nodes.count(mount),
            deployed,
            is_remote,
        }) {
            Decision::Ship => shipment.add(name, mount, deployed).err(),
            Decision::Reject(reason) => Some(reason),
            Decision::Bind => {
                note_bind(stack, mount, is_remote, "changes on this machine do not reach it");
                None
            }
        };
        problems.extend(problem.map(|text| Problem::new(mount.path.at, text)));
    }
    if !problems.is_empty() {
        let kind = if is_deployer { CliError::NotPermitted } else { CliError::Failed };
        return Err(report(kind, &stack.sources, &problems));
    }
    shipment.replace_mounts(stack);
    Ok(shipment)
}

/// Whatever cannot be read counts as a file, so that packing it reports the real cause.
fn look_at(path: &str) -> OnClient {
    match std::fs::metadata(path) {
        Ok(found) if found.is_dir() => OnClient::Directory,
        Err(e) if e.kind() == ErrorKind::NotFound => OnClient::Missing,
        Ok(_) | Err(_) => OnClient::File,
    }
}

fn note_bind(
    stack: &Stack,
    ProjectMount { path, .. }: &ProjectMount<'_>,
    is_remote: bool,
    consequence: &str,
) {
    if is_remote && path.anchor != Anchor::Absolute {
        let text = format!(
            "{} is not shipped, so {} must exist on the node; {consequence}",
            path.name, path.absolute
        );
        say(&format!("note: {}", Stack::show(&stack.sources, &Problem::new(path.at, text))));
    }
}
