//! Proposes commands to Raft: finds the leader, forwards to it, and retries while a new one is elected.

use super::slow_election;
use crate::access::{Authorized, FORWARDED};
use crate::peers::{
    Leader, Links, NoLeaderReason, explain_missing_leader, leader_now, managers_below_level, survey, too_far,
    voter_nodes, wait_for_leader, while_it_leads,
};
use crate::replica::StateReplica;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_codec::{CodecError, Encoded};
use swarm_model::RequestId;
use swarm_os::now_ms;
use swarm_proto::ErrorReason;
use swarm_proto::v1;
use swarm_raft::{Member, ProposeError, RaftNode};
use swarm_state::{Command, Entry, Refusal, Reply};
use tokio::time::Instant;
use tonic::{Code, Request, Status};

/// How long a change waits for a leader. After that the other managers are asked which managers are missing. Waiting
/// and asking together take less than five seconds, even for a worker that tried another manager first.
const PROPOSE_DEADLINE: Duration = Duration::from_millis(3_500);

/// How often the leader checks a deployer's command while its stack keeps changing.
const MAX_CHECKS: usize = 10;

/// A command that the leader has committed and applied.
#[derive(Debug, Clone)]
pub struct Done {
    pub index: u64,
    pub reply: Reply,
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeFailed {
    /// The replicated state rejected the command (nothing was changed).
    #[error("{0}")]
    Refused(Refusal),
    /// Nothing was changed. Names the managers that are missing, if any.
    #[error("the cluster has no leader{}", no_leader_advice(.0.as_deref()))]
    NoLeader(Option<String>),
    /// Nothing was changed. The other managers cannot reach this one at its advertised address.
    #[error(
        "this manager has no leader, because the other managers cannot reach the address it advertises; if this host's address has \
         changed, run `swarmctl rejoin --advertise-addr NEW_ADDRESS OTHER_MANAGER` here"
    )]
    WrongAddress,
    /// Nothing was changed.
    #[error("this manager has no path to the leader {0}, which the others follow; use another manager")]
    CutOff(String),
    /// Nothing was changed.
    #[error("the cluster has no leader, because the round trip to {0} is too long; run `swarmctl doctor`")]
    TooFar(String),
    /// Nothing was changed. Names the managers to ask instead.
    #[error("this manager is being demoted, and the others continue without it; use one of them: {0}")]
    Demoted(String),
    #[error(
        "the managers did not confirm the change in time, and it is unknown whether it was made; check (`swarmctl network \
         ls`, `node ls`, `sandbox ps`) before you repeat it{}",
        after_semicolon(.0.as_deref())
    )]
    Unknown(Option<String>),
    /// The command is too large, or the leader's disk is full. Nothing was changed.
    #[error("{0}")]
    TooLarge(String),
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
    #[error("this manager has just stopped, possibly after a demotion; use another manager ({0})")]
    Stopped(String),
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The leader did not authorize the caller (nothing was changed).
    #[error("{}", .0.message())]
    Denied(Status),
}

impl From<NoLeaderReason> for ProposeFailed {
    fn from(why: NoLeaderReason) -> Self {
        match why {
            NoLeaderReason::NoAnswer(missing) => Self::NoLeader(Some(missing)),
            NoLeaderReason::NotElected => Self::NoLeader(None),
            NoLeaderReason::Demoted(others) => Self::Demoted(others),
            NoLeaderReason::WrongAddress => Self::WrongAddress,
            NoLeaderReason::CutOff(leader) => Self::CutOff(leader),
            NoLeaderReason::TooFar(managers) => Self::TooFar(managers),
        }
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    raft: RaftNode,
    links: Links,
    replica: Arc<StateReplica>,
}

enum Attempt {
    Done(Done),
    /// The command was not carried out. Try again, perhaps at another manager.
    NotNow,
    /// The command may have been carried out. It is safe to repeat it with the same request ID.
    Unconfirmed,
    Failed(ProposeFailed),
}

impl Proposer {
    pub fn new(raft: RaftNode, links: Links, replica: Arc<StateReplica>) -> Self {
        Self { raft, links, replica }
    }

    /// Commits a command. If another manager is the leader, the command is forwarded to it. A rejection by the
    /// replicated state is an error.
    pub fn propose(
        &self,
        permit: Authorized<Command>,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Done, ProposeFailed>> {
        Box::pin(async move {
            // The leader checks this too, but an older leader could not even decode a newer command.
            if let Err(too_low) = self.check_level(permit.request()) {
                return Err(self.with_reported_levels(too_low).await.into());
            }
            let checked = self.replica.read(|state| state.check_text(permit.request()));
            checked.map_err(ProposeFailed::Refused)?;
            let mut deadline = Instant::now() + self.links.deadline(PROPOSE_DEADLINE, 4);
            let mut is_extended = false;
            let mut unconfirmed = false;
            loop {
                match self.attempt(&permit, request, deadline).await {
                    Attempt::Done(Done { reply: Reply::Refused(refusal), .. }) => {
                        return Err(ProposeFailed::Refused(refusal));
                    }
                    Attempt::Done(done) => return Ok(done),
                    Attempt::Failed(failed) => return Err(failed),
                    Attempt::NotNow => {}
                    Attempt::Unconfirmed => unconfirmed = true,
                }
                if wait_for_leader(&self.raft, deadline).await {
                    continue;
                }
                if !is_extended && let Some(extra) = slow_election::extra_wait(&self.raft, &self.links).await
                {
                    (deadline, is_extended) = (Instant::now() + extra, true);
                    continue;
                }
                let why = self.why_no_leader().await;
                return Err(if unconfirmed { unknown_result(why) } else { why.into() });
            }
        })
    }

    /// The error for a missing leader, with the reason.
    pub async fn no_leader(&self) -> ProposeFailed {
        self.why_no_leader().await.into()
    }

    async fn why_no_leader(&self) -> NoLeaderReason {
        let status = self.raft.status();
        match status.voters.get(&status.id).and_then(|me| me.node.parse().ok()) {
            Some(me) => {
                let voters: Vec<Member> = status.voters.values().cloned().collect();
                let too_far = voter_nodes(&status, &too_far(&self.raft));
                explain_missing_leader(&self.links, &self.replica, me, &voters, &too_far).await
            }
            None => NoLeaderReason::NoAnswer("this manager is not a voter yet".to_owned()),
        }
    }

    async fn attempt(&self, permit: &Authorized<Command>, request: RequestId, deadline: Instant) -> Attempt {
        match leader_now(&self.raft) {
            Leader::Here => self.propose_here(permit, request).await,
            Leader::There(member) => self.propose_at_leader(&member, permit, request, deadline).await,
            Leader::Nowhere => match self.raft.status().stopped {
                Some(reason) => Attempt::Failed(ProposeFailed::Stopped(reason)),
                None => Attempt::NotNow,
            },
        }
    }

    async fn propose_here(&self, permit: &Authorized<Command>, request: RequestId) -> Attempt {
        match self.propose_as_leader(permit, request).await {
            Ok(done) => Attempt::Done(done),
            Err(LeaderProposeFailed::Raft(ProposeError::NotLeader(_))) => Attempt::NotNow,
            Err(LeaderProposeFailed::Raft(ProposeError::Unknown)) => Attempt::Unconfirmed,
            Err(LeaderProposeFailed::Raft(e @ (ProposeError::TooLarge { .. } | ProposeError::DiskFull))) => {
                Attempt::Failed(ProposeFailed::TooLarge(e.to_string()))
            }
            Err(LeaderProposeFailed::Raft(ProposeError::Stopped(reason))) => {
                Attempt::Failed(ProposeFailed::Stopped(reason))
            }
            Err(LeaderProposeFailed::Codec(e)) => Attempt::Failed(e.into()),
            Err(LeaderProposeFailed::LevelTooLow(e)) => Attempt::Failed(e.into()),
        }
    }

    /// Proposes a command as the leader, with the current time. The reply may be a rejection.
    pub async fn propose_as_leader(
        &self,
        permit: &Authorized<Command>,
        request: RequestId,
    ) -> Result<Done, LeaderProposeFailed> {
        self.check_level(permit.request())?;
        let mut done = self.check_and_commit(permit, request).await?;
        for _ in 1..MAX_CHECKS {
            if done.reply != Reply::Refused(Refusal::CheckOutdated) {
                break;
            }
            done = self.check_and_commit(permit, request).await?;
        }
        if let Reply::Refused(refusal) = done.reply {
            done.reply = Reply::Refused(self.replica.read(|state| permit.scope().redact(state, refusal)));
        }
        Ok(done)
    }

    async fn check_and_commit(
        &self,
        permit: &Authorized<Command>,
        request: RequestId,
    ) -> Result<Done, LeaderProposeFailed> {
        let command = permit.request().clone();
        let checked = self.replica.read(|state| {
            // The text is checked here again, because managers of earlier releases forward commands without checking it.
            let admitted = state.check_text(&command).and_then(|()| permit.scope().admit(state, command));
            admitted.map_err(|refusal| {
                // A repeated request can fail the check because of its own effect.
                let earlier = state.answered(&request, permit.request().verb());
                Box::new(Done { index: state.revision(), reply: earlier.unwrap_or(Reply::Refused(refusal)) })
            })
        });
        let entry = match checked {
            Ok(command) => Entry { request: Some(request), now_ms: now_ms(), command },
            Err(done) => return Ok(*done),
        };
        let encoded = entry.encode()?;
        let committed = if entry.command.is_essential() {
            self.raft.propose_essential(encoded).await?
        } else {
            self.raft.propose(encoded).await?
        };
        // The state machine returns no other type.
        let reply = committed.reply.downcast::<Reply>().map_err(|_| ProposeError::Unknown)?;
        Ok(Done { index: committed.index, reply: *reply })
    }

    /// Rejects a command that some manager cannot read yet, because that manager would have to stop when it finds the
    /// command in the log.
    fn check_level(&self, command: &Command) -> Result<(), LevelTooLow> {
        let needed = command.level();
        self.replica.read(|state| match state.cluster().map(|cluster| cluster.feature_level) {
            Some(level) if needed > level => {
                // No manager has been asked for its level here, so only the records count.
                let reported = BTreeMap::new();
                Err(LevelTooLow { needed, level, old: managers_below_level(state, &reported, needed) })
            }
            _ => Ok(()),
        })
    }

    /// Adds the names of the managers that are too old, by the levels that they report themselves. While the leader
    /// has an older release, the records do not show upgrades.
    async fn with_reported_levels(&self, too_low: LevelTooLow) -> LevelTooLow {
        let reported = survey::feature_levels(&self.links, &self.replica).await;
        let old = self.replica.read(|state| managers_below_level(state, &reported, too_low.needed));
        LevelTooLow { old, ..too_low }
    }

    async fn propose_at_leader(
        &self,
        member: &Member,
        permit: &Authorized<Command>,
        request: RequestId,
        deadline: Instant,
    ) -> Attempt {
        let message = match forwarded(permit, request) {
            Ok(message) => message,
            Err(failed) => return Attempt::Failed(failed),
        };
        // The command travels to the leader, and from there to a majority.
        let deadline = deadline + self.raft.timing().transfer_time(2 * message.get_ref().command.len());
        let call = async {
            let mut client = self.links.membership(member).await.map_err(|_| Attempt::NotNow)?;
            client.propose(message).await.map_err(|status| self.classify_leader_error(member, status))
        };
        match while_it_leads(&self.raft, member, deadline, call).await {
            // The leader changed or the deadline passed while the call was under way.
            None => Attempt::Unconfirmed,
            Some(Err(attempt)) => attempt,
            Some(Ok(response)) => {
                let response = response.into_inner();
                match Reply::decode(&response.reply) {
                    Ok(reply) => Attempt::Done(Done { index: response.index, reply }),
                    Err(e) => Attempt::Failed(e.into()),
                }
            }
        }
    }

    /// Translates an error from the leader into the next step for the forwarded change.
    fn classify_leader_error(&self, member: &Member, status: Status) -> Attempt {
        match status.code() {
            // The other manager is not the leader: nothing was written.
            Code::Aborted => Attempt::NotNow,
            // The leader's record says that this manager is a worker already. The change itself was not
            // checked.
            Code::PermissionDenied if ErrorReason::of(&status) == Some(ErrorReason::NotAManager) => {
                Attempt::Failed(ProposeFailed::Denied(Status::unavailable(
                    "this manager has just been demoted to a worker; try again shortly",
                )))
            }
            Code::PermissionDenied
            | Code::Unauthenticated
            | Code::InvalidArgument
            | Code::FailedPrecondition => Attempt::Failed(ProposeFailed::Denied(status)),
            Code::ResourceExhausted | Code::OutOfRange => {
                Attempt::Failed(ProposeFailed::TooLarge(status.message().to_owned()))
            }
            // The connection may have failed after the leader received the command.
            _ => {
                self.links.failed(member);
                Attempt::Unconfirmed
            }
        }
    }
}

/// Some manager could not read the command (nothing was changed).
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "this change requires every manager at feature level {needed}, but the cluster is at level {level}; {}",
    upgrade_advice(.old)
)]
pub struct LevelTooLow {
    needed: u32,
    level: u32,
    /// Names of the managers that are too old.
    old: String,
}

#[derive(Debug, thiserror::Error)]
pub enum LeaderProposeFailed {
    #[error(transparent)]
    Raft(#[from] ProposeError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
}

/// The error for a command that may have been carried out before the leader was lost.
fn unknown_result(why: NoLeaderReason) -> ProposeFailed {
    match why {
        NoLeaderReason::NoAnswer(missing) => ProposeFailed::Unknown(Some(missing)),
        NoLeaderReason::CutOff(_) | NoLeaderReason::TooFar(_) => {
            ProposeFailed::Unknown(Some(ProposeFailed::from(why).to_string()))
        }
        NoLeaderReason::NotElected | NoLeaderReason::Demoted(_) | NoLeaderReason::WrongAddress => {
            ProposeFailed::Unknown(None)
        }
    }
}

fn forwarded(
    permit: &Authorized<Command>,
    request: RequestId,
) -> Result<Request<v1::ProposeRequest>, ProposeFailed> {
    let mut message = Request::new(v1::ProposeRequest {
        method: permit.method().name().to_owned(),
        request_id: request.to_string(),
        command: permit.request().encode()?,
    });
    let caller = permit.caller().to_metadata().map_err(ProposeFailed::Denied)?;
    message.metadata_mut().insert(FORWARDED, caller);
    Ok(message)
}

fn upgrade_advice(old: &str) -> String {
    match old {
        "" => "every manager has now been upgraded, so try again shortly".to_owned(),
        old => format!("upgrade swarmd first on {old}"),
    }
}

fn after_semicolon(missing: Option<&str>) -> String {
    missing.map(|missing| format!("; {missing}")).unwrap_or_default()
}

/// The end of the message for a missing leader: the reason, and what to do.
fn no_leader_advice(missing: Option<&str>) -> String {
    match missing {
        None => "; the managers are reachable but have not elected one yet, so try again shortly".to_owned(),
        Some(missing) => format!(
            ", because more than half of the managers must be connected ({missing}); restart the missing managers. If addresses \
             have changed, run `swarmctl rejoin` on those hosts. If managers are permanently lost, run \
             `swarmctl init --force-new-cluster` on one that remains, which then continues alone"
        ),
    }
}
