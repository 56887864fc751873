//! Lets openraft tick only while an election may be due, and sends the leader's heartbeats itself.
//!
//! With each tick, openraft checks its timers and publishes its metrics. That is five times in a heartbeat interval,
//! and almost always there is nothing to do.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::time::Instant;

use crate::apply::Raft;
use crate::config::Timing;
use crate::file_check::FileCheck;
use crate::log::LogHandle;
use crate::types::Types;
use crate::wire::LeaderContact;

/// The next action of this task.
#[derive(Debug, PartialEq, Eq)]
enum Duty {
    /// This manager is the leader and has followers or learners.
    SendHeartbeat,
    /// This manager leads, and there are no others.
    Nothing,
    /// The leader was heard recently, so no election can be due before this time.
    WaitUntil(Instant),
    /// An election may be due.
    Tick,
}

/// Runs until Raft stops.
pub fn run(raft: &Raft, timing: Timing, contact: LeaderContact, files: FileCheck, log: LogHandle) {
    let (raft, mut server, mut file_status) = (raft.clone(), raft.server_metrics(), files.watch());
    let heartbeat = Duration::from_millis(timing.heartbeat_ms);
    tokio::spawn(async move {
        loop {
            let duty = next_duty(&server.borrow_watched(), contact.last(), &timing, Instant::now());
            // A manager whose files may be outdated must not start an election, so it gets no ticks.
            let may_start_election = duty == Duty::Tick && files.may_lead(log.last());
            raft.runtime_config().tick(may_start_election);
            if duty == Duty::SendHeartbeat {
                // An error means that Raft has stopped.
                let Ok(()) = raft.trigger().heartbeat().await else { return };
            }
            let wake_at = match duty {
                Duty::SendHeartbeat | Duty::Tick => Some(Instant::now() + heartbeat),
                Duty::WaitUntil(time) => Some(time),
                Duty::Nothing => None,
            };
            tokio::select! {
                changed = server.changed() => if changed.is_err() { return },
                Ok(()) = file_status.changed() => {}
                () = tokio::time::sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
            }
        }
    });
}

fn next_duty(
    server: &RaftServerMetrics<Types>,
    last_contact: Option<Instant>,
    timing: &Timing,
    now: Instant,
) -> Duty {
    if server.state == ServerState::Leader {
        let is_alone = server.membership_config.nodes().all(|(id, _)| *id == server.id);
        return if is_alone { Duty::Nothing } else { Duty::SendHeartbeat };
    }
    // No election begins before `election_min_ms` have passed without a heartbeat. Ticks resume after three quarters of that
    // time, because openraft's first tick comes up to a fifth of a heartbeat interval late.
    let pause = Duration::from_millis(timing.election_min_ms * 3 / 4);
    match last_contact.map(|at| at + pause) {
        Some(resume_at) if resume_at > now => Duty::WaitUntil(resume_at),
        _ => Duty::Tick,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use openraft::Membership;

    use super::*;
    use crate::api::Member;
    use crate::types::{StoredMembership, Vote};

    const TIMING: Timing =
        Timing { heartbeat_ms: 100, election_min_ms: 200, election_max_ms: 400, request_ms: 4_000 };

    /// Manager 1 in a group of `size` managers.
    fn server(state: ServerState, size: u64) -> RaftServerMetrics<Types> {
        let member = |id: u64| Member { node: id.to_string(), addr: ([192, 0, 2, 1], 2377).into() };
        let members: BTreeMap<u64, Member> = (1..=size).map(|id| (id, member(id))).collect();
        let voters: BTreeSet<u64> = members.keys().copied().collect();
        let membership =
            Arc::new(StoredMembership::new(None, Membership::new(vec![voters], members).unwrap()));
        RaftServerMetrics {
            id: 1,
            vote: Vote::new(1, 1),
            state,
            current_leader: None,
            membership_config: membership.clone(),
            committed_membership_config: membership,
        }
    }

    #[test]
    fn follower_ticks_only_after_a_silence() {
        let (heard, ms) = (Instant::now(), Duration::from_millis);
        let duty = |contact, after| {
            next_duty(&server(ServerState::Follower, 3), contact, &TIMING, heard + ms(after))
        };
        assert_eq!(duty(None, 0), Duty::Tick);
        assert_eq!(duty(Some(heard), 0), Duty::WaitUntil(heard + ms(150)));
        assert_eq!(duty(Some(heard), 149), Duty::WaitUntil(heard + ms(150)));
        assert_eq!(duty(Some(heard), 150), Duty::Tick);
    }

    #[test]
    fn leader_sends_heartbeats_only_to_others() {
        let duty = |size| next_duty(&server(ServerState::Leader, size), None, &TIMING, Instant::now());
        assert_eq!([duty(1), duty(2)], [Duty::Nothing, Duty::SendHeartbeat]);
    }
}
