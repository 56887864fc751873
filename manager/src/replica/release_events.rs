//! Makes the events of releases.
//!
//! The release of an older client ends with a change of a service or task, so the open releases are checked after every entry.

use super::release_status::release_status;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_proto::v1::{self, ClusterEvent, ReleaseState, ReleaseWait};
use swarm_state::{Event, State};

#[derive(Default)]
pub struct KnownReleases {
    /// By stack.
    last_numbers: BTreeMap<Arc<str>, u32>,
    /// The releases without a result, as they were last reported.
    open: Vec<v1::Release>,
}

impl KnownReleases {
    pub fn of(state: &State) -> Self {
        let mut known = Self::default();
        known.record_entry(state, &[Event::ReleasesChanged]);
        known
    }

    /// `state` is the state after the entry that has made these changes.
    pub fn record_entry(&mut self, state: &State, changes: &[Event]) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for before in std::mem::take(&mut self.open) {
            events.extend(self.follow(state, &before));
        }
        // A history disappears with the last object of its stack, and its numbers then start again.
        if changes.contains(&Event::ReleasesChanged) || state.histories().len() != self.last_numbers.len() {
            for begun in self.take_new(state) {
                events.push(event("begin", &begun));
                events.extend(self.follow(state, &begun));
            }
        }
        events
    }

    /// The releases since the last call, as they were at their beginning.
    fn take_new(&mut self, state: &State) -> Vec<v1::Release> {
        let known = std::mem::take(&mut self.last_numbers);
        let mut begun = Vec::new();
        for history in state.histories() {
            let last = known.get(&history.stack).copied().unwrap_or_default();
            self.last_numbers.insert(Arc::clone(&history.stack), history.last_number);
            for release in history.releases.iter().filter(|release| release.number > last) {
                begun.push(with_state(
                    &release_status(state, &history.stack, release, release.started_ms),
                    ReleaseState::Deploying,
                ));
            }
        }
        begun
    }

    fn follow(&mut self, state: &State, before: &v1::Release) -> Option<ClusterEvent> {
        let now = match state.history(&before.stack).and_then(|history| history.release(before.number)) {
            // The age does not count, because a release that seems abandoned can still succeed.
            Some(release) => release_status(state, &before.stack, release, release.started_ms),
            None => with_state(before, ReleaseState::Superseded),
        };
        let reported = action(before, &now).map(|action| event(action, &now));
        if matches!(now.state(), ReleaseState::Deploying | ReleaseState::AwaitingPromotion) {
            self.open.push(now);
        }
        reported
    }
}

/// The same release in another state, without a reason.
fn with_state(release: &v1::Release, state: ReleaseState) -> v1::Release {
    let v1::Release { stack, number, user, restores, .. } = release.clone();
    v1::Release { stack, number, user, restores, state: state.into(), ..Default::default() }
}

fn action(before: &v1::Release, now: &v1::Release) -> Option<&'static str> {
    match now.state() {
        ReleaseState::Succeeded => Some("succeed"),
        ReleaseState::Failed => Some("fail"),
        ReleaseState::Superseded => Some("supersede"),
        _ if now.awaited() == before.awaited() => None,
        _ if now.awaited() == ReleaseWait::Unspecified => Some("resume"),
        _ => Some("wait"),
    }
}

fn event(action: &str, release: &v1::Release) -> ClusterEvent {
    let attributes = [
        ("user", release.user.clone()),
        ("rollbackTo", if release.restores == 0 { String::new() } else { release.restores.to_string() }),
        ("reason", release.reason().unwrap_or_default()),
        ("cause", release.cause().code()),
        ("wait", release.awaited().code().to_owned()),
        ("culprit", release.culprit.clone()),
    ];
    let given = attributes.into_iter().filter(|(_, value)| !value.is_empty());
    ClusterEvent {
        at_ms: 0,
        r#type: "release".to_owned(),
        action: action.to_owned(),
        id: release.number.to_string(),
        name: release.stack.clone(),
        attributes: given.map(|(key, value)| (key.to_owned(), value)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, with_managers};
    use swarm_state::{ChangeHistory, Command, HistoryChange, NewRelease};

    fn begin(state: &mut State) {
        let change = HistoryChange::Begin(NewRelease {
            user: "alice".into(),
            message: String::new(),
            restores: None,
            changes: Vec::new(),
            changed: vec!["web".parse().unwrap()],
            kept: Vec::new(),
            removed: Vec::new(),
            orphans: Vec::new(),
        });
        apply(state, Command::ChangeHistory(Box::new(ChangeHistory { stack: "shop".into(), change })));
    }

    fn reported(known: &mut KnownReleases, state: &State, changes: &[Event]) -> Vec<String> {
        known
            .record_entry(state, changes)
            .iter()
            .map(|event| format!("{} {}", event.action, event.id))
            .collect()
    }

    #[test]
    fn release_is_reported_once_and_a_removed_stack_starts_again() {
        let mut state = with_managers(&[1]);
        begin(&mut state);
        let mut known = KnownReleases::of(&state);
        assert!(reported(&mut known, &state, &[Event::ReleasesChanged]).is_empty());
        begin(&mut state);
        assert_eq!(reported(&mut known, &state, &[Event::ReleasesChanged]), ["supersede 1", "begin 2"]);
        let mut emptied = with_managers(&[1]);
        assert_eq!(reported(&mut known, &emptied, &[]), ["supersede 2"]);
        begin(&mut emptied);
        assert_eq!(reported(&mut known, &emptied, &[Event::ReleasesChanged]), ["begin 1"]);
    }

    #[test]
    fn wait_is_reported_when_it_begins_and_ends() {
        let running = with_state(&v1::Release::default(), ReleaseState::Deploying);
        let waiting = with_state(&running, ReleaseState::AwaitingPromotion);
        assert_eq!(action(&running, &waiting), Some("wait"));
        assert_eq!(action(&waiting, &waiting), None);
        assert_eq!(action(&waiting, &running), Some("resume"));
    }
}
