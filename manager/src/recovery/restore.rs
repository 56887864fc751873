//! Restores a cluster from a backup, with a new node as its only manager.
//!
//! This works like a recovery and begins a new epoch as well. But it does not tell the former managers about the epoch:
//! a test restore must not shut down the live cluster.

use super::single_manager::{
    ExistingState, PreparedRecovery, RecoverError, Successor, build_single_manager_raft,
};
use crate::backup::{BackupError, Contents, Passphrase, open, summary};
use crate::config::ManagerConfig;
use crate::peers::Links;
use crate::peers::survey::survey_manager;
use swarm_codec::BackupHeader;
use swarm_identity::{Credentials, Dialler};
use swarm_model::{Epoch, Fork, ManagerPeer, Repository, SLOTS_LEVEL, SettingsChange};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_state::{BackupChange, Command, Entry, NotificationChange, Reply, State};

/// The decrypted contents of a backup.
pub struct OpenedBackup {
    pub made: BackupHeader,
    pub state: State,
    /// Where it was fetched from. The location and the credentials in `state` may be out of date.
    pub repository: Option<Repository>,
    pub fork: Fork,
}

/// A manager of the cluster as it was when the backup was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerManager {
    pub peer: ManagerPeer,
    pub hostname: String,
}

impl OpenedBackup {
    /// Opens a backup and checks all of it. Blocks for a large fraction of a second.
    pub fn open(file: &[u8], passphrase: &Passphrase) -> Result<Self, BackupError> {
        let Contents { made, state } = Contents::decode(&open(file, passphrase)?)?;
        Ok(Self { made, state, repository: None, fork: Fork::default() })
    }

    pub fn summary(&self) -> v1::BackupSummary {
        summary(&self.made, &self.state)
    }

    pub fn managers(&self) -> Vec<FormerManager> {
        let former = |peer: ManagerPeer| {
            let hostname = self.state.node(&peer.node)?.hostname.clone();
            Some(FormerManager { peer, hostname })
        };
        self.state.managers().into_iter().filter_map(former).collect()
    }
}

/// Builds a Raft with only the new manager and the state of the backup.
pub async fn restore(
    config: &ManagerConfig,
    backup: OpenedBackup,
    newcomer: &Successor,
) -> Result<PreparedRecovery, RecoverError> {
    let mut state = backup.state;
    // The backed-up cluster may still run the services, and the backup may be older than their data.
    if state.services().len() > 0 && config.features >= SLOTS_LEVEL {
        let pause = SettingsChange { is_scheduling_paused: Some(true), ..SettingsChange::default() };
        apply_next(&mut state, Command::UpdateSettings(pause))?;
    }
    if backup.repository.is_some() && backup.repository != state.backup_settings().repository {
        apply_next(&mut state, BackupChange::SetRepository(backup.repository).into())?;
    }
    // The backups of a drill would pass for those of the real cluster, and push them out.
    if state.backup_settings().repository.is_some() {
        apply_next(&mut state, BackupChange::SetPaused(true).into())?;
    }
    if state.active_webhook().is_some() || state.active_monitor().is_some() {
        apply_next(&mut state, NotificationChange::NoteRestore.into())?;
    }
    let existing =
        ExistingState { index: state.revision(), state, term: backup.made.term, fork: backup.fork };
    build_single_manager_raft(config, existing, newcomer).await
}

fn apply_next(state: &mut State, command: Command) -> Result<(), RecoverError> {
    let index = state.revision() + 1;
    match swarm_state::apply(state, index, &Entry { request: None, now_ms: now_ms(), command }).reply {
        Reply::Refused(refusal) => Err(RecoverError::Refused(refusal.to_string())),
        _ => Ok(()),
    }
}

/// Returns the former managers that respond. If there are any, the backed-up cluster, or part of it, still runs.
/// `epoch` is the caller's own epoch, which no former manager has.
pub async fn running_former_managers(
    credentials: Credentials,
    epoch: Epoch,
    managers: Vec<FormerManager>,
) -> Vec<FormerManager> {
    let links = Links::new(Dialler::new(credentials));
    let calls = managers.into_iter().map(|former| {
        let request = v1::SurveyRequest { epoch: epoch.as_u64(), ..v1::SurveyRequest::default() };
        let links = &links;
        async move { survey_manager(links, &former.peer, request).await.map(|_| former) }
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}
