//! The commands about backups in a repository, whichever noun they belong to.

mod follow;
pub mod replace;
pub mod restore;
pub mod settings;
pub mod stack;

use crate::args::output::ListOutput;
use crate::args::volume::{VolumeBackupArgs, VolumeBackupsArgs};
use crate::client::{Client, Target, call_if_known};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::backup::{BackupRow, new_backup, removed_backup};
use crate::stdio::{print, say};
use std::time::Duration;
use swarm_model::short_backup_id;
use swarm_os::now_ms;
use swarm_proto::stream::{Operation, Stream, broken};
use swarm_proto::v1::{self, backups_request::Action};
use tonic::{Response, Status};

/// `volume backup`
pub async fn back_up(target: &Target, args: VolumeBackupArgs) -> Result<(), CliError> {
    let mut stream = open(target, Action::BackUp(v1::BackUpVolumes { names: args.names })).await?;
    while let Some(backup) = stream.rx.message().await? {
        show_new(&backup)?;
    }
    Ok(())
}

fn show_new(backup: &v1::StoredBackup) -> Result<(), CliError> {
    print(&new_backup(backup))?;
    for saved in backup.volumes.iter().filter(|saved| saved.is_unproven) {
        say(&format!(
            "warning: the service of {} is not up or is migrating, so a restore prefers an earlier backup unless you name this one",
            saved.name
        ));
    }
    Ok(())
}

/// `volume backups`
pub async fn list(target: &Target, args: VolumeBackupsArgs) -> Result<(), CliError> {
    if !args.remove.is_empty() {
        return remove(target, v1::RemoveBackupsRequest { ids: args.remove, force: args.force }).await;
    }
    let printer = Printer::<BackupRow>::list(&ListOutput {
        filters: Vec::new(),
        format: args.format,
        quiet: args.quiet,
        no_trunc: false,
    })?;
    let name = args.name.unwrap_or_default();
    let mut stream = open(target, Action::List(v1::ListBackups { name: name.clone() })).await?;
    let mut rows = Vec::new();
    let end = loop {
        let backup = match stream.rx.message().await {
            Ok(Some(backup)) => backup,
            end => break end,
        };
        let named =
            BackupRow::all(&backup, now_ms()).into_iter().filter(|row| name.is_empty() || row.volume == name);
        rows.extend(named.take(if args.quiet { 1 } else { usize::MAX }));
    };
    // The list may be incomplete, and still have what the operator needs.
    if end.is_ok() || !rows.is_empty() {
        print(&printer.rows(&rows)?)?;
    }
    Ok(end.map(drop)?)
}

async fn remove(target: &Target, request: v1::RemoveBackupsRequest) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let removed = respond(client.control().remove_backups(request)).await?;
    removed.backups.iter().try_for_each(|backup| print(&removed_backup(backup)))?;
    removed
        .unreadable
        .iter()
        .try_for_each(|id| print(&format!("Removed the unreadable backup {}.\n", short_backup_id(id))))
}

/// Waits as long as restic takes. The manager ends a run that stalls.
async fn respond<T>(pending: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, CliError> {
    let too_old = || {
        CliError::Failed("the manager does not know this command".into()).with_help("upgrade all managers")
    };
    call_if_known(Duration::MAX, pending).await?.ok_or_else(too_old)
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
