//! Lets openraft tick only while an election may be due, and sends the leader's heartbeats itself. `duty` decides when.
//!
//! Without ticks, openraft starts no election, so a follower can wait longer than its election timeout. It still grants votes
//! once the leader's lease has expired. Ticks also cost CPU time: with each one, openraft publishes its metrics.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::time::{Instant, sleep, timeout};

use super::duty::{Duty, Signs, next_duty};
use crate::apply::Raft;
use crate::config::Timing;
use crate::file_check::FileCheck;
use crate::log::LogHandle;
use crate::types::Types;
use crate::wire::{ConnectionPurpose, HeartbeatPause, LeaderContact, PeerConnections, refuses_calls};

pub struct Ticker {
    pub raft: Raft,
    pub timing: Timing,
    pub contact: LeaderContact,
    pub files: FileCheck,
    pub log: LogHandle,
    pub connections: PeerConnections,
    pub heartbeat_pause: HeartbeatPause,
}

impl Ticker {
    /// Runs until Raft stops.
    pub async fn run(self) {
        let (mut server_metrics, mut file_status) = (self.raft.server_metrics(), self.files.watch());
        let mut vote = server_metrics.borrow_watched().vote;
        let mut voted_at = Instant::now();
        // The last heartbeat of a leader that has refused calls since.
        let mut gone_after = None;
        loop {
            let server = server_metrics.borrow_watched().clone();
            if server.vote != vote {
                (vote, voted_at) = (server.vote, Instant::now());
            }
            let heard_at = self.contact.last();
            let signs = Signs {
                majority_silence: self.majority_silence().unwrap_or_else(|| voted_at.elapsed()),
                leader_silence: heard_at.map(|at| at.elapsed()),
                is_leader_gone: heard_at.is_some() && gone_after == heard_at,
            };
            let duty = next_duty(&server, signs, &self.timing);
            // A manager whose files may be outdated must not start an election, so it gets no ticks.
            self.raft.runtime_config().tick(duty == Duty::Tick && self.files.may_lead(self.log.last()));
            self.heartbeat_pause.set(duty == Duty::PauseHeartbeats);
            if duty == Duty::SendHeartbeat {
                // An error means that Raft has stopped.
                let Ok(()) = self.raft.trigger().heartbeat().await else { return };
            }
            tokio::select! {
                changed = server_metrics.changed() => if changed.is_err() { return },
                Ok(()) = file_status.changed() => {}
                is_leader_gone = self.wait(duty, &server) => if is_leader_gone { gone_after = heard_at },
            }
        }
    }

    /// `None` unless this manager leads and a majority has responded to it.
    fn majority_silence(&self) -> Option<Duration> {
        let acknowledged_at = self.raft.metrics().borrow_watched().last_quorum_acked?;
        Some(openraft::Instant::elapsed(&acknowledged_at.into_inner()))
    }

    /// Waits until the next decision is due. Returns whether the leader was found to be gone.
    async fn wait(&self, duty: Duty, server: &RaftServerMetrics<Types>) -> bool {
        match duty {
            Duty::ProbeLeader(limit) => return timeout(limit, self.probe_leader(server)).await == Ok(true),
            Duty::SendHeartbeat | Duty::PauseHeartbeats | Duty::Tick => sleep(self.heartbeat()).await,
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

    fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.timing.heartbeat_ms)
    }
}
