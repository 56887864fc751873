//! `service restart`: replaces all tasks in a rolling update that changes nothing else.

use super::scale::{find_each, request, wait};
use super::spec_of;
use super::wait::{Watch, undo_or_retry};
use crate::args::service::RestartArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::stdio::print_warnings;
use swarm_proto::v1::{self, RolloutPhase};
use swarm_spec::image;

pub async fn run(target: &Target, args: RestartArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let services = find_each(&client, &args.services).await?;
    // All services are checked before the first one is changed.
    let updates = services.iter().map(forced_update).collect::<Result<Vec<_>, _>>()?;
    let watch = Watch::new(&client, &services).await?;
    for update in updates {
        print_warnings(&call(client.control().update_service(update)).await?.warnings);
    }
    wait(watch, &services, args.detach).await
}

fn forced_update(service: &v1::Service) -> Result<v1::UpdateServiceRequest, CliError> {
    let (name, mut spec) = (&service.name, spec_of(service)?);
    if spec.mode.is_job() {
        return Err(CliError::Failed(format!("service \"{name}\" is a job"))
            .with_help(format!("to run it again, use `swarmctl job run {name}`")));
    }
    // A restart would give the failed version to the tasks that still run the old one.
    if !service.is_good
        && service.update.as_ref().is_some_and(|update| update.rollout_phase() == RolloutPhase::Paused)
    {
        return Err(CliError::Failed(format!("the last update of service \"{name}\" failed and is paused"))
            .with_help(undo_or_retry(service)));
    }
    if image::digest(&spec.task.container.image).is_none() {
        print_warnings(&[format!(
            "the image of service \"{name}\" is not pinned to a digest, so new tasks get the tag's current image"
        )]);
    }
    spec.task.force_update = spec.task.force_update.wrapping_add(1);
    let (document, if_revision) = (spec.to_json().to_string(), Some(service.revision));
    Ok(v1::UpdateServiceRequest { document, if_revision, ..request(service)? })
}
