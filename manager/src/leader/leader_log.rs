//! Logs every change of leader, because people look for it when they read the log later.

use crate::peers::{Leader, leader};
use crate::rpc::ManagerContext;
use std::sync::Arc;
use swarm_raft::{Member, Status};
use tokio_util::sync::CancellationToken;

/// Runs until stopped.
pub async fn log_leader_changes(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let mut status = ctx.raft.watch_status();
    let mut seen = LeaderStatus { leader: Leader::Nowhere, term: 0 };
    let work = async {
        loop {
            let now = LeaderStatus::of(&status.borrow_and_update());
            let name = |member: &Member| manager_name(&ctx, member);
            if let Some(message) = describe_change(&seen, &now, name) {
                tracing::info!(term = now.term, "{message}");
            }
            seen = now;
            if status.changed().await.is_err() {
                return;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

fn manager_name(ctx: &ManagerContext, member: &Member) -> String {
    let host = member
        .node
        .parse()
        .ok()
        .and_then(|id| ctx.replica.read(|state| state.node(&id).map(|node| node.hostname.clone())));
    format!("{} ({})", host.as_deref().unwrap_or(&member.node), member.addr)
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct LeaderStatus {
    leader: Leader,
    term: u64,
}

impl LeaderStatus {
    fn of(status: &Status) -> Self {
        Self { leader: leader(status), term: status.term }
    }
}

/// The log message, if any. A new term alone is not logged: a follower learns of it before it learns of the new
/// leader.
fn describe_change(
    before: &LeaderStatus,
    now: &LeaderStatus,
    name: impl Fn(&Member) -> String,
) -> Option<String> {
    let why = match now.term > before.term {
        true => "another manager started an election",
        false => "it can no longer reach a majority",
    };
    match (&before.leader, &now.leader) {
        (before, now) if before == now => None,
        (_, Leader::Here) => Some("this manager is now the leader".to_owned()),
        (Leader::Here, Leader::Nowhere) => Some(format!("this manager is no longer the leader: {why}")),
        (Leader::Here, Leader::There(next)) => {
            Some(format!("this manager is no longer the leader; the leader is {}", name(next)))
        }
        (Leader::There(last), Leader::Nowhere) => {
            Some(format!("lost the leader {}: it stopped responding or stepped down", name(last)))
        }
        (Leader::Nowhere | Leader::There(_), Leader::There(next)) => {
            Some(format!("the leader is {}", name(next)))
        }
        (Leader::Nowhere, Leader::Nowhere) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn there(number: u8) -> Leader {
        Leader::There(Member { node: format!("n{number}"), addr: ([192, 0, 2, number], 2377).into() })
    }

    fn message(before: (Leader, u64), now: (Leader, u64)) -> Option<String> {
        let seen = |(leader, term)| LeaderStatus { leader, term };
        describe_change(&seen(before), &seen(now), |member| member.node.clone())
    }

    #[test]
    fn each_change_of_leader_is_logged_once() {
        use Leader::{Here, Nowhere};
        assert_eq!(message((Nowhere, 3), (Nowhere, 4)), None);
        assert_eq!(message((there(1), 3), (there(1), 3)), None);
        assert_eq!(message((Nowhere, 3), (there(1), 4)).as_deref(), Some("the leader is n1"));
        assert_eq!(message((there(1), 3), (there(2), 4)).as_deref(), Some("the leader is n2"));
        assert!(message((there(1), 3), (Nowhere, 3)).unwrap().starts_with("lost the leader n1"));
        assert_eq!(message((Nowhere, 3), (Here, 4)).as_deref(), Some("this manager is now the leader"));
        let lost = |term| message((Here, 4), (Nowhere, term)).unwrap();
        assert!(lost(4).contains("a majority") && lost(5).contains("election"));
        assert!(
            message((Here, 4), (there(2), 5)).unwrap().contains("no longer the leader; the leader is n2")
        );
    }
}
