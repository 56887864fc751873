//! Keeps a deploy from changing the values that run by accident.

use super::deployed;
use crate::args::stack::DeployArgs;
use crate::client::Client;
use crate::error::CliError;
use crate::stdio::print_warnings;
use crate::verbs::level;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::problems::report;
use swarm_model::SLOTS_LEVEL;
use swarm_proto::v1::VolumeStatus;
use swarm_stack::Stack;
use swarm_stack::plan::Deployed;
use swarm_stack::running::{keep_running_values, lost_values, record_defaults, removed_quotes_warning};

/// `deployed` needs only the services.
pub async fn keep_quotes(
    client: &Client,
    name: &str,
    deployed: &Deployed,
    stack: &mut Stack,
) -> Result<(), CliError> {
    if let Some(warning) = removed_quotes_warning(name, stack, deployed)
        && has_earlier_data(client, stack).await?
    {
        print_warnings(&[Stack::show(&stack.sources, &warning)]);
    }
    keep_running_values(name, stack, deployed).map_err(|cut| report(CliError::Failed, &stack.sources, &cut))
}

async fn has_earlier_data(client: &Client, stack: &Stack) -> Result<bool, CliError> {
    if level::current(client).await? < SLOTS_LEVEL {
        return Ok(false);
    }
    let mounted: Vec<String> =
        stack.services.iter().flat_map(|service| service.spec.task.local_volumes()).collect();
    let volumes = client.volumes().await?;
    Ok(volumes
        .iter()
        .any(|volume| mounted.contains(&volume.name) && volume.status() != VolumeStatus::Reserved))
}

/// The mounts of `stack` must be final, because they are compared with those that run.
pub async fn check_unset(
    client: &Client,
    args: &DeployArgs,
    cluster: &Cluster,
    stack: &mut Stack,
) -> Result<(), CliError> {
    if !stack.has_gaps() {
        return Ok(());
    }
    record_defaults(stack);
    let mut deployed = deployed::outline(client, cluster).await?;
    deployed::compare_secrets_and_configs(client, cluster, stack, &mut deployed).await?;
    let lost = lost_values(&args.stack, stack, &deployed, &args.allow_unset);
    if lost.is_empty() {
        return Ok(());
    }
    let (names, problems): (Vec<_>, Vec<_>) = lost.into_iter().map(|one| (one.name, one.problem)).unzip();
    Err(report(CliError::Failed, &stack.sources, &problems)
        .with_help(
            "nothing was changed; restore `.env` or the missing file, use `--env-file`, or set the variables",
        )
        .with_help(format!("if the change is intended, deploy with `--allow-unset {}`", names.join(","))))
}
