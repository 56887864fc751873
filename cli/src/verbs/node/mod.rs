//! Commands about nodes.

pub mod drain;
pub mod held_data;
mod inspect;
mod ls;
mod ps;
mod rm;
mod role;
pub mod sites;
mod update;

use crate::args::node::NodeCommand;
use crate::client::{Client, Target, call};
use crate::error::{CliError, list_help};
use crate::verbs::backups;
use swarm_model::Role;
use swarm_proto::v1;

pub async fn dispatch(target: &Target, command: NodeCommand) -> Result<(), CliError> {
    match command {
        NodeCommand::Ls(args) => ls::run(target, args).await,
        NodeCommand::Inspect(args) => inspect::run(target, args).await,
        NodeCommand::Promote(args) => role::run(target, args, Role::Manager).await,
        NodeCommand::Demote(args) => role::run(target, args, Role::Worker).await,
        NodeCommand::Rm(args) => rm::run(target, args).await,
        NodeCommand::Replace(mut args) => {
            args.new = resolve(&Client::connect(target).await?, &args.new).await?;
            backups::replace::run(target, args).await
        }
        NodeCommand::Update(args) => update::run(target, args).await,
        NodeCommand::Ps(args) => ps::run(target, args).await,
    }
}

fn is_self(reference: &str) -> bool {
    reference.eq_ignore_ascii_case("self")
}

/// Replaces `self` with this node's id. Other references stay as they are.
pub async fn resolve(client: &Client, reference: &str) -> Result<String, CliError> {
    if !is_self(reference) {
        return Ok(reference.to_owned());
    }
    if client.manager().is_some() {
        return Err(CliError::Usage(
            "`self` is the node of a local daemon, but this command uses a remote manager".into(),
        )
        .with_help(format!("name a node; {}", list_help::NODES)));
    }
    let info = call(client.local()?.info(v1::InfoRequest {})).await?;
    match info.node.is_empty() {
        true => Err(CliError::NotFound("this host is not part of a swarm".into())
            .with_help("run `swarmctl init` or `swarmctl join` first")),
        false => Ok(info.node),
    }
}
