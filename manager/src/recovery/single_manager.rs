//! Builds a new Raft with a single manager from an existing state.
//!
//! The new directory is built beside the existing one, and already contains the new epoch. The two are then exchanged
//! in one step. Before this step nothing has changed. After it, this manager is the only one.

use crate::config::ManagerConfig;
use crate::replica::member_file;
use crate::replica::member_file::MemberFileError;
use std::net::IpAddr;
use std::path::PathBuf;
use swarm_codec::Encoded;
use swarm_identity::{NodeIdentity, RootCa, Subject, Validity, new_key_and_csr, random};
use swarm_model::{Availability, Cluster, Fork, Labels, ManagerInfo, MemberState, NodeId, Role};
use swarm_os::now_ms;
use swarm_raft::{Member, PreparedRaftDir, RaftConfig, Seed, SeedError, StartError};
use swarm_state::{AdmitNode, Command, Entry, ReplaceManagers, Reply, State};

/// The manager that continues. If it is on record, its labels and availability there are kept.
pub struct Successor {
    pub node: NodeId,
    pub hostname: String,
    pub data_path_addr: IpAddr,
    pub version: String,
    pub availability: Availability,
    pub labels: Labels,
}

/// The existing state, after the entry `index`, and the highest term of its Raft.
pub struct ExistingState {
    pub state: State,
    pub index: u64,
    pub term: u64,
    pub fork: Fork,
}

/// A new Raft directory with only this manager. It is not at its final path yet.
pub struct PreparedRecovery {
    /// A new certificate, because the old one may have expired while nobody could renew it. It is valid in the old
    /// cluster too. Store it before you call `replace` or `install`.
    pub identity: NodeIdentity,
    pub cluster: Cluster,
    raft_dir: PreparedRaftDir,
}

impl PreparedRecovery {
    /// Replaces the old Raft directory: from now on this manager is the only one. Returns where the old files
    /// are kept.
    pub async fn replace(self) -> Result<PathBuf, RecoverError> {
        let placed = tokio::task::spawn_blocking(move || self.raft_dir.replace()).await;
        Ok(placed.map_err(|e| RecoverError::State(e.to_string()))??)
    }

    /// Like `replace`, but for a host that has no Raft directory yet.
    pub async fn install(self) -> Result<(), RecoverError> {
        let placed = tokio::task::spawn_blocking(move || self.raft_dir.install()).await;
        Ok(placed.map_err(|e| RecoverError::State(e.to_string()))??)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Read(#[from] StartError),
    #[error(transparent)]
    Write(#[from] SeedError),
    #[error(transparent)]
    Member(#[from] MemberFileError),
    #[error("this manager never received the cluster's state, so there is nothing to recover")]
    NoCluster,
    #[error("the cluster cannot continue with this manager: {0}")]
    Refused(String),
    #[error("cannot use this manager's state: {0}")]
    State(String),
    #[error("cannot issue a certificate for this manager: {0}")]
    Certificate(String),
}

pub fn raft_config(config: &ManagerConfig, id: u64) -> RaftConfig {
    RaftConfig::new(id, config.dir.clone(), config.key.clone())
}

/// Builds the new Raft directory next to its final path.
pub async fn build_single_manager_raft(
    config: &ManagerConfig,
    existing: ExistingState,
    successor: &Successor,
) -> Result<PreparedRecovery, RecoverError> {
    let new = raft_config(config, member_file::fresh_id());
    let manager = ManagerInfo { raft_id: new.id, addr: config.advertise, member: MemberState::Voter };
    let me = Member { node: successor.node.to_string(), addr: config.advertise };
    let (index, term) = (existing.index + 1, existing.term);
    let state = with_only_manager(existing, index, successor, config.features, manager)?;
    let cluster = state.cluster().cloned().ok_or(RecoverError::NoCluster)?;
    let identity = new_identity(&cluster, successor.node)?;
    let bytes = state.snapshot().encode().map_err(|e| RecoverError::State(e.to_string()))?;
    let raft_dir = PreparedRaftDir::prepare(&new, Seed { me, term, index, state: bytes }).await?;
    member_file::write_id(raft_dir.dir(), new.id)?;
    Ok(PreparedRecovery { identity, cluster, raft_dir })
}

/// The state without any other manager.
fn with_only_manager(
    ExistingState { mut state, fork, .. }: ExistingState,
    index: u64,
    successor: &Successor,
    features: u32,
    manager: ManagerInfo,
) -> Result<State, RecoverError> {
    let known = state.node(&successor.node).cloned();
    let survivor = AdmitNode {
        node: successor.node,
        hostname: successor.hostname.clone(),
        role: Role::Manager,
        availability: known.as_ref().map_or(successor.availability, |node| node.availability),
        labels: known.map_or_else(|| successor.labels.clone(), |node| node.labels),
        addr: manager.addr.ip(),
        data_path_addr: successor.data_path_addr,
        version: successor.version.clone(),
        features,
    };
    // The random part of the new epoch. It must not be 0.
    let random = u32::from_be_bytes(random::bytes()).max(1);
    let command =
        Command::ReplaceManagers(Box::new(ReplaceManagers { survivor, manager, random, fork: Some(fork) }));
    let entry = Entry { request: None, now_ms: now_ms(), command };
    match swarm_state::apply(&mut state, index, &entry).reply {
        Reply::Node(_) => Ok(state),
        Reply::Refused(refusal) => Err(RecoverError::Refused(refusal.to_string())),
        other => Err(RecoverError::Refused(format!("unexpected reply {other:?}"))),
    }
}

fn new_identity(cluster: &Cluster, node: NodeId) -> Result<NodeIdentity, RecoverError> {
    let failed = |e: String| RecoverError::Certificate(e);
    let ca =
        RootCa::from_pem(&cluster.root_ca_cert, &cluster.root_ca_key).map_err(|e| failed(e.to_string()))?;
    // Only a warning, because this manager is the only one that can still replace its root CA.
    if let Err(reason) = ca.check_issued_certificates(now_ms(), cluster.settings.cert_expiry_ms) {
        tracing::warn!(%reason, "the cluster's root CA cannot be used; replace it with `swarmctl ca --rotate` before nodes connect");
    }
    let (key, csr) = new_key_and_csr().map_err(|e| failed(e.to_string()))?;
    let subject = Subject { node, role: Role::Manager, cluster: cluster.id };
    let validity = Validity::starting(now_ms(), cluster.settings.cert_expiry_ms);
    let chain = ca.sign(&csr, &subject, validity).map_err(|e| failed(e.to_string()))?;
    NodeIdentity::new(key, &chain, ca.cert_pem()).map_err(|e| failed(e.to_string()))
}
