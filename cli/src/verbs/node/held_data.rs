//! Warns about the data that stays on a node when it is removed.

use crate::client::{Client, call};
use crate::error::CliError;
use crate::stdio::say;
use std::collections::BTreeSet;
use swarm_proto::all_pages;
use swarm_proto::v1::{self, VolumeStatus};
use swarm_spec::{DataKind, TaskTemplate};

/// Never fails: the data must not keep a node in the cluster.
pub async fn warn(client: &Client, reference: &str) {
    let request = v1::GetNodeRequest { reference: reference.to_owned() };
    // The removal reports why a node cannot be found.
    let Ok(v1::GetNodeResponse { node: Some(node), .. }) = call(client.control().get_node(request)).await
    else {
        return;
    };
    match read(client, &node).await {
        Ok(lines) => lines.iter().for_each(|line| say(line)),
        Err(_) => say(&format!("warning: cannot check which data node \"{}\" holds", node.hostname)),
    }
}

async fn read(client: &Client, node: &v1::Node) -> Result<Vec<String>, CliError> {
    let volumes =
        call(client.control().list_volumes(v1::ListVolumesRequest { with_sizes: false })).await?.volumes;
    let request = v1::ListTasksRequest { node: node.id.clone(), ..Default::default() };
    let fetch = |page| async move { call(client.control().list_tasks(page)).await };
    let templates = all_pages(request, fetch).await?.templates;
    Ok([volume_lines(node, &volumes), bind_lines(node, &templates)].concat())
}

/// The volumes whose current data is on the node with this ID.
pub fn volume_names(node: &str, volumes: &[v1::Volume]) -> BTreeSet<String> {
    let has_data = |volume: &&v1::Volume| {
        volume.node == node && !matches!(volume.status(), VolumeStatus::Reserved | VolumeStatus::Outdated)
    };
    volumes.iter().filter(has_data).map(|volume| volume.name.clone()).collect()
}

fn volume_lines(node: &v1::Node, volumes: &[v1::Volume]) -> Vec<String> {
    let names = volume_names(&node.id, volumes);
    if names.is_empty() {
        return Vec::new();
    }
    vec![
        format!("warning: node \"{}\" holds volumes, whose data stays on that host: {}", node.hostname, Vec::from_iter(names).join(", ")),
        "help: while the node is a member and ready, `swarmctl volume move NAME NODE` copies a volume to another node".to_owned(),
        "help: after the removal, join the host again and run `swarmctl volume adopt NODE`, or restore an export with \
         `swarmctl volume import --node NODE NAME FILE`"
            .to_owned(),
        format!("help: to restore their backups on another node, run `swarmctl node replace {} NODE`", node.hostname),
        "help: to start without the data, run `swarmctl volume forget NAME`".to_owned(),
    ]
}

fn bind_lines(node: &v1::Node, templates: &[v1::TaskTemplate]) -> Vec<String> {
    let parsed = templates.iter().filter_map(|template| TaskTemplate::parse(&template.document).ok());
    let paths: BTreeSet<String> = parsed
        .flat_map(|template| template.data(&[]))
        .filter(|data| data.kind == DataKind::BindMount)
        .map(|data| data.source)
        .collect();
    if paths.is_empty() {
        return Vec::new();
    }
    vec![
        format!(
            "warning: tasks on node \"{}\" have writable bind mounts: {}",
            node.hostname,
            Vec::from_iter(paths).join(", ")
        ),
        "help: unless these paths are on shared storage, copy them to the nodes that take over the tasks"
            .to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> v1::Node {
        v1::Node { id: "n".into(), hostname: "h1".into(), ..Default::default() }
    }

    #[test]
    fn only_volumes_with_current_data_on_the_node_are_named() {
        let volume = |name: &str, node: &str, status: VolumeStatus| v1::Volume {
            name: name.into(),
            node: node.into(),
            status: status.into(),
            ..Default::default()
        };
        let volumes = [
            volume("data", "n", VolumeStatus::NodeDown),
            volume("moved", "n", VolumeStatus::Outdated),
            volume("other", "m", VolumeStatus::InUse),
        ];
        assert!(volume_lines(&node(), &volumes)[0].ends_with(": data"));
        assert!(volume_lines(&node(), &volumes[1..]).is_empty());
    }

    #[test]
    fn only_writable_bind_mounts_are_named() {
        let bind = |source: &str, read_only: bool| serde_json::json!({ "Type": "bind", "Source": source, "ReadOnly": read_only });
        let mounts = [bind("/srv/db", false), bind("/etc/ssl", true), bind("/run/docker.sock", false)];
        let document = serde_json::json!({ "ContainerSpec": { "Mounts": mounts } }).to_string();
        assert!(
            bind_lines(&node(), &[v1::TaskTemplate { document, ..Default::default() }])[0]
                .ends_with(": /srv/db")
        );
    }
}
