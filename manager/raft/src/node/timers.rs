//! Sends the leader's heartbeats and starts elections when `duty` says so.
//!
//! openraft's own timers are off, because they cannot change while it runs.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;
use openraft::{Instant as _, ServerState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::duty::{Duty, Signs, election_pause, next_duty};
use super::role_changes::RoleChanges;
use crate::apply::Raft;
use crate::file_check::FileCheck;
use crate::leader_lease;
use crate::log::LogHandle;
use crate::timing::Timing;
use crate::types::{Types, Vote};
use crate::wire::{ConnectionPurpose, HeartbeatPause, PeerConnections, refuses_calls};

pub struct Timers {
    pub raft: Raft,
    pub timing: watch::Receiver<Timing>,
    pub files: FileCheck,
    pub log: LogHandle,
    pub connections: PeerConnections,
    pub heartbeat_pause: HeartbeatPause,
}

/// Everything that has happened since this manager's vote last changed.
struct SinceVote {
    vote: Vote,
    voted_at: Instant,
    /// The number of earlier votes in a row that found no leader.
    failed_elections: u32,
    pause_until: Instant,
    /// When the leader last refused calls.
    refused_at: Option<Instant>,
}

impl SinceVote {
    fn new(vote: Vote, failed_elections: u32, timing: &Timing) -> Self {
        let now = Instant::now();
        let mut since = Self { vote, voted_at: now, failed_elections, pause_until: now, refused_at: None };
        if !vote.committed {
            since.pause(timing);
        }
        since
    }

    fn follow(&mut self, vote: Vote, timing: &Timing) {
        if vote != self.vote {
            let has_failed = !self.vote.committed && !vote.committed;
            let failed_elections = if has_failed { self.failed_elections.saturating_add(1) } else { 0 };
            *self = Self::new(vote, failed_elections, timing);
        }
    }

    fn pause(&mut self, timing: &Timing) {
        let random = RandomState::new().hash_one(());
        self.pause_until = Instant::now() + election_pause(timing, self.failed_elections, random);
    }

    /// `silence` is `None` if there has been no contact under this vote.
    fn signs(&self, silence: Option<Duration>) -> Signs {
        let refused_for = self.refused_at.map(|at| at.elapsed());
        let silence = silence.unwrap_or_else(|| self.voted_at.elapsed());
        Signs {
            silence,
            leader_gone_for: refused_for.filter(|refused_for| *refused_for <= silence),
            pause_left: self.pause_until.saturating_duration_since(Instant::now()),
        }
    }
}

impl Timers {
    /// Runs until Raft stops.
    pub async fn run(self, mut roles: RoleChanges) -> Result<(), Fatal<Types>> {
        let mut file_status = self.files.watch();
        let mut since_vote = SinceVote::new(self.server().vote, 0, &self.timing());
        loop {
            let server = self.server();
            let timing = self.timing();
            since_vote.follow(server.vote, &timing);
            let duty = next_duty(&server, since_vote.signs(self.silence(&server)), &timing);
            // On a leader, openraft's timer starts an election only if the target of a transfer does not take over.
            let leads = server.state == ServerState::Leader;
            if self.raft.runtime_config().is_elect_enabled() != leads {
                self.raft.runtime_config().elect(leads);
            }
            self.heartbeat_pause.set(duty == Duty::PauseHeartbeats);
            self.begin(duty, &mut since_vote).await?;
            let is_leader_gone = tokio::select! {
                changed = roles.changed() => changed.map(|()| false).map_err(|_| Fatal::Stopped)?,
                Ok(()) = file_status.changed() => false,
                is_leader_gone = self.wait(duty, &server) => is_leader_gone,
            };
            if is_leader_gone {
                since_vote.refused_at = Some(Instant::now());
                leader_lease::release(&self.raft, server.vote).await?;
            }
        }
    }

    async fn begin(&self, duty: Duty, since_vote: &mut SinceVote) -> Result<(), Fatal<Types>> {
        match duty {
            Duty::SendHeartbeat => self.raft.trigger().heartbeat().await,
            // A manager whose files may be outdated must not start an election.
            Duty::Campaign if self.files.may_lead(self.log.last()) => {
                since_vote.pause(&self.timing());
                let pre_vote = true;
                self.raft.trigger().elect(pre_vote).await
            }
            Duty::Campaign | Duty::PauseHeartbeats | Duty::Nothing | Duty::Wait(_) | Duty::ProbeLeader(_) => {
                Ok(())
            }
        }
    }

    /// Waits until the next decision is due. Returns whether the leader was found to be gone.
    async fn wait(&self, duty: Duty, server: &RaftServerMetrics<Types>) -> bool {
        match duty {
            Duty::ProbeLeader(limit) => return timeout(limit, self.probe_leader(server)).await == Ok(true),
            Duty::SendHeartbeat | Duty::PauseHeartbeats | Duty::Campaign => sleep(self.heartbeat()).await,
            Duty::Wait(time) => sleep(time).await,
            Duty::Nothing => std::future::pending().await,
        }
        false
    }

    /// Returns whether the leader is gone. Otherwise takes at least a heartbeat interval, which limits the rate of probes.
    async fn probe_leader(&self, server: &RaftServerMetrics<Types>) -> bool {
        let leader = server.current_leader.and_then(|id| Some((id, server.membership_config.get_node(&id)?)));
        if let Some((id, member)) = leader
            && refuses_calls(&self.connections.connection(id, member, ConnectionPurpose::Control)).await
        {
            return true;
        }
        sleep(self.heartbeat()).await;
        false
    }

    fn silence(&self, server: &RaftServerMetrics<Types>) -> Option<Duration> {
        let contact = match server.state {
            ServerState::Leader => self.raft.metrics().borrow_watched().last_quorum_acked,
            _ => server.last_leader_contact,
        };
        contact.map(|at| at.into_inner().elapsed())
    }

    fn server(&self) -> RaftServerMetrics<Types> {
        self.raft.server_metrics().borrow_watched().clone()
    }

    fn timing(&self) -> Timing {
        *self.timing.borrow()
    }

    fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.timing().heartbeat_ms)
    }
}
