//! The current assignment in memory.

use super::FormerCallers;
use super::zones::Zones;
use crate::concurrency::changes::send_if_changed;
use parking_lot::{Mutex, RwLock};
use std::time::Duration;
use swarm_model::{
    Assignment, EndpointId, Lineage, LineageRelation, NodeAssignment, NodeId, Revision, RevisionGapError,
    Role,
};
use swarm_overlay::IndexedAssignment;
use tokio::sync::watch;

/// The maximum number of messages kept until they are written. If more arrive, the whole assignment is written instead.
const MAX_UNWRITTEN: usize = 1024;

/// The maximum number of endpoints listed in [`Unsubmitted`].
const MAX_LISTED: usize = 100;

/// The assignment and its DNS zones. Both are updated together, so that they always have the same revision.
pub(crate) struct Assignments {
    held: RwLock<IndexedAssignment>,
    /// Locked after `held`.
    unsubmitted: Mutex<Unsubmitted>,
    /// The messages that have been applied since the assignment was written. `None` if the whole assignment must be
    /// written.
    unwritten: Mutex<Option<Vec<Assignment>>>,
    pub(crate) zones: Zones,
    /// Locked after `held`.
    pub(crate) former_callers: FormerCallers,
    /// `None` until an assignment was loaded or received. Until then the kernel is left as it is.
    revision: watch::Sender<Option<Revision>>,
    /// The revision of the assignment on disk.
    pub(super) written: watch::Sender<Option<Revision>>,
    /// True on a manager with autolock.
    pub(super) locked: watch::Sender<bool>,
    /// The value of `locked` that the file on disk matches.
    pub(super) saved_as_locked: watch::Sender<Option<bool>>,
    /// False while the assignment comes from disk only and a manager may still send a newer one.
    confirmed: watch::Sender<bool>,
    /// The epoch that this node should follow, if it was not learned from an assignment.
    expected: watch::Sender<Option<ExpectedEpoch>>,
    /// The role wanted for this node, as sent by a manager since the daemon started. It is not read from the file, which may be older than
    /// the node's certificate.
    role: watch::Sender<Option<Role>>,
    /// The cluster's root CAs in PEM, as sent by a manager since the daemon started; empty until then. The last one issues certificates.
    roots: watch::Sender<String>,
}

/// An epoch to follow. `is_return`: an operator has sent this node back to this former epoch.
#[derive(Clone)]
pub(crate) struct ExpectedEpoch {
    lineage: Lineage,
    is_return: bool,
}

/// The changes of the assignment since the desired state was last submitted.
#[derive(Default)]
pub(crate) struct Unsubmitted {
    /// Endpoints of this host that were added or removed, and that matter only to the sandbox with an interface for them.
    pub(crate) own_endpoints: Vec<EndpointId>,
    /// Anything else has changed, or too many endpoints to list.
    pub(crate) others: bool,
}

impl Unsubmitted {
    fn note(&mut self, own_endpoint: Option<EndpointId>) {
        match own_endpoint {
            Some(endpoint) if self.own_endpoints.len() < MAX_LISTED => self.own_endpoints.push(endpoint),
            Some(_) | None => self.others = true,
        }
    }
}

impl Assignments {
    /// `node`: this host.
    pub(crate) fn new(node: NodeId, loaded: Option<NodeAssignment>) -> Self {
        let revision = loaded.as_ref().map(|assigned| assigned.revision);
        let held = IndexedAssignment::new(node, loaded.unwrap_or_default());
        let zones = Zones::default();
        zones.reset(&held);
        Self {
            held: RwLock::new(held),
            unsubmitted: Mutex::default(),
            unwritten: Mutex::new(None),
            zones,
            former_callers: FormerCallers::default(),
            revision: watch::Sender::new(revision),
            written: watch::Sender::new(revision),
            locked: watch::Sender::new(false),
            saved_as_locked: watch::Sender::new(None),
            confirmed: watch::Sender::new(false),
            expected: watch::Sender::new(None),
            role: watch::Sender::new(None),
            roots: watch::Sender::new(String::new()),
        }
    }

    /// Applies the next message. If a message in between is missing, nothing is changed.
    pub(crate) fn apply(&self, assignment: Assignment) -> Result<(), RevisionGapError> {
        let mut held = self.held.write();
        let incremental = matches!(assignment, Assignment::Incremental { .. }).then(|| assignment.clone());
        let own_endpoint = match &assignment {
            Assignment::Incremental { changes, .. } => held.own_endpoint_in(changes),
            Assignment::Complete(_) => None,
        };
        if let Assignment::Incremental { changes, .. } = &assignment {
            self.former_callers.note(&held, changes);
        }
        let used_tunnels = held.settings.encryption.phase.uses_tunnels();
        held.apply(assignment)?;
        self.unsubmitted.lock().note(own_endpoint);
        self.finish_return(&held.settings.lineage);
        match &incremental {
            // A zone knows whether its network uses IPsec.
            _ if used_tunnels != held.settings.encryption.phase.uses_tunnels() => self.zones.reset(&held),
            Some(Assignment::Incremental { changes, .. }) => self.zones.follow(&held, changes),
            Some(Assignment::Complete(_)) | None => self.zones.reset(&held),
        }
        self.note_unwritten(incremental);
        self.confirmed.send_replace(true);
        self.revision.send_replace(Some(held.revision));
        send_if_changed(&self.role, &held.role);
        send_if_changed(&self.roots, &held.settings.roots);
        Ok(())
    }

    /// Forgets an operator's request to return to a former epoch once this node is in it. Then later epochs count again.
    fn finish_return(&self, current: &Lineage) {
        self.expected.send_if_modified(|pending| {
            pending.take_if(|expected| expected.is_return && expected.lineage.epoch == current.epoch);
            // Receivers are not woken, because the session ends when it sees a change of the expected epoch.
            false
        });
    }

    /// Queues an incremental message for the disk. After a complete one, or too many, the whole assignment is written instead.
    fn note_unwritten(&self, incremental: Option<Assignment>) {
        let mut unwritten = self.unwritten.lock();
        match (unwritten.as_mut(), incremental) {
            (Some(messages), Some(message)) if messages.len() < MAX_UNWRITTEN => messages.push(message),
            _ => *unwritten = None,
        }
    }

    /// From now on, only managers of this epoch, and of epochs that descend from it, are accepted. A former epoch is ignored: see
    /// [`Self::return_to_epoch`].
    pub(crate) fn expect_epoch(&self, lineage: Lineage) {
        self.set_expected(ExpectedEpoch { lineage, is_return: false });
    }

    /// Accepts managers of a former epoch from which the current one descends. A node returns to a former epoch only on
    /// an operator's request, and only if the managers there know the current epoch and have not followed it. Then the
    /// current epoch is an abandoned branch.
    pub(crate) fn return_to_epoch(&self, lineage: Lineage) {
        self.set_expected(ExpectedEpoch { lineage, is_return: true });
    }

    fn set_expected(&self, expected: ExpectedEpoch) {
        if self.lineage().epoch != expected.lineage.epoch {
            self.expected.send_replace(Some(expected));
        }
    }

    pub(crate) fn watch_expected(&self) -> watch::Receiver<Option<ExpectedEpoch>> {
        self.expected.subscribe()
    }

    /// The epoch that this host follows.
    pub(crate) fn lineage(&self) -> Lineage {
        let assigned = self.held.read().settings.lineage.clone();
        let Some(expected) = self.expected.borrow().clone() else { return assigned };
        let would_go_back = assigned.relation_to(&expected.lineage) == LineageRelation::Past;
        // Only an operator can send this node back to a former epoch.
        if would_go_back && !expected.is_return { assigned } else { expected.lineage }
    }

    pub(crate) fn watch_role(&self) -> watch::Receiver<Option<Role>> {
        self.role.subscribe()
    }

    pub(crate) fn watch_roots(&self) -> watch::Receiver<String> {
        self.roots.subscribe()
    }

    /// Reads the assignment. `look` must not block.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&IndexedAssignment) -> T) -> T {
        look(&self.held.read())
    }

    /// Like [`Self::read`], for the submission of a new desired state. `look` also gets what has changed since the last submission.
    pub(crate) fn read_for_submission<T>(
        &self,
        look: impl FnOnce(&IndexedAssignment, Unsubmitted) -> T,
    ) -> T {
        let held = self.held.read();
        let unsubmitted = std::mem::take(&mut *self.unsubmitted.lock());
        look(&held, unsubmitted)
    }

    /// Returns the messages that have been applied since the last call. `None` if the whole assignment must be written.
    pub(super) fn take_unwritten(&self) -> Option<Vec<Assignment>> {
        self.unwritten.lock().replace(Vec::new())
    }

    pub(crate) fn revision(&self) -> Option<Revision> {
        *self.revision.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<Revision>> {
        self.revision.subscribe()
    }

    /// True if the kernel may be changed to match the assignment.
    ///
    /// A start waits a few seconds for a manager first: see `MANAGER_WAIT` in `host/loops.rs`.
    pub(crate) fn may_change_kernel(&self) -> bool {
        *self.confirmed.borrow() && self.revision().is_some()
    }

    /// True if a manager has sent the assignment, or changed it, since the daemon started.
    pub(crate) fn is_from_manager(&self) -> bool {
        // The roots are never read from disk, so only a manager can have sent them.
        !self.roots.borrow().is_empty()
    }

    /// Waits until the kernel may be changed.
    pub(crate) async fn wait_until_kernel_may_change(&self, within: Duration) {
        let (mut confirmed, mut revision) = (self.confirmed.subscribe(), self.watch());
        let both = async {
            drop(confirmed.wait_for(|confirmed| *confirmed).await);
            drop(revision.wait_for(Option::is_some).await);
        };
        // After a timeout, callers learn from `may_change_kernel` whether the kernel may be changed.
        let _ = tokio::time::timeout(within, both).await;
    }

    /// Allows changes of the kernel to match the assignment from disk, because no manager has answered in time.
    pub(crate) fn use_loaded_assignment(&self) {
        self.confirmed.send_replace(true);
    }

    /// Sets whether this is a manager with autolock. Returns true once the file on disk matches that.
    pub(crate) fn set_locked(&self, is_locked: bool) -> bool {
        send_if_changed(&self.locked, &is_locked);
        *self.saved_as_locked.borrow() == Some(is_locked)
    }

    pub(crate) fn is_saved(&self, revision: Revision) -> bool {
        *self.written.borrow() >= Some(revision)
    }

    /// Waits until this revision or a later one is on disk; false after the timeout.
    pub(crate) async fn saved(&self, revision: Revision, within: Duration) -> bool {
        let mut written = self.written.subscribe();
        let on_disk = written.wait_for(|written| written.is_some_and(|written| written >= revision));
        tokio::time::timeout(within, on_disk).await.is_ok_and(|result| result.is_ok())
    }

    /// Waits until this revision or a later one has arrived; false after the timeout.
    pub(crate) async fn reached(&self, revision: Revision, within: Duration) -> bool {
        let mut watch = self.watch();
        let reached = watch.wait_for(|held| held.is_some_and(|held| held >= revision));
        tokio::time::timeout(within, reached).await.is_ok_and(|result| result.is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{Id, WorkerSettings};

    fn whole(lineage: &Lineage) -> Assignment {
        let settings = WorkerSettings { lineage: lineage.clone(), ..WorkerSettings::default() };
        Assignment::Complete(NodeAssignment { settings, ..NodeAssignment::default() })
    }

    #[test]
    fn operator_returns_node_to_former_epoch_once() {
        let (past, branch, later) =
            (Lineage::default(), Lineage::default().after_recovery(7), Lineage::default().after_recovery(8));
        let held = Assignments::new(Id::from_random([1; 16]), None);
        held.apply(whole(&branch)).unwrap();
        held.expect_epoch(past.clone());
        assert_eq!(
            held.lineage(),
            branch,
            "the node returned to a former epoch without an operator's request"
        );
        held.return_to_epoch(past.clone());
        assert_eq!(held.lineage(), past);
        held.apply(whole(&past)).unwrap();
        assert_eq!(held.lineage(), past);
        // From here the cluster's later epochs are followed as usual.
        held.apply(whole(&later)).unwrap();
        assert_eq!(held.lineage(), later);
    }
}
