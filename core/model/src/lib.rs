//! Types that all crates share: ids, names, addresses, specs, records and assignments.
//!
//! A type checks only what can be checked without looking at the cluster (a name is a DNS label, a CIDR has no host bits). The
//! crate is `no_std`, so it has no sockets, clocks, threads or randomness.
//!
//! Entry points:
//!
//! - `level.rs`: feature levels
//! - `reference.rs`: lookup by name or ID prefix
//! - `epoch.rs`: forced recoveries
//! - `finding.rs`: the problems that `swarmctl doctor` reports
//! - `policy_decision.rs`: whether a network policy allows a connection
#![no_std]

extern crate alloc;

mod access;
mod address;
mod address_scope;
mod assignment;
mod avoidance;
mod backoff;
mod backup;
mod ca;
pub mod chat_text;
mod cluster;
mod cluster_image;
mod details;
mod digest;
pub mod duration;
mod edge;
mod encryption;
mod endpoint;
mod engine;
mod engine_gateway;
mod epoch;
mod esp;
mod exit_report;
mod finding;
mod firewall;
mod gates;
pub mod gateway_subnet;
mod grants;
mod http_route;
mod http_settings;
mod id;
mod image_ref;
mod job;
mod label_error;
mod level;
mod local;
mod lock;
mod log_text;
mod macvlan;
mod name;
mod name_server;
mod network;
mod network_labels;
mod new_name;
mod nft_rule;
mod node;
mod notifications;
mod one_off;
mod options;
pub mod pasted;
pub mod pem;
mod placement;
mod plain;
mod platform;
mod policy;
pub mod policy_decision;
mod port;
mod read_socket;
mod reference;
mod release;
mod release_progress;
mod release_step;
mod reported_text;
mod rescale;
mod reschedule;
mod revision;
mod routes;
mod same_text;
mod secrets;
mod secrets_and_configs;
mod service;
mod service_gates;
mod sets;
mod settings_change;
mod shell;
mod silence;
mod site_certificate;
mod site_name;
mod size;
mod slot;
mod some_of;
mod stack;
mod subnet;
mod task;
mod task_data;
mod task_start;
pub mod text;
mod time;
mod token_bucket;
pub mod typed;
mod volume;
mod volume_move;
mod wipe;
mod zero;

pub use access::{IssuedToken, MAX_USER_NAME_BYTES, TokenFault, TokenUse, User, UserRole, is_user_name};
pub use address::{MacAddr, ParseMacError, mac_for_id, mac_for_ip};
pub use address_scope::{AddressScope, is_public};
pub use assignment::{
    Assignment, Change, GOSSIP_PORT, MAX_REPORTED_SUSPECTS, ManagerPeer, Member, NodeAssignment, PathTarget,
    Peer, RevisionGapError, WorkerSettings,
};
pub use avoidance::{Avoidance, AvoidedNodes};
pub use backoff::{Backoff, SessionBackoff, doubled};
pub use backup::{
    Ancestor, BACKUP_LABEL_PREFIX, Backup, BackupFailure, BackupOrigin, BackupPolicy, BackupProblem,
    BackupReason, BackupSettings, BackupStatus, BackupSubject, BackupSuccess, DataVersion, Fork,
    REPLACES_LABEL_PREFIX, Repository, RepositoryDamage, RepositoryError, RestorePhase, SSH_KEY_VARIABLE,
    SSH_KNOWN_HOSTS_VARIABLE, SavedVolume, Successors, Verification, VolumeRestore, short_backup_id,
};
pub use ca::{Issuer, RootRotation};
pub use cluster::{Cluster, ClusterSettings, JoinSecrets, SettingsError, majority};
pub use cluster_image::{
    Blob, ClusterImage, ImageSettings, MAX_IMAGE_CONFIG_BYTES, MAX_IMAGE_LAYERS, MAX_LAYER_BYTES,
};
pub use digest::{Digest, DigestError};
pub use edge::{AssignedRoute, EdgeAssignment, LATE_READS_LEASE, OPEN_REQUESTS_WAIT};
pub use encryption::{
    Encryption, EncryptionPhase, EncryptionSwitch, MemberTunnel, NodeTunnel, PathFault, SwitchProblem,
    TUNNEL_DEVICE, TunnelFault, TunnelIdentity, TunnelKey,
};
pub use endpoint::{Endpoint, ROUTER_PREFIX, Readiness, RetiredAddress, TASKS_PREFIX, VirtualAddress};
pub use engine::{Engine, Resources};
pub use engine_gateway::{EngineGateway, GATEWAY_NETWORK};
pub use epoch::{BRANCH_ADVICE, Epoch, Lineage, LineageRelation, MAX_PAST_EPOCHS};
pub use esp::{GenerationNumber, Incarnation, Pair, PairRing, PairSecret};
pub use exit_report::ExitReport;
pub use finding::{ClusterFinding, Finding, NodeRef, Severity};
pub use firewall::Firewall;
pub use gates::{
    CANARY_LABEL, Gates, HookFailure, HookRun, HookState, JobOrigin, MAX_HOOK_STEPS, PRE_START_LABEL,
    STEP_JOB_LABEL, is_derived_job, is_step_job, step_name,
};
pub use grants::{Grants, PortRange, is_plain_volume_name};
pub use http_route::{
    BackendProtocol, Htpasswd, HtpasswdError, HttpRoute, MAX_ROUTES, MAX_ROUTES_PER_SERVICE, PasswordHash,
    ROUTE_KEYS, ROUTE_LABEL_PREFIX, RouteAction, RouteError, RouteTarget, Scheme,
    routes_needing_login_checks, routes_of_labels, significant_segments,
};
pub use http_settings::{HttpSettings, HttpSettingsChange, LETS_ENCRYPT};
pub use id::{
    ClusterId, EndpointId, Id, IdParseError, NetworkId, NodeId, RequestId, SandboxId, SecretOrConfigId,
    ServiceId, SessionId, TaskId, TokenId, UserId,
};
pub use image_ref::{ImageRef, ImageRefError};
pub use job::{JobRun, JobRuns, JobSchedule, RunEnd, RunFailure, RunResult, SCHEDULE_LABEL};
pub use label_error::LabelError;
pub use level::{
    ANONYMOUS_VOLUMES_LEVEL, BACKUPS_LEVEL, BIND_COPIES_LEVEL, BOUND_PORTS_LEVEL, CLOSING_NETWORKS_LEVEL,
    COMPLETION_LEVEL, CONTAINER_OPTIONS_LEVEL, CRASH_GRACE_LEVEL, DATA_LEVEL, DATA_PATH_LEVEL,
    DEPLOYER_LEVEL, DISCOVERY_LEVEL, ENCRYPTION_LEVEL, EVICTION_LEVEL, FEATURE_LEVEL, FIRST_RELEASED_LEVEL,
    FULL_DISK_LEVEL, GROWTH_LEVEL, HAND_OVER_LEVEL, IMAGE_TURNOVER_LEVEL, IMAGES_LEVEL, IPV6_DISABLED_LEVEL,
    KEPT_TASKS_LEVEL, LOGIN_LEVEL, LOWEST_LEVEL, MACVLAN_LEVEL, NAMES_LEVEL, NOTIFICATIONS_LEVEL,
    OPEN_REQUESTS_LEVEL, ORPHANS_LEVEL, OUTDATED_LEVEL, POLICY_LEVEL, PROJECT_FILES_LEVEL,
    PROJECT_VOLUMES_LEVEL, REACHABILITY_LEVEL, READ_SOCKET_LEVEL, READINESS_LEVEL, REBALANCE_LEVEL,
    REBOOT_LEVEL, RELEASE_RUNS_LEVEL, RELEASES_LEVEL, REQUEST_LOG_LEVEL, RESCHEDULE_LEVEL, RESTARTS_LEVEL,
    RESTORE_POINTS_LEVEL, REUNION_LEVEL, ROUTES_LEVEL, SAFE_DEFAULTS_LEVEL, SCHEDULES_LEVEL, SERVICES_LEVEL,
    SHARED_SPECS_LEVEL, SHARES_LEVEL, SIZED_SUBNETS_LEVEL, SLOTS_LEVEL, STACK_NAMES_LEVEL, STATS_LEVEL,
    STREAMS_LEVEL, TENANT_LEVEL, TEXT_LEVEL, TUNNELS_LEVEL, USER_RENEWAL_LEVEL, USER_UPDATE_LEVEL,
    VOLUME_MOVES_LEVEL, highest_level,
};
pub use local::{HOST_BRIDGE, LocalAddresses, LocalNetwork, MacvlanMode, Parent};
pub use lock::UnlockSecret;
pub use log_text::log_line_for_terminal;
pub use macvlan::{MAX_CONFIG_NETWORKS, MacvlanNetwork};
pub use name::{
    Alias, DnsName, Labels, LabelsError, MAX_LABEL_BYTES, MAX_LABELS, NameError, check_host_name,
    check_label_limits, check_labels, is_dns_label, is_dns_name,
};
pub use name_server::{NAME_SERVER, NETAVARK_OWNER, SEARCH_DOMAIN, name_server_for};
pub use network::{
    Driver, HOST_NETWORKS, IpamConfig, MAX_CONFIG_NETWORK_NAME, Network, NetworkSpec, Scope, SpecError,
    Subnet, Vni, overlaps,
};
pub use network_labels::{
    KEEP_CLIENT_IP_LABEL, NETWORK_LABELS, NETWORK_LABELS_NEED_UPGRADE, NetworkLabels, PREFER_LOCAL_LABEL,
    misspelled_label, needs_policy_level,
};
pub use new_name::{ReservedName, check_network_name, check_new_name, is_localhost};
pub use nft_rule::without_counters;
pub use node::{
    Absence, Availability, ManagerInfo, MemberState, Node, NodeState, NodeStatus, NodeUpdate, Role,
    UnknownValue,
};
pub use notifications::{
    Alarm, AlarmRecord, AlarmSubject, AlarmTopic, MAX_WAITING_MESSAGES, Message, MessageKind, Notifications,
    Receiver, ReleaseKey,
};
pub use one_off::{ONE_OFF_LABEL, OneOff, is_one_off};
pub use placement::{Comparison, Constraint, ConstraintError, NodeProperty, PlacementRules};
pub use plain::{Escaped, TextError, check_pairs, check_text, escape_json, is_control_character};
pub use platform::Platform;
pub use policy::{ALLOW_FROM_LABEL, Callers, MAX_POLICY_RULES, POLICY_MODE_LABEL, Policy, PolicyRule};
pub use port::{
    HostBinding, HostPort, MAX_PORTS, Protocol, Publication, PublishError, PublishMode, PublishedPort,
};
pub use read_socket::{SOCKET_LABEL, has_read_socket};
pub use reference::{Purpose, ShortPrefix};
pub use release::{
    AwaitedService, MAX_RELEASE_MESSAGE_BYTES, MAX_RELEASES, Release, ReleaseResult, ReleasedFile,
    ReleasedService, Rescale, StackHistory,
};
pub use release_progress::{ServicePhase, ServiceProgress};
pub use release_step::{
    FailureCause, GroupRollback, Handback, ReleaseRun, ReleaseStep, ReleaseWait, RestorePoint, Reversal,
    StepFailure, StepKind, StepState, StepWait, Takeover, Undo, Until,
};
pub use reschedule::{RESCHEDULE_AFTER_LABEL, parse_reschedule_after};
pub use revision::Revision;
pub use routes::{HostRoutes, RouteOverlap, destinations_in_use};
pub use same_text::{compare_texts, is_same_text};
pub use secrets::{Generation, GossipKey, MAX_GENERATIONS, SecretBytes, SecretRing};
pub use secrets_and_configs::{
    SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigRef, is_secret_or_config_name,
};
pub use service::{
    Discovery, EarlierVersion, FailureAction, MAX_SERVICE_BYTES, RegistryLogin, RolloutCause, Service,
    ServiceMode, ServiceNetwork, ServicePort, ServiceUpdate, StoredSpec, UpdateOrder, UpdatePhase,
    UpdateRules,
};
pub use sets::join_overlapping;
pub use settings_change::SettingsChange;
pub use shell::shell_word;
pub use silence::Silence;
pub use site_certificate::{
    AcmeAccount, CertificateOrder, HttpChallenge, IssuedCertificate, KeyText, MAX_CERTIFICATE_BYTES,
    OrderAttempts, OrderFailure, OrderStage, SiteCertificate,
};
pub use site_name::{SiteName, SiteNameError};
pub use size::binary_size;
pub use slot::{RolloutFailure, Slot, SlotId, SlotResult, SlotRuns};
pub use some_of::some_of;
pub use stack::{MAX_STACK_NAME, STACK_LABEL, StackService, short_name, stack_name};
pub use subnet::{bounds, default_gateway, first_free, is_reserved};
pub use task::{
    AssignedTask, AttemptEnd, FailedAttempt, FailureReason, HAND_OVER_WAIT, NO_IMAGE, SHORT_HAND_OVER_WAIT,
    Task, TaskState, TaskStatus,
};
pub use task_data::{AnonymousVolume, DataStatus, LocalBind, MissingData, VolumeNotice, VolumeNoticeKind};
pub use task_start::{
    Headroom, HttpsSite, REGRESSION_CHECK_LABEL, Recheck, Serving, SiteFailure, StartStatus,
};
pub use time::{rfc3339, rfc3339_seconds};
pub use token_bucket::{TokenBucket, TokenRate};
pub use volume::{Volume, volume_name};
pub use volume_move::{MovePhase, OutdatedCopy, VolumeMove};
