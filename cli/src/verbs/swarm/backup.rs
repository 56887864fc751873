//! `backup`: writes the whole cluster to one encrypted file, or to standard output.

use crate::args::swarm::BackupArgs;
use crate::client::{Client, DEADLINE, Target, call, within};
use crate::error::CliError;
use crate::error::exit::INTERRUPTED;
use crate::stdio::{print, say};
use crate::verbs::output::Output;
use crate::verbs::passphrase::{self, NEW_PASSPHRASE};
use std::path::PathBuf;
use swarm_proto::v1::{self, backup_part::Part};
use tonic::Streaming;

pub async fn run(target: &Target, args: BackupArgs) -> Result<(), CliError> {
    // After Ctrl-C the unfinished file is dropped, which removes it.
    tokio::select! {
        done = write_backup(target, args) => done,
        _ = tokio::signal::ctrl_c() => Err(CliError::Ended(INTERRUPTED)),
    }
}

async fn write_backup(target: &Target, args: BackupArgs) -> Result<(), CliError> {
    // Checks that the output can be written, before asking for a passphrase.
    drop(Output::open(&args.file, args.force)?);
    let passphrase = passphrase::new(&NEW_PASSPHRASE, args.passphrase.passphrase_file.as_deref()).await?;
    let mut out = Output::open(&args.file, args.force)?;
    let client = Client::connect(target).await?;
    let mut control = client.control();
    let mut parts = call(control.backup(v1::BackupRequest { passphrase })).await?;
    let summary = receive(&mut parts, &mut out).await?;
    report(out.finish()?, &summary)
}

/// Writes all parts of the backup. Fails unless exactly the announced number of bytes arrives.
async fn receive(
    parts: &mut Streaming<v1::BackupPart>,
    out: &mut Output,
) -> Result<v1::BackupSummary, CliError> {
    let (mut summary, mut written) = (v1::BackupSummary::default(), 0);
    while let Some(part) = within(DEADLINE, parts.message()).await? {
        match part.part {
            Some(Part::Summary(announced)) => summary = announced,
            Some(Part::Piece(piece)) => {
                out.write(&piece)?;
                written += piece.len() as u64;
            }
            None => {}
        }
    }
    if written != summary.file_bytes || written == 0 {
        return Err(CliError::Failed(format!(
            "the backup is incomplete and cannot be restored: received {written} of {} bytes",
            summary.file_bytes
        )));
    }
    Ok(summary)
}

fn report(path: Option<PathBuf>, summary: &v1::BackupSummary) -> Result<(), CliError> {
    if summary.images > 0 {
        say(
            "note: a backup does not contain the cluster's images; after a restore, deploy or push them again",
        );
    }
    let description = format!(
        "Backup of swarm {} at revision {}: {}, {} bytes",
        summary.cluster,
        summary.revision,
        super::contents(summary),
        summary.file_bytes
    );
    match path {
        Some(path) => print(&format!("{description}, in {}.\n", path.display())),
        None => {
            say(&format!("{description}."));
            Ok(())
        }
    }
}
