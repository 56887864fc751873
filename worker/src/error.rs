//! Errors of the worker's operations, worded for users.

use swarm_model::ShortPrefix;
use swarm_overlay::local::LocalRefusal;
use swarm_proto::ConvertError;
use tonic::{Code, Status};

/// One variant for each case that a caller may handle differently.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    #[error(
        "sandbox {0:?} was not found on this host; list sandboxes with `swarmctl sandbox ps`. For a service, use \
         `swarmctl service exec` or another `swarmctl service` command"
    )]
    SandboxNotFound(String),
    #[error("network {0:?} was not found on this host; list networks with `swarmctl network ls`")]
    NetworkNotFound(String),
    #[error("{what} {reference:?} is ambiguous ({matches} matches); use a longer ID prefix or the full name")]
    Ambiguous { what: &'static str, reference: String, matches: usize },
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Exists(String),
    /// The state of this host does not allow the operation now.
    #[error("{0}")]
    Precondition(String),
    /// The operation cannot be carried out now. It may succeed later, and nothing stays allocated.
    #[error("{0}")]
    Unavailable(String),
    /// A manager refused the request. Its code and text are passed on.
    #[error("{}", .0.message())]
    Refused(Box<Status>),
    #[error(transparent)]
    Namespace(#[from] swarm_netns::NsError),
    /// The kernel or the disk failed.
    #[error("{0}")]
    Internal(String),
}

impl WorkerError {
    pub(crate) fn sandbox_ended() -> Self {
        Self::Precondition("the sandbox no longer exists".into())
    }

    /// True if the same request may succeed later although nobody changes anything.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Unavailable(_) => true,
            Self::Refused(status) => status.code() == Code::Unavailable,
            _ => false,
        }
    }

    /// True if a manager refused for a reason that somebody can remove: for example, the node is paused or an address is taken.
    pub(crate) fn can_be_resolved(&self) -> bool {
        let codes = [Code::FailedPrecondition, Code::ResourceExhausted, Code::AlreadyExists];
        matches!(self, Self::Refused(status) if codes.contains(&status.code()))
    }
}

impl From<ConvertError> for WorkerError {
    fn from(error: ConvertError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<LocalRefusal> for WorkerError {
    fn from(refusal: LocalRefusal) -> Self {
        let message = refusal.to_string();
        match (refusal.is_invalid(), refusal.is_taken()) {
            (true, _) => Self::Invalid(message),
            (false, true) => Self::Exists(message),
            (false, false) => Self::Precondition(message),
        }
    }
}

impl From<ShortPrefix> for WorkerError {
    fn from(short: ShortPrefix) -> Self {
        Self::Invalid(short.to_string())
    }
}

impl From<Status> for WorkerError {
    fn from(status: Status) -> Self {
        Self::Refused(Box::new(status))
    }
}

impl From<WorkerError> for Status {
    fn from(error: WorkerError) -> Self {
        use swarm_netns::NsError;
        let code = match &error {
            WorkerError::SandboxNotFound(_)
            | WorkerError::NetworkNotFound(_)
            | WorkerError::Ambiguous { .. } => Code::NotFound,
            WorkerError::Invalid(_) => Code::InvalidArgument,
            WorkerError::Exists(_) => Code::AlreadyExists,
            WorkerError::Precondition(_) => Code::FailedPrecondition,
            WorkerError::Unavailable(_) => Code::Unavailable,
            WorkerError::Refused(status) => status.code(),
            WorkerError::Namespace(NsError::System { .. }) | WorkerError::Internal(_) => Code::Internal,
            WorkerError::Namespace(_) => Code::InvalidArgument,
        };
        Self::new(code, error.to_string())
    }
}
