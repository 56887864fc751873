//! The cluster's objects before a deploy.

use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{AnonymousVolume, NetworkSpec, SLOTS_LEVEL, STACK_LABEL, SecretOrConfigKind};
use swarm_spec::{Driver, ServiceSpec};

/// All maps are by name.
#[derive(Debug, Clone, Default)]
pub struct Deployed {
    pub feature_level: u32,
    /// All traffic between nodes is encrypted.
    pub is_encrypted: bool,
    pub nodes: u32,
    /// The TCP ports on which edge nodes serve routes.
    pub proxy_ports: Vec<u16>,
    pub networks: BTreeMap<String, NetworkSpec>,
    /// The subnets that each network has now, in CIDR notation.
    pub subnets: BTreeMap<String, Vec<String>>,
    pub files: BTreeMap<(SecretOrConfigKind, String), DeployedSecretOrConfig>,
    pub services: BTreeMap<String, DeployedService>,
    /// The stack's volumes in the engines that were asked.
    pub volumes: Vec<DeployedVolume>,
    /// The hostnames of the nodes that hold each local volume.
    pub volume_hosts: BTreeMap<String, BTreeSet<String>>,
}

/// A secret or config.
#[derive(Debug, Clone, Default)]
pub struct DeployedSecretOrConfig {
    pub id: String,
    pub labels: BTreeMap<String, String>,
    pub is_template: bool,
    pub data: Comparison,
}

#[derive(Debug, Clone, Default)]
pub struct DeployedService {
    pub id: String,
    /// Names its networks instead of giving their IDs, as a spec from a file does.
    pub spec: ServiceSpec,
    /// The spec that a rollback restores. It names its networks too.
    pub previous: Option<ServiceSpec>,
    /// An update is in progress or paused, so tasks of `previous` may still run.
    pub has_unfinished_update: bool,
    /// The current container has not passed its hook or its canaries.
    pub is_gated: bool,
    /// A release has prepared `spec`, and no task has run it.
    pub is_start_held: bool,
    pub registry_login: Comparison,
    /// The service has a registry login, and this deploy sends none.
    pub has_irreplaceable_login: bool,
    /// The IDs of its secrets and configs that have newer data than it uses.
    pub outdated_files: BTreeSet<String>,
    /// The cluster has no routes for it. It may still have route labels, if an older release has stored them.
    pub is_unrouted: bool,
    /// The names of its routes that another service still serves.
    pub queued_routes: BTreeSet<String>,
    pub is_rollout_paused: bool,
    /// The hook of its current container has failed.
    pub has_failed_hook: bool,
    /// A task has failed, and the restart policy allows no further attempt.
    pub has_given_up: bool,
    /// No task has ever been stable or completed, and all tasks are waiting to be restarted.
    pub is_backing_off: bool,
    /// The current version has never been stable, and none of its tasks runs. Only set for a rollback.
    pub has_not_come_up: bool,
    /// Those that have not exited, and the last one of each slot. Only for [`super::services_to_inspect`].
    pub tasks: Vec<DeployedTask>,
    /// The specs of the `tasks` that are not held, and have not exited.
    pub running_specs: Vec<ServiceSpec>,
}

#[derive(Debug, Clone, Default)]
pub struct DeployedTask {
    pub hostname: String,
    /// It runs or starts, and has not been told to stop.
    pub is_live: bool,
    /// It may still run, but its node or engine is down.
    pub is_unreachable: bool,
    /// Those that have files.
    pub anonymous_volumes: Vec<AnonymousVolume>,
}

#[derive(Debug, Clone)]
pub struct DeployedVolume {
    pub name: String,
    pub hostname: String,
    pub driver: Driver,
}

/// How a stored value compares with the one that the deploy would send. Clients cannot read secrets and logins, so a manager compares them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Comparison {
    #[default]
    Same,
    Different,
    /// The manager is too old to compare them.
    Unknown,
}

impl Deployed {
    /// Adds a volume whose task the cluster may have forgotten, as it does when a service is scaled to 0.
    pub fn note_anonymous_volume(&mut self, service: &str, hostname: &str, volume: AnonymousVolume) {
        if let Some(known) = self.services.get_mut(service)
            && !known.tasks.iter().any(|task| task.anonymous_volumes.contains(&volume))
        {
            known.tasks.push(DeployedTask {
                hostname: hostname.into(),
                anonymous_volumes: vec![volume],
                ..DeployedTask::default()
            });
        }
    }

    /// True if the cluster supports redeploys. Without them, new data of a secret or config updates its services at once, and failed
    /// tasks cannot be retried.
    pub fn can_redeploy(&self) -> bool {
        self.feature_level >= SLOTS_LEVEL
    }
}

impl DeployedService {
    /// The spec whose mounts are in use. While the start is held, only the tasks tell, because `previous` may have been held too.
    pub(super) fn started_spec(&self) -> Option<&ServiceSpec> {
        if self.is_start_held { self.running_specs.first() } else { Some(&self.spec) }
    }

    pub(super) fn has_started(&self) -> bool {
        self.started_spec().is_some()
    }

    pub(super) fn uses(&self, kind: SecretOrConfigKind, id: &str) -> bool {
        let container = &self.spec.task.container;
        match kind {
            SecretOrConfigKind::Secret => container.secrets.iter().any(|secret| secret.id == id),
            SecretOrConfigKind::Config => container.configs.iter().any(|config| config.id == id),
        }
    }

    pub(crate) fn stack(&self) -> Option<&str> {
        self.spec.labels.get(STACK_LABEL).map(String::as_str)
    }
}
