//! `restore --repository`: brings back a cluster with its images, and the data of the nodes that are lost.

use super::contents;
use super::restore::{begin, print_cautions};
use crate::args::swarm::RestoreArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::backups::replace::{start_services, take_over};
use swarm_model::rfc3339;
use swarm_proto::v1::{self, restore_part::Part};

const RESUME: &str = "swarmctl update --scheduling resume";

pub async fn run(
    target: &Target,
    args: &RestoreArgs,
    repository: v1::BackupRepository,
) -> Result<(), CliError> {
    let begin = v1::RestoreBegin {
        repository: Some(repository),
        at: args.at.clone().unwrap_or_default(),
        ..begin(args)
    };
    let client = Client::connect(target).await?;
    say("downloading the cluster's state and images");
    // The daemon ends a download that stalls.
    let parts = tokio_stream::once(v1::RestorePart { part: Some(Part::Begin(begin)) });
    let response = client.membership()?.restore(parts).await?.into_inner();
    let backup = response.backup.clone().unwrap_or_default();
    print(&format!("Restored the cluster as of {}, with {}.\n", rfc3339(backup.made_ms), contents(&backup)))?;
    let result = bring_back(target, args, &response).await;
    print_cautions(&response)?;
    result
}

async fn bring_back(
    target: &Target,
    args: &RestoreArgs,
    response: &v1::RestoreResponse,
) -> Result<(), CliError> {
    let mut former = Client::connect(target).await?.nodes().await?;
    let has_left = |node: &v1::Node| {
        node.status.as_ref().is_some_and(|status| status.state() == v1::NodeState::Disconnected)
    };
    former.retain(|node| node.id != response.node && !has_left(node));
    // A node that has survived has newer data than any backup.
    if former.len() > 1 && !args.all_lost {
        return print(&next_steps(&former, &response.advertise_addr));
    }
    if let Err(error) = take_over(target, &response.node, &former).await {
        print(&next_steps(&former, &response.advertise_addr))?;
        return Err(error);
    }
    if args.no_start || !response.still_there.is_empty() {
        return print(&format!(
            "No service was started. To start them all, also the jobs, run:\n\n    {RESUME}\n"
        ));
    }
    start_services(target).await?;
    print("All services are up. Point the DNS records of your sites at this host.\n")
}

fn next_steps(former: &[v1::Node], address: &str) -> String {
    let names: Vec<&str> = former.iter().map(|node| node.hostname.as_str()).collect();
    format!(
        "\nScheduling is paused. The cluster's nodes were: {}. To finish:\n\n    \
         swarmctl rejoin {address}   # on each one that has survived\n    \
         swarmctl node replace OLD self   # here, for each one that is lost\n    \
         {RESUME}\n",
        names.join(", ")
    )
}
