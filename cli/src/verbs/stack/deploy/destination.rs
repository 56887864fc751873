//! Chooses the cluster of a deploy, and prints it.

use super::invocation::Invocation;
use crate::args::connection::{Destination, Selection};
use crate::args::context::ContextName;
use crate::args::stack::DeployArgs;
use crate::client::{Target, call};
use crate::error::CliError;
use crate::stdio::say;
use swarm_proto::v1;

/// Returns the target of `x-context`, unless the command has chosen one. A variable may be left over from other work, and so may
/// the key, so neither overrides the other.
pub fn of_file(selection: &Selection, context: Option<&str>) -> Result<Option<Target>, CliError> {
    let Some(context) = context else { return Ok(None) };
    let name = context.parse::<ContextName>();
    if matches!(&selection.destination, Destination::Context(chosen) if Ok(chosen) == name.as_ref()) {
        return Ok(None);
    }
    if selection.has_destination_flag {
        say("note: `x-context` has no effect: the command line chooses the cluster");
        return Ok(None);
    }
    let name = name.map_err(|error| CliError::Failed(format!("invalid `x-context` {context:?}: {error}")))?;
    let (variable, flag) = match selection.destination {
        Destination::Selected => return resolve(selection, name).map(Some),
        Destination::Host(_) => ("SWARM_HOST", "-H"),
        Destination::Context(_) => ("SWARM_CONTEXT", "--context"),
    };
    Err(CliError::Usage(format!(
        "`x-context` names context \"{name}\", but {variable} may select another cluster"
    ))
    .with_help(format!("choose with `--context {name}` or `{flag} \"${variable}\"`")))
}

fn resolve(selection: &Selection, name: ContextName) -> Result<Target, CliError> {
    let identity = selection.identity.clone().filter(|_| selection.has_identity_flag);
    Target::resolve(Selection { destination: Destination::Context(name), identity, ..selection.clone() })
        .map_err(|error| {
            error
                .with_context("cannot use `x-context`")
                .with_help("to deploy to another cluster, use `--context`")
        })
}

pub async fn announce(invocation: &Invocation<'_>, args: &DeployArgs) -> Result<(), CliError> {
    let client = invocation.client;
    let cluster =
        call(client.control().get_cluster(v1::GetClusterRequest {})).await?.cluster.unwrap_or_default();
    let target = client.target();
    let way = match &target.context {
        Some(name) => format!("context \"{name}\""),
        None if target.is_remote() => target.name(),
        None => "the local daemon".into(),
    };
    let verb = if args.dry_run { "would deploy" } else { "deploying" };
    invocation.say_once(&format!("{verb} stack \"{}\" to cluster {} ({way})", args.stack, cluster.id));
    Ok(())
}
