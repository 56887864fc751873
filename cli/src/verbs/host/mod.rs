//! `host …`: sets up, removes, upgrades and reboots hosts over ssh. `core/hosts` makes the plans.

mod cluster;
pub mod dial_stdio;
mod fleet;
mod health;
mod inventory;
mod network;
mod packages;
pub mod probe_ports;
mod reboot;
mod remove;
mod report;
mod restart;
mod session;
mod setup;
mod upgrade;

pub use inventory::Inventory;

use crate::args::connection::Selection;
use crate::args::host::HostCommand;
use crate::error::{CliError, exit};

pub async fn dispatch(selection: Selection, command: HostCommand) -> Result<(), CliError> {
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => {
            report::interruption();
            Err(CliError::Ended(exit::INTERRUPTED))
        }
        result = run(selection, command) => result,
    }
}

async fn run(selection: Selection, command: HostCommand) -> Result<(), CliError> {
    match command {
        HostCommand::Init(args) => setup::init(selection, &args).await,
        HostCommand::Add(args) => setup::add(selection, &args).await,
        HostCommand::Rm(args) => remove::run(selection, &args).await,
        HostCommand::Reboot(args) => reboot::run(selection, &args).await,
        HostCommand::Upgrade(args) => upgrade::run(selection, &args).await,
    }
}
