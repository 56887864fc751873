//! Commands about the local volumes of services.

mod adopt;
mod directory;
mod export;
mod forget;
mod import;
mod inspect;
mod ls;
mod move_to;
mod rm;

use crate::args::volume::VolumeCommand;
use crate::client::{Client, Target};
use crate::error::{CliError, list_help};
use crate::verbs::backups;
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1::{self, volume_request::Action};
use tonic::Status;

pub async fn dispatch(target: &Target, command: VolumeCommand) -> Result<(), CliError> {
    match command {
        VolumeCommand::Ls(args) => ls::run(target, args).await,
        VolumeCommand::Inspect(args) => inspect::run(target, args).await,
        VolumeCommand::Move(args) => move_to::run(target, args).await,
        VolumeCommand::Backup(args) => backups::back_up(target, args).await,
        VolumeCommand::Backups(args) => backups::list(target, args).await,
        VolumeCommand::Restore(args) => backups::restore::run(target, args).await,
        VolumeCommand::Export(args) => export::run(target, args).await,
        VolumeCommand::Import(args) => import::run(target, args).await,
        VolumeCommand::Rm(args) => rm::run(target, args).await,
        VolumeCommand::Adopt(args) => adopt::run(target, args).await,
        VolumeCommand::Forget(args) => forget::run(target, args).await,
    }
}

async fn open(target: &Target, name: &str, node: Option<&str>, action: Action) -> Result<Stream, CliError> {
    let has_archive = matches!(action, Action::Export(_) | Action::Import(_));
    let request =
        v1::VolumeRequest { name: name.into(), node: node.unwrap_or_default().into(), action: Some(action) };
    let open = v1::StreamOpen { operation: Some(Operation::Volume(request)), ..v1::StreamOpen::default() };
    let client = Client::connect(target).await?;
    let opened = if has_archive { client.open_transfer(open).await } else { client.open_stream(open).await };
    Ok(opened?.1)
}

fn failure(status: Status) -> CliError {
    CliError::from(status).with_help_if_not_found(list_help::VOLUMES)
}
