//! `restore`: a host outside any cluster becomes the only manager of the cluster in a backup.
//!
//! As in `recover`, the cluster continues with a single manager and gets a new epoch. But its state comes from a file, and the
//! manager is a new node. The former managers are not told of the new epoch: they could change to it, and a restore that was only a
//! test must not end the cluster that still runs. Until the manager has started and `node.json` is written, this host is outside
//! any cluster, even after a crash.

use crate::daemon::Daemon;
use crate::host;
use crate::host::address::{self, AddressFlags, ChosenAddresses, TypedAddresses};
use crate::node::launcher::Start;
use crate::node::manager_server::ManagerServer;
use crate::node::running::RunningNode;
use crate::state_dir::StateDir;
use crate::state_dir::node_json::Membership;
use crate::upkeep::become_member;
use anyhow::Context;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Credentials, random};
use swarm_manager::{
    BackupError, FormerManager, OpenedBackup, Passphrase, PreparedRecovery, Successor, backup_size,
    restore as build_raft, running_former_managers,
};
use swarm_model::{Availability, Cluster, Role, check_labels};
use swarm_proto::{enum_field_or, v1 as pb, v1::restore_part::Part};
use tonic::{Status, Streaming};

/// Timeout for the next piece of the backup to arrive.
const PIECE_DEADLINE: Duration = Duration::from_secs(30);
/// Slightly more than the largest backup. Reading stops here if the file is not a backup.
const MAX_BYTES: usize = (1 << 30) + (1 << 20);

/// Reads the first part of the request, which contains the settings of the restore.
pub async fn read_begin(parts: &mut Streaming<pb::RestorePart>) -> Result<pb::RestoreBegin, Status> {
    match next(parts).await? {
        Some(Part::Begin(begin)) => Ok(begin),
        Some(Part::Piece(_)) | None => {
            Err(Status::invalid_argument("the first message of a restore must contain its settings"))
        }
    }
}

/// # Errors
/// This host is already a member, the file or the passphrase is wrong, or the port is taken. Nothing is left of the attempt then.
pub async fn restore(
    daemon: &Arc<Daemon>,
    mut begin: pb::RestoreBegin,
    mut parts: Streaming<pb::RestorePart>,
) -> Result<pb::RestoreResponse, Status> {
    daemon.must_be_outside()?;
    let has_passphrase = !begin.passphrase.is_empty();
    let passphrase = Passphrase::given(std::mem::take(&mut begin.passphrase));
    let repository = begin.repository.take();
    let at = Some(std::mem::take(&mut begin.at)).filter(|id| !id.is_empty());
    let new_manager = NewManager::read(daemon, begin)?;
    let backup = match repository {
        Some(repository) => {
            daemon.launcher.check_disk_space(0)?;
            OpenedBackup::fetch(
                repository.into(),
                has_passphrase.then_some(passphrase),
                at.as_deref(),
                &daemon.config.state_dir,
            )
            .await?
        }
        None => open_file(daemon, &mut parts, passphrase).await?,
    };
    let _guard = daemon.lock_membership().await;
    // Checked again, because this host may have joined a cluster while the backup was received.
    daemon.must_be_outside()?;
    let (summary, former) = (backup.summary(), backup.managers());
    match start_from_backup(daemon, new_manager, backup).await {
        Ok(running) => {
            become_member(daemon, running.clone());
            restore_response(daemon, &running, summary, former).await
        }
        Err(status) => {
            if let Err(error) = daemon.state.forget() {
                tracing::error!(%error, "cannot remove the files of the failed restore");
            }
            Err(status)
        }
    }
}

async fn open_file(
    daemon: &Daemon,
    parts: &mut Streaming<pb::RestorePart>,
    passphrase: Passphrase,
) -> Result<OpenedBackup, Status> {
    let file = receive_backup(parts).await?;
    daemon.launcher.check_disk_space(file.len())?;
    let opened = tokio::task::spawn_blocking(move || OpenedBackup::open(&file, &passphrase)).await;
    opened.map_err(|e| Status::internal(e.to_string()))?.map_err(backup_error_status)
}

/// This host, as it will be in the cluster's records.
struct NewManager {
    chosen: ChosenAddresses,
    typed_addresses: TypedAddresses,
    successor: Successor,
}

impl NewManager {
    fn read(daemon: &Daemon, begin: pb::RestoreBegin) -> Result<Self, Status> {
        let invalid = |e: String| Status::invalid_argument(e);
        let typed = AddressFlags {
            advertise: &begin.advertise_addr,
            listen: &begin.listen_addr,
            data_path: &begin.data_path_addr,
            advertised_data_path: &begin.data_path_advertise_addr,
        };
        let chosen = address::choose(typed, &host::addresses())?;
        let typed_addresses = typed.to_stored();
        check_labels(&begin.labels).map_err(|e| invalid(e.to_string()))?;
        let successor = Successor {
            node: random::new_id(),
            hostname: daemon.config.hostname.clone(),
            data_path_addr: chosen.outer_data_path(),
            version: env!("CARGO_PKG_VERSION").into(),
            availability: enum_field_or("availability", begin.availability, Availability::Active)?,
            labels: begin.labels,
        };
        Ok(Self { chosen, typed_addresses, successor })
    }

    fn member(&self, cluster: &Cluster) -> Membership {
        Membership {
            node: self.successor.node,
            cluster: cluster.id,
            role: Role::Manager,
            advertise: self.chosen.advertise,
            listen: self.chosen.listen,
            data_path: self.chosen.data_path,
            advertised_data_path: self.chosen.advertised_data_path,
            managers: vec![self.chosen.advertise],
            listed_ms: BTreeMap::new(),
            listed: Default::default(),
            names: Vec::new(),
            typed_addresses: Some(self.typed_addresses.clone()),
            history: Default::default(),
            moves: 0,
            former: Vec::new(),
        }
    }
}

async fn start_from_backup(
    daemon: &Arc<Daemon>,
    new_manager: NewManager,
    backup: OpenedBackup,
) -> Result<Arc<RunningNode>, Status> {
    let internal = |e: String| Status::internal(e);
    let cluster = backup.state.cluster().cloned();
    let cluster = cluster.ok_or_else(|| Status::invalid_argument("the backup contains no cluster"))?;
    let member = new_manager.member(&cluster);
    let made_by = backup.made.version.clone();
    daemon.state.mark_unfinished().map_err(|e| internal(e.to_string()))?;
    let config = daemon.launcher.manager_config(&member)?;
    let recovered = build_raft(&config, backup, &new_manager.successor).await;
    let recovered: PreparedRecovery = recovered.map_err(|e| internal(e.to_string()))?;
    daemon.state.set_identity(&recovered.identity).map_err(|e| internal(e.to_string()))?;
    let credentials = stored_credentials(&daemon.state)?;
    let epoch = recovered.cluster.epoch;
    recovered.install().await.map_err(|e| internal(e.to_string()))?;
    tracing::warn!(%epoch, cluster = %cluster.id, made_by, "restored a cluster from a backup");
    let data_path_port = cluster.settings.data_path_port;
    daemon.launcher.start_restored(Start { member, credentials, data_path_port }).await
}

/// Reads back the credentials that were just stored.
fn stored_credentials(state: &StateDir) -> Result<Credentials, Status> {
    let stored = || -> anyhow::Result<Credentials> {
        let identity = state.identity()?;
        Ok(Credentials::new(identity.context("the certificate that was just stored is missing")?)?)
    };
    stored().map_err(|e| Status::internal(format!("{e:#}")))
}

async fn restore_response(
    daemon: &Daemon,
    running: &RunningNode,
    backup: pb::BackupSummary,
    former: Vec<FormerManager>,
) -> Result<pb::RestoreResponse, Status> {
    let pb::InitResponse { node, join_token_worker, advertise_addr, .. } =
        super::init::init_response(daemon, running.member().advertise).await?;
    let running_managers =
        running_former_managers(running.credentials.clone(), running.lineage().epoch, former).await;
    let still_there = running_managers.iter().map(|f| format!("{} ({})", f.hostname, f.peer.addr)).collect();
    let has_autolock = |server: Arc<ManagerServer>| {
        server.manager.read(|state| state.cluster().is_some_and(|cluster| cluster.unlock_key.is_some()))
    };
    let autolock = running.manager_server().is_some_and(has_autolock);
    let is_scheduling_paused = running
        .manager_server()
        .is_some_and(|server| server.manager.read(|state| state.is_scheduling_paused()));
    let backup = Some(backup);
    Ok(pb::RestoreResponse {
        node,
        join_token_worker,
        advertise_addr,
        backup,
        still_there,
        autolock,
        is_scheduling_paused,
        are_backups_paused: running
            .manager_server()
            .is_some_and(|server| server.manager.read(|state| state.backup_settings().is_paused)),
    })
}

fn backup_error_status(error: BackupError) -> Status {
    let text = format!("{error}. Nothing was changed");
    match error {
        BackupError::WrongPassphrase => Status::permission_denied(text),
        _ => Status::invalid_argument(text),
    }
}

async fn receive_backup(parts: &mut Streaming<pb::RestorePart>) -> Result<Vec<u8>, Status> {
    let mut file = Vec::new();
    while let Some(part) = next(parts).await? {
        let Part::Piece(piece) = part else {
            return Err(Status::invalid_argument("the settings of a restore must be sent only once"));
        };
        if file.len() + piece.len() > MAX_BYTES {
            return Err(Status::invalid_argument(format!(
                "the file is larger than any backup (more than {MAX_BYTES} bytes); check that it is the right file"
            )));
        }
        file.extend_from_slice(&piece);
        // Stop early if the data is not a backup or is longer than its header says, because the input may be endless.
        if backup_size(&file).map_err(backup_error_status)?.is_some_and(|size| file.len() as u64 > size) {
            break;
        }
    }
    Ok(file)
}

async fn next(parts: &mut Streaming<pb::RestorePart>) -> Result<Option<Part>, Status> {
    let part = tokio::time::timeout(PIECE_DEADLINE, parts.message()).await;
    let timed_out =
        |_| Status::deadline_exceeded("timed out waiting for the rest of the backup (nothing was changed)");
    Ok(part.map_err(timed_out)??.and_then(|part| part.part))
}
