//! The top level of a service spec: mode, update settings and ports.

use crate::field::keywords;
use crate::object::{ParseError, parse};
use crate::task::{NetworkAttachment, TaskTemplate};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use serde_json::{Value as Json, json};
use swarm_model::{Discovery, FailureAction, PublishMode, ServiceMode, UpdateOrder};

crate::object! {
    ServiceSpec {
        name: String = "Name",
        labels: BTreeMap<String, String> = "Labels",
        task: TaskTemplate = "TaskTemplate",
        mode: Mode = "Mode",
        update: UpdateConfig = "UpdateConfig",
        rollback: UpdateConfig = "RollbackConfig",
        /// Older clients list the networks here instead of in the task template.
        legacy_networks: Vec<NetworkAttachment> = "Networks",
        endpoint: EndpointSpec = "EndpointSpec",
    }

    /// At most one field is set.
    Mode {
        replicated: Option<Replicated> = "Replicated",
        global: Option<Json> = "Global",
        replicated_job: Option<ReplicatedJob> = "ReplicatedJob",
        global_job: Option<Json> = "GlobalJob",
    }

    Replicated {
        replicas: Option<u32> = "Replicas",
    }

    ReplicatedJob {
        max_concurrent: Option<u32> = "MaxConcurrent",
        total_completions: Option<u32> = "TotalCompletions",
    }

    UpdateConfig {
        /// 0 for all tasks at once.
        parallelism: Option<u32> = "Parallelism",
        delay: u64 = "Delay",
        failure_action: Option<FailureAction> = "FailureAction",
        /// 0 for the default.
        monitor: u64 = "Monitor",
        max_failure_ratio: f64 = "MaxFailureRatio",
        /// Has no default here, because an explicit `stop-first` also holds for drains.
        order: Option<UpdateOrder> = "Order",
    }

    EndpointSpec {
        mode: Option<Discovery> = "Mode",
        ports: Vec<Port> = "Ports",
    }

    Port {
        name: String = "Name",
        protocol: PortProtocol = "Protocol",
        target: u16 = "TargetPort",
        /// 0 for any free port.
        published: u16 = "PublishedPort",
        mode: Option<PublishMode> = "PublishMode",
        /// Docker Swarm lacks this field. Use [`Port::bound_ip`].
        host_ip: Option<IpAddr> = "HostIP",
    }
}

keywords! {
    #[derive(Default)]
    PortProtocol { #[default] Tcp = "tcp", Udp = "udp", Sctp = "sctp" } expected "tcp or udp"
}

impl ServiceSpec {
    /// Fails only if the text is not a JSON object.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse(text)
    }

    /// True if the document has a `TaskTemplate`, even an empty one.
    pub fn has_task(&self) -> bool {
        self.extra.is_shown("TaskTemplate") || self.task != TaskTemplate::default()
    }

    /// Splits off the task template, which is stored and sent to nodes on its own.
    pub fn split(mut self) -> (Self, TaskTemplate) {
        self.extra.hide("TaskTemplate");
        let task = core::mem::take(&mut self.task);
        (self, task)
    }

    /// The attachments in both lists of networks.
    pub fn networks_mut(&mut self) -> impl Iterator<Item = &mut NetworkAttachment> {
        self.task.networks.iter_mut().chain(&mut self.legacy_networks)
    }
}

impl Port {
    /// The only address at which the port is open. `None` for all addresses, which `0.0.0.0` stands for too.
    pub fn bound_ip(&self) -> Option<IpAddr> {
        self.host_ip.map(|ip| ip.to_canonical()).filter(|ip| !(ip.is_ipv4() && ip.is_unspecified()))
    }
}

impl Mode {
    /// The mode with its default numbers. `None` if several modes are set.
    pub fn resolve(&self) -> Option<ServiceMode> {
        match (&self.replicated, &self.global, &self.replicated_job, &self.global_job) {
            (replicated, None, None, None) => {
                let replicas = replicated.as_ref().and_then(|replicated| replicated.replicas);
                Some(ServiceMode::Replicated { replicas: replicas.unwrap_or(1) })
            }
            (None, Some(_), None, None) => Some(ServiceMode::Global),
            (None, None, Some(job), None) => {
                let concurrent = job.max_concurrent.unwrap_or(1);
                let completions = job.total_completions.unwrap_or(concurrent);
                Some(ServiceMode::ReplicatedJob { concurrent: concurrent.max(1), completions })
            }
            (None, None, None, Some(_)) => Some(ServiceMode::GlobalJob),
            _ => None,
        }
    }

    pub fn is_job(&self) -> bool {
        self.resolve().is_some_and(ServiceMode::is_job)
    }

    /// The name in stack files, lists and filters.
    pub fn name(&self) -> &'static str {
        match self.resolve() {
            Some(ServiceMode::Replicated { .. }) | None => "replicated",
            Some(ServiceMode::Global) => "global",
            Some(ServiceMode::ReplicatedJob { .. }) => "replicated-job",
            Some(ServiceMode::GlobalJob) => "global-job",
        }
    }
}

impl From<ServiceMode> for Mode {
    fn from(mode: ServiceMode) -> Self {
        let mut spec = Self::default();
        match mode {
            ServiceMode::Replicated { replicas } => {
                spec.replicated.get_or_insert_default().replicas = Some(replicas);
            }
            ServiceMode::ReplicatedJob { concurrent, completions } => {
                let job = spec.replicated_job.get_or_insert_default();
                job.max_concurrent = Some(concurrent);
                job.total_completions = Some(completions);
            }
            ServiceMode::Global => spec.global = Some(json!({})),
            ServiceMode::GlobalJob => spec.global_job = Some(json!({})),
        }
        spec
    }
}
