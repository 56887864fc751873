//! Commands about stacks: services, networks, secrets and configs that one file describes.

mod cluster;
mod deploy;
mod export;
mod follow;
mod history;
mod logs;
mod ls;
mod problems;
mod promote;
mod ps;
mod read;
mod releases;
mod rm;
mod scope;
mod services;

pub use deploy::check_changes;

use crate::args::connection::Selection;
use crate::args::stack::StackCommand;
use crate::client::Target;
use crate::error::CliError;
use crate::verbs::backups;

fn not_found(stack: &str) -> CliError {
    CliError::NotFound(format!("stack \"{stack}\" not found"))
        .with_help("`swarmctl stack ls` lists the stacks")
}

pub async fn dispatch(selection: &Selection, target: &Target, command: StackCommand) -> Result<(), CliError> {
    match command {
        StackCommand::Deploy(args) => deploy::run(selection, target, args).await,
        StackCommand::Ls(args) => ls::run(target, args).await,
        StackCommand::Ps(args) => ps::run(target, args).await,
        StackCommand::Services(args) => services::run(target, args).await,
        StackCommand::Logs(args) => logs::run(target, args).await,
        StackCommand::History(args) => history::run(target, args).await,
        StackCommand::Rollback(args) => deploy::rollback::run(target, args).await,
        StackCommand::Wait(args) => follow::run(target, args).await,
        StackCommand::Rm(args) => rm::run(target, args).await,
        StackCommand::Export(args) => export::run(&args).await,
        StackCommand::Config(args) => read::print_config(&args),
        StackCommand::Promote(args) => promote::run(target, args).await,
        StackCommand::Backup(args) => backups::stack::back_up(target, args).await,
        StackCommand::Restore(args) => backups::stack::restore(target, args).await,
    }
}
