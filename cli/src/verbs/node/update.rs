//! `node update`: changes the availability, labels or role of a node.

use super::drain::Drain;
use super::resolve;
use super::sites::Sites;
use crate::args::node::NodeUpdateArgs;
use crate::args::swarm::AvailabilityArg;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit, list_help};
use crate::render::words::changed;
use crate::stdio::{print, print_warnings, say};
use std::time::Duration;
use swarm_proto::v1;

pub async fn run(target: &Target, args: NodeUpdateArgs) -> Result<(), CliError> {
    check(&args)?;
    let client = Client::connect(target).await?;
    let reference = resolve(&client, &args.node).await?;
    if args.availability != Some(AvailabilityArg::Drain) {
        return update(&client, reference, args).await;
    }
    let drain = match Drain::read(&client, &reference).await {
        Ok(drain) => drain,
        Err(error) if args.wait || args.dry_run || error.exit_code() == exit::UNAVAILABLE => {
            return Err(error);
        }
        // An older manager can drain a node, but not report on it.
        Err(_) => return update(&client, reference, args).await,
    };
    drain.warn_about_volumes();
    if let Some(sites) = Sites::of_node(&client, &reference).await {
        sites.note_drain();
    }
    if args.dry_run {
        return drain.print_tasks();
    }
    let (waits, timeout) = (args.wait, args.timeout.map(Duration::from_millis));
    update(&client, reference, args).await?;
    if waits { drain.wait(&client, timeout).await } else { Ok(()) }
}

fn check(args: &NodeUpdateArgs) -> Result<(), CliError> {
    if (args.wait || args.dry_run) && args.availability != Some(AvailabilityArg::Drain) {
        return Err(CliError::Usage("`--wait` and `--dry-run` need `--availability drain`".into()));
    }
    if args.timeout == Some(0) {
        return Err(CliError::Usage("`--timeout` must be longer than 0".into()));
    }
    if args.changes_nothing() {
        return Err(CliError::Usage("nothing to change".into())
            .with_help("use `--availability`, `--label-add`, `--label-rm` or `--role`"));
    }
    Ok(())
}

async fn update(client: &Client, reference: String, args: NodeUpdateArgs) -> Result<(), CliError> {
    let request = v1::UpdateNodeRequest {
        prepares_reboot: false,
        reference,
        role: args.role.map_or(v1::Role::Unspecified, Into::into).into(),
        availability: args.availability.map_or(v1::Availability::Unspecified, Into::into).into(),
        keeps_stuck_tasks: false,
        labels_add: args.label_add.into_iter().collect(),
        labels_remove: args.label_rm,
        if_revision: args.if_revision,
        request_id: request_id()?,
    };
    let response = call(client.control().update_node(request))
        .await
        .map_err(|error| error.with_help_if_not_found(list_help::NODES))?;
    let node = response.node.unwrap_or_default();
    print(&format!("{}\n", changed(&node.hostname, &node.id, &args.node)))?;
    print_warnings(&response.warnings);
    if args.availability.is_some_and(|availability| availability != AvailabilityArg::Active) {
        warn_about_remaining_endpoints(&response.endpoints);
    }
    if args.availability == Some(AvailabilityArg::Drain) && response.tasks > 0 && !args.wait {
        let what =
            if response.tasks == 1 { "1 task".to_owned() } else { format!("{} tasks", response.tasks) };
        say(&format!(
            "{what} will be drained from this node; repeat the command with `--wait` to follow the drain"
        ));
    }
    Ok(())
}

/// The sandbox's name. On `ingress` this is the first alias of its endpoint.
fn sandbox_name(endpoint: &v1::Endpoint) -> &str {
    let is_on_ingress = !endpoint.ports.is_empty() || endpoint.route_target.is_some();
    match endpoint.aliases.first() {
        Some(alias) if is_on_ingress => alias,
        _ => &endpoint.name,
    }
}

/// Lists the endpoints that are still on a drained or paused node, because nothing moves them to another one.
fn warn_about_remaining_endpoints(endpoints: &[v1::Endpoint]) {
    if endpoints.is_empty() {
        return;
    }
    let mut names: Vec<&str> = endpoints.iter().map(sandbox_name).collect();
    names.sort_unstable();
    names.dedup();
    say(&format!("warning: these sandboxes stay on this node and remain reachable: {}", names.join(", ")));
}
