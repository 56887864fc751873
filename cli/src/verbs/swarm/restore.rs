//! `restore`: makes this host the only manager of the cluster in a backup.

use super::{contents, join_command};
use crate::args::swarm::RestoreArgs;
use crate::client::{Client, Target, within};
use crate::error::CliError;
use crate::render::time::Time;
use crate::stdio::{print, say};
use crate::verbs::backups::settings::repository;
use crate::verbs::passphrase::{self, PASSPHRASE};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;
use swarm_proto::v1::{self, restore_part::Part};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Time to read, check and start from the largest possible state.
const DEADLINE: Duration = Duration::from_secs(180);
/// The read limit for a backup: 1 GiB and 2 MiB. It exceeds the daemon's limit, so a file that is too long is rejected and not truncated.
const MAX_BYTES: u64 = (1 << 30) + (2 << 20);
/// Every backup begins with this.
const MAGIC: &[u8] = b"SWARMBAK";
/// The bytes of the backup in one message.
const CHUNK_BYTES: usize = 1 << 20;
/// How many chunks are read ahead.
const CHUNKS_AHEAD: usize = 2;

pub async fn run(target: &Target, args: RestoreArgs) -> Result<(), CliError> {
    if let Some((location, credentials)) = args.repository.as_ref().zip(args.backup_env.as_ref()) {
        return super::restore_site::run(target, &args, repository(location, credentials)?).await;
    }
    let path = args.file.clone().unwrap_or_default();
    let file = open(&args, &path)?;
    let passphrase = passphrase::given(&PASSPHRASE, args.passphrase.passphrase_file.as_deref()).await?;
    let begin = v1::RestoreBegin { passphrase, ..begin(&args) };
    let client = Client::connect(target).await?;
    let (parts, read_error) = parts(begin, file);
    let response = within(DEADLINE, client.membership()?.restore(parts)).await;
    // If reading the file failed, that is the error to report, not the daemon's about an incomplete backup.
    if let Ok(error) = read_error.try_recv() {
        return Err(CliError::Failed(format!(
            "cannot read {}: {error} (nothing was changed)",
            path.display()
        )));
    }
    let response = response?.into_inner();
    print(&restore_message(&response))?;
    if response.backup.as_ref().is_some_and(|backup| backup.images > 0) {
        say(
            "note: a backup does not contain the cluster's images; `swarmctl doctor` names those to deploy or push again",
        );
    }
    if response.is_scheduling_paused {
        print(
            "\nScheduling is paused: no containers will start. When no other cluster runs these services and the nodes with \
             their volumes have rejoined, resume it:\n\n    swarmctl update --scheduling resume\n",
        )?;
    }
    print_cautions(&response)
}

pub(super) fn print_cautions(response: &v1::RestoreResponse) -> Result<(), CliError> {
    if response.are_backups_paused {
        print(
            "\nBackups are paused. Unless this is a drill, resume them:\n\n    swarmctl update --backups resume\n",
        )?;
    }
    if response.autolock {
        say(
            "Autolock is on, as it was when the backup was made. After a restart this manager needs the unlock key, which `swarmctl unlock-key` \
             shows while it runs.",
        );
    }
    if !response.still_there.is_empty() {
        say(&format!(
            "warning: managers of this swarm are still running: {}. There are now two independent swarms with the same identity",
            response.still_there.join(", ")
        ));
        say(
            "help: stop swarmd on those hosts, or run `swarmctl leave --force` there; to discard the restored swarm instead, run `swarmctl leave \
             --force` here",
        );
    }
    Ok(())
}

pub(super) fn begin(RestoreArgs { addresses, .. }: &RestoreArgs) -> v1::RestoreBegin {
    v1::RestoreBegin {
        advertise_addr: addresses.advertise_addr.clone().unwrap_or_default(),
        listen_addr: addresses.listen_addr.clone().unwrap_or_default(),
        data_path_addr: addresses.data_path_addr.clone().unwrap_or_default(),
        data_path_advertise_addr: addresses.data_path_advertise_addr.clone().unwrap_or_default(),
        availability: v1::Availability::from(addresses.availability).into(),
        labels: addresses.labels.iter().cloned().collect(),
        ..v1::RestoreBegin::default()
    }
}

fn open(args: &RestoreArgs, path: &Path) -> Result<Box<dyn Read + Send>, CliError> {
    let stdin = path.as_os_str() == "-";
    if stdin && args.passphrase.passphrase_file.as_ref().is_some_and(|file| file.as_os_str() == "-") {
        return Err(CliError::Usage("standard input can be the backup or the passphrase, not both".into())
            .with_help("read one of them from a file"));
    }
    if stdin {
        // Standard input is read completely first. It may be slow, and the daemon waits only 30 s for each chunk.
        let bytes = read_stdin().map_err(|e| CliError::Failed(format!("cannot read standard input: {e}")))?;
        return Ok(Box::new(std::io::Cursor::new(bytes)));
    }
    match File::open(path) {
        Ok(file) => Ok(Box::new(file)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            Err(CliError::NotFound(format!("{} not found", path.display())))
        }
        Err(e) => Err(CliError::Failed(format!("cannot read {}: {e}", path.display()))),
    }
}

fn read_stdin() -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::io::stdin().take(MAGIC.len() as u64).read_to_end(&mut bytes)?;
    // The daemon rejects any other input by its first bytes, so the rest is not read.
    if bytes == MAGIC {
        std::io::stdin().take(MAX_BYTES).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Sends the file in chunks while it is read, so that the daemon can reject it after the first chunk. If reading fails, the returned
/// `Receiver` gets the error.
fn parts(
    begin: v1::RestoreBegin,
    file: impl Read + Send + 'static,
) -> (ReceiverStream<v1::RestorePart>, std::sync::mpsc::Receiver<std::io::Error>) {
    let (send, parts) = mpsc::channel(CHUNKS_AHEAD);
    let (error_sender, error_receiver) = std::sync::mpsc::channel();
    // This must not be a thread of tokio's runtime. The program would wait for that thread before it exits, and the read may never return.
    std::thread::spawn(move || {
        let mut file = file.take(MAX_BYTES);
        let mut part = Part::Begin(begin);
        while send.blocking_send(v1::RestorePart { part: Some(part) }).is_ok() {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            match Read::by_ref(&mut file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk) {
                Ok(0) => return,
                Ok(_) => part = Part::Piece(chunk),
                Err(error) => {
                    let _ = error_sender.send(error);
                    return;
                }
            }
        }
    });
    (ReceiverStream::new(parts), error_receiver)
}

fn restore_message(response: &v1::RestoreResponse) -> String {
    let backup = response.backup.clone().unwrap_or_default();
    format!(
        "Swarm restored: current node ({}) is now its only manager, with {} as of {}.\n\nEarlier nodes keep their \
         names, addresses and certificates, and are Down until they connect to this manager. Run `swarmctl rejoin {}` on each.\n\
         To add a worker to this swarm, run the following command:\n\n{}",
        response.node,
        contents(&backup),
        Time(backup.made_ms).utc(),
        response.advertise_addr,
        join_command(&response.join_token_worker, &response.advertise_addr),
    )
}
