//! Commands about jobs.

mod ls;
mod run;
mod stop;

use crate::args::job::JobCommand;
use crate::client::Target;
use crate::error::CliError;

pub async fn dispatch(target: &Target, command: JobCommand) -> Result<(), CliError> {
    match command {
        JobCommand::Ls(args) => ls::run(target, args).await,
        JobCommand::Run(args) => run::run(target, args).await,
        JobCommand::Stop(args) => stop::run(target, args).await,
    }
}
