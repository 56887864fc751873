//! A request for a vote as it travels between managers.

use openraft::raft::VoteRequest;
use serde::{Deserialize, Serialize};

use crate::types::{LogId, Types, Vote};

/// Managers up to feature level 12 know only `leadership_transfer`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VoteMessage {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader has asked the candidate to take over, so its lease does not hold.
    #[serde(default)]
    leadership_transfer: bool,
    /// The vote of that leader.
    #[serde(default)]
    leadership_transfer_from: Option<Vote>,
}

impl VoteMessage {
    /// A transfer that names no leader applies to the one that the receiver follows with `own_vote`.
    pub fn into_request(self, own_vote: Vote) -> VoteRequest<Types> {
        let leadership_transfer_from =
            self.leadership_transfer_from.or(self.leadership_transfer.then_some(own_vote));
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

impl From<VoteRequest<Types>> for VoteMessage {
    fn from(request: VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            leadership_transfer: request.leadership_transfer_from.is_some(),
            leadership_transfer_from: request.leadership_transfer_from,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::envelope::{decode, encode};

    #[derive(Serialize, Deserialize)]
    struct Released {
        vote: Vote,
        last_log_id: Option<LogId>,
        leadership_transfer: bool,
    }

    #[test]
    fn transfer_overrides_the_lease_between_releases() {
        let leader = Vote::new_committed(4, 1);
        let plain = VoteRequest::<Types>::new(Vote::new(5, 2), None);
        let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..plain.clone() };
        for request in [plain, transfer] {
            let sent = encode(&VoteMessage::from(request.clone())).unwrap();
            let released: Released = decode(&sent).unwrap();
            assert_eq!(released.leadership_transfer, request.leadership_transfer_from.is_some());
            let received: VoteMessage = decode(&encode(&released).unwrap()).unwrap();
            assert_eq!(received.into_request(leader), request);
            let received: VoteMessage = decode(&sent).unwrap();
            assert_eq!(received.into_request(Vote::new_committed(5, 3)), request);
        }
    }
}
