//! Keeps a session with one manager at a time, and moves to another manager when it ends.

use super::attempts::Attempts;
use super::failures::Severity;
use super::managers::Managers;
use super::registration::Registration;
use super::stream::Session;
use crate::cluster::assignment::{Assignments, ExpectedEpoch};
use crate::config::NodeAddresses;
use std::sync::Arc;
use swarm_model::SessionBackoff;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Opens one session after another, with a backoff in between, until stopped.
pub(crate) async fn follow(
    managers: Arc<Managers>,
    assignments: Arc<Assignments>,
    registration: Registration,
    stop: CancellationToken,
) {
    let (mut backoff, mut attempts) = (SessionBackoff::default(), Attempts::default());
    let mut behind = None;
    let mut assigned_at_level = 0;
    let mut interruptions = Interruptions::new(&managers, &registration, assignments.watch_expected());
    loop {
        if let Some(message) = registration.departure.copy_message() {
            registration.announced.is_over.cancel();
            return managers.set_no_session(message);
        }
        interruptions.own.mark_unchanged();
        let addr = attempts.next(&managers.candidates());
        let is_other_manager = *interruptions.own.borrow() != addr;
        let mut session = Session {
            managers: &managers,
            assignments: &assignments,
            registration: &registration,
            behind: &mut behind,
            backoff: &mut backoff,
            manager_level: 0,
            assigned_at_level: &mut assigned_at_level,
            reports_endpoints: false,
        };
        let why = tokio::select! {
            ended = session.hold(addr.as_deref()) => ended,
            interruption = interruptions.next(is_other_manager) => {
                interruption.reorder(&managers, &mut attempts);
                managers.set_no_session(interruption.why().into());
                continue;
            }
            () = stop.cancelled() => return managers.set_no_session("the worker is stopping".into()),
        };
        if registration.announced.asked.is_cancelled() {
            registration.announced.is_over.cancel();
            return managers.set_no_session("the worker is stopping".into());
        }
        tracing::info!("no session: {}", why.reason);
        match why.severity {
            Severity::Removed => registration.departure.note_removed(),
            Severity::Copy => registration.departure.note_twin(&why.reason),
            Severity::Unreachable | Severity::NotNow | Severity::Refused => {}
        }
        match &addr {
            Some(addr) => managers.note_failure(addr, why),
            None => managers.set_no_session(why.reason),
        }
        let tried = addr.as_deref().unwrap_or_default();
        // A session resets the backoff when it has brought an assignment.
        if backoff.is_reset() {
            attempts.mark_worked(tried);
        } else {
            attempts.mark_tried(tried);
        }
        let nodes = assignments.read(|assigned| assigned.members.len());
        let wait = backoff.next_wait(nodes, u32::from_ne_bytes(swarm_identity::random::bytes()));
        let watch_own_manager = true;
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            interruption = interruptions.next(watch_own_manager) => interruption.reorder(&managers, &mut attempts),
            () = stop.cancelled() => return,
        }
    }
}

/// Why a session, or the pause before one, is ended early.
#[derive(Clone, Copy)]
enum Interruption {
    OwnManager,
    AddressChanged,
    ManagersNamed,
    EpochChanged,
}

impl Interruption {
    /// Sets the managers to try first.
    fn reorder(self, managers: &Managers, attempts: &mut Attempts) {
        match self {
            // This node's own manager is the first candidate anyway.
            Self::OwnManager => attempts.restart_with(Vec::new()),
            // The manager of the last session is tried again. It either learns this node's new address, or is refused because it belongs to
            // a former epoch.
            Self::AddressChanged | Self::EpochChanged => {}
            Self::ManagersNamed => attempts.restart_with(managers.named()),
        }
    }

    fn why(self) -> &'static str {
        match self {
            Self::OwnManager => "moving to this node's own manager",
            Self::AddressChanged => "this node's address has changed",
            Self::ManagersNamed => "an operator specified other managers",
            Self::EpochChanged => "the cluster's epoch has changed",
        }
    }
}

struct Interruptions {
    own: watch::Receiver<Option<String>>,
    addresses: watch::Receiver<NodeAddresses>,
    named: watch::Receiver<Vec<String>>,
    epoch: watch::Receiver<Option<ExpectedEpoch>>,
}

impl Interruptions {
    fn new(
        managers: &Managers,
        registration: &Registration,
        epoch: watch::Receiver<Option<ExpectedEpoch>>,
    ) -> Self {
        let (own, named) = (managers.watch_own_manager(), managers.watch_named());
        Self { own, addresses: registration.addresses.clone(), named, epoch }
    }

    /// `watch_own_manager`: also return when this node's own manager changes. Set it to false while the session is with that manager.
    async fn next(&mut self, watch_own_manager: bool) -> Interruption {
        tokio::select! {
            Ok(()) = self.own.changed(), if watch_own_manager => Interruption::OwnManager,
            Ok(()) = self.addresses.changed() => Interruption::AddressChanged,
            Ok(()) = self.named.changed() => Interruption::ManagersNamed,
            Ok(()) = self.epoch.changed() => Interruption::EpochChanged,
            else => std::future::pending().await,
        }
    }
}
