//! Converts errors into gRPC statuses. The message is the whole sentence; `swarmctl` derives its exit code from the
//! status code, and other callers read the [`ErrorReason`].

use crate::access::{Denied, Method};
use crate::consensus::{LeaderProposeFailed, NotFresh, ProposeFailed};
use swarm_codec::CodecError;
use swarm_proto::ErrorReason;
use swarm_raft::{MemberError, ProposeError};
use swarm_state::{Refusal, RefusalKind, Reply};
use tonic::Status;

pub fn refusal(refusal: &Refusal) -> Status {
    let text = refusal.to_string();
    let status = match refusal.kind() {
        // An ambiguous reference shares the exit code of one that is not found.
        RefusalKind::NotFound | RefusalKind::Ambiguous => Status::not_found(text),
        RefusalKind::AlreadyExists => Status::already_exists(text),
        RefusalKind::Invalid => Status::invalid_argument(text),
        RefusalKind::Precondition => Status::failed_precondition(text),
        RefusalKind::Exhausted => Status::resource_exhausted(text),
        RefusalKind::Denied => Status::permission_denied(text),
        RefusalKind::Unsupported => Status::unimplemented(text),
    };
    match reason(refusal) {
        Some(reason) => reason.attach(status),
        None => status,
    }
}

/// Converts the error. If it is about a limit, the message begins with `object`, as in `secret "db"`.
pub fn naming(object: String) -> impl FnOnce(ProposeFailed) -> Status {
    move |failed| {
        let is_limit = matches!(
            failed,
            ProposeFailed::TooLarge(_)
                | ProposeFailed::Refused(Refusal::TooLong { .. } | Refusal::Limit { .. })
        );
        match Status::from(failed) {
            status if is_limit => Status::new(status.code(), format!("{object}: {}", status.message())),
            status => status,
        }
    }
}

fn reason(refusal: &Refusal) -> Option<ErrorReason> {
    Some(match refusal {
        Refusal::PlanOutdated(_)
        | Refusal::NodeChanged { .. }
        | Refusal::ServiceChanged { .. }
        | Refusal::FileChanged { .. } => ErrorReason::OutOfSequence,
        Refusal::NodeIsManager(_) => ErrorReason::NodeIsManager,
        Refusal::LastManager(_) => ErrorReason::LastManager,
        Refusal::IngressOfService(_) => ErrorReason::ServiceOnIngress,
        Refusal::PortsWithoutAddress => ErrorReason::IngressPortWithDnsrr,
        Refusal::PortTwice(_) => ErrorReason::DuplicatePort,
        Refusal::NetworkClosing(_) => ErrorReason::NetworkClosing,
        _ => return None,
    })
}

impl From<Denied> for Status {
    fn from(denied: Denied) -> Self {
        let text = denied.to_string();
        match denied {
            Denied::NoCertificate { .. } | Denied::Expired | Denied::OldRoot => Self::unauthenticated(text),
            Denied::NotMember { .. } => ErrorReason::NotAMember.attach(Self::permission_denied(text)),
            Denied::NotPermitted { method: Method::Propose, .. } => {
                ErrorReason::NotAManager.attach(Self::permission_denied(text))
            }
            Denied::NotPermitted { .. }
            | Denied::RoleNotPermitted { .. }
            | Denied::QuestionNotPermitted { .. }
            | Denied::OtherCluster { .. }
            | Denied::NotAUser { .. } => Self::permission_denied(text),
        }
    }
}

impl From<ProposeFailed> for Status {
    fn from(failed: ProposeFailed) -> Self {
        let text = failed.to_string();
        match failed {
            ProposeFailed::Refused(reason) => refusal(&reason),
            ProposeFailed::NoLeader(_)
            | ProposeFailed::WrongAddress
            | ProposeFailed::CutOff(_)
            | ProposeFailed::TooFar(_)
            | ProposeFailed::Demoted(_)
            | ProposeFailed::Stopped(_) => Self::unavailable(text),
            ProposeFailed::Unknown(_) => Self::deadline_exceeded(text),
            ProposeFailed::TooLarge(_) => Self::resource_exhausted(text),
            ProposeFailed::LevelTooLow(_) => Self::failed_precondition(text),
            ProposeFailed::Codec(_) => Self::internal(text),
            ProposeFailed::Denied(status) => status,
        }
    }
}

/// For the manager that forwarded the change. `Aborted` says that nothing was written here.
impl From<LeaderProposeFailed> for Status {
    fn from(failed: LeaderProposeFailed) -> Self {
        let text = failed.to_string();
        match failed {
            LeaderProposeFailed::Raft(ProposeError::NotLeader(_)) => Self::aborted(text),
            LeaderProposeFailed::Raft(ProposeError::Unknown) => Self::deadline_exceeded(text),
            LeaderProposeFailed::Raft(ProposeError::TooLarge { .. } | ProposeError::DiskFull) => {
                Self::resource_exhausted(text)
            }
            LeaderProposeFailed::Raft(ProposeError::Stopped(_)) => Self::unavailable(text),
            LeaderProposeFailed::LevelTooLow(_) => Self::failed_precondition(text),
            LeaderProposeFailed::Codec(_) => Self::internal(text),
        }
    }
}

impl From<NotFresh> for Status {
    fn from(not_fresh: NotFresh) -> Self {
        Self::unavailable(not_fresh.to_string())
    }
}

pub fn codec(error: &CodecError) -> Status {
    Status::invalid_argument(error.to_string())
}

pub fn member(error: &MemberError) -> Status {
    let text = error.to_string();
    match error {
        MemberError::NotLeader(_) => Status::aborted(text),
        MemberError::Unknown => Status::deadline_exceeded(text),
        MemberError::Refused(_) => Status::failed_precondition(text),
        MemberError::Stopped(_) => Status::unavailable(text),
    }
}

/// The reply does not belong to the command. This is a bug.
pub fn unexpected(reply: &Reply) -> Status {
    Status::internal(format!("the change was applied, but returned an unexpected reply: {reply:?}"))
}
