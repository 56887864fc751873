//! Services: containers that the cluster keeps running.
//!
//! A service is described by the documents of Docker's API. They are stored as text, because they have far more fields than managers
//! need, and clients expect them back unchanged. The manager that accepts a service extracts the values that scheduling depends on, so
//! all managers use the same values even if their releases parse a document differently.

use crate::level::{
    BOUND_PORTS_LEVEL, IMAGES_LEVEL, RELEASES_LEVEL, ROUTES_LEVEL, SCHEDULES_LEVEL, SERVICES_LEVEL,
    highest_level,
};
use crate::node::text_enum;
use crate::zero::is_zero;
use crate::{
    BackupPolicy, DnsName, Gates, HostBinding, HttpRoute, ImageRef, JobRuns, JobSchedule, MacvlanNetwork,
    NetworkId, PlacementRules, Protocol, Publication, PublishMode, Resources, Revision, SecretOrConfigRef,
    ServiceId, UnknownValue, volume_name,
};
use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// Size of one service in the log, with the documents that describe it.
pub const MAX_SERVICE_BYTES: usize = 256 * 1024;

/// The parts that may be large are shared with the assignments of its tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSpec {
    pub name: DnsName,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: Arc<BTreeMap<String, String>>,
    pub mode: ServiceMode,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<ServiceNetwork>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<ServicePort>,
    pub discovery: Discovery,
    /// The secrets and configs in its containers.
    #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
    pub files: Arc<[SecretOrConfigRef]>,
    #[serde(default)]
    pub placement: PlacementRules,
    /// The resources that each task reserves on its node.
    #[serde(default, skip_serializing_if = "Resources::is_none")]
    pub reserved: Resources,
    #[serde(default)]
    pub update: UpdateRules,
    /// Used instead of `update` during a rollback.
    #[serde(default)]
    pub rollback: UpdateRules,
    /// The volumes of its containers that are only on the node where they were made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_volumes: Vec<String>,
    /// True if its tasks may move to nodes that do not have their volumes.
    #[serde(default)]
    pub leaves_volumes: bool,
    /// True if its tasks must leave nodes that run only unprivileged tasks. The release that first accepted the container decides this.
    #[serde(default)]
    pub has_host_rights: bool,
    /// Docker's `ServiceSpec` without its `TaskTemplate`, as JSON.
    pub document: Arc<str>,
    /// Docker's `TaskTemplate`, as JSON.
    pub template: Arc<str>,
    /// For the registry of the image. An update with `None` keeps the current login, and one with an empty login removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Arc<RegistryLogin>>,
    /// The `local_volumes` that a deployer has chosen. Nodes mount them only if the stack created them. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checked_volumes: Vec<String>,
    /// Set if the job runs at certain times or on request, and not at deployment. Since `SCHEDULES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<JobSchedule>,
    /// From its labels, sorted by host and path. Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<HttpRoute>,
    /// The images of the cluster that it names for its container, its mounts and its steps. Sorted. Since `IMAGES_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<ImageRef>,
    /// True if some of `images` hold project files. Since `PROJECT_FILES_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_project_files: bool,
    /// True if some of `local_volumes` stand in for directories of a project. Since `PROJECT_VOLUMES_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_project_volumes: bool,
    /// The number of steps in its label `swarm.pre-start`. This field and the next exist since `RELEASES_LEVEL`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub hook_steps: u32,
    /// How many slots get a new container before its promotion; 0 if updates do not wait for one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub canaries: u32,
    /// From its labels, by the source of the volume's mount. Since `BACKUPS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<String, BackupPolicy>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceMode {
    Replicated {
        replicas: u32,
    },
    /// One task on each node that satisfies the constraints.
    Global,
    /// Runs until `completions` tasks have succeeded, `concurrent` of them at a time.
    ReplicatedJob {
        concurrent: u32,
        completions: u32,
    },
    /// Runs once on each node that satisfies the constraints.
    GlobalJob,
}

impl ServiceMode {
    /// True if a task that has succeeded is not started again.
    pub fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    /// True if the number of tasks follows from the number of nodes.
    pub fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// How many tasks run at a time. `None` if that depends on the nodes.
    pub fn concurrent_tasks(self) -> Option<u32> {
        match self {
            Self::Replicated { replicas } => Some(replicas),
            Self::ReplicatedJob { concurrent, completions } => Some(concurrent.min(completions)),
            Self::Global | Self::GlobalJob => None,
        }
    }

    /// True if the two are different variants, whatever their counts. An update cannot change a service's kind of mode.
    pub fn is_other_kind(self, other: Self) -> bool {
        core::mem::discriminant(&self) != core::mem::discriminant(&other)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceNetwork {
    pub network: NetworkId,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<DnsName>,
    /// `None` for an overlay network. A copy, because a network without endpoints can be removed while tasks are still stopping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub macvlan: Option<MacvlanNetwork>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    pub protocol: Protocol,
    /// The port in the container.
    pub target: u16,
    /// The port on the hosts. `None`: with [`PublishMode::Ingress`] the cluster chooses one, with [`PublishMode::Host`] the engine.
    pub published: Option<u16>,
    pub mode: PublishMode,
    /// The only address of the node at which the port is open. Only with [`PublishMode::Host`]. Since `BOUND_PORTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
}

text_enum! {
    /// The addresses that DNS returns for the service's name.
    Discovery {
        /// One virtual IP. Connections to it are load-balanced across the tasks.
        VirtualAddress = "vip",
        /// The addresses of the tasks.
        Tasks = "dnsrr",
    } expected "vip or dnsrr"
}

text_enum! {
    /// In which order an update replaces a task.
    UpdateOrder { StopFirst = "stop-first", StartFirst = "start-first" } expected "stop-first or start-first"
}

text_enum! {
    /// The action to take when too many tasks of a new version fail.
    FailureAction {
        /// The other tasks stay as they are.
        Pause = "pause",
        Continue = "continue",
        /// All tasks get the last stable version again.
        Rollback = "rollback",
    } expected "pause, continue or rollback"
}

/// How tasks are replaced when the service changes. The defaults are those of Docker Swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateRules {
    /// How many tasks are replaced at a time; 0 for all.
    pub parallelism: u32,
    /// The time from the start of a new task until the next one is replaced.
    pub delay_ms: u64,
    /// How long a new task must run, and be healthy, to count as stable.
    pub monitor_ms: u64,
    pub on_failure: FailureAction,
    /// The share of tasks that may fail, in millionths.
    pub accepted_failures: u32,
    pub order: UpdateOrder,
}

impl Default for UpdateRules {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: 5_000,
            on_failure: FailureAction::Pause,
            accepted_failures: 0,
            order: UpdateOrder::StopFirst,
        }
    }
}

text_enum! {
    /// The progress of an update or rollback. The texts are those of Docker's API.
    UpdatePhase {
        Updating = "updating",
        /// Too many tasks of the new version have failed. The others are left alone until the service changes again.
        Paused = "paused",
        Completed = "completed",
        RollingBack = "rollback_started",
        RollbackPaused = "rollback_paused",
        RolledBack = "rollback_completed",
    } expected "a phase of an update"
}

impl UpdatePhase {
    /// True while tasks are being replaced.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Updating | Self::RollingBack)
    }

    pub fn is_paused(self) -> bool {
        matches!(self, Self::Paused | Self::RollbackPaused)
    }

    pub fn is_rollback(self) -> bool {
        matches!(self, Self::RollingBack | Self::RollbackPaused | Self::RolledBack)
    }
}

/// Why a rollout is in its phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutCause {
    /// An operator asked for the update or rollback, and nothing has failed.
    Requested,
    /// Tasks of the new version have failed.
    TaskFailed,
    /// No node can run a task of the new version.
    NoSuitableNode,
    /// Tasks of the new version have not come up in time.
    NoProgress,
    /// A step of the hook has failed. Since `RELEASES_LEVEL`.
    HookFailed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceUpdate {
    pub phase: UpdatePhase,
    /// For operators: what the service is doing, or why it has stopped. See [`Self::split_details`].
    pub message: String,
    pub started_ms: u64,
    /// `None` while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    /// Since `SLOTS_LEVEL`. Use [`Service::rollout_cause`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RolloutCause>,
    /// The revision at which it began. Since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<Revision>,
    /// The service's revision just before the rollout completed. Since `COMPLETION_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_after: Option<Revision>,
    /// Set if it belongs to a stack's rollback. Its phases are those of an update, because clients take a rollback during a deploy for
    /// a failure. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_rules: Option<UpdateRules>,
}

/// A version of a service that is not the current one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierVersion {
    pub version: Revision,
    pub spec: Arc<StoredSpec>,
}

/// A registry login as Docker's clients send it (`X-Registry-Auth`). Secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RegistryLogin(pub String);

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistryLogin(…)")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: ServiceId,
    pub spec: Arc<StoredSpec>,
    /// The revision at which the container or the placement changed last. Tasks of an earlier version are replaced, unless their
    /// container is the same and their node still fits.
    pub version: Revision,
    /// The specs of earlier versions, while tasks or slots of these versions exist.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<Revision, Arc<StoredSpec>>,
    /// The target of a rollback: the last stable version before this one, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<EarlierVersion>,
    /// True once all tasks of the current version have been stable.
    #[serde(default)]
    pub is_good: bool,
    /// The last replacement of its tasks. `None` if there was none, or if the service has changed since without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<ServiceUpdate>,
    /// The ports that are open on every node, with the numbers that the cluster has chosen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<Publication>,
    pub created_ms: u64,
    pub updated_ms: u64,
    /// The revision of the last change.
    pub revision: Revision,
    /// The spec before the last change, whether it ran well or not. Since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_changed: Option<EarlierVersion>,
    /// For each version that has the container of an earlier one, the first version with that container. Since `SLOTS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub containers: BTreeMap<Revision, Revision>,
    /// The stack that owns it. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
    /// Only for a scheduled job.
    #[serde(default, skip_serializing_if = "JobRuns::is_unused")]
    pub runs: JobRuns,
    /// True if a deployer of its stack has been removed, so the spec may be that user's. Since `TENANT_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub had_deployer: bool,
    /// The aliases that resolve only within its stack, because another stack has used them. Since `TENANT_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub private_aliases: BTreeSet<(NetworkId, DnsName)>,
    /// Since `RELEASES_LEVEL`.
    #[serde(default, skip_serializing_if = "Gates::is_unused")]
    pub gates: Gates,
    /// For each route that another service still had when this one got it, the revision of that change. Of the services with a route, the
    /// one that has had it longest serves it. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub route_claims: BTreeMap<String, Revision>,
    /// The first container whose routes must respond to HTTP. Earlier ones may have served with a dead route. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probed_from: Option<Revision>,
    /// True if `swarmctl` has given a stack's service its current version, so that our defaults apply and not those of Docker Swarm. This
    /// field and the next exist since `SAFE_DEFAULTS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_safe_defaults: bool,
    /// True once a stable version has been replaced. Until then, `previous` may be a version that never worked.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub had_stable_version: bool,
}

impl Service {
    /// Identifies the container of a version: versions with the same result differ only in their placement.
    pub fn container_of(&self, version: Revision) -> Revision {
        self.containers.get(&version).copied().unwrap_or(version)
    }

    /// The container of the current version.
    pub fn container(&self) -> Revision {
        self.container_of(self.version)
    }

    /// The current version, then the earlier ones that tasks or slots have, newest first.
    pub fn versions(&self) -> impl Iterator<Item = (Revision, &Arc<StoredSpec>)> {
        let earlier = self.earlier.iter().rev().map(|(version, spec)| (*version, spec));
        core::iter::once((self.version, &self.spec)).chain(earlier)
    }

    /// The images of the cluster that any of its stored specs names.
    pub fn images(&self) -> BTreeSet<&ImageRef> {
        let rollback_targets = self.previous.iter().chain(&self.last_changed).map(|target| &target.spec);
        self.versions().map(|(_, spec)| spec).chain(rollback_targets).flat_map(|spec| &spec.images).collect()
    }

    /// The local volumes that a task of this version has in a slot, by [`volume_name`].
    pub fn volumes_of(&self, version: Revision, slot: u32) -> Vec<String> {
        let sources = self.spec_of(version).into_iter().flat_map(|spec| &spec.local_volumes);
        let mut names: Vec<String> =
            sources.filter_map(|source| volume_name(source, &self.spec.name, self.id, slot)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Why the last rollout is in its phase. Below `SLOTS_LEVEL` the cause is not stored, and every failure counts as that of a task.
    pub fn rollout_cause(&self) -> Option<RolloutCause> {
        let update = self.update.as_ref()?;
        // Below that level, only a requested rollback leaves a version in `previous`: the one that it has replaced.
        let is_automatic_rollback = update.phase.is_rollback() && self.previous.is_none();
        let has_failed = update.phase.is_paused() || is_automatic_rollback;
        let inferred = if has_failed { RolloutCause::TaskFailed } else { RolloutCause::Requested };
        Some(update.cause.unwrap_or(inferred))
    }

    /// True if the last rollout has stopped, so that slots keep the version that they have.
    pub fn is_paused(&self) -> bool {
        self.update.as_ref().is_some_and(|update| update.phase.is_paused())
    }

    /// True if nothing but the completion of a rollout has changed the service since this revision. Every other change replaces a
    /// completed `update`.
    pub fn is_unchanged_since(&self, revision: Revision) -> bool {
        let completed_after = self.update.as_ref().and_then(|update| update.completed_after);
        self.revision == revision || completed_after == Some(revision)
    }

    /// The spec that tasks of a version were made from.
    pub fn spec_of(&self, version: Revision) -> Option<&Arc<StoredSpec>> {
        if version == self.version { Some(&self.spec) } else { self.earlier.get(&version) }
    }

    /// The version that a requested rollback returns to: the last stable one, or the spec before the last change if the service has the
    /// stable spec already.
    pub fn rollback_target(&self) -> Option<&EarlierVersion> {
        match &self.previous {
            Some(stable) if stable.spec != self.spec => Some(stable),
            previous => self.last_changed.as_ref().or(previous.as_ref()),
        }
    }

    /// The last stable version, while the rollout of another one is open or paused.
    pub fn stable_version(&self) -> Option<Revision> {
        let is_unfinished = !self.is_good && (self.is_in_update() || self.is_paused());
        self.previous
            .as_ref()
            .map(|stable| stable.version)
            .filter(|stable| is_unfinished && *stable != self.version)
    }

    /// The stable version, while an update with the safe defaults is open or paused. `None` in a rollback.
    pub fn replaced_version(&self) -> Option<Revision> {
        let is_update = self.update.is_some() && !self.is_going_back();
        self.stable_version().filter(|_| is_update && self.has_safe_defaults)
    }

    /// The stable spec, while an unfinished update with the safe defaults has to keep what that offers.
    pub fn replaced_spec(&self) -> Option<&StoredSpec> {
        let has_no_settings = self.spec.update == UpdateRules::default() && self.spec.canaries == 0;
        let stable = self.previous.as_ref().filter(|_| has_no_settings && self.replaced_version().is_some());
        stable.map(|stable| &*stable.spec)
    }

    /// True also while it keeps the routes of [`Self::replaced_spec`].
    pub fn is_routed(&self) -> bool {
        !self.spec.routes.is_empty() || self.replaced_spec().is_some_and(|spec| !spec.routes.is_empty())
    }

    /// See [`Self::probed_from`].
    pub fn is_probed(&self, version: Revision) -> bool {
        self.probed_from.is_some_and(|first| self.container_of(version) >= first)
    }

    /// True while its tasks get another version.
    pub fn is_in_update(&self) -> bool {
        self.update.as_ref().is_some_and(|update| update.phase.is_open())
    }

    /// True if the last rollout is a rollback, or an open or paused update that a stack's rollback has started.
    pub fn is_going_back(&self) -> bool {
        self.is_restoring() || self.update.as_ref().is_some_and(|update| update.phase.is_rollback())
    }

    /// True while an update that a stack's rollback has started is open or paused.
    pub fn is_restoring(&self) -> bool {
        self.update
            .as_ref()
            .is_some_and(|update| update.restore_rules.is_some() && update.phase != UpdatePhase::Completed)
    }

    /// The rules by which its tasks are replaced now.
    pub fn update_rules(&self) -> &UpdateRules {
        match &self.update {
            Some(ServiceUpdate { restore_rules: Some(rules), .. }) => rules,
            Some(update) if update.phase.is_rollback() => &self.spec.rollback,
            _ => &self.spec.update,
        }
    }

    pub fn is_private_alias(&self, network: NetworkId, name: &str) -> bool {
        self.private_aliases
            .iter()
            .any(|(on, alias)| *on == network && alias.as_str().eq_ignore_ascii_case(name))
    }

    pub fn is_scheduled(&self) -> bool {
        self.spec.schedule.is_some()
    }

    /// The service whose tasks should exist now. A scheduled job has the version of its open run, and is `None` between runs.
    pub fn in_effect(&self) -> Option<Cow<'_, Self>> {
        if !self.is_scheduled() {
            return Some(Cow::Borrowed(self));
        }
        let version = self.runs.open()?.version;
        let spec = Arc::clone(self.spec_of(version)?);
        Some(Cow::Owned(Self { version, spec, is_good: false, ..self.clone() }))
    }
}

impl StoredSpec {
    /// The networks on which its tasks have endpoints, without `ingress`.
    pub fn overlays(&self) -> impl Iterator<Item = &ServiceNetwork> {
        self.networks.iter().filter(|attachment| attachment.macvlan.is_none())
    }

    pub fn macvlans(&self) -> impl Iterator<Item = &MacvlanNetwork> {
        self.networks.iter().filter_map(|attachment| attachment.macvlan.as_ref())
    }

    /// True if the stored texts or the endpoints of the tasks differ. Below `SLOTS_LEVEL`, tasks are replaced then.
    pub fn needs_new_tasks(&self, other: &Self) -> bool {
        (&self.template, &self.networks, &self.ports, self.discovery, &self.files)
            != (&other.template, &other.networks, &other.ports, other.discovery, &other.files)
    }

    /// True if the tasks of both have the same networks, ports, secrets and configs, in whatever order.
    pub fn has_same_attachments(&self, other: &Self) -> bool {
        fn is_same_set<T: PartialEq>(one: &[T], other: &[T]) -> bool {
            one == other
                || (one.iter().all(|item| other.contains(item))
                    && other.iter().all(|item| one.contains(item)))
        }
        self.discovery == other.discovery
            && is_same_set(&self.networks, &other.networks)
            && is_same_set(&self.ports, &other.ports)
            && is_same_set(&self.files, &other.files)
            && self.route_ports() == other.route_ports()
    }

    /// The ports in its containers to which its HTTP routes lead.
    pub fn route_ports(&self) -> BTreeSet<u16> {
        self.routes.iter().filter_map(HttpRoute::target).collect()
    }

    /// True if the same nodes can run the tasks of both.
    pub fn has_same_placement(&self, other: &Self) -> bool {
        (&self.placement, self.reserved) == (&other.placement, other.reserved)
    }

    /// The ports of the host that only one task at a time can have.
    pub fn fixed_host_ports(&self) -> impl Iterator<Item = HostBinding> {
        self.host_ports().filter_map(|port| {
            Some(HostBinding { protocol: port.protocol, port: port.published?, ip: port.ip })
        })
    }

    /// The lowest feature level at which managers know every part of it.
    pub fn level(&self) -> u32 {
        SERVICES_LEVEL.max(highest_level(&[
            (self.has_bound_ports(), BOUND_PORTS_LEVEL),
            (self.schedule.is_some(), SCHEDULES_LEVEL),
            (!self.routes.is_empty(), ROUTES_LEVEL),
            (self.routes.iter().any(|route| route.basic_auth.is_some()), crate::LOGIN_LEVEL),
            (!self.images.is_empty(), IMAGES_LEVEL),
            (self.has_gates(), RELEASES_LEVEL),
            (self.has_project_files, crate::PROJECT_FILES_LEVEL),
            (self.has_project_volumes, crate::PROJECT_VOLUMES_LEVEL),
            (!self.backups.is_empty(), crate::BACKUPS_LEVEL),
        ]))
    }

    /// False if a failed update to this spec cannot roll back by itself. Only the scheduler knows whether the safe defaults make it.
    pub fn may_roll_back(&self, has_safe_defaults: bool) -> bool {
        self.update.on_failure == FailureAction::Rollback
            || (has_safe_defaults && self.update == UpdateRules::default())
    }

    /// True if it has a route, or a port in the routing mesh.
    pub fn is_site(&self) -> bool {
        !self.route_ports().is_empty() || self.ports.iter().any(|port| port.mode == PublishMode::Ingress)
    }

    /// True for a site, and for a service with ports in host mode. Proxies often use those, to see the addresses of their clients.
    pub fn is_open(&self) -> bool {
        self.is_site() || !self.ports.is_empty()
    }

    /// True if a new container has to pass a hook or canaries.
    pub fn has_gates(&self) -> bool {
        self.hook_steps > 0 || self.canaries > 0
    }

    /// True if `labels` has the same hook and canaries as this spec, in which they have no effect.
    pub fn has_ignored_gate_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        let is_same = |key: &str| self.labels.get(key) == labels.get(key);
        !self.has_gates() && is_same(crate::PRE_START_LABEL) && is_same(crate::CANARY_LABEL)
    }

    /// True if a port is bound to one address.
    pub fn has_bound_ports(&self) -> bool {
        self.ports.iter().any(|port| port.ip.is_some())
    }

    /// The ports that each node opens only for its own tasks.
    pub fn host_ports(&self) -> impl Iterator<Item = &ServicePort> {
        self.ports.iter().filter(|port| port.mode == PublishMode::Host)
    }
}
