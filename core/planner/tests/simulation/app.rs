//! The services that operators deploy, and how their containers behave.

use crate::releases::STACK;
use serde_json::{Value, json};
use swarm_model::{CANARY_LABEL, PRE_START_LABEL, STACK_LABEL};
use swarm_services::TaskTemplate;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Web,
    /// One replica with the local volume `data`.
    Database,
    Agent,
    Job,
    /// The restart policy allows `MAX_ATTEMPTS`.
    Limited,
}

pub const KINDS: [Kind; 5] = [Kind::Web, Kind::Database, Kind::Agent, Kind::Job, Kind::Limited];
pub const MAX_ATTEMPTS: u32 = 6;
/// Longer than the wait for a lost node, even with a jump of the clock.
const STEP_TIMEOUT: &str = "110s";

/// Where the containers of a service write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Data {
    None,
    /// A named volume on one host.
    Local(&'static str),
    Anonymous,
    /// A directory that all hosts have mounted.
    Bind,
    /// A volume on NFS.
    Shared,
}

/// The volume of `Kind::Database`.
pub const DATABASE_VOLUME: &str = "data";
/// The volume that `Kind::Agent` may have on each host.
pub const AGENT_VOLUME: &str = "spool";

impl Data {
    pub fn choices(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Database => &[Self::Local(DATABASE_VOLUME)],
            Kind::Agent => &[Self::None, Self::Bind, Self::Local(AGENT_VOLUME)],
            Kind::Web | Kind::Job | Kind::Limited => &[Self::None, Self::Anonymous, Self::Bind, Self::Shared],
        }
    }

    /// Reads the mount without `swarm_spec`'s definition of data, which is under test.
    pub fn of(template: &TaskTemplate) -> Self {
        match template.container.mounts.first().map(|mount| mount.source.as_str()) {
            None => Self::None,
            Some("") => Self::Anonymous,
            Some(DATABASE_VOLUME) => Self::Local(DATABASE_VOLUME),
            Some(AGENT_VOLUME) => Self::Local(AGENT_VOLUME),
            Some("nfs") => Self::Shared,
            Some(_) => Self::Bind,
        }
    }

    fn mounts(self) -> Value {
        let nfs = json!({ "DriverConfig": { "Options": { "type": "nfs", "device": ":/export" } } });
        match self {
            Self::None => Value::Null,
            Self::Local(name) => json!([{ "Type": "volume", "Source": name, "Target": "/data" }]),
            Self::Anonymous => json!([{ "Type": "volume", "Target": "/data" }]),
            Self::Bind => json!([{ "Type": "bind", "Source": "/mnt/share", "Target": "/data" }]),
            Self::Shared => {
                json!([{ "Type": "volume", "Source": "nfs", "Target": "/data", "VolumeOptions": nfs }])
            }
        }
    }
}

/// The behavior of an image. It is the first part of the image's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behavior {
    Serves,
    /// Exits with 0.
    Finishes,
    /// Fails before `monitor` is over.
    Crashes,
    /// Fails after `monitor`.
    CrashesLate,
    /// Serves on h0 and h1. On the other hosts it starts, and fails shortly before `monitor` is over.
    CrashesOnSomeHosts,
    /// Like `CrashesOnSomeHosts`, but after `monitor`.
    CrashesLateOnSomeHosts,
    CannotStart,
    /// The registry does not have it.
    Missing,
}

impl Behavior {
    pub const BAD: [Self; 6] = [
        Self::Crashes,
        Self::CrashesLate,
        Self::CrashesOnSomeHosts,
        Self::CrashesLateOnSomeHosts,
        Self::CannotStart,
        Self::Missing,
    ];

    pub fn of(image: &str) -> Self {
        let mut all = Self::BAD.into_iter().chain([Self::Serves, Self::Finishes]);
        all.find(|behavior| image.split(':').next() == Some(&behavior.name())).unwrap()
    }

    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// When the container exits by itself, and its exit code.
    pub fn exit(self, host: usize) -> Option<(u64, i32)> {
        match self {
            Self::CrashesOnSomeHosts => (host >= 2).then_some((3_000, 1)),
            Self::CrashesLateOnSomeHosts => (host >= 2).then_some((8_000, 1)),
            Self::Finishes => Some((2_000, 0)),
            Self::Crashes => Some((1_000, 1)),
            Self::CrashesLate => Some((8_000, 1)),
            Self::Serves | Self::CannotStart | Self::Missing => None,
        }
    }
}

#[derive(Debug, Clone)]
pub struct App {
    pub kind: Kind,
    pub name: String,
    pub behavior: Behavior,
    /// Tells releases with the same behavior apart.
    pub tag: u64,
    pub replicas: u32,
    pub data: Data,
    pub constraint: Option<&'static str>,
    pub max_per_node: u32,
    pub reserved_gib: u64,
    pub has_network: bool,
    pub order: Option<&'static str>,
    pub parallelism: u32,
    pub failure_action: &'static str,
    pub has_host_port: bool,
    /// The steps of the hook. A step that `Serves` hangs until its timeout.
    pub steps: Vec<Behavior>,
    pub canaries: u32,
    /// It has a port in the mesh and no `update_config`, and is deployed with the safe defaults.
    pub is_plain_site: bool,
}

impl App {
    pub fn good_behavior(kind: Kind) -> Behavior {
        if kind == Kind::Job { Behavior::Finishes } else { Behavior::Serves }
    }

    /// The settings that remain are what the safe defaults amount to.
    pub fn into_plain_site(self) -> Self {
        Self {
            is_plain_site: true,
            order: None,
            parallelism: 1,
            failure_action: "rollback",
            canaries: 0,
            ..self
        }
    }

    pub fn has_gates(&self) -> bool {
        !self.steps.is_empty() || self.canaries > 0
    }

    pub fn image(&self) -> String {
        format!("{}:{}", self.behavior.name(), self.tag)
    }

    /// The image of a step ends in `:TAG.INDEX`, so that its container shows which step it is.
    pub fn step_image(&self, index: usize) -> String {
        format!("{}:{}.{index}", self.steps[index].name(), self.tag)
    }

    fn labels(&self) -> Value {
        let step = |index| {
            let image = self.step_image(index);
            json!({ "image": image, "command": ["migrate"], "x-timeout": STEP_TIMEOUT })
        };
        let steps: Value = (0..self.steps.len()).map(step).collect();
        let hook = (!self.steps.is_empty()).then(|| (PRE_START_LABEL, steps.to_string()));
        let canaries = (self.canaries > 0).then(|| (CANARY_LABEL, self.canaries.to_string()));
        let stack = self.name.starts_with(STACK).then(|| (STACK_LABEL, STACK.to_string()));
        let stack = stack.or(self.is_plain_site.then(|| (STACK_LABEL, "site".to_string())));
        hook.into_iter().chain(canaries).chain(stack).collect()
    }

    /// Docker's `ServiceSpec`.
    pub fn document(&self) -> String {
        let mode = match self.kind {
            Kind::Agent => json!({ "Global": {} }),
            Kind::Job => {
                json!({ "ReplicatedJob": { "MaxConcurrent": 2, "TotalCompletions": self.replicas } })
            }
            _ => json!({ "Replicated": { "Replicas": self.replicas } }),
        };
        let only_if = |condition: bool, value: Value| if condition { value } else { Value::Null };
        let rules =
            |action| json!({ "Parallelism": self.parallelism, "Order": self.order, "FailureAction": action });
        let template = json!({
            "ContainerSpec": {
                "Image": self.image(),
                "Mounts": self.data.mounts(),
            },
            "Placement": { "Constraints": Vec::from_iter(self.constraint), "MaxReplicas": self.max_per_node },
            "Resources": { "Reservations": { "MemoryBytes": self.reserved_gib << 30 } },
            "RestartPolicy": only_if(self.kind == Kind::Limited, json!({ "MaxAttempts": MAX_ATTEMPTS, "Delay": 100_000_000 })),
            "Networks": only_if(self.has_network, json!([{ "Target": "small" }])),
        });
        let (update, rollback) = (rules(self.failure_action), rules("pause"));
        let port =
            json!({ "TargetPort": 80, "PublishedPort": 8000 + self.kind as u16, "PublishMode": "host" });
        let mesh_port = self.is_plain_site.then(|| json!({ "TargetPort": 8080 }));
        let ports = Vec::from_iter(self.has_host_port.then_some(port).into_iter().chain(mesh_port));
        json!({
            "Name": self.name,
            "Labels": self.labels(),
            "Mode": mode,
            "TaskTemplate": template,
            "UpdateConfig": only_if(!self.is_plain_site, update),
            "RollbackConfig": only_if(!self.is_plain_site, rollback),
            "EndpointSpec": only_if(!ports.is_empty(), json!({ "Ports": ports })),
        })
        .to_string()
    }
}
