//! Decides what this manager does when other managers are in another epoch of the cluster: follow, stay, or warn.
//!
//! After a forced recovery or a restore the cluster has a later epoch. A manager that learns of a later epoch stops its
//! Raft and becomes a worker; its Raft directory is kept as `raft.old`. Workers reject sessions with managers of an
//! earlier epoch.
//!
//! Whether a manager follows depends on its quorum:
//!
//! - Without a quorum, and at the first check after a start, it follows the later epoch.
//! - If it has had a quorum for a second, a minority forced that recovery. It stays in its epoch and warns the operator.
//!   This decision is kept on disk until an operator runs `rejoin`. Managers that were away learn of it when they return.
//! - During a gap in the quorum that may be an election, it decides nothing.
//!
//! So a majority of former managers also stays if it returns while no manager of the recovered cluster can be reached: it
//! has a quorum before it learns of the later epoch.
//!
//! Two histories of a cluster that continued separately are called branches. They never merge by themselves. Managers
//! reject greetings from another branch, and a node does not renew its certificate with a manager of another branch. A
//! worker stays with its branch, and names it when it registers. An operator moves a worker with `rejoin`. A manager
//! has to leave and join again, because it holds state that the other branch does not have.

use super::epoch_file::{FollowSource, SavedEpochs};
use super::quorum_history::QuorumHistory;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use swarm_model::{BRANCH_ADVICE, Epoch, Lineage, LineageRelation, NodeId};

/// A quorum that has lasted this long does not need the managers of the later epoch. A younger quorum may consist of
/// managers that have just found each other again.
const QUORUM_STABLE_AFTER: Duration = Duration::from_secs(1);
/// A warning is shown for this time after the last report.
const WARN_FOR: Duration = Duration::from_secs(60);
/// A forced recovery takes at most this time, from the first survey of the other managers until it is done or
/// abandoned.
const FORCED_RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of reports that are kept. An operator who has forced more recoveries than this has been warned enough.
const MAX_REPORTS: usize = 16;

pub struct OtherEpochs {
    dir: PathBuf,
    inner: Mutex<Inner>,
    /// When a forced recovery began on this manager.
    continuing_alone: Mutex<Option<Instant>>,
}

struct Inner {
    saved: SavedEpochs,
    reports: Vec<EpochReport>,
    /// The latest confirmed epoch that continues this manager's own epoch.
    later: Option<LaterEpoch>,
    quorum: QuorumHistory,
    /// Whether the other managers have been asked since this manager started.
    has_surveyed: bool,
}

/// A later epoch that a manager on record confirmed itself.
#[derive(Clone)]
struct LaterEpoch {
    lineage: Lineage,
    /// The manager that confirmed it, and its name in messages.
    node: NodeId,
    manager: String,
}

/// The current response of a manager that reported an epoch before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EpochAnswer {
    /// It is not, or no longer, a manager on record. Its earlier report does not count.
    NotAManager,
    NoAnswer,
    Epoch(Lineage),
}

struct EpochReport {
    lineage: Lineage,
    manager: String,
    reported_at: Instant,
}

/// Whether this manager follows a later epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EpochChoice {
    Follow,
    /// The managers here have a quorum and continue.
    Decline,
}

/// `has_surveyed`: since its start, this manager has already asked the other managers for their epochs. Managers that
/// restart together have a quorum within a second, but must first learn whether the cluster continued without them.
fn choose_epoch(has_surveyed: bool, quorum_for: Option<Duration>) -> EpochChoice {
    match quorum_for {
        Some(quorum_for) if has_surveyed && quorum_for >= QUORUM_STABLE_AFTER => EpochChoice::Decline,
        _ => EpochChoice::Follow,
    }
}

impl OtherEpochs {
    /// Loads what is stored in this Raft directory.
    pub fn load(dir: PathBuf) -> Self {
        let saved = SavedEpochs::load(&dir);
        let inner = Inner {
            saved,
            reports: Vec::new(),
            later: None,
            quorum: QuorumHistory::default(),
            has_surveyed: false,
        };
        Self { dir, inner: Mutex::new(inner), continuing_alone: Mutex::default() }
    }

    /// Notes that `manager` is said to be in epoch `reported`; this manager is in `own`. This only leads to a
    /// warning.
    pub fn note_unconfirmed(&self, own: &Lineage, reported: Lineage, manager: &str) {
        if matches!(own.relation_to(&reported), LineageRelation::Later | LineageRelation::OtherBranch) {
            self.inner.lock().add_report(own, reported, manager);
        }
    }

    /// Notes an epoch that manager `node` confirmed itself. It may be followed.
    pub fn note_confirmed(&self, own: &Lineage, reported: Lineage, node: NodeId, manager: &str) {
        let mut inner = self.inner.lock();
        // Earlier releases stored the epoch to follow without its source.
        if inner.saved.follow_source.is_none() && inner.saved.follows.as_ref() == Some(&reported) {
            inner.saved.follow_source = Some(FollowSource::Manager(node));
            inner.store(&self.dir);
        }
        if own.relation_to(&reported) == LineageRelation::Later {
            // Keep only the latest of the later epochs. If it is the same one, its reporter is updated.
            let latest = inner.later.as_ref().map_or(own, |later| &later.lineage);
            if matches!(latest.relation_to(&reported), LineageRelation::Later | LineageRelation::Same) {
                inner.later =
                    Some(LaterEpoch { lineage: reported.clone(), node, manager: manager.to_owned() });
            }
        }
        drop(inner);
        self.note_unconfirmed(own, reported, manager);
    }

    /// Notes that `manager` has a quorum in an epoch before this manager's own, and chose not to follow this
    /// manager's epoch.
    pub fn note_past(&self, own: &Lineage, reported: Lineage, declined_epochs: &[Epoch], manager: &str) {
        if own.relation_to(&reported) == LineageRelation::Past && declined_epochs.contains(&own.epoch) {
            self.inner.lock().add_report(own, reported, manager);
        }
    }

    /// Adds later epochs that managers of the same epoch decided not to follow.
    pub fn add_declined_epochs(&self, epochs: impl IntoIterator<Item = Epoch>) {
        let mut inner = self.inner.lock();
        let before = inner.saved.declined_epochs.len();
        for epoch in epochs {
            inner.saved.decline(epoch);
        }
        if inner.saved.declined_epochs.len() > before {
            inner.store(&self.dir);
        }
    }

    /// Notes whether a check has found a quorum. A gap that is shorter than `longest_election` does not end it.
    pub fn note_quorum_check(&self, has_quorum: bool, longest_election: Duration) {
        let mut inner = self.inner.lock();
        inner.quorum = inner.quorum.after_check(has_quorum, longest_election, Instant::now());
    }

    /// True if the last check found no quorum, but the managers may only be electing a leader.
    pub fn is_quorum_in_doubt(&self) -> bool {
        self.inner.lock().quorum.is_in_doubt()
    }

    /// Called after all other managers were asked. Returns the later epoch to follow, if any.
    pub fn choose_epoch_to_follow(
        &self,
        own: &Lineage,
        current_answer: &dyn Fn(NodeId) -> EpochAnswer,
    ) -> Option<Lineage> {
        let mut inner = self.inner.lock();
        let has_surveyed_before = inner.has_surveyed;
        inner.has_surveyed = true;
        let quorum_for = inner.quorum.held_for(Instant::now());
        let has_stable_quorum = quorum_for.is_some_and(|held| held >= QUORUM_STABLE_AFTER);
        // An earlier decision to follow is undone if its source no longer backs it and the managers here work.
        if has_stable_quorum && inner.saved.is_withdrawn(current_answer) {
            inner.stop_following(&self.dir);
        }
        if let Some(follows) = &inner.saved.follows {
            return Some(follows.clone());
        }
        let LaterEpoch { lineage: later, node, manager } = inner.undecided_epoch(own, current_answer)?;
        // The managers may only be electing a leader, so the decision waits.
        if has_surveyed_before && inner.quorum.is_in_doubt() {
            return None;
        }
        match choose_epoch(has_surveyed_before, quorum_for) {
            EpochChoice::Follow => {
                inner.saved.follow(later.clone(), FollowSource::Manager(node));
                inner.store(&self.dir);
                Some(later)
            }
            EpochChoice::Decline => {
                tracing::warn!("{}", later_epoch_warning(own, &later, &manager));
                inner.saved.decline(later.epoch);
                inner.store(&self.dir);
                None
            }
        }
    }

    /// Follows this epoch by order of the operator, even if there is a quorum here.
    pub fn follow(&self, later: Lineage) {
        let mut inner = self.inner.lock();
        inner.saved.follow(later, FollowSource::Operator);
        inner.store(&self.dir);
    }

    pub fn follows(&self) -> Option<Lineage> {
        self.inner.lock().saved.follows.clone()
    }

    pub fn declined_epochs(&self) -> Vec<Epoch> {
        self.inner.lock().saved.declined_epochs.clone()
    }

    pub fn note_continuing_alone(&self) {
        *self.continuing_alone.lock() = Some(Instant::now());
    }

    pub fn is_continuing_alone(&self) -> bool {
        // A recovery ends soon: either this process is replaced, or the recovery was abandoned.
        self.continuing_alone.lock().is_some_and(|since| since.elapsed() < FORCED_RECOVERY_TIMEOUT)
    }

    pub fn has_quorum(&self) -> bool {
        matches!(self.inner.lock().quorum, QuorumHistory::Held { .. })
    }

    /// True if the quorum has been missing for so long that callers should not wait for a leader.
    pub fn lacks_quorum(&self) -> bool {
        self.lacked_quorum_at(Instant::now())
    }

    /// Like `lacks_quorum`, for a quorum that was already missing at this time and still is.
    pub fn lacked_quorum_at(&self, time: Instant) -> bool {
        self.inner.lock().quorum.is_missing(time)
    }

    /// Warnings for the operator.
    pub fn warnings(&self, own: &Lineage) -> Vec<String> {
        let inner = self.inner.lock();
        let mut warnings = Vec::new();
        let mut past = Vec::new();
        for report in inner.reports.iter().filter(|report| report.reported_at.elapsed() < WARN_FOR) {
            let EpochReport { lineage, manager, .. } = report;
            match own.relation_to(lineage) {
                LineageRelation::Later if inner.saved.declined_epochs.contains(&lineage.epoch) => {
                    warnings.push(later_epoch_warning(own, lineage, manager));
                }
                LineageRelation::OtherBranch => warnings.push(other_branch_warning(own, lineage, manager)),
                LineageRelation::Past => past.push(report),
                LineageRelation::Same | LineageRelation::Later => {}
            }
        }
        warnings.extend(abandoned_managers_warning(own, &past));
        warnings
    }
}

impl Inner {
    fn add_report(&mut self, own: &Lineage, lineage: Lineage, manager: &str) {
        let reported_at = Instant::now();
        if let Some(report) =
            self.reports.iter_mut().find(|report| report.manager == manager && report.lineage == lineage)
        {
            report.reported_at = reported_at;
            return;
        }
        if own.relation_to(&lineage) == LineageRelation::OtherBranch {
            tracing::warn!("{}", other_branch_warning(own, &lineage, manager));
        }
        // Only the latest report of each manager counts.
        self.reports.retain(|report| report.manager != manager && report.reported_at.elapsed() < WARN_FOR);
        if self.reports.len() < MAX_REPORTS {
            self.reports.push(EpochReport { lineage, manager: manager.to_owned(), reported_at });
        }
    }

    /// The later epoch that is neither followed nor declined yet. Drops it if its reporter is no longer a manager.
    fn undecided_epoch(
        &mut self,
        own: &Lineage,
        current_answer: &dyn Fn(NodeId) -> EpochAnswer,
    ) -> Option<LaterEpoch> {
        let later = self.later.clone()?;
        if current_answer(later.node) == EpochAnswer::NotAManager {
            self.later = None;
            return None;
        }
        let is_later = own.relation_to(&later.lineage) == LineageRelation::Later;
        let is_declined = self.saved.declined_epochs.contains(&later.lineage.epoch);
        (is_later && !is_declined).then_some(later)
    }

    fn stop_following(&mut self, dir: &std::path::Path) {
        let epoch = self.saved.follows.take().map(|follows| follows.to_string()).unwrap_or_default();
        self.saved.follow_source = None;
        self.later = None;
        self.store(dir);
        tracing::warn!(
            epoch,
            "the managers here have a quorum and stay at their epoch; no manager currently reports that it continued without them"
        );
    }

    fn store(&self, dir: &std::path::Path) {
        if let Err(error) = self.saved.store(dir) {
            tracing::warn!(%error, "could not write the epoch file");
        }
    }
}

/// The warning on a manager that was recovered by force while the others still had a quorum.
fn abandoned_managers_warning(own: &Lineage, past: &[&EpochReport]) -> Option<String> {
    let there = past.first()?.lineage.epoch;
    let names: Vec<&str> = past.iter().map(|report| report.manager.as_str()).collect();
    let manager = match names.as_slice() {
        [name] => format!("the manager {name}"),
        more => format!("the managers {}", more.join(" and ")),
    };
    Some(format!(
        "this cluster, at epoch {own}, was recovered by force without {manager}, where a majority still runs at epoch {there}. To \
         keep the state there, run `swarmctl leave --force` on the managers here and `swarmctl rejoin` with an address of a \
         manager there on the workers; to keep the state here, run `swarmctl rejoin` with the address of this manager on each \
         manager there"
    ))
}

fn later_epoch_warning(own: &Lineage, later: &Lineage, manager: &str) -> String {
    format!(
        "the manager {manager} continued without the managers here: it is at epoch {later}, this cluster at {own}. The managers \
         here have a quorum and continue too. Run `swarmctl leave --force` there to keep this cluster (and `swarmctl rejoin` with \
         the address of a manager here on workers that followed it), or `swarmctl rejoin` with its address on each manager here to \
         follow it and lose the changes made here since"
    )
}

fn other_branch_warning(own: &Lineage, other: &Lineage, manager: &str) -> String {
    format!(
        "the manager {manager} is in another branch of this cluster: it is at epoch {other}, this one at {own}, and \
         each continued without the other. {BRANCH_ADVICE}"
    )
}

#[cfg(test)]
#[path = "other_epochs_tests.rs"]
mod tests;
