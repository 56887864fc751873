//! Takes a backup of the state while the cluster runs, and sends it in parts.

use super::freshness::barrier;
use crate::access::Authorized;
use crate::backup::{BackupError, Contents, Cost, Passphrase, Sealer, summary};
use crate::rpc::ManagerContext;
use std::time::Duration;
use swarm_codec::BackupHeader;
use swarm_os::now_ms;
use swarm_proto::v1::{BackupPart, BackupRequest, BackupSummary, backup_part::Part};
use swarm_state::{Snapshot, State};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub type BackupStream = ReceiverStream<Result<BackupPart, Status>>;

/// Maximum number of parts that are prepared before the caller has read them.
const PARTS_IN_FLIGHT: usize = 2;
/// Time for the caller to read one part. After that the backup ends, because no other can be taken from this manager in
/// the meantime.
const PART_DEADLINE: Duration = Duration::from_secs(30);

/// Starts a backup. There is one at a time, because each holds the whole state in memory and deriving the key takes
/// 64 MiB more.
pub async fn backup(ctx: &ManagerContext, permit: Authorized<BackupRequest>) -> Result<BackupStream, Status> {
    let (_, request) = permit.split();
    let passphrase =
        Passphrase::new(request.passphrase).map_err(|e| Status::invalid_argument(e.to_string()))?;
    barrier(ctx).await?;
    let slot = ctx.backups.clone().try_acquire_owned().map_err(|_| {
        Status::resource_exhausted(
            "another backup of this manager is in progress; try again when it has finished",
        )
    })?;
    let term = ctx.raft.status().term;
    let taken = ctx.replica.read(|state| TakenBackup::of(state, term)).ok_or_else(super::no_cluster)?;
    let (parts, stream) = mpsc::channel(PARTS_IN_FLIGHT);
    tokio::spawn(send_parts(taken, passphrase, parts, slot));
    Ok(ReceiverStream::new(stream))
}

/// The state at one moment, with the backup's header and summary.
pub struct TakenBackup {
    made: BackupHeader,
    state: Snapshot,
    summary: BackupSummary,
}

impl TakenBackup {
    /// Takes a snapshot. This only copies pointers.
    pub fn of(state: &State, term: u64) -> Option<Self> {
        let cluster = state.cluster()?;
        let made = BackupHeader {
            state_format: swarm_state::FORMAT,
            feature_level: cluster.feature_level,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            at_ms: now_ms(),
            term,
        };
        let summary = summary(&made, state);
        Some(Self { made, state: state.snapshot(), summary })
    }

    pub fn seal(self, passphrase: &Passphrase) -> Result<(BackupSummary, Sealer), BackupError> {
        let plain = Contents::encode(&self.made, &self.state)?;
        let sealer = Sealer::new(plain, passphrase, Cost::NORMAL)?;
        Ok((BackupSummary { file_bytes: sealer.file_bytes(), ..self.summary }, sealer))
    }
}

async fn send_parts(
    taken: TakenBackup,
    passphrase: Passphrase,
    parts: mpsc::Sender<Result<BackupPart, Status>>,
    _slot: OwnedSemaphorePermit,
) {
    let sealed = tokio::task::spawn_blocking(move || taken.seal(&passphrase)).await;
    let (summary, sealer) = match sealed.unwrap_or(Err(BackupError::Seal)) {
        Ok(sealed) => sealed,
        Err(error) => {
            let _ = timeout(PART_DEADLINE, parts.send(Err(Status::internal(error.to_string())))).await;
            return;
        }
    };
    let summary = std::iter::once(Ok(Part::Summary(summary)));
    for part in summary.chain(sealer.map(|piece| piece.map(Part::Piece))) {
        let part = part.map(|part| BackupPart { part: Some(part) });
        let part = part.map_err(|error: BackupError| Status::internal(error.to_string()));
        if !matches!(timeout(PART_DEADLINE, parts.send(part)).await, Ok(Ok(()))) {
            return;
        }
    }
}
