//! `service rollback`: prints what the rollback changes, and starts it.

use super::scale::{find, request, wait};
use super::spec_of;
use super::wait::Watch;
use crate::args::service::RollbackArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::stdio::{print, print_warnings, say};
use crate::verbs::route::wait::{until_routes_and_logins_work, until_routes_work};
use swarm_proto::v1;
use swarm_spec::ServiceSpec;
use swarm_stack::plan::{Change, has_stricter_login, spec_changes};

pub async fn run(target: &Target, args: RollbackArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    let mut has_routes = !service.urls.is_empty();
    // Without an earlier version, the manager rejects the request.
    if let Some(changes) = changes(&service)? {
        check_keeps_running(&service.name, &changes)?;
        has_routes |= changes.iter().any(|change| matches!(change, Change::RouteAdded(_)));
        if service.rollback.is_none() {
            say(
                "warning: the manager runs an older release; after several failed updates, the rollback may change more than this",
            );
        }
        let list = if changes.is_empty() {
            "earlier version with the same settings".to_owned()
        } else {
            Change::list(&changes)
        };
        if !args.quiet {
            print(&format!("~ service {}: {list}\n", service.name))?;
        }
    }
    let current = spec_of(&service)?;
    let adds_login = earlier_spec(&service)?.is_some_and(|earlier| has_stricter_login(&current, &earlier));
    let if_revision = Some(service.revision);
    let update = v1::UpdateServiceRequest { rollback: true, if_revision, ..request(&service)? };
    let watch = Watch::new(&client, [&service]).await?.for_rollback().with_quiet(args.quiet);
    print_warnings(&call(client.control().update_service(update)).await?.warnings);
    let routed = Vec::from_iter((has_routes && !args.detach).then(|| service.name.clone()));
    wait(watch, &[service], args.detach).await?;
    if adds_login {
        until_routes_and_logins_work(&client, routed, args.quiet).await
    } else {
        until_routes_work(&client, routed, args.quiet).await
    }
}

/// True if a rollback would give the service another container, so that it is worth suggesting. An older manager does not say.
pub fn has_earlier_container(service: &v1::Service) -> bool {
    service.rollback.as_ref().map_or(!service.previous.is_empty(), |target| target.has_other_container)
}

fn changes(service: &v1::Service) -> Result<Option<Vec<Change>>, CliError> {
    let Some(earlier) = earlier_spec(service)? else { return Ok(None) };
    Ok(Some(spec_changes(&spec_of(service)?, &earlier)))
}

/// `None` if the service has no earlier version. An older manager sends only the spec before the last change.
fn earlier_spec(service: &v1::Service) -> Result<Option<ServiceSpec>, CliError> {
    let document = service.rollback.as_ref().map_or(&service.previous, |target| &target.document);
    if document.is_empty() {
        return Ok(None);
    }
    let earlier = ServiceSpec::parse(document).map_err(|e| {
        CliError::Failed(format!("cannot read the earlier spec of service \"{}\": {e}", service.name))
    })?;
    Ok(Some(earlier))
}

fn check_keeps_running(name: &str, changes: &[Change]) -> Result<(), CliError> {
    if !changes.iter().any(|change| matches!(change, Change::Replicas { to: 0, .. })) {
        return Ok(());
    }
    let message = format!("a rollback would stop service \"{name}\": its earlier version has 0 replicas");
    Err(CliError::Failed(message).with_help(format!(
        "to undo a release, deploy the earlier stack file or image\nto stop the service, run `swarmctl service scale {name}=0`"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(replicas: u32) -> String {
        serde_json::json!({ "Mode": { "Replicated": { "Replicas": replicas } } }).to_string()
    }

    #[test]
    fn rollback_is_rejected_only_if_its_target_has_no_replicas() {
        for (target, previous, is_accepted) in [(0, 1, false), (1, 0, true)] {
            let rollback = Some(v1::RollbackTarget { document: document(target), ..Default::default() });
            let service = v1::Service {
                document: document(2),
                previous: document(previous),
                rollback,
                ..Default::default()
            };
            let changes = changes(&service).unwrap().unwrap();
            assert_eq!(changes, [Change::Replicas { from: 2, to: target }]);
            assert_eq!(check_keeps_running("web", &changes).is_ok(), is_accepted);
        }
    }
}
