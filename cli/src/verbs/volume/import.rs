//! `volume import`: fills a volume from a directory or a tar archive.

use super::directory::DirectoryArchive;
use super::{failure, open};
use crate::args::volume::VolumeImportArgs;
use crate::client::Target;
use crate::error::{CliError, exit};
use crate::stdio::{print, print_warnings};
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use swarm_proto::stream::{CHUNK_BYTES, StreamSender, broken};
use swarm_proto::v1::{self, volume_request::Action};
use tokio::sync::mpsc;
use tonic::Status;

const QUEUED_CHUNKS: usize = 4;

pub async fn run(target: &Target, args: VolumeImportArgs) -> Result<(), CliError> {
    let unreadable = |e: io::Error| CliError::Failed(format!("cannot read {}: {e}", args.file.display()));
    let input: Box<dyn Read + Send> = if args.file.as_os_str() != "-" {
        open_path(&args.file).map_err(unreadable)?
    } else if io::stdin().is_terminal() {
        return Err(CliError::Usage("cannot read an archive from a terminal".into())
            .with_help("name a file, or use a pipe"));
    } else {
        Box::new(io::stdin())
    };
    let action = Action::Import(v1::ImportVolume {
        replace: args.replace,
        stack: args.stack.clone().unwrap_or_default(),
    });
    let mut stream = open(target, &args.name, args.node.as_deref(), action).await?;
    let response = tokio::select! {
        response = stream.rx.message::<v1::ChangedVolume>() => response.map_err(import_failure)?.ok_or_else(broken)?,
        Err(e) = send(input, &stream.tx) => return Err(unreadable(e)),
    };
    stream.rx.data().await?;
    print_warnings(&response.warnings);
    print(&format!("Imported volume {} on {}.\n", args.name, response.hostname))
}

fn open_path(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    if path.is_dir() { Ok(Box::new(DirectoryArchive::open(path)?)) } else { Ok(Box::new(File::open(path)?)) }
}

fn import_failure(status: Status) -> CliError {
    match failure(status) {
        e if e.exit_code() == exit::UNAVAILABLE => {
            e.with_help("repeat the import before you start a service on the volume")
        }
        e => e,
    }
}

/// If sending fails, the manager's response has the reason.
async fn send(mut input: Box<dyn Read + Send>, manager: &StreamSender) -> io::Result<()> {
    let (queue, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    // The runtime would wait for a blocked read on one of its own threads before it exits.
    std::thread::Builder::new().spawn(move || {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            let read = input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
            let is_last = read.is_err() || chunk.len() < CHUNK_BYTES;
            if queue.blocking_send(read.map(|_| chunk)).is_err() || is_last {
                return;
            }
        }
    })?;
    while let Some(chunk) = chunks.recv().await {
        if manager.data(chunk?.into()).await.is_err() {
            return Ok(());
        }
    }
    let _ = manager.eof().await;
    Ok(())
}
