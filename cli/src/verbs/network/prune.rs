//! `network prune`: removes unused networks, after confirmation unless `--force` is given.

use crate::args::network::NetworkPruneArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, say};
use swarm_proto::v1;

pub async fn run(target: &Target, args: NetworkPruneArgs) -> Result<(), CliError> {
    if !args.force && !confirmed() {
        return Err(CliError::Failed("nothing was removed".into())
            .with_help("answer `y` to confirm, or use `--force`"));
    }
    let client = Client::connect(target).await?;
    let mut names = Vec::new();
    // A worker cannot remove networks of the cluster.
    let mut is_worker = false;
    let is_on_local_socket = client.manager().is_none();
    if is_on_local_socket {
        let mut local = client.local()?;
        is_worker = call(local.info(v1::InfoRequest {})).await?.role() == v1::Role::Worker;
        names = call(local.prune_local_networks(v1::PruneLocalNetworksRequest {})).await?.names;
    }
    let request = v1::PruneNetworksRequest { request_id: request_id()? };
    let from_cluster = if is_worker { Ok(Vec::new()) } else { prune_cluster(&client, request).await };
    // This host's networks are gone even if the request to the cluster failed, so they are printed before the error is returned.
    if let Ok(removed) = &from_cluster {
        names.extend_from_slice(removed);
    }
    if !names.is_empty() {
        print(&format!("Deleted Networks:\n{}\n", names.join("\n")))?;
    }
    from_cluster.map(drop)
}

async fn prune_cluster(client: &Client, request: v1::PruneNetworksRequest) -> Result<Vec<String>, CliError> {
    Ok(call(client.control().prune_networks(request)).await?.names)
}

fn confirmed() -> bool {
    say("WARNING! This will remove all unused networks.");
    say(
        "This includes networks of stopped containers, which cannot start until their networks are recreated.",
    );
    say("Are you sure you want to continue? [y/N]");
    let mut answer = String::new();
    // If reading fails, the answer stays empty, which means no.
    let _ = std::io::stdin().read_line(&mut answer);
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}
