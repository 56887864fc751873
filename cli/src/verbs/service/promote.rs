//! `service promote`: lets updates continue after their canaries.

use super::scale::{find_each, wait};
use super::wait::{Watch, has_paused_update, undo_or_retry};
use crate::args::service::PromoteArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::render::gates::{awaits_promotion, promotable_since_ms};
use crate::render::service::labels;
use crate::stdio::print;
use crate::verbs::level;
use swarm_model::{RELEASES_LEVEL, STACK_LABEL};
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
    services.iter().try_for_each(|service| check_promotable(service, args.version))?;
    promote(&client, &services, args.version, args.detach).await
}

fn check_promotable(service: &v1::Service, version: Option<u64>) -> Result<(), CliError> {
    let (name, current) = (&service.name, service.version);
    let show_tasks = || format!("`swarmctl service ps {name}` shows its tasks");
    let (cause, help) = if !awaits_promotion(service) {
        ("no canaries are waiting".to_owned(), show_tasks())
    } else if has_paused_update(service) {
        ("its update has failed".to_owned(), undo_or_retry(service))
    } else if version.is_some_and(|version| version != current) {
        (
            format!("it has version {current} by now"),
            format!("check the new canaries, then pass `--version {current}`"),
        )
    } else if promotable_since_ms(service).is_none() {
        ("its canaries are not stable yet".to_owned(), format!("try again once they are; {}", show_tasks()))
    } else {
        return Ok(());
    };
    Err(CliError::Failed(format!("cannot promote service \"{name}\": {cause}")).with_help(help))
}

/// Without `version`, it promotes the version that each service had when it was read.
pub async fn promote(
    client: &Client,
    services: &[v1::Service],
    version: Option<u64>,
    detach: bool,
) -> Result<(), CliError> {
    let watch = Watch::new(client, services).await?;
    request_promotions(client, services, version).await?;
    wait(watch, services, detach).await
}

/// Also names the services that the cluster has promoted with these, because they are in the same group.
pub async fn request_promotions(
    client: &Client,
    services: &[v1::Service],
    version: Option<u64>,
) -> Result<(), CliError> {
    let stack_of = |service: &v1::Service| labels(&service.document).remove(STACK_LABEL);
    let stacks = Vec::from_iter(services.iter().filter_map(stack_of));
    let mut others = client.services("").await?;
    others.retain(|other| awaits_promotion(other) && services.iter().all(|named| named.id != other.id));
    others.retain(|other| stack_of(other).is_some_and(|stack| stacks.contains(&stack)));
    for service in services {
        let reference = service.id.clone();
        let version = version.unwrap_or(service.version);
        let request = v1::PromoteServiceRequest { reference, version, request_id: request_id()? };
        call(client.control().promote_service(request)).await?;
        print(&format!("{}   promoted version {version}\n", service.name))?;
    }
    for v1::Service { id, name, version, .. } in others {
        let now = client.services(&id).await.unwrap_or_default().pop();
        if now.is_some_and(|now| now.version == version && !awaits_promotion(&now)) {
            print(&format!("{name}   promoted version {version} too, because it has the same image\n"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn rejected_promotion_says_why() {
    let cause = |awaits_promotion, promotable_since_ms, version| {
        let gates = Some(v1::Gates { awaits_promotion, promotable_since_ms, ..Default::default() });
        let service = v1::Service { version: 7, gates, ..Default::default() };
        check_promotable(&service, version).err().map(|error| error.to_string()).unwrap_or_default()
    };
    assert!(cause(false, 0, None).contains("no canaries are waiting"));
    assert!(cause(true, 0, None).contains("not stable yet"));
    assert!(cause(true, 1, Some(5)).contains("version 7"));
    assert_eq!(cause(true, 1, Some(7)), "");
}
