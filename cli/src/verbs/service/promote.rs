//! `service promote`: lets updates continue after their canaries.

use super::scale::{find_each, wait};
use super::wait::Watch;
use crate::args::service::PromoteArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::render::gates::promotable_since_ms;
use crate::stdio::print;
use crate::verbs::level;
use swarm_model::RELEASES_LEVEL;
use swarm_proto::v1;

pub async fn run(target: &Target, args: PromoteArgs) -> Result<(), CliError> {
    if args.version.is_some() && args.services.len() > 1 {
        return Err(CliError::Usage("`--version` cannot be used with several services".into())
            .with_help("each service has its own versions, so promote one at a time"));
    }
    let client = Client::connect(target).await?;
    level::require(&client, RELEASES_LEVEL, "`service promote`").await?;
    let services = find_each(&client, &args.services).await?;
    // All services are checked before the first one is changed.
    services.iter().try_for_each(check_promotable)?;
    promote(&client, &services, args.version, args.detach).await
}

fn check_promotable(service: &v1::Service) -> Result<(), CliError> {
    if promotable_since_ms(service).is_some() {
        return Ok(());
    }
    let name = &service.name;
    Err(CliError::Failed(format!("service \"{name}\" has no stable canaries that wait for promotion"))
        .with_help(format!("`swarmctl service ps {name}` shows its tasks")))
}

/// Without `version`, it promotes the version that each service had when it was read.
pub async fn promote(
    client: &Client,
    services: &[v1::Service],
    version: Option<u64>,
    detach: bool,
) -> Result<(), CliError> {
    let watch = Watch::new(client, services).await?;
    for service in services {
        let (reference, version) = (service.id.clone(), version.unwrap_or(service.version));
        let request = v1::PromoteServiceRequest { reference, version, request_id: request_id()? };
        call(client.control().promote_service(request)).await?;
        print(&format!("{}   promoted version {version}\n", service.name))?;
    }
    wait(watch, services, detach).await
}
