//! Why a service is rejected.

use crate::container::FieldError;
use crate::schedule::ScheduleError;
use crate::secrets_and_configs::SecretOrConfigError;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use swarm_model::{ConstraintError, DnsName, ImageRefError, ReservedName};
use swarm_spec::{HookError, ParseError, SpecTooLarge};

/// The messages match Docker's where it has one, because scripts look for them. They reach the audit log, so they quote only what
/// identifies an object: a name, an image, a mount point or a constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    #[error("invalid service spec: {0}")]
    Parse(#[from] ParseError),
    #[error("invalid service spec: {0}")]
    Invalid(String),
    #[error(transparent)]
    TooLarge(#[from] SpecTooLarge),
    #[error("name must be valid as a DNS name component")]
    Name,
    #[error("name must be 63 characters or fewer")]
    LongName,
    #[error("network {0} not found")]
    NoNetwork(String),
    #[error("network \"{0}\" is attached more than once; list it once, with all its aliases")]
    NetworkTwice(String),
    #[error("invalid alias: {0}")]
    ReservedAlias(ReservedName),
    #[error("TaskTemplate: missing in service spec")]
    NoTemplate,
    #[error("ContainerSpec: missing in service spec")]
    NoContainer,
    #[error("ContainerSpec: image reference must be provided")]
    NoImage,
    #[error("ContainerSpec: \"{0}\" is not a valid repository/tag")]
    Image(String),
    #[error("ContainerSpec: the image is not a valid repository/tag")]
    UnquotedImage,
    #[error(transparent)]
    ClusterImage(#[from] ImageRefError),
    #[error("ContainerSpec: duplicate mount point: {0}")]
    MountTwice(String),
    #[error("invalid mount target, must be an absolute path: {0}")]
    RelativeMount(String),
    #[error("invalid cpu value {0}: Must be at least 0.001")]
    Cpus(String),
    #[error("invalid memory value {0}: Must be at least 4MiB")]
    Memory(u64),
    #[error("only containers can be services, not {0}")]
    Runtime(String),
    #[error(transparent)]
    Constraint(#[from] Box<ConstraintError>),
    #[error(transparent)]
    File(#[from] SecretOrConfigError),
    #[error("invalid template in service {0}: {1}")]
    Placeholder(DnsName, FieldError),
    #[error("{0}")]
    NotSupported(&'static str),
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error(transparent)]
    Hook(#[from] HookError),
}

impl DocumentError {
    pub(super) fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }
}
