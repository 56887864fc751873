//! The result of `leave`.

use crate::WorkerError;
use crate::cluster::session::is_another_host;
use swarm_proto::LeaveNotice;
use tonic::Code;

/// The effects of `leave` on this host, and the managers' response.
#[derive(Debug)]
pub struct LeaveOutcome {
    /// Names of the sandboxes that `leave` ended.
    pub sandboxes: Vec<String>,
    /// Names of a Docker engine's containers that were detached from the cluster's networks. The containers keep running without these
    /// networks.
    pub containers: Vec<String>,
    pub leave_notice: LeaveNotice,
    /// Why no manager has accepted that the node leaves; empty if one has.
    pub reason: String,
}

/// Converts the managers' response. The text says why they did not accept that the node leaves.
pub(crate) fn outcome_of_answer(response: Result<(), WorkerError>) -> (LeaveNotice, String) {
    let Err(error) = response else { return (LeaveNotice::Told, String::new()) };
    let leave_notice = match &error {
        error if is_another_host(error) => LeaveNotice::NotOurs,
        WorkerError::Refused(status) if status.code() == Code::PermissionDenied => LeaveNotice::RemovedBefore,
        _ => LeaveNotice::NotTold,
    };
    (leave_notice, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Status;

    #[test]
    fn answers_of_managers_are_classified() {
        let said = |status: Status| outcome_of_answer(Err(status.into())).0;
        assert_eq!(outcome_of_answer(Ok(())), (LeaveNotice::Told, String::new()));
        assert_eq!(said(Status::already_exists("x")), LeaveNotice::NotOurs);
        assert_eq!(said(Status::permission_denied("x")), LeaveNotice::RemovedBefore);
        assert_eq!(said(Status::internal("x")), LeaveNotice::NotTold);
        let (leave_notice, reason) =
            outcome_of_answer(Err(WorkerError::Unavailable("nobody answers".into())));
        assert_eq!((leave_notice, reason.as_str()), (LeaveNotice::NotTold, "nobody answers"));
    }
}
