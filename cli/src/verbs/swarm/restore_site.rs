//! `restore --repository`: brings back a cluster with its images, and the data of the nodes that are lost.

use super::restore::{begin, print_cautions};
use super::{contents, notifications};
use crate::args::swarm::RestoreArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::time::Time;
use crate::stdio::{print, print_error, say};
use crate::verbs::backups::replace::{start_services, take_over};
use crate::verbs::passphrase::{self, PASSPHRASE};
use std::collections::BTreeSet;
use swarm_proto::v1::{self, restore_part::Part};

const RESUME: &str = "swarmctl update --scheduling resume";

pub async fn run(
    target: &Target,
    args: &RestoreArgs,
    repository: v1::BackupRepository,
) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    // The query fails on a host outside a cluster. The steps would make the real nodes rejoin a drill.
    if !args.drill
        && let Ok(Some(steps)) = unfinished_steps(&client).await
    {
        print(&steps)?;
        return Err(CliError::Failed(
            "this host already has a cluster; the steps above finish its restore".into(),
        ));
    }
    let passphrase = match &args.passphrase.passphrase_file {
        Some(file) => passphrase::given(&PASSPHRASE, Some(file)).await?,
        None => String::new(),
    };
    let begin = v1::RestoreBegin {
        passphrase,
        repository: Some(repository),
        at: args.at.clone().unwrap_or_default(),
        ..begin(args)
    };
    say("downloading the cluster's state and images");
    // The daemon ends a download that stalls.
    let parts = tokio_stream::once(v1::RestorePart { part: Some(Part::Begin(begin)) });
    let response = client.membership()?.restore(parts).await?.into_inner();
    let backup = response.backup.clone().unwrap_or_default();
    print(&format!(
        "Restored the cluster as of {}, with {}.\n",
        Time(backup.made_ms).utc(),
        contents(&backup)
    ))?;
    let result = bring_back(target, args, &response).await;
    if !args.drill {
        print_cautions(&response)?;
    }
    result
}

async fn bring_back(
    target: &Target,
    args: &RestoreArgs,
    response: &v1::RestoreResponse,
) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    if args.drill {
        notifications::turn_off(&client).await?;
    }
    let former = former_nodes(&client, &response.node).await?;
    // A node that has survived has newer data than any backup.
    if former.len() > 1 && !args.all_lost && !args.drill {
        return print(&next_steps(&client).await?);
    }
    let gaps = take_over(target, &response.node, &former).await;
    if gaps.is_err()
        && !args.drill
        && let Ok(steps) = next_steps(&client).await
    {
        print(&steps)?;
    }
    let gaps = gaps?;
    if args.drill || !response.still_there.is_empty() {
        print(&format!("No service was started. To start them all, also the jobs, run:\n\n    {RESUME}\n"))?;
        return fail_with_all(gaps);
    }
    let started = start_services(target).await;
    fail_with_all(started.err().into_iter().chain(gaps).collect())?;
    print("All services are up. Point the DNS records of your sites at this host.\n")
}

fn fail_with_all(mut errors: Vec<CliError>) -> Result<(), CliError> {
    let last = errors.pop();
    errors.iter().for_each(print_error);
    last.map_or(Ok(()), Err)
}

async fn former_nodes(client: &Client, own: &str) -> Result<Vec<v1::Node>, CliError> {
    let has_left = |node: &v1::Node| {
        node.status.as_ref().is_some_and(|status| status.state() == v1::NodeState::Disconnected)
    };
    Ok(client.nodes().await?.into_iter().filter(|node| node.id != own && !has_left(node)).collect())
}

/// A restore leaves scheduling and backups paused until it is finished.
async fn unfinished_steps(client: &Client) -> Result<Option<String>, CliError> {
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    let backups = overview.backups.and_then(|backups| backups.state).unwrap_or_default();
    let settings = overview.cluster.and_then(|cluster| cluster.settings).unwrap_or_default();
    if backups.health() == v1::BackupHealth::Paused && settings.is_scheduling_paused {
        return next_steps(client).await.map(Some);
    }
    Ok(None)
}

async fn next_steps(client: &Client) -> Result<String, CliError> {
    let own = call(client.daemon().info(v1::InfoRequest {})).await?;
    let names: BTreeSet<String> =
        former_nodes(client, &own.node).await?.into_iter().map(|node| node.hostname).collect();
    if names.is_empty() {
        return Ok(format!(
            "\nScheduling is paused. Check the data with `swarmctl volume ls`, and then run:\n\n    {RESUME}\n"
        ));
    }
    Ok(format!(
        "\nScheduling is paused. The cluster's other nodes were: {}. To finish:\n\n    \
         swarmctl rejoin {}   # on each one that has survived\n    \
         swarmctl node replace OLD {}   # here, for each one that is lost\n    \
         {RESUME}\n",
        Vec::from_iter(names).join(", "),
        own.managers.first().map_or(&own.node_addr, |manager| &manager.addr),
        own.hostname
    ))
}
