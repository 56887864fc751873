//! The commands about backups in a repository, whichever noun they belong to.

mod follow;
pub mod replace;
pub mod restore;
pub mod settings;

use crate::args::output::ListOutput;
use crate::args::volume::{VolumeBackupArgs, VolumeBackupsArgs};
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::backup::{BackupRow, new_backup};
use crate::stdio::print;
use swarm_os::now_ms;
use swarm_proto::stream::{Operation, Stream, broken};
use swarm_proto::v1::{self, backups_request::Action};

/// `volume backup`
pub async fn back_up(target: &Target, args: VolumeBackupArgs) -> Result<(), CliError> {
    let mut stream = open(target, Action::BackUp(v1::BackUpVolumes { names: args.names })).await?;
    while let Some(backup) = stream.rx.message().await? {
        print(&new_backup(&backup))?;
    }
    Ok(())
}

/// `volume backups`
pub async fn list(target: &Target, args: VolumeBackupsArgs) -> Result<(), CliError> {
    let printer = Printer::<BackupRow>::list(&ListOutput {
        filters: Vec::new(),
        format: args.format,
        quiet: args.quiet,
        no_trunc: false,
    })?;
    let name = args.name.unwrap_or_default();
    let mut stream = open(target, Action::List(v1::ListBackups { name: name.clone() })).await?;
    let mut rows = Vec::new();
    while let Some(backup) = stream.rx.message().await? {
        let named =
            BackupRow::all(&backup, now_ms()).into_iter().filter(|row| name.is_empty() || row.volume == name);
        rows.extend(named.take(if args.quiet { 1 } else { usize::MAX }));
    }
    print(&printer.rows(&rows)?)
}

async fn open(target: &Target, action: Action) -> Result<Stream, CliError> {
    let operation = Some(Operation::Backups(v1::BackupsRequest { action: Some(action) }));
    let client = Client::connect(target).await?;
    Ok(client.open_stream(v1::StreamOpen { operation, ..v1::StreamOpen::default() }).await?.1)
}

/// For an action with one response.
async fn ask<M: prost::Message + Default>(target: &Target, action: Action) -> Result<M, CliError> {
    let mut stream = open(target, action).await?;
    let response = stream.rx.message().await?.ok_or_else(broken)?;
    stream.rx.data().await?;
    Ok(response)
}
