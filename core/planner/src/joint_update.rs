//! Decides about a new version of a site while a service behind it changes too.
//!
//! The version may work only with the new backend, which can still be withdrawn or rolled back. So the site keeps its old tasks until the
//! new ones have worked with the backend that stays. Both versions are rechecked, with or without traffic, so visitors get the one that works.

use crate::rechecks::{Witness, backends_of, is_on_trial};
use crate::site_findings::{LAST_TRY_MS, POLL_MS, SiteFindings, WATCH_MS};
use crate::slots::ServiceView;
use crate::strategy::Strategy;
use alloc::vec::Vec;
use swarm_model::{Revision, ServiceId};

/// Times are from the leader's steady clock.
#[derive(Debug, Clone, Default)]
pub struct JointUpdate {
    container: Revision,
    rolled_back: Vec<ServiceId>,
    /// Since when the new version has worked with the present backends.
    clear_since_ms: Option<u64>,
    /// Counts only while no backend explains the failure.
    first_failure_ms: Option<u64>,
}

impl JointUpdate {
    pub fn observe(&mut self, view: &ServiceView<'_>, now_ms: u64) -> SiteFindings {
        let ServiceView { state, service, .. } = *view;
        let own = Witness::of_own_update(state, service);
        let Some(own) = own.filter(|_| Strategy::of(state, service).is_side_by_side) else {
            *self = Self::default();
            return SiteFindings::default();
        };
        let backends = Vec::from_iter(backends_of(state, service));
        let rolled_back = Vec::from_iter(backends.iter().filter(|one| one.is_going_back()).map(|one| one.id));
        if self.container != service.container() || self.rolled_back != rolled_back {
            *self = Self { container: service.container(), rolled_back, ..Self::default() };
        }
        let on_trial = Vec::from_iter(backends.into_iter().filter(|backend| is_on_trial(state, backend)));
        let (new, old) = own.split_by_version();
        let failure = new.reported_failures().next().cloned();
        let is_clear = failure.is_none() && new.is_heard(state);
        self.clear_since_ms = is_clear.then(|| self.clear_since_ms.unwrap_or(now_ms));
        let is_proven = self.clear_since_ms.is_some_and(|since_ms| now_ms >= since_ms + WATCH_MS);
        if is_proven || !on_trial.is_empty() || new.lacks_other_backend(state, service) {
            self.first_failure_ms = None;
        } else if failure.is_some() {
            self.first_failure_ms.get_or_insert(now_ms);
        }
        let is_overdue = self.first_failure_ms.is_some_and(|first_ms| now_ms >= first_ms + LAST_TRY_MS);
        SiteFindings {
            due_in_ms: Some(POLL_MS),
            changes: new.begin_rechecks().collect(),
            is_withdrawn: new.reported_failures().any(|failure| old.serves(&failure.page)),
            // Two sites may be behind each other, so neither waits for the other.
            is_unproven: !is_proven || on_trial.iter().any(|backend| !backend.spec.is_site()),
            failure: failure.filter(|_| is_overdue).map(|failure| new.describe(&failure)),
            ..SiteFindings::default()
        }
    }
}
