//! Why a command or a reference was rejected. Each message says what was wrong, what was expected and what to do next.
//!
//! Some text is replicated state, so it must be the same in every release:
//!
//! - The fields of a variant, including the message in `Invalid`, because replies are stored (`requests`).
//! - The messages of the variants that `apply::version::roll_back` can return, because a failed automatic rollback stores its error
//!   in the service's update status. These are `Invalid`, `TooLong`, `Limit`, `TooMany`, `NetworkNotFound`, `FileNotFound`,
//!   `IngressOfService`, `BoundPortUnreachable`, `InUse`, all `Port*` variants, and those about routes.

use crate::Verb;
use crate::VolumeConflict;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarm_model::duration::approximate_ms;
use swarm_model::{
    Availability, DnsName, Driver, EndpointId, HostPort, MacAddr, NetworkId, NodeId, NodeState, Revision,
    SecretOrConfigId, SecretOrConfigKind, ServiceId, ShortPrefix, SiteName, TaskId, TokenId, UserId, Vni,
    binary_size,
};

/// The class of a rejection, from which gRPC and exit codes are derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RefusalKind {
    /// The object does not exist.
    NotFound,
    /// The reference matches several objects.
    Ambiguous,
    /// An object with the same name, id or address exists.
    AlreadyExists,
    /// The request is wrong, whatever the state of the cluster.
    Invalid,
    /// The state of the cluster does not allow it now.
    Precondition,
    /// A pool or a limit is used up.
    Exhausted,
    /// The caller is not allowed to do this.
    Denied,
    /// The operation is not supported.
    Unsupported,
}

/// An endpoint that prevents the removal of its network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRef {
    pub endpoint: DnsName,
    /// Host name of its node.
    pub host: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("the cluster has not been created yet")]
    NoCluster,
    #[error("this cluster already exists")]
    ClusterExists,
    #[error("entry {index} was already applied (the state is at {applied})")]
    AlreadyApplied { index: Revision, applied: Revision },
    #[error("the request ID was already used for {first:?} and cannot be used for {now:?}; choose a new one")]
    RequestReused { first: Verb, now: Verb },
    /// The message of a spec, settings or labels error.
    #[error("{0}")]
    Invalid(String),
    #[error("{what} is too long: {bytes} bytes where at most {limit} are allowed")]
    TooLong { what: String, bytes: usize, limit: usize },
    #[error("the cluster has no room for more {what}: the limit is {limit}")]
    Limit { what: String, limit: usize },
    #[error("one request may name at most {limit} {what}: split it")]
    TooMany { what: String, limit: usize },

    #[error("node {0} not found")]
    NodeNotFound(String),
    #[error("network {0} not found")]
    NetworkNotFound(String),
    #[error("endpoint {0} not found")]
    EndpointNotFound(String),
    #[error("{what} {reference} is ambiguous ({matches} matches); use the full ID")]
    Ambiguous { what: String, reference: String, matches: usize },

    #[error("node {reference} is ambiguous ({matches} matches); use an ID: {}", describe_nodes(some))]
    AmbiguousNode { reference: String, matches: usize, some: Vec<(NodeId, NodeState)> },

    #[error("node {0} already exists")]
    NodeExists(NodeId),
    #[error("node {0} has left the cluster; join it again to get a new identity")]
    NodeLeft(NodeId),
    #[error("node {node} is {from} and cannot become {to}")]
    NodeTransition { node: NodeId, from: NodeState, to: NodeState },
    #[error("node {0} has a newer session")]
    SessionSuperseded(NodeId),
    #[error("node {0} is a worker, and only managers can be members of Raft")]
    NotAManager(NodeId),
    #[error("Raft member ID {raft_id} belongs to node {node} and cannot be reused")]
    RaftIdTaken { raft_id: u64, node: NodeId },
    #[error("node \"{0}\" is the last manager and cannot be demoted; promote another node first")]
    LastManager(String),
    #[error(
        "without \"{host}\", {ready} of the {left} remaining managers would be ready, and a quorum needs {needed}; {}",
        AwayAdvice(.away)
    )]
    QuorumAtRisk { host: String, left: usize, ready: usize, needed: usize, away: Vec<String> },
    #[error(
        "node {0} is not down and can't be removed; stop its swarmd first, run `swarmctl leave` on it, or use `--force`"
    )]
    NodeNotDown(String),
    #[error(
        "node \"{0}\" is a manager and must be demoted before it is removed; run `swarmctl node demote {0}`"
    )]
    NodeIsManager(String),
    #[error(
        "node \"{host}\" has changed since it was read (revision {found}, not {expected}); inspect it and try again"
    )]
    NodeChanged { host: String, expected: Revision, found: Revision },
    #[error("node \"{host}\" has no label \"{label}\"")]
    LabelNotFound { host: String, label: String },
    #[error(
        "swarmd on node \"{host}\" is too old to be a manager (feature level {features}, the cluster uses {needed}); upgrade it first"
    )]
    TooOld { host: String, features: u32, needed: u32 },
    #[error("swarmd on {hosts} is too old for a cluster with encryption; upgrade it first")]
    TooOldForTunnels { hosts: String },
    #[error(
        "the port for encryption cannot change while encryption is on; run `swarmctl update --encryption off` first"
    )]
    EncryptionPortInUse,
    #[error(
        "encryption needs port {0}/udp, which a service or sandbox publishes; choose another with `--encryption-port`"
    )]
    EncryptionPortPublished(u16),
    #[error(
        "the managers are not locked; run `swarmctl update --autolock=true` to lock them and create an unlock key"
    )]
    NoLock,
    #[error("node \"{host}\" accepts no new endpoints: its availability is {availability}")]
    NodeUnavailable { host: String, availability: Availability },

    #[error("a network with ID {0} already exists")]
    NetworkExists(NetworkId),
    #[error("network with name {name} already exists ({id}); choose another name")]
    NetworkNameTaken { name: DnsName, id: NetworkId },
    #[error("\"{0}\" is a predefined network on every host; choose another name")]
    NetworkNameReserved(DnsName),
    #[error("driver \"{0}\" only creates local networks; use `overlay` for a cluster network")]
    DriverNotOfCluster(Driver),
    #[error(
        "VNI {vni} is used by network \"{network}\"; choose another one, or omit it to have one allocated"
    )]
    VniTaken { vni: Vni, network: String },
    #[error("no VNI is free; remove unused networks")]
    VnisExhausted,
    #[error("subnet {subnet} overlaps {other} of network \"{network}\"; choose another one")]
    SubnetOverlap { subnet: IpNet, other: IpNet, network: String },
    #[error("subnet {subnet} overlaps {route}, a route of the manager's host; choose another one")]
    SubnetOverlapsRoute { subnet: IpNet, route: IpNet },
    #[error(
        "no free subnet of length /{prefix} is left in the default address pools ({}); remove unused networks, specify `--subnet`, or add a pool with `swarmctl update --default-addr-pool-add CIDR`",
        SubnetList(.pools)
    )]
    SubnetsExhausted { prefix: u8, pools: Vec<IpNet> },
    #[error(
        "every free subnet of length /{prefix} in the default address pools ({}) overlaps a route of the manager's host; \
         specify `--subnet`, or add a pool with `swarmctl update --default-addr-pool-add CIDR`",
        SubnetList(.pools)
    )]
    SubnetsAllRouted { prefix: u8, pools: Vec<IpNet> },
    #[error(
        "no address is left for a gateway in subnet {0}; specify `--gateway`, or reserve fewer addresses with `--aux-address`"
    )]
    NoGateway(IpNet),
    #[error("network \"{0}\" is predefined and cannot be removed")]
    NetworkPredefined(DnsName),
    #[error("network {network} is in use by {}; disconnect them first", EndpointList(.users, *.more))]
    NetworkInUse { network: DnsName, users: Vec<EndpointRef>, more: usize },
    #[error(
        "network \"{0}\" is being removed, and tasks on it are still stopping; try again when they have exited"
    )]
    NetworkClosing(DnsName),

    #[error(
        "network {0} is not manually attachable; recreate it with `attachable: true` in its stack file, or without \
         `--attachable=false`"
    )]
    NotAttachable(DnsName),
    #[error("endpoint ID {0} is used by another endpoint")]
    EndpointIdTaken(EndpointId),
    #[error("endpoint {endpoint} is on another node")]
    EndpointElsewhere { endpoint: EndpointId },
    #[error(
        "name \"{name}\" is used on network \"{network}\" by an endpoint on host \"{host}\"; choose another name"
    )]
    EndpointNameTaken { name: DnsName, network: DnsName, host: String },
    #[error("network \"{network}\" has reached the limit of {limit} endpoints on host \"{host}\"")]
    HostFull { network: DnsName, host: String, limit: usize },
    #[error("invalid MAC address {0}: it must be unicast and not all zero")]
    MacUnusable(MacAddr),
    #[error(
        "MAC address {mac} is used on network \"{network}\" by endpoint \"{user}\"; specify another `--mac`"
    )]
    MacTaken { mac: MacAddr, network: DnsName, user: DnsName },
    #[error("address {ip} is not in network \"{network}\" ({}); choose one inside it", SubnetList(.subnets))]
    AddressOutside { ip: IpAddr, network: DnsName, subnets: Vec<IpNet> },
    #[error(
        "address {ip} of network \"{network}\" is reserved (gateway, auxiliary, network or broadcast address); choose another one"
    )]
    AddressReserved { ip: IpAddr, network: DnsName },
    #[error("address {ip} of network \"{network}\" is used by endpoint \"{user}\" on host \"{host}\"")]
    AddressTaken { ip: IpAddr, network: DnsName, user: DnsName, host: String },
    #[error("no free address is left in network \"{network}\" ({}); add a subnet with `swarmctl network update --subnet-add CIDR {network}`", SubnetList(.subnets))]
    AddressesExhausted { network: DnsName, subnets: Vec<IpNet> },
    #[error(
        "no free address is left in network \"{network}\": recently released addresses ({resting}) are not reused yet; try \
         again in {wait_ms} ms, or choose one with `--ip`"
    )]
    AddressesResting { network: DnsName, resting: usize, wait_ms: u64 },

    #[error("the root CA was replaced in the meantime; check it with `swarmctl ca`, then try again")]
    RootReplaced,
    #[error("the cluster already uses this root CA; specify another one")]
    SameRoot,
    #[error("this root CA rotation has finished or was superseded by another one")]
    RotationOver,
    #[error("the cluster's keys were rotated in the meantime (the newest generation is {newest})")]
    #[serde(rename = "RingTurned")]
    NotNewestGeneration { newest: u64 },
    #[error("the old root CA is still needed, because these nodes have no certificate from the new one yet: {}", .0.join(", "))]
    NotRenewed(Vec<String>),
    #[error(
        "network \"{network}\" is encrypted, and swarmd on \"{host}\" is too old to encrypt (feature level {features}, needed {}); upgrade it first",
        swarm_model::ENCRYPTION_LEVEL
    )]
    NoEncryption { network: DnsName, host: String, features: u32 },
    #[error("join token {0} not found")]
    TokenNotFound(String),
    #[error("join token {0} already exists")]
    TokenExists(TokenId),
    #[error(
        "the join token is used up: it has reached its limit of {}; get another one with \
         `swarmctl join-token create`",
        count_nodes(*.uses)
    )]
    TokenUsedUp { uses: u32 },
    #[error(
        "the join token has expired ({} ago by the managers' clock); get another one with \
         `swarmctl join-token create`",
        approximate_ms(*.since_ms)
    )]
    TokenExpired { since_ms: u64 },
    #[error("the join token was revoked; get another one with `swarmctl join-token create`")]
    TokenRevoked,
    #[error("user {0} not found")]
    UserNotFound(String),
    #[error("a user with ID {0} already exists")]
    UserExists(UserId),
    #[error(
        "user \"{0}\" already exists; get a new identity with `swarmctl user renew {0}`, or choose another name"
    )]
    UserNameTaken(String),
    #[error(
        "the join token was created before the root CA was replaced; get another one with `swarmctl join-token create`"
    )]
    TokenOfOldRoot,
    #[error(
        "port {port} is published by {user} on host {host} already: choose another one, or give both the same --alias, and they share it"
    )]
    PortTaken { port: HostPort, user: DnsName, host: String },
    #[error("port {port} is used by the nodes themselves, for {what}: choose another one")]
    PortReserved { port: HostPort, what: String },
    #[error("port {0} is published twice by one sandbox: once is enough")]
    PortTwice(HostPort),
    #[error("ports can only be published on the ingress network, not on \"{0}\"")]
    NotIngress(DnsName),
    #[error(
        "no free address is left in network \"{network}\" ({}): each node and each sandbox that publishes a port takes one, \
         and the network cannot grow while the default pools are exhausted or a manager runs an older release; remove unused \
         networks, or add a pool with `swarmctl update --default-addr-pool-add CIDR`",
        SubnetList(.subnets)
    )]
    IngressFull { network: DnsName, subnets: Vec<IpNet> },
    #[error("service {0} not found")]
    ServiceNotFound(String),
    #[error("a service with ID {0} already exists")]
    ServiceExists(ServiceId),
    #[error("name conflicts with an existing object: service {name} already exists")]
    ServiceNameTaken { name: DnsName, id: ServiceId },
    #[error(
        "update out of sequence: service \"{name}\" has changed since it was read (revision {found}, not {expected}); inspect it and try again"
    )]
    ServiceChanged { name: DnsName, expected: Revision, found: Revision },
    #[error("renaming services is not supported; create a new service and remove \"{0}\"")]
    ServiceRenamed(DnsName),
    #[error("service mode change is not allowed; remove \"{0}\" and create it again")]
    ServiceModeChanged(DnsName),
    #[error("network {0} is where ports are published, and services cannot be on it: choose another one")]
    IngressOfService(DnsName),
    #[error(
        "a service without a virtual address (dnsrr) cannot publish ports on all nodes: publish them with mode=host"
    )]
    PortsWithoutAddress,
    #[error("port '{}' is already in use by service '{service}' ({id}) as an ingress port", .port.port)]
    PortOfService { port: HostPort, service: DnsName, id: ServiceId },
    #[error("no port from 30000 to 32767 is free: publish the service's ports with a number")]
    PortsExhausted,
    #[error("network {network} is in use by service {service}; remove the service first")]
    NetworkOfService { network: DnsName, service: DnsName },
    #[error("task {0} not found")]
    TaskNotFound(String),
    #[error("task {0} belongs to an earlier version of its service")]
    TaskOutdated(TaskId),
    #[error("node \"{0}\" does not accept tasks")]
    NoTasksOnNode(String),
    #[error("volume {0:?} not found")]
    VolumeNotFound(String),
    #[error("volume {name:?} is in use by service {service:?} on {host}")]
    VolumeInUse { name: String, service: String, host: String },
    #[error("node {0:?} holds no volumes")]
    NoVolumesOnNode(String),
    #[error("node {0:?} is still a member of the cluster")]
    VolumeNodeIsMember(String),
    #[error(transparent)]
    Volume(#[from] VolumeConflict),
    #[error("{kind} {reference} not found")]
    FileNotFound { kind: SecretOrConfigKind, reference: String },
    #[error("secret or config {0} was removed meanwhile")]
    FileGone(SecretOrConfigId),
    #[error("a secret or config with ID {0} already exists")]
    FileExists(SecretOrConfigId),
    #[error("{kind} {name} already exists")]
    FileNameTaken { kind: SecretOrConfigKind, name: String, id: SecretOrConfigId },
    #[error("{0} data must be larger than 0 and less than {limit} bytes", limit = .0.size_limit())]
    FileSize(SecretOrConfigKind),
    #[error(
        "update out of sequence: {kind} \"{name}\" has changed since it was read (revision {found}, not {expected}); inspect it and try again"
    )]
    FileChanged { kind: SecretOrConfigKind, name: String, expected: Revision, found: Revision },
    #[error("{kind} '{name}' is in use by the following service{}", ServiceList(.services))]
    FileInUse { kind: SecretOrConfigKind, name: String, services: Vec<DnsName> },
    #[error(
        "service \"{name}\" cannot have {wanted} replicas: the other services have {others}, and the limit of the cluster is {limit}"
    )]
    TooManyReplicas { name: DnsName, wanted: usize, others: usize, limit: usize },
    #[error(
        "the cluster has no room for the spec of service \"{name}\": the specs of all services would take {total} bytes, and the limit is \
         {limit}"
    )]
    SpecsTooLarge { name: DnsName, total: usize, limit: usize },
    #[error("port {port} cannot be published on every node: service {service} binds it to an address")]
    PortBound { port: HostPort, service: DnsName },
    #[error(
        "service \"{service}\" belongs to a deployer, and its name {name:?} could hide an external host from other stacks on network \
         \"{network}\"; change that alias or hostname to a plain name without dots, or connect the stacks through another network"
    )]
    ExternalName { name: String, service: DnsName, network: String },
    #[error(
        "service \"{service}\" belongs to a deployer, and its name {name:?} on network \"{network}\" conflicts with a name of \
         \"{other}\"; change the alias or hostname of one of them"
    )]
    NameOfTwoStacks { name: String, service: DnsName, network: String, other: DnsName },
    #[error("port {port} is already published by service \"{service}\" in mode host; choose another port")]
    PortInHostMode { port: HostPort, service: DnsName },
    #[error("port {port} is used by the proxy for HTTP routes; publish another port, or use a route instead")]
    PortOfProxy { port: HostPort },
    #[error(
        "HTTP routes need port {port}, but \"{user}\" publishes it; remove that port first, or choose other ports with \
         `swarmctl update --http-port --https-port`"
    )]
    ProxyPortTaken { port: HostPort, user: DnsName },
    #[error("route {route} conflicts with a route of service \"{service}\": {reason}")]
    RouteConflict { route: String, reason: String, service: DnsName },
    #[error(
        "host {host} belongs to service \"{service}\", which is not in this stack; choose another host name, such as a subdomain for staging"
    )]
    HostOfOtherStack { host: SiteName, service: DnsName },
    #[error(
        "the cluster cannot order a certificate for the wildcard {0}; name a secret with the route's key `certificate`"
    )]
    WildcardWithoutCertificate(SiteName),
    #[error("no HTTPS route has the host {0}; see `swarmctl certificate ls`")]
    CertificateNotFound(SiteName),
    #[error("the record of the certificate of {0} has changed; read it again")]
    CertificateChanged(SiteName),
    #[error(
        "stack \"{stack}\" would have {wanted} {what}, and the limit for a deployer is {quota}; remove what the stack does not \
         need, or ask an admin to make this change"
    )]
    StackQuota { stack: String, what: String, wanted: usize, quota: usize },
    #[error(
        "only an admin can take the cluster beyond {limit} {what}; remove what the stack does not need, or ask an admin to make \
         this change"
    )]
    AdminReserve { what: String, limit: usize },
    #[error(
        "service {0} cannot bind a port to an address, because all its networks are internal: add one that is not"
    )]
    BoundPortUnreachable(DnsName),
    #[error("{0}")]
    NotPermitted(String),
    #[error("the stack changed while the request was being checked; try again")]
    CheckOutdated,
    /// Replaces a rejection that would name objects of other stacks to a deployer.
    #[error("{0} is in use")]
    InUse(String),
    #[error("job \"{0}\" is already running; `swarmctl job ls` shows when that run has ended")]
    JobRunning(DnsName),
    #[error("job \"{0}\" is not running")]
    JobNotRunning(DnsName),
    #[error("scheduling is paused; `swarmctl update --scheduling resume` resumes it")]
    SchedulingPaused,
    #[error("image {0} not found; `swarmctl image ls` lists the images of the cluster")]
    ImageNotFound(String),
    #[error("image {reference} is ambiguous ({matches} matches); use a reference from `swarmctl image ls`")]
    AmbiguousImage { reference: String, matches: usize },
    #[error("image {image} is needed, for tasks or for a rollback, by service{}", ServiceList(services))]
    ImageInUse { image: String, services: Vec<DnsName> },
    #[error(
        "the image needs at least {} more, and {} has room for {}; remove unused images with `swarmctl image rm`, or have an admin \
         raise the limit with `swarmctl update --image-storage`",
        binary_size(*needed),
        describe_storage(stack.as_deref()),
        binary_size(*room)
    )]
    ImageStorageFull { stack: Option<String>, needed: u64, room: u64 },
    #[error("stack \"{stack}\" has no release {number}; `swarmctl stack history {stack}` lists its releases")]
    ReleaseNotFound { stack: String, number: u32 },
    /// This and the next two exist since `RELEASE_RUNS_LEVEL`.
    #[error("stack \"{0}\" has changed since the deploy was planned; deploy again")]
    PlanOutdated(String),
    #[error(
        "a deploy that began later has asked for release {number} of stack \"{stack}\"; to replace that release, deploy again"
    )]
    NewerRelease { stack: String, number: u32 },
    #[error(
        "release {number} is transferring a port, route or volume from service \"{holder}\" to \"{taker}\", and could not reverse that after this change; {help}"
    )]
    #[serde(rename = "OpenMove")]
    OpenTransfer { number: u32, holder: DnsName, taker: String, help: String },
    #[error("the release has changed since its step was decided")]
    StepOutdated,
    #[error(
        "release {number} of stack \"{stack}\" was too large for the history; choose another one with `--to`, or deploy its files again"
    )]
    ReleaseTooLarge { stack: String, number: u32 },
    #[error(
        "image {image} is needed for a rollback to release {number} of stack \"{stack}\"; remove that release with \
         `swarmctl stack history --remove {number} {stack}`"
    )]
    ImageOfRelease { image: String, stack: String, number: u32 },
}

fn describe_storage(stack: Option<&str>) -> String {
    stack.map_or("the cluster's image storage".into(), |stack| format!("the quota of stack \"{stack}\""))
}

fn count_nodes(number: u32) -> String {
    if number == 1 { "1 node".into() } else { format!("{number} nodes") }
}

/// Lists nodes with their states, and says how to remove those that have left.
fn describe_nodes(nodes: &[(NodeId, NodeState)]) -> String {
    let descriptions = nodes.iter().map(|(id, state)| match state {
        NodeState::Disconnected => {
            format!("{id} ({state}: has left the cluster, remove it with `swarmctl node rm {id}`)")
        }
        _ => format!("{id} ({state})"),
    });
    descriptions.collect::<Vec<_>>().join(", ")
}

impl From<ShortPrefix> for Refusal {
    fn from(short: ShortPrefix) -> Self {
        Self::Invalid(short.to_string())
    }
}

impl Refusal {
    /// Removes the holder from a rejection of a port, name or image, unless `is_own` accepts that service.
    pub fn without_other_stacks(self, is_own: impl Fn(&DnsName) -> bool) -> Self {
        match &self {
            Self::PortOfService { port, service, .. }
            | Self::PortBound { port, service }
            | Self::PortInHostMode { port, service }
            | Self::ProxyPortTaken { port, user: service }
                if !is_own(service) =>
            {
                Self::InUse(format!("port {port}"))
            }
            Self::HostOfOtherStack { host, .. } => Self::InUse(format!("host {host}")),
            Self::ImageInUse { image, services } if !services.iter().all(&is_own) => {
                Self::InUse(format!("image {image}"))
            }
            Self::PortTaken { port, .. } => Self::InUse(format!("port {port}")),
            Self::ExternalName { name, .. } | Self::NameOfTwoStacks { name, .. } => {
                Self::InUse(format!("the name {name:?}"))
            }
            _ => self,
        }
    }

    pub fn kind(&self) -> RefusalKind {
        use RefusalKind as Kind;
        match self {
            Self::NodeNotFound(_)
            | Self::NetworkNotFound(_)
            | Self::EndpointNotFound(_)
            | Self::LabelNotFound { .. }
            | Self::TokenNotFound(_)
            | Self::ServiceNotFound(_)
            | Self::TaskNotFound(_)
            | Self::VolumeNotFound(_)
            | Self::NoVolumesOnNode(_)
            | Self::FileNotFound { .. }
            | Self::FileGone(_)
            | Self::CertificateNotFound(_)
            | Self::ImageNotFound(_)
            | Self::ReleaseNotFound { .. }
            | Self::UserNotFound(_) => Kind::NotFound,
            Self::Ambiguous { .. } | Self::AmbiguousNode { .. } | Self::AmbiguousImage { .. } => {
                Kind::Ambiguous
            }
            Self::ClusterExists
            | Self::NodeExists(_)
            | Self::RaftIdTaken { .. }
            | Self::NetworkExists(_)
            | Self::NetworkNameTaken { .. }
            | Self::NetworkNameReserved(_)
            | Self::VniTaken { .. }
            | Self::EndpointIdTaken(_)
            | Self::EndpointNameTaken { .. }
            | Self::MacTaken { .. }
            | Self::SameRoot
            | Self::AddressTaken { .. }
            | Self::TokenExists(_)
            | Self::UserExists(_)
            | Self::PortTaken { .. }
            | Self::ServiceExists(_)
            | Self::ServiceNameTaken { .. }
            | Self::FileExists(_)
            | Self::FileNameTaken { .. }
            | Self::UserNameTaken(_) => Kind::AlreadyExists,
            Self::RequestReused { .. }
            | Self::Invalid(_)
            | Self::TooLong { .. }
            | Self::TooMany { .. }
            | Self::DriverNotOfCluster(_)
            | Self::NoGateway(_)
            | Self::MacUnusable(_)
            | Self::AddressOutside { .. }
            | Self::PortReserved { .. }
            | Self::PortTwice(_)
            | Self::NotIngress(_)
            | Self::IngressOfService(_)
            | Self::PortsWithoutAddress
            | Self::PortOfService { .. }
            | Self::PortBound { .. }
            | Self::PortInHostMode { .. }
            | Self::PortOfProxy { .. }
            | Self::ProxyPortTaken { .. }
            | Self::RouteConflict { .. }
            | Self::HostOfOtherStack { .. }
            | Self::WildcardWithoutCertificate(_)
            | Self::ExternalName { .. }
            | Self::NameOfTwoStacks { .. }
            | Self::BoundPortUnreachable(_)
            | Self::FileSize(_)
            | Self::FileInUse { .. }
            | Self::AddressReserved { .. } => Kind::Invalid,
            Self::NoCluster
            | Self::AlreadyApplied { .. }
            | Self::NodeLeft(_)
            | Self::NodeTransition { .. }
            | Self::SessionSuperseded(_)
            | Self::NotAManager(_)
            | Self::NoLock
            | Self::CheckOutdated
            | Self::PlanOutdated(_)
            | Self::NewerRelease { .. }
            | Self::OpenTransfer { .. }
            | Self::StepOutdated
            | Self::InUse(_)
            | Self::LastManager(_)
            | Self::QuorumAtRisk { .. }
            | Self::NodeNotDown(_)
            | Self::NodeIsManager(_)
            | Self::NodeChanged { .. }
            | Self::TooOld { .. }
            | Self::TooOldForTunnels { .. }
            | Self::EncryptionPortInUse
            | Self::EncryptionPortPublished(_)
            | Self::RootReplaced
            | Self::RotationOver
            | Self::NotNewestGeneration { .. }
            | Self::NoEncryption { .. }
            | Self::NotRenewed(_)
            | Self::NodeUnavailable { .. }
            | Self::SubnetOverlap { .. }
            | Self::SubnetOverlapsRoute { .. }
            | Self::NetworkInUse { .. }
            | Self::NetworkClosing(_)
            | Self::NetworkOfService { .. }
            | Self::ServiceChanged { .. }
            | Self::FileChanged { .. }
            | Self::CertificateChanged(_)
            | Self::TaskOutdated(_)
            | Self::JobRunning(_)
            | Self::JobNotRunning(_)
            | Self::SchedulingPaused
            | Self::NoTasksOnNode(_)
            | Self::VolumeInUse { .. }
            | Self::VolumeNodeIsMember(_)
            | Self::Volume(_)
            | Self::ImageInUse { .. }
            | Self::ImageOfRelease { .. }
            | Self::ReleaseTooLarge { .. }
            | Self::NetworkPredefined(_) => Kind::Precondition,
            Self::Limit { .. }
            | Self::TooManyReplicas { .. }
            | Self::SpecsTooLarge { .. }
            | Self::StackQuota { .. }
            | Self::AdminReserve { .. }
            | Self::ImageStorageFull { .. }
            | Self::VnisExhausted
            | Self::PortsExhausted
            | Self::SubnetsExhausted { .. }
            | Self::SubnetsAllRouted { .. }
            | Self::HostFull { .. }
            | Self::AddressesExhausted { .. }
            | Self::IngressFull { .. }
            | Self::AddressesResting { .. } => Kind::Exhausted,
            Self::ServiceRenamed(_) | Self::ServiceModeChanged(_) => Kind::Unsupported,
            Self::NotAttachable(_)
            | Self::EndpointElsewhere { .. }
            | Self::TokenUsedUp { .. }
            | Self::TokenExpired { .. }
            | Self::TokenRevoked
            | Self::NotPermitted(_)
            | Self::TokenOfOldRoot => Kind::Denied,
        }
    }
}

/// `10.0.0.0/8, 172.30.0.0/16`
struct SubnetList<'a>(&'a [IpNet]);

impl fmt::Display for SubnetList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, net) in self.0.iter().enumerate() {
            write!(f, "{}{net}", if i == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

/// Continues the word "service" in a message: `: web` for one name, `s: db, web` for several.
struct ServiceList<'a>(&'a [DnsName]);

impl fmt::Display for ServiceList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.0.iter().map(DnsName::as_str).collect();
        write!(f, "{}: {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
    }
}

/// Advice that depends on which managers are not ready.
struct AwayAdvice<'a>(&'a [String]);

impl fmt::Display for AwayAdvice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => f.write_str("promote another node first"),
            away => write!(f, "bring back or demote {} first", away.join(", ")),
        }
    }
}

/// `endpoint web on host h1, endpoint db on host h2 and 3 more`
struct EndpointList<'a>(&'a [EndpointRef], usize);

impl fmt::Display for EndpointList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(named, more) = *self;
        for (i, EndpointRef { endpoint, host }) in named.iter().enumerate() {
            write!(f, "{}endpoint {endpoint} on host {host}", if i == 0 { "" } else { ", " })?;
        }
        match more {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
