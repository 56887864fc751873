//! Checks whether this node has a session with a manager, and whether the daemon has set a problem of this node
//! ([`set_trouble`](crate::WorkerHandle::set_trouble)).

use crate::context::WorkerContext;
use crate::context::health_board::{Due, ms};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::{Area, NoSession, check_membership};
use tokio::time::{Instant, timeout};

const INTERVAL: Duration = Duration::from_secs(5);
/// How long an examination waits for a session. A manager that restarts is back within this time.
const SESSION_WAIT: Duration = Duration::from_secs(3);

/// Runs until the worker stops.
pub(crate) async fn watch(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::Membership);
    let managers = &host.cluster.managers;
    let mut sessions = managers.watch_current();
    let mut lost_since: Option<Instant> = None;
    // True once an examination has waited in vain for a session.
    let mut is_confirmed = false;
    loop {
        let due = tokio::select! {
            () = host.tasks.stop.cancelled() => return,
            Ok(()) = sessions.changed() => Due::Interval,
            due = check.due(INTERVAL) => due,
        };
        if due == Due::Examination && timeout(SESSION_WAIT, sessions.wait_for(Option::is_some)).await.is_err()
        {
            is_confirmed = true;
        }
        let has_session = sessions.borrow_and_update().is_some();
        if has_session {
            lost_since = None;
            is_confirmed = false;
        } else if lost_since.is_none() {
            lost_since = Some(Instant::now());
        }
        let reason = managers.no_session_reason();
        let no_session = lost_since.map(|since| NoSession {
            lasts_ms: ms(since.elapsed()),
            is_confirmed,
            reason: &reason,
            is_refused: managers.is_refused(),
        });
        let problem = host.cluster.report.trouble.borrow().clone();
        check.report(check_membership(&host.health.node, no_session.as_ref(), &problem));
    }
}
