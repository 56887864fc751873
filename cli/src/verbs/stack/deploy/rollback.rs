//! `stack rollback`: deploys an earlier release instead of files.

use super::apply::{Deployment, Options};
use super::built::BuiltImages;
use super::invocation::{Attempt, Invocation};
use super::{ServiceLogins, Shipment, data, deployed, read_logins};
use crate::args::stack::RollbackArgs;
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::releases::{History, is_redacted};
use swarm_model::ServiceMode;
use swarm_proto::v1;
use swarm_spec::ServiceSpec;
use swarm_stack::Stack;
use swarm_stack::plan::{Deployed, opened_route};
use swarm_stack::release::{Restored, recorded_stack, restore};

pub async fn run(target: &Target, args: RollbackArgs) -> Result<(), CliError> {
    let (client, name) = (&Client::connect(target).await?, args.stack.as_str());
    let invocation = &Invocation::begin(client, name).await?;
    let history = client.persist(|| History::read(client, target, name)).await?;
    let number = choose(&history, &args)?;
    warn_of_target(&history, &args, number)?;
    let attempts = invocation.until_current(async || attempt(invocation, &args, &history, number).await);
    invocation.interruptible(attempts).await
}

/// Reads the release each time, because the response compares its secrets with the current ones.
async fn attempt(
    invocation: &Invocation<'_>,
    args: &RollbackArgs,
    history: &History<'_>,
    number: u32,
) -> Result<Attempt, CliError> {
    let client = invocation.client;
    let name = args.stack.as_str();
    let cluster = &client.persist(|| Cluster::read(client)).await?;
    let response = client.persist(|| history.fetch(number)).await?;
    check_restorable(&response, number).map_err(|error| error.with_help(history.list_help()))?;
    let unmigrated = response.services.iter().filter(|service| service.awaits_hook);
    let unmigrated: Vec<String> = unmigrated.map(|service| service.name.clone()).collect();
    let release = history.parse(number, response)?;

    let recorded = recorded_stack(&release);
    let logins = &if args.with_registry_auth { read_logins(&recorded)? } else { ServiceLogins::new() };
    let deployed = client.persist(|| read_deployed(client, cluster, name, &recorded, logins)).await?;
    let Restored { mut stack, notes, warnings } = restore(&release, &deployed);
    for name in unmigrated {
        invocation.say_once(&format!(
            "note: service \"{name}\" is not rolled back, because it had no replicas, and so never ran its pre_start steps"
        ));
        stack.leave_out(name);
    }
    if args.to.is_none()
        && let Some(route) = opened_route(name, &stack, &deployed)
    {
        return Err(lost_login(&route, number));
    }
    notes.iter().for_each(|note| invocation.say_once(&format!("note: {note}")));

    let RollbackArgs { dry_run, prune, detach, .. } = *args;
    let options = Options { name, dry_run, prune, detach, message: args.message.as_deref() };
    let files = &Shipment::default();
    let deployment = Deployment {
        invocation,
        client,
        cluster,
        stack: &stack,
        deployed: &deployed,
        logins,
        files,
        options,
    };
    let plan = deployment.plan()?;
    if plan.has_changes() {
        invocation.say_once(&format!(
            "{} stack \"{name}\" to release {number}",
            if dry_run { "would roll back" } else { "rolling back" }
        ));
        warnings.iter().for_each(|warning| invocation.say_once(&format!("warning: {warning}")));
    } else {
        invocation.say_once(&format!(
            "note: stack \"{name}\" already runs release {number}, so no service is changed"
        ));
        if let Some(earlier) = history.last_success_before(number) {
            let command = format!("{} stack rollback --to {earlier} {name}", client.command());
            invocation.say_once(&format!("help: `{command}` returns to the successful release before it"));
        }
    }
    // Even without changes, it supersedes an open release.
    deployment.apply(&plan, &mut BuiltImages::default()).await
}

async fn read_deployed(
    client: &Client,
    cluster: &Cluster,
    name: &str,
    recorded: &Stack,
    logins: &ServiceLogins,
) -> Result<Deployed, CliError> {
    let mut deployed = deployed::read(client, cluster, recorded, logins).await?;
    deployed::read_rollback_targets(client, cluster, recorded, &mut deployed).await?;
    data::read(client, name, recorded, &mut deployed).await?;
    Ok(deployed)
}

fn choose(history: &History<'_>, args: &RollbackArgs) -> Result<u32, CliError> {
    if let Some(number) = args.to {
        return history.find(number).map(|release| release.number);
    }
    history.rollback_target().ok_or_else(|| no_target(history, &args.stack))
}

fn no_target(history: &History<'_>, stack: &str) -> CliError {
    let latest = history.releases.last().map_or(0, |release| release.number);
    let message = if history.before(latest).any(|release| release.state() == v1::ReleaseState::Succeeded) {
        format!(
            "the successful releases of stack \"{stack}\" before release {latest} were undone, or too large to keep"
        )
    } else {
        format!("stack \"{stack}\" has no successful release before release {latest}")
    };
    CliError::Failed(message).with_help(match history.before(latest).next() {
        Some(_) => format!("{}, and `--to` selects one", history.list_help()),
        None => "fix the stack's files, and deploy them again".to_owned(),
    })
}

fn lost_login(route: &str, number: u32) -> CliError {
    CliError::Failed(format!("a rollback to release {number} would remove the login of route \"{route}\"")).with_help(format!(
        "to restore earlier passwords, deploy the earlier htpasswd file\nto roll back anyway, pass `--to {number}`"
    ))
}

fn warn_of_target(history: &History<'_>, args: &RollbackArgs, number: u32) -> Result<(), CliError> {
    let target = history.find(number)?;
    if target.state() == v1::ReleaseState::Failed {
        say(&format!("warning: release {number} failed: {}", target.error));
    }
    for service in &target.undone_services {
        say(&format!("warning: service \"{service}\" was rolled back from its version of release {number}"));
    }
    if let Some(latest) = history
        .releases
        .last()
        .filter(|latest| args.to.is_none() && latest.restores != 0 && latest.restores < number)
    {
        say(&format!(
            "warning: this undoes the rollback to release {}; to go further back, pass `--to`",
            latest.restores
        ));
    }
    Ok(())
}

fn check_restorable(release: &v1::GetReleaseResponse, number: u32) -> Result<(), CliError> {
    if is_redacted(release) {
        return Err(CliError::NotPermitted(format!("your role may not read the specs of release {number}")));
    }
    // With `--prune`, an empty release would remove every service.
    if release.services.is_empty() {
        return Err(CliError::Failed(format!(
            "cannot roll back to release {number}: the history has none of its specs"
        )));
    }
    // A rollback runs no hook, so the service would start without its migration.
    match release.services.iter().find(|service| service.awaits_hook && has_replicas(service)) {
        Some(service) => Err(CliError::Failed(format!(
            "cannot roll back to release {number}: the pre_start steps of service \"{}\" never succeeded",
            service.name
        ))),
        None => Ok(()),
    }
}

fn has_replicas(service: &v1::ReleasedService) -> bool {
    let mode = ServiceSpec::parse(&service.document).ok().and_then(|spec| spec.mode.resolve());
    mode != Some(ServiceMode::Replicated { replicas: 0 })
}
