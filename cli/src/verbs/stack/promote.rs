//! `stack promote`: promotes the canaries of all services of a stack that wait for it.

use super::cluster::stack_of;
use super::follow::Follower;
use crate::args::service::StackPromoteArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::gates::{awaits_promotion, promotable_since_ms};
use crate::stdio::say;
use crate::verbs::level;
use crate::verbs::service::promote::{promote, request_promotions};
use swarm_model::RELEASES_LEVEL;
use swarm_proto::v1::{self, ReleaseState};

pub async fn run(target: &Target, args: StackPromoteArgs) -> Result<(), CliError> {
    let (client, stack) = (Client::connect(target).await?, &args.stack);
    super::scope::check_stack(&client, stack).await?;
    level::require(&client, RELEASES_LEVEL, "`stack promote`").await?;
    let mut services = client.services("").await?;
    services.retain(|service| stack_of(&service.document).as_ref() == Some(stack));
    if services.is_empty() {
        return Err(super::not_found(stack));
    }
    let (waiting, others): (Vec<v1::Service>, Vec<v1::Service>) =
        services.into_iter().partition(|service| promotable_since_ms(service).is_some());
    let latest = client.releases(stack).await?.pop().unwrap_or_default();
    // The managers reject its canaries, but not those of a later `service update`.
    if latest.state() == ReleaseState::Failed {
        say(&format!("warning: release {} has failed: {}", latest.number, latest.error));
    }
    if waiting.is_empty() {
        return Err(CliError::Failed(format!("no service of stack \"{stack}\" waits for promotion"))
            .with_help(format!("`swarmctl stack ps {stack}` shows its tasks")));
    }
    for service in &others {
        if awaits_promotion(service) {
            say(&format!("warning: service \"{}\" is not promoted: it has no stable canaries", service.name));
        }
    }
    let is_open = matches!(latest.state(), ReleaseState::Deploying | ReleaseState::AwaitingPromotion);
    if args.detach || !is_open || latest.committed == 0 {
        return promote(&client, &waiting, None, args.detach).await;
    }
    request_promotions(&client, &waiting, None).await?;
    Follower { client: &client, stack, number: latest.number, is_committed: true }.join().await
}
