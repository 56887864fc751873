//! Docker API errors: an HTTP status and a message.

use hyper::StatusCode;
use std::fmt;
use swarm_engine::transport::DockerError;
use swarm_proto::ErrorReason;
use tonic::{Code, Status};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(what: &str, reference: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("{what} {reference} not found"))
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// The error for an object that somebody else has changed since the client read it.
    pub fn out_of_sequence() -> Self {
        Self::rpc(Code::Unknown, "update out of sequence")
    }

    /// An error as Docker's engine forwards it from its manager.
    pub fn rpc(code: Code, description: impl fmt::Display) -> Self {
        Status::new(code, format!("rpc error: code = {code:?} desc = {description}")).into()
    }

    /// The error for a failed change of the cluster. It begins as in Docker, because scripts match on that.
    pub fn of_change(status: Status) -> Self {
        let (code, message) = (status.code(), status.message());
        let docker_message = match ErrorReason::of(&status) {
            Some(ErrorReason::OutOfSequence) => return Self::out_of_sequence(),
            Some(ErrorReason::LastManager) => "attempting to demote the last manager of the swarm",
            Some(ErrorReason::ServiceOnIngress) => {
                r#"Service cannot be explicitly attached to the ingress network "ingress""#
            }
            Some(ErrorReason::IngressPortWithDnsrr) => {
                "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"
            }
            Some(ErrorReason::DuplicatePort) => "EndpointSpec: duplicate published ports provided",
            _ if matches!(code, Code::NotFound | Code::Unavailable) => return status.into(),
            _ => return Self::rpc(code, message),
        };
        Self::rpc(code, format!("{docker_message} ({message})"))
    }

    /// Like [`Self::of_change`], for the removal of the node with this ID.
    pub fn of_node_removal(node: &str, status: Status) -> Self {
        const IS_MANAGER: &str = "is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal";
        match ErrorReason::of(&status) {
            Some(ErrorReason::NodeIsManager) => Self::rpc(status.code(), format!("node {node} {IS_MANAGER}")),
            _ => Self::of_change(status),
        }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The same statuses as those of Docker's managers.
impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        let code = match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::AlreadyExists => StatusCode::CONFLICT,
            Code::PermissionDenied | Code::Unauthenticated => StatusCode::FORBIDDEN,
            Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(code, status.message())
    }
}

impl From<DockerError> for ApiError {
    fn from(error: DockerError) -> Self {
        match error {
            DockerError::Refused { status, message } => {
                Self::new(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), message)
            }
            other => Self::unavailable(format!("the Docker engine on this host is not responding: {other}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_changes_have_dockers_messages_and_statuses() {
        for (status, code, message) in [
            (
                Status::already_exists("secret s1 already exists"),
                409,
                "rpc error: code = AlreadyExists desc = secret s1 already exists",
            ),
            (
                ErrorReason::OutOfSequence.attach(Status::failed_precondition("node h1 has changed")),
                500,
                "rpc error: code = Unknown desc = update out of sequence",
            ),
            (
                ErrorReason::DuplicatePort.attach(Status::invalid_argument("port 81/tcp")),
                400,
                "rpc error: code = InvalidArgument desc = EndpointSpec: duplicate published ports provided (port 81/tcp)",
            ),
            (
                Status::unimplemented("renaming services is not supported"),
                501,
                "rpc error: code = Unimplemented desc = renaming services is not supported",
            ),
            (Status::not_found("service web not found"), 404, "service web not found"),
        ] {
            let error = ApiError::of_change(status);
            assert_eq!((error.status.as_u16(), error.message.as_str()), (code, message));
        }
    }
}
