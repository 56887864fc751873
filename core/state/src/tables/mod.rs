//! The replicated tables: everything that is in a snapshot and must be the same on every manager.

pub mod rows;

use crate::clock::Clock;
use crate::indices::Indices;
use crate::pool::{Cursors, Leases};
use crate::requests::Requests;
use crate::size;
use crate::stage::Stage;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_model::{
    AcmeAccount, BackupSettings, BackupStatus, BackupSubject, Cluster, ClusterImage, DnsName, Endpoint,
    EndpointId, ImageRef, IssuedToken, Network, NetworkId, Node, NodeId, Notifications, OutdatedCopy,
    RequestId, Revision, SecretOrConfig, SecretOrConfigId, Service, ServiceId, SessionId, SiteCertificate,
    SiteName, Slot, SlotId, StackHistory, Task, TaskId, TokenId, User, UserId, Volume, VolumeMove,
    VolumeRestore,
};

/// The rows are behind `Arc`, so a clone for a snapshot copies only pointers, and a later change copies only one row.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tables {
    /// Raft index of the last entry applied.
    pub applied: Revision,
    pub clock: Clock,
    pub cluster: Option<Arc<Cluster>>,
    #[serde(with = "rows")]
    pub nodes: BTreeMap<NodeId, Arc<Node>>,
    /// The latest session of each node that has had one and has not left.
    pub sessions: BTreeMap<NodeId, Session>,
    #[serde(with = "rows")]
    pub networks: BTreeMap<NetworkId, Arc<Network>>,
    /// One for each network.
    pub leases: BTreeMap<NetworkId, Arc<Leases>>,
    #[serde(with = "rows")]
    pub endpoints: BTreeMap<EndpointId, Arc<EndpointRow>>,
    pub cursors: Cursors,
    pub requests: Requests,
    #[serde(default, with = "rows")]
    pub tokens: BTreeMap<TokenId, Arc<IssuedToken>>,
    #[serde(default, with = "rows")]
    pub users: BTreeMap<UserId, Arc<User>>,
    /// Since `SERVICES_LEVEL`.
    #[serde(default, with = "rows")]
    pub services: BTreeMap<ServiceId, Arc<Service>>,
    /// Since `SERVICES_LEVEL`.
    #[serde(default, with = "rows")]
    pub tasks: BTreeMap<TaskId, Arc<Task>>,
    /// Since `SERVICES_LEVEL`.
    #[serde(default, with = "rows")]
    pub files: BTreeMap<SecretOrConfigId, Arc<SecretOrConfig>>,
    /// Since `SLOTS_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub slots: BTreeMap<(ServiceId, SlotId), Arc<Slot>>,
    /// Since `SLOTS_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<VolumeKey, Arc<Volume>>,
    /// The networks that have been removed, and stay in `networks` until the last task on them has exited. Since
    /// `CLOSING_NETWORKS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub closing_networks: BTreeSet<NetworkId>,
    /// Since `VOLUME_MOVES_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_moves: BTreeMap<RequestId, Arc<VolumeMove>>,
    /// Since `VOLUME_MOVES_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub outdated_copies: BTreeMap<(String, NodeId), Arc<OutdatedCopy>>,
    /// The routes that a manager reported last, which networks avoid when they grow by themselves. Since `GROWTH_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manager_routes: Vec<IpNet>,
    /// Since `DATA_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub global_volumes: BTreeMap<(String, NodeId), Arc<GlobalVolume>>,
    /// Since `ROUTES_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub certificates: BTreeMap<SiteName, Arc<SiteCertificate>>,
    /// Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_account: Option<Arc<AcmeAccount>>,
    /// Since `IMAGES_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<ImageRef, Arc<ClusterImage>>,
    /// Since `RELEASES_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub histories: BTreeMap<Arc<str>, Arc<StackHistory>>,
    /// Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub stages: BTreeMap<RequestId, Arc<Stage>>,
    /// This field and the next two exist since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "BackupSettings::is_default")]
    pub backup_settings: BackupSettings,
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_statuses: BTreeMap<BackupSubject, Arc<BackupStatus>>,
    #[serde(default, with = "rows", skip_serializing_if = "BTreeMap::is_empty")]
    pub restores: BTreeMap<RequestId, Arc<VolumeRestore>>,
    /// Since `NOTIFICATIONS_LEVEL`.
    #[serde(default, skip_serializing_if = "Notifications::is_default")]
    pub notifications: Arc<Notifications>,
}

/// The volume of a global service on one node. Its slot is 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalVolume(pub Volume);

/// The service's name, the slot and the volume's name.
pub type VolumeKey = (DnsName, u32, String);

/// A worker's session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub id: SessionId,
    /// The manager with which the worker has this session.
    pub manager: NodeId,
}

/// An endpoint, and the revision that created or last renamed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRow {
    pub endpoint: Arc<Endpoint>,
    pub revision: Revision,
}

impl Tables {
    pub fn build_indices(&self) -> Indices {
        let mut indices = Indices::default();
        self.networks.values().for_each(|network| indices.add_network(network));
        for row in self.endpoints.values() {
            indices.add(&row.endpoint);
        }
        for service in self.services.values() {
            indices.service_names.insert(service.spec.name.clone(), service.id);
            indices.mounts.add(service);
            indices.spec_bytes += size::of_versions(service);
            if service.is_routed() {
                indices.routed_services.insert(service.id);
            }
        }
        self.tasks.values().for_each(|task| indices.add_task(task));
        self.slots.values().for_each(|slot| indices.add_slot(slot));
        self.volumes.values().for_each(|volume| indices.add_volume(volume));
        for file in self.files.values() {
            indices.file_names.insert((file.kind, file.name.clone()), file.id);
        }
        indices
    }
}
