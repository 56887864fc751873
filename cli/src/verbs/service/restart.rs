//! `service restart`: replaces all tasks in a rolling update that changes nothing else.

use super::scale::{find, find_each, request, wait};
use super::wait::{Watch, undo_or_retry};
use super::{batch, spec_of};
use crate::args::service::RestartArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::gates::{awaits_hook, failed_hook};
use crate::stdio::{print_warnings, say};
use crate::verbs::level;
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_proto::v1::{self, RolloutPhase};
use swarm_spec::image;

pub async fn run(target: &Target, args: RestartArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    if args.no_hook {
        level::require(&client, RELEASE_RUNS_LEVEL, "`--no-hook`").await?;
    }
    let services = find_each(&client, &args.services).await?;
    // All services are checked before the first one is changed.
    let updates = services.iter().map(|service| forced_update(service, args.no_hook));
    let updates = updates.collect::<Result<Vec<_>, _>>()?;
    let watch = Watch::new(&client, &services).await?;
    batch::update(&client, updates).await?;
    let result = wait(watch, &services, args.detach).await;
    if result.is_err() {
        suggest_no_hook(&client, &services).await;
    }
    result
}

/// After a rollback, the old migration tool may reject the newer schema. `services` were read before the restart.
async fn suggest_no_hook(client: &Client, services: &[v1::Service]) {
    for before in services.iter().filter(|before| !awaits_hook(before)) {
        let Ok(service) = find(client, &before.id).await else { continue };
        if failed_hook(&service).is_some_and(|hook| hook.started > before.revision) {
            let restart = format!("{} service restart --no-hook {}", client.command(), service.name);
            say(&format!("help: to restart without the pre_start steps, run `{restart}`"));
        }
    }
}

fn forced_update(service: &v1::Service, skips_hook: bool) -> Result<v1::UpdateServiceRequest, CliError> {
    let (name, mut spec) = (&service.name, spec_of(service)?);
    if spec.mode.is_job() {
        return Err(CliError::Failed(format!("service \"{name}\" is a job"))
            .with_help(format!("to run it again, use `swarmctl job run {name}`")));
    }
    // The manager knows whether the update that waits for its hook was only a restart.
    let may_repeat_restart = skips_hook && awaits_hook(service);
    // A restart would give the failed version to the tasks that still run the old one.
    if !service.is_good
        && !may_repeat_restart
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
    let release = skips_hook.then(|| v1::ReleasePart { skips_hook, ..Default::default() });
    Ok(v1::UpdateServiceRequest { document, if_revision, release, ..request(service)? })
}
