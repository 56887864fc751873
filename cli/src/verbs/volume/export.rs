//! `volume export`: writes a volume's files to a tar archive.

use super::{failure, open};
use crate::args::volume::VolumeExportArgs;
use crate::client::Target;
use crate::error::{CliError, exit};
use crate::signals::Signals;
use crate::stdio::{print, say};
use crate::verbs::output::Output;
use std::path::Path;
use swarm_proto::stream::{Frame, unexpected_frame};
use swarm_proto::v1::{self, volume_request::Action};

pub async fn run(target: &Target, args: VolumeExportArgs) -> Result<(), CliError> {
    let output = Output::open(&args.file, args.force)?;
    if matches!(output, Output::Stdout) {
        return export(target, &args, output).await;
    }
    // Dropping the output removes the partial file.
    let mut signals = Signals::catch()?;
    tokio::select! {
        result = export(target, &args, output) => result,
        _ = signals.next() => Err(CliError::Reported(exit::INTERRUPTED)),
    }
}

async fn export(target: &Target, args: &VolumeExportArgs, mut output: Output) -> Result<(), CliError> {
    let action = Action::Export(v1::ExportVolume {
        live: args.live,
        outdated: args.outdated,
        fill_holes: !args.sparse,
        accepts_stale: true,
    });
    let mut stream = open(target, &args.name, args.node.as_deref(), action).await?;
    let end = loop {
        let chunk = match stream.rx.next().await.map_err(failure)? {
            Frame::Data(chunk) => chunk,
            Frame::End(end) => break end,
            _ => return Err(failure(unexpected_frame())),
        };
        // The connection must keep responding to pings while a pipe is full.
        let written = tokio::task::spawn_blocking(move || output.write(&chunk).map(|()| output)).await;
        output = written.map_err(|e| CliError::Failed(e.to_string()))??;
    };
    if end.is_stale {
        check_nothing_is_replaced(&output, &args.file)?;
        say(
            "warning: this manager has no quorum; if other managers have moved the volume, this copy is out of date",
        );
    }
    match output.finish()? {
        Some(path) => print(&format!("Exported volume {} to {}.\n", args.name, path.display())),
        None => Ok(()),
    }
}

/// The existing file may be a good backup, and the export a copy that the cluster has abandoned.
fn check_nothing_is_replaced(output: &Output, path: &Path) -> Result<(), CliError> {
    if matches!(output, Output::Stdout) || !path.exists() {
        return Ok(());
    }
    let reason = "this manager has no quorum, so the export may be out of date";
    Err(CliError::Unavailable(format!("{} was not replaced: {reason}", path.display()))
        .with_help("export to a new file, or use a manager that has a quorum"))
}
