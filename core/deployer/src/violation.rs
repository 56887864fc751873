//! The reasons for rejecting a deployer's request.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use swarm_model::{DnsName, ImageRef, PortRange, STACK_LABEL, SiteName};
use swarm_spec::HostAccess;
use swarm_state::Refusal;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("a deployer may not make this change; ask an admin")]
    Command,
    #[error("{kind} {reference:?} is not in your stack")]
    Outside { kind: &'static str, reference: String },
    #[error("{0:?} is not your stack")]
    OtherStack(String),
    #[error("a deployer may not use the name {name:?}; it must begin with \"{stack}_\"")]
    Prefix { name: String, stack: String },
    #[error("the name {0:?} is not available to your stack; choose another one")]
    NameTaken(String),
    #[error("a deployer's objects must belong to its stack; set the label {STACK_LABEL}={0}")]
    StackLabel(String),
    #[error("a deployer may not set the label {0:?}")]
    Label(String),
    #[error("a deployer may not use {0}")]
    HostAccess(HostAccess),
    #[error("a deployer may not use an unknown field or value in {0:?}")]
    UnknownField(String),
    #[error(
        "a deployer may not use the engine's default bridge; attach the service to a network of the stack"
    )]
    DefaultBridge,
    #[error("a deployer may not choose {0} of a network; omit that, or ask an admin to create the network")]
    NetworkSetting(&'static str),
    #[error("network {0:?} is not in your stack; ask an admin for an identity with `--allow-network`")]
    Network(String),
    #[error("volume {0:?} is not in your stack; ask an admin for an identity with `--allow-volume`")]
    Volume(String),
    #[error(
        "a deployer may not use the volume name {0:?}; use letters, digits, '.', '-', '_' and placeholders for the service, task or node"
    )]
    VolumeName(String),
    #[error("you may not publish port {0}; ask an admin for an identity with `--allow-port {0}`")]
    Port(PortRange),
    #[error("you may not route host \"{0}\"; ask an admin for an identity with `--allow-host '{0}'`")]
    Host(SiteName),
    #[error("a deployer may not let the engine choose a host port; specify the published port")]
    AnyHostPort,
    #[error(
        "a deployer may not use the alias or hostname {name:?} on a shared network; use a name that begins with \"{stack}_\", has no dots, and has placeholders only for the service, task or node"
    )]
    Alias { name: String, stack: String },
    #[error(
        "a deployer's service has an alias or hostname that could hide an external host, on a network that stacks would share; ask an admin"
    )]
    ExternalName,
    #[error(
        "you may not run commands in containers or connect to them; ask an admin for an identity with `--allow-exec`"
    )]
    Exec,
    #[error("service \"{service}\" has settings that require an admin: {cause}")]
    AdminService { service: DnsName, cause: Box<Violation> },
    #[error("the service could roll back to a version that requires an admin: {0}")]
    RollbackTarget(Box<Violation>),
    #[error("{0:?} is also used outside your stack; ask an admin to change it")]
    SharedFile(String),
    #[error(
        "swarmd on node {0:?} is too old to confine a deployer's tasks; ask an admin to upgrade or remove that node"
    )]
    OldNode(String),
    #[error("image \"{0}\" not found")]
    UnknownImage(ImageRef),
}

impl Violation {
    pub fn outside(kind: &'static str, reference: impl ToString) -> Self {
        Self::Outside { kind, reference: excerpt(&reference.to_string()) }
    }
}

/// Shortens a text from the client for a message.
pub fn excerpt(text: &str) -> String {
    text.chars().take(80).collect()
}

impl From<Violation> for Refusal {
    fn from(violation: Violation) -> Self {
        match violation {
            Violation::UnknownImage(reference) => Self::ImageNotFound(reference.to_string()),
            other => Self::NotPermitted(other.to_string()),
        }
    }
}
