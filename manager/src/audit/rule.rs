//! Says which calls of a method the audit log records. The constructors are the values of the column `audit` in `control_rpcs`.

use super::AuditSummary;
use super::record::{Outcome, outcome};
use swarm_proto::v1;
use tonic::{Code, Status};

pub struct AuditRule {
    pub(super) recorded: RecordedCalls,
    pub(super) what: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordedCalls {
    All,
    Rejected,
    Denied,
}

impl AuditRule {
    /// For a request that changes something or reveals a secret.
    pub fn always(request: &impl AuditSummary) -> Self {
        Self { recorded: RecordedCalls::All, what: request.audit_summary() }
    }

    /// For a request that prepares a change. If it is rejected, the client never sends the change itself.
    pub fn rejections(request: &impl AuditSummary) -> Self {
        Self { recorded: RecordedCalls::Rejected, what: request.audit_summary() }
    }

    /// For a read. It is recorded only if the caller lacks the permission.
    pub fn denials<R>(_request: &R) -> Self {
        Self { recorded: RecordedCalls::Denied, what: String::new() }
    }

    /// A trace sends packets in a sandbox's name. Other requests to nodes change nothing, and `top` sends them every second.
    pub fn traces(request: &v1::AskNodeRequest) -> Self {
        match request.question.as_ref().and_then(|question| question.kind.as_ref()) {
            Some(v1::question::Kind::Trace(_)) => Self::always(request),
            _ => Self { recorded: RecordedCalls::Denied, what: request.audit_summary() },
        }
    }
}

impl RecordedCalls {
    pub fn includes(self, error: &Status) -> bool {
        match self {
            Self::All => true,
            Self::Rejected => outcome(error) == Outcome::Refused,
            Self::Denied => matches!(error.code(), Code::PermissionDenied | Code::Unauthenticated),
        }
    }
}
