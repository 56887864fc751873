//! The values that apply where a spec sets none. They are those of Docker Swarm.

use crate::container::SecretOrConfigTarget;
use crate::mount::MountType;
use crate::service::{Mode, ServiceSpec, UpdateConfig};
use crate::task::{RestartPolicy, TaskTemplate};
use core::time::Duration;
use swarm_model::{Discovery, PublishMode, ServiceMode, UpdateRules};

const NS_PER_MS: u64 = 1_000_000;
const STOP_GRACE_PERIOD_NS: u64 = 10_000 * NS_PER_MS;
const RESTART_DELAY_NS: u64 = 5_000 * NS_PER_MS;

impl ServiceSpec {
    /// The spec with all defaults filled in. Two specs mean the same if they are equal after this.
    pub fn with_defaults(mut self) -> Self {
        self.show(&["EndpointSpec"]);
        let spec = self.with_required_fields();
        Self {
            task: spec.task.with_defaults(),
            update: spec.update.with_defaults(),
            rollback: spec.rollback.with_defaults(),
            ..spec
        }
    }

    /// Fills in only the defaults that Docker's API always returns, because its clients read these fields without checking for them,
    /// or send a missing one back as 0. Specs are stored in this form.
    pub fn with_required_fields(mut self) -> Self {
        self.show(&["Labels"]);
        self.mode.fill_in_numbers();
        if self.extra.is_shown("EndpointSpec") || !self.endpoint.ports.is_empty() {
            self.endpoint.mode.get_or_insert(Discovery::VirtualAddress);
        }
        for port in &mut self.endpoint.ports {
            port.show(&["Protocol"]);
            port.mode.get_or_insert(PublishMode::Ingress);
        }
        for (name, config) in [("UpdateConfig", &mut self.update), ("RollbackConfig", &mut self.rollback)] {
            if self.extra.is_shown(name) {
                config.parallelism.get_or_insert(UpdateRules::default().parallelism);
            }
        }
        self.task.fill_in_required_fields();
        self
    }
}

impl Mode {
    fn fill_in_numbers(&mut self) {
        match self.resolve() {
            Some(ServiceMode::Replicated { replicas }) => {
                self.replicated.get_or_insert_default().replicas = Some(replicas);
            }
            Some(ServiceMode::ReplicatedJob { concurrent, completions }) => {
                let job = self.replicated_job.get_or_insert_default();
                job.max_concurrent.get_or_insert(concurrent);
                job.total_completions = Some(completions);
            }
            Some(ServiceMode::Global | ServiceMode::GlobalJob) | None => {}
        }
    }
}

impl UpdateConfig {
    fn with_defaults(mut self) -> Self {
        let defaults = UpdateRules::default();
        self.parallelism.get_or_insert(defaults.parallelism);
        self.failure_action.get_or_insert(defaults.on_failure);
        if self.monitor == 0 {
            self.monitor = defaults.monitor_ms * NS_PER_MS;
        }
        self.show(&["MaxFailureRatio"]);
        self
    }
}

impl TaskTemplate {
    /// The part of [`ServiceSpec::with_defaults`] that concerns the template.
    pub fn with_defaults(mut self) -> Self {
        self.fill_in_required_fields();
        self.show(&["Resources", "Placement"]);
        self.resources.show(&["Limits", "Reservations"]);
        self.restart_policy.show(&["Condition", "MaxAttempts"]);
        self.restart_policy.delay.get_or_insert(RESTART_DELAY_NS);
        let container = &mut self.container;
        container.show(&["DNSConfig"]);
        container.stop_grace_period.get_or_insert(STOP_GRACE_PERIOD_NS);
        for mount in &mut container.mounts {
            mount.kind.get_or_insert(MountType::Bind);
        }
        self
    }

    fn fill_in_required_fields(&mut self) {
        self.show(&["ForceUpdate"]);
        if self.runtime.is_empty() {
            self.runtime = "container".into();
        }
        let container = &mut self.container;
        container.show(&["Isolation"]);
        let secrets = container.secrets.iter_mut().map(|secret| &mut secret.file);
        for file in secrets.chain(container.configs.iter_mut().map(|config| &mut config.file)) {
            file.mode.get_or_insert(SecretOrConfigTarget::DEFAULT_MODE);
        }
        // Releases of Docker's client write empty `Privileges` differently, and managers below feature level 10 compare the text.
        container.extra.hide("Privileges");
    }
}

impl SecretOrConfigTarget {
    /// Every user in the container can read the file.
    pub const DEFAULT_MODE: u32 = 0o444;
}

impl RestartPolicy {
    pub fn delay(&self) -> Duration {
        Duration::from_nanos(self.delay.unwrap_or(RESTART_DELAY_NS))
    }
}
