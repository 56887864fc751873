//! The entries of the Raft log and their commands. The rules are in `apply`, the feature levels in `level`.
//!
//! The proposer chooses the time and everything random (ids, secrets), so that `apply` is deterministic.
//!
//! Entries are encoded as MessagePack with field names. Unknown fields are ignored, unknown commands are not: a manager that
//! cannot decode an entry stops. So a new command is added at the end of `Command` with its feature level. A manager refuses to
//! propose a command above the cluster's level and names the managers that are too old. The leader raises the level once all
//! managers have reported that they know it.

pub mod access;
pub mod backups;
pub mod encryption;
mod essential;
pub mod gates;
pub mod jobs;
mod level;
pub mod notifications;
pub mod releases;
pub mod root;
pub mod secrets_and_configs;
pub mod services;
pub mod volumes;

use access::{AdmitByToken, Confined, CreateToken, CreateUser, UpdateGrants};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use backups::BackupChange;
use core::fmt;
use core::net::IpAddr;
use encryption::{AdvanceEncryption, NoteTunnel};
use gates::{AdvanceHook, Promote};
use ipnet::{IpNet, Ipv4Net};
use jobs::ChangeRun;
use notifications::NotificationChange;
use releases::{AdvanceRelease, ChangeHistory};
use root::RotateRoot;
use secrets_and_configs::{CreateFile, UpdateFile};
use serde::{Deserialize, Serialize};
use services::{
    AnnounceStop, ChangeTasks, CreateService, JudgeVersion, MoveTasks, NewTask, NoteEngine, ReassignVolumes,
    ReportTasks, UpdateService,
};
use strum::EnumDiscriminants;
use swarm_model::{
    AcmeAccount, Availability, ClusterId, ClusterImage, ClusterSettings, DnsName, EndpointId, Epoch, Fork,
    ImageRef, Incarnation, JoinSecrets, Labels, MacAddr, ManagerInfo, NetworkId, NetworkLabels, NetworkSpec,
    NodeId, NodeState, NodeUpdate, PublishedPort, Readiness, RequestId, Revision, Role, RouteTarget,
    SandboxId, SecretBytes, SecretOrConfigId, ServiceId, SessionId, SettingsChange, SiteCertificate,
    SiteName, TaskId, TokenId, UnlockSecret, UserId, VirtualAddress,
};
use volumes::{AdvanceMove, BeginMove, NoteImport};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Chosen by the caller. A request that is sent again with the same id gets the first reply again, and is not carried out a
    /// second time. This is also true if the first reply was a rejection, so a new attempt needs a new id.
    pub request: Option<RequestId>,
    /// The proposer's wall clock, in milliseconds since 1970. It may jump in both directions.
    pub now_ms: u64,
    pub command: Command,
}

/// A change that the proposer asks for. The arrow names the reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, EnumDiscriminants)]
#[strum_discriminants(name(Verb), derive(Serialize, Deserialize))]
#[strum_discriminants(doc = "A command's name, for logs and to detect a reused request id.")]
#[strum_discriminants(doc = "Get it from [`Command::verb`], because `Verb::from` keeps `Confined`.")]
pub enum Command {
    NoOp,
    /// Creates the cluster, its first node and `ingress`. Always the first command. → `Reply::Node`.
    CreateCluster(Box<CreateCluster>),
    /// → `Done`.
    RotateJoinSecret(RotateJoinSecret),
    /// From the CA, after it has checked the join token. → `Reply::Node`; on a retry, the node that was admitted first.
    AdmitNode(AdmitNode),
    /// From the dispatcher when a session begins. The node becomes `Ready`. → `Reply::Node`.
    RegisterNode(RegisterNode),
    /// From the dispatcher or the leader. With `session`, rejected as `SessionSuperseded` unless it is the node's current
    /// session. → `Done`.
    SetNodeStatus {
        node: NodeId,
        state: NodeState,
        message: String,
        session: Option<SessionId>,
    },
    /// From the leader: the node's membership in Raft, or none. → `Done`.
    SetManager {
        node: NodeId,
        manager: Option<ManagerInfo>,
    },
    /// The node leaves. Its endpoints are released and it stays `Disconnected`. → `Done`.
    LeaveNode {
        node: NodeId,
    },
    /// → `Reply::Network`.
    CreateNetwork(CreateNetwork),
    /// → `Reply::Removed`.
    RemoveNetwork {
        network: NetworkId,
    },
    /// Removes every network that nothing uses. → `Reply::Pruned`.
    PruneNetworks,
    /// → `Reply::Endpoints`.
    CreateEndpoints(CreateEndpoints),
    /// Ids that do not exist are ignored. If one belongs to another node, the whole command is rejected. At most
    /// `MAX_RELEASES_PER_COMMAND`. → `Reply::Released`.
    ReleaseEndpoints {
        node: NodeId,
        endpoints: Vec<EndpointId>,
    },
    /// From an operator: role, availability, labels. → `Reply::Node`.
    UpdateNode(UpdateNode),
    /// Removes a node and its endpoints. Managers reject its certificate from then on. → `Done`.
    RemoveNode {
        node: NodeId,
        /// Also removes a node that is not down.
        force: bool,
    },
    /// Continues the cluster with one manager, after the others were lost or from a backup. → `Reply::Node`.
    ReplaceManagers(Box<ReplaceManagers>),
    /// From the leader, once every manager knows the level, including those without a vote. → `Done`.
    SetFeatureLevel {
        level: u32,
        #[serde(default, rename = "settled")]
        leader_records: Option<LeaderRecords>,
    },
    /// From an operator: locks or unlocks the managers' files. → `Done`.
    SetLock(SetLock),
    /// From an operator. → `Done`.
    UpdateSettings(SettingsChange),
    /// From an operator: begins to replace the root CA. → `Done`.
    RotateRoot(Box<RotateRoot>),
    /// From the dispatcher: the node trusts the new root and uses a certificate of it. → `Done`.
    NoteRenewed {
        node: NodeId,
        rotation: u64,
    },
    /// From the leader, once every node has renewed its certificate: removes the old root. → `Done`.
    FinishRotation {
        rotation: u64,
    },
    /// From an operator. → `Reply::Token`.
    CreateToken(CreateToken),
    /// The token admits nobody from then on. → `Done`.
    RevokeToken {
        token: TokenId,
    },
    /// As `AdmitNode`, for a token made by `CreateToken`. `apply` checks the token. → `Reply::Node`.
    AdmitByToken(AdmitByToken),
    /// → `Reply::User`.
    CreateUser(CreateUser),
    /// Managers reject the user's certificate from then on. → `Done`.
    RemoveUser {
        user: UserId,
    },
    /// From the leader: adds a key generation. → `Done`.
    #[serde(rename = "TurnRing")]
    #[strum_discriminants(serde(rename = "TurnRing"))]
    AddKeyGeneration(AddKeyGeneration),
    /// From the dispatcher: the daemon's new incarnation, from which its keys for encrypted networks are derived. → `Done`.
    NoteIncarnation(NoteIncarnation),
    /// From the endpoint's node: gives an endpoint its final names. → `Reply::Endpoints`.
    NameEndpoint(NameEndpoint),
    /// From the dispatcher: which of a node's endpoints should get new connections. → `Done`.
    SetReadiness(SetReadiness),
    /// From an operator. → `Reply::Service`. This command and those below exist since `SERVICES_LEVEL`.
    CreateService(Box<CreateService>),
    /// From an operator. → `Reply::Service`.
    UpdateService(Box<UpdateService>),
    /// From an operator. The service's tasks stop. → `Done`.
    RemoveService {
        service: ServiceId,
    },
    /// From the leader, below `SLOTS_LEVEL`. At most `MAX_TASKS_PER_COMMAND`. → `Reply::Placed`.
    PlaceTasks(Vec<NewTask>),
    /// From the leader, below `SLOTS_LEVEL`: these tasks have to stop. At most `MAX_TASKS_PER_COMMAND`. → `Done`.
    StopTasks(Vec<TaskId>),
    /// From the dispatcher. → `Done`.
    ReportTasks(ReportTasks),
    /// From the dispatcher: the node's container engine, on which it takes tasks. → `Done`.
    NoteEngine(NoteEngine),
    /// From an operator: a secret or config. → `Reply::File`.
    CreateFile(CreateFile),
    /// From an operator. → `Reply::File`.
    UpdateFile(UpdateFile),
    /// From an operator. Rejected while a service uses the secret or config. → `Done`.
    RemoveFile {
        file: SecretOrConfigId,
    },
    /// From the leader. → `Done`.
    JudgeVersion(JudgeVersion),
    /// From the dispatcher, or from the leader for a daemon that has crashed. → `Done`.
    AnnounceStop(AnnounceStop),
    /// From the leader: no node sends new connections to these tasks anymore. At most `MAX_HAND_OVERS_PER_COMMAND`. → `Done`.
    FinishHandOvers(Vec<TaskId>),
    /// From the leader. → `Done`.
    ExpireRetiredAddresses,
    /// From the leader. → `Reply::Placed`. This command and the next two exist since `SLOTS_LEVEL`.
    ChangeTasks(ChangeTasks),
    /// From an operator. → `Reply::Volumes`.
    ReassignVolumes(ReassignVolumes),
    /// From an operator: removes the records of a volume, on one node or on all. The data stays. → `Reply::Volumes`.
    ForgetVolume {
        name: String,
        node: Option<NodeId>,
    },
    /// From the leader, for a deployer. → The reply to the inner command.
    Confined(Box<Confined>),
    /// From an operator. → `Done`. This command and the next three exist since `VOLUME_MOVES_LEVEL`.
    BeginMove(BeginMove),
    /// From the leader. → `Done`.
    AdvanceMove(AdvanceMove),
    /// From the leader or an operator. → `Done`.
    AbortMove {
        id: RequestId,
        reason: String,
    },
    /// From an operator. → `Done`.
    NoteImport(NoteImport),
    /// → `Reply::Run` for `RunChange::Start`, otherwise `Done`.
    ChangeRun(ChangeRun),
    /// From an operator. → `Done`.
    MoveTasks(MoveTasks),
    /// From the endpoint's node. → `Reply::Endpoints`.
    LabelEndpoint(Box<LabelEndpoint>),
    /// From an operator. → `Reply::Network`.
    AddSubnet(AddSubnet),
    /// From the leader. Rejected unless the stored record has the same `revision`. → `Done`. This command and the next three exist since
    /// `ROUTES_LEVEL`.
    PutCertificate(Box<SiteCertificate>),
    /// From the leader. Does nothing if a route needs the certificate. → `Done`.
    RemoveCertificate {
        host: SiteName,
    },
    /// From an operator: sets `is_renewal_requested`. → `Done`.
    RenewCertificate {
        host: SiteName,
    },
    /// From the leader. → `Done`.
    SetAcmeAccount(Option<AcmeAccount>),
    /// Records an image once a majority of the managers has its blobs. For a recorded image, it restarts the retention, and may set
    /// `is_kept`. → `Done`. This command and the next one exist since `IMAGES_LEVEL`.
    AddImage(Box<ClusterImage>),
    /// Rejected while a service needs the image. → `Done`.
    RemoveImage {
        reference: ImageRef,
        /// From the leader's cleanup: does nothing if the record has another revision.
        if_revision: Option<Revision>,
    },
    /// This command and the next two exist since `RELEASES_LEVEL`.
    ChangeHistory(Box<ChangeHistory>),
    /// → `Done`.
    AdvanceHook(AdvanceHook),
    /// → `Done`.
    Promote(Promote),
    /// From the leader, since `RELEASE_RUNS_LEVEL`. → The reply to the command of a step, otherwise `Done`.
    AdvanceRelease(Box<AdvanceRelease>),
    /// From the leader, since `CRASH_GRACE_LEVEL`: undoes `AnnounceStop`, because the host has failed. Rejected if a newer session
    /// exists. → `Done`.
    EndGrace {
        node: NodeId,
        session: SessionId,
    },
    /// From the leader, since `CRASH_GRACE_LEVEL`: the containers of these tasks have exited while their daemon is away. Rejected if a
    /// newer session exists. → `Done`.
    NoteExits {
        node: NodeId,
        session: SessionId,
        tasks: Vec<TaskId>,
    },
    /// From the leader, since `REACHABILITY_LEVEL`. → `Done`.
    SetCutOff {
        node: NodeId,
        is_cut_off: bool,
    },
    /// Since `USER_RENEWAL_LEVEL`: the user gets a further certificate, and the earlier ones stay valid. → `Reply::User`.
    RenewUser {
        user: UserId,
        expires_ms: u64,
    },
    /// Since `TUNNELS_LEVEL`. Rejected if a newer session exists. → `Done`.
    NoteTunnel(NoteTunnel),
    /// From the leader, since `TUNNELS_LEVEL`. → `Done`.
    AdvanceEncryption(AdvanceEncryption),
    /// Since `BACKUPS_LEVEL`. → `Done`.
    ChangeBackups(Box<BackupChange>),
    /// Since `NOTIFICATIONS_LEVEL`. → `Done`.
    ChangeNotifications(Box<NotificationChange>),
    /// Since `USER_UPDATE_LEVEL`. → `Reply::User`.
    UpdateGrants(Box<UpdateGrants>),
}

impl Command {
    /// Never `Verb::Confined`: snapshots store verbs, and older managers cannot read that name.
    pub fn verb(&self) -> Verb {
        match self {
            Self::Confined(confined) => confined.command.verb(),
            other => other.into(),
        }
    }
}

/// A container engine asks for an endpoint before it says which container, and so which labels, the endpoint is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelEndpoint {
    pub node: NodeId,
    pub endpoint: EndpointId,
    pub labels: NetworkLabels,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddSubnet {
    pub network: NetworkId,
    /// With the unspecified address, it gives only the size of a subnet from the pools.
    pub subnet: Ipv4Net,
    /// As in [`CreateNetwork`].
    pub avoid: Vec<IpNet>,
}

/// Endpoints that do not exist, or that belong to another node, are ignored: they have been released since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetReadiness {
    pub node: NodeId,
    /// At most `MAX_READINESS_PER_COMMAND`, together with `ipv6_disabled`.
    pub endpoints: Vec<(EndpointId, Readiness)>,
    /// New values of `Endpoint::is_ipv6_disabled`. Since `IPV6_DISABLED_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ipv6_disabled: Vec<(EndpointId, bool)>,
}

/// A container engine asks for an address before it says which container the address is for. So the endpoint is created first and
/// gets its names later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameEndpoint {
    pub node: NodeId,
    pub endpoint: EndpointId,
    /// The sandbox that the endpoint belongs to from then on.
    pub sandbox: SandboxId,
    pub name: DnsName,
    #[serde(default)]
    pub aliases: Vec<DnsName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteIncarnation {
    pub node: NodeId,
    /// The session that reported this. The command is rejected if a newer session exists.
    pub session: SessionId,
    pub incarnation: Incarnation,
}

/// The next key generation, with secrets drawn by the proposer. Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddKeyGeneration {
    /// The newest generation that the proposer knows.
    pub after: u64,
    pub gossip: SecretBytes,
    pub pairs: SecretBytes,
}

/// Locks or unlocks the managers' files. The proposer chooses the key. Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetLock {
    Off,
    /// Lock the files with this key, unless they are locked already.
    On(UnlockSecret),
    /// Replace the current key by this one.
    Rotate(UnlockSecret),
}

/// The leader's values of fields that older managers dropped from their copies of the state, because they did not know these
/// fields. Every manager adopts these values when the feature level rises. Otherwise managers would decide by different records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderRecords {
    pub epoch: Epoch,
    /// The feature level of each node. A node that is missing here has to report its level again.
    pub features: BTreeMap<NodeId, u32>,
    #[serde(default)]
    pub past: Vec<Epoch>,
    /// The result of `routes_to_avoid` on the leader's host. Since `GROWTH_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<IpNet>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateCluster {
    pub cluster: ClusterId,
    pub settings: ClusterSettings,
    pub join_secrets: JoinSecrets,
    /// PEM.
    pub root_ca_cert: String,
    /// PEM (PKCS#8). Secret.
    pub root_ca_key: String,
    pub first: AdmitNode,
    pub manager: ManagerInfo,
    /// The id of `ingress`.
    pub ingress: NetworkId,
    /// The result of `routes_to_avoid` on the first host. The subnet of `ingress` must not overlap these networks.
    #[serde(default)]
    pub avoid: Vec<IpNet>,
    /// The cluster's first feature level: that of its first manager.
    pub feature_level: u32,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateJoinSecret {
    pub role: Role,
    /// 25 characters of base 36. Secret.
    pub secret: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitNode {
    pub node: NodeId,
    pub hostname: String,
    pub role: Role,
    pub availability: Availability,
    #[serde(default)]
    pub labels: Labels,
    pub addr: IpAddr,
    pub data_path_addr: IpAddr,
    pub version: String,
    /// The highest feature level its `swarmd` knows.
    #[serde(default)]
    pub features: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterNode {
    pub node: NodeId,
    pub session: SessionId,
    /// The manager that holds the session.
    pub manager: NodeId,
    pub hostname: String,
    pub addr: IpAddr,
    pub data_path_addr: IpAddr,
    pub version: String,
    /// The highest feature level its `swarmd` knows.
    #[serde(default)]
    pub features: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateNetwork {
    pub id: NetworkId,
    pub spec: NetworkSpec,
    /// The result of `routes_to_avoid` on the proposer's host. No subnet of the network may overlap these, whether it was
    /// given by the user or is allocated.
    #[serde(default)]
    pub avoid: Vec<IpNet>,
    /// True for the network of the ports that are published on every node. Since `SERVICES_LEVEL`.
    #[serde(default)]
    pub is_ingress: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateNode {
    pub node: NodeId,
    pub update: NodeUpdate,
    /// If set, the command is rejected unless the node still has this `revision`. If it has another one, somebody else has changed
    /// the node since the caller read it.
    pub if_revision: Option<Revision>,
}

/// The manager with which the cluster continues. All other managers become workers that are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceManagers {
    /// An existing node, whose record is changed, or a new one.
    pub survivor: AdmitNode,
    pub manager: ManagerInfo,
    /// The random number of the new epoch. It distinguishes this recovery from a separate one by another manager. Never 0.
    #[serde(default, rename = "drawn")]
    pub random: u32,
    /// `None` in the entries of an older swarmd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<Fork>,
}

/// Creates all of these endpoints on one node, or none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateEndpoints {
    pub node: NodeId,
    /// At most `MAX_ENDPOINTS_PER_COMMAND`.
    pub endpoints: Vec<NewEndpoint>,
}

/// One endpoint to create. If an endpoint with this id already exists as asked for, the reply contains that one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEndpoint {
    pub id: EndpointId,
    pub network: NetworkId,
    pub sandbox: SandboxId,
    pub name: DnsName,
    #[serde(default)]
    pub aliases: Vec<DnsName>,
    /// `None`: any free address. If set, an address of the other family is still allocated automatically.
    pub ip: Option<IpAddr>,
    /// An address of the other family.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_ip: Option<IpAddr>,
    /// `None`: derived from the address.
    pub mac: Option<MacAddr>,
    /// Only on `ingress`: the ports that every node forwards to this endpoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// Only on `ingress`: the endpoint is the node's router, through which the node forwards connections to published
    /// ports.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_router: bool,
    /// The endpoint's container or sandbox was on the node before, so a paused or drained node takes it back. Since
    /// `RESTARTS_LEVEL`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub existed: bool,
    /// Since `READINESS_LEVEL`.
    #[serde(default, skip_serializing_if = "Readiness::is_ready")]
    pub readiness: Readiness,
    /// The virtual IPs that its aliases had. Set when a running endpoint is created again, because the managers' state was restored from
    /// a snapshot that predates it. An address that is taken is ignored. Since `READINESS_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub virtuals: Vec<VirtualAddress>,
    /// Since `POLICY_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<Arc<NetworkLabels>>,
    /// Only on `ingress`. Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route_target: Option<Arc<RouteTarget>>,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

// These two commands are printed without their secrets.
impl fmt::Debug for CreateCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateCluster")
            .field("cluster", &self.cluster)
            .field("settings", &self.settings)
            .field("first", &self.first)
            .finish_non_exhaustive()
    }
}
impl fmt::Debug for RotateJoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotateJoinSecret").field("role", &self.role).finish_non_exhaustive()
    }
}
