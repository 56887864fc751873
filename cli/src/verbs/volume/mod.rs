//! Commands about the local volumes of services.

mod adopt;
mod forget;
mod ls;

use crate::args::volume::VolumeCommand;
use crate::client::Target;
use crate::error::CliError;

pub async fn dispatch(target: &Target, command: VolumeCommand) -> Result<(), CliError> {
    match command {
        VolumeCommand::Ls(args) => ls::run(target, args).await,
        VolumeCommand::Adopt(args) => adopt::run(target, args).await,
        VolumeCommand::Forget(args) => forget::run(target, args).await,
    }
}
