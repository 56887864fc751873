//! Properties that hold for any sequence of commands.

use super::builders::id;
use super::generators::{NODES, entries};
use crate::tables::Tables;
use crate::*;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use proptest::prelude::*;
use swarm_model::{Assignment, NodeAssignment, NodeId, RequestId};

/// Applies the next entry of the log.
fn next(state: &mut State, entry: &Entry) -> Applied {
    let index = state.revision() + 1;
    apply(state, index, entry)
}

fn replay(entries: &[Entry]) -> State {
    let mut state = State::default();
    for entry in entries {
        next(&mut state, entry);
    }
    state
}

/// True for commands that change the state without an event.
fn concerns_no_node(command: &Command) -> bool {
    if let Command::ChangeTasks(tasks) = command {
        return tasks.changes.iter().any(|change| matches!(change, TaskChange::RemoveSlot(_)));
    }
    matches!(
        command,
        Command::RotateJoinSecret(_)
            | Command::CreateToken(_)
            | Command::RevokeToken { .. }
            | Command::CreateUser(_)
            | Command::RemoveUser { .. }
    )
}

/// The tables without the fields that every entry changes.
fn content(state: &State) -> Tables {
    let (applied, clock, requests) = Default::default();
    Tables { applied, clock, requests, ..state.tables.clone() }
}

fn through_bytes(state: &State) -> State {
    let bytes = rmp_serde::to_vec_named(&state.snapshot()).unwrap();
    State::from_snapshot(rmp_serde::from_slice(&bytes).unwrap()).unwrap()
}

/// A worker: the assignment that it has, and the events since then.
struct Worker {
    node: NodeId,
    held: NodeAssignment,
    since: Vec<Event>,
}

impl Worker {
    fn catch_up(&mut self, state: &State) {
        let changes = state.changes_for(&self.node, &self.since);
        self.since.clear();
        if !changes.is_empty() {
            let (applies_to, results_in) = (self.held.revision, state.revision());
            self.held.apply(Assignment::Incremental { applies_to, results_in, changes }).unwrap();
        }
        // A removed node gets no change of its role. It learns of the removal because its session ends.
        let role = state.node(&self.node).map_or(self.held.role, |node| Some(node.role));
        let whole = NodeAssignment { revision: self.held.revision, role, ..state.assigned(&self.node) };
        assert_eq!(self.held, whole, "the changes for {} do not lead to its complete assignment", self.node);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_and_rejections_change_nothing(entries in entries(120)) {
        let mut state = State::default();
        for entry in &entries {
            let before = content(&state);
            let Applied { reply, events } = next(&mut state, entry);
            if let Err(problems) = state.check_invariants() {
                prop_assert!(false, "{entry:?} → {reply:?}: {problems:?}");
            }
            if let Reply::Refused(refusal) = &reply {
                prop_assert!(before == content(&state), "{entry:?} was refused ({refusal}), yet changed the state");
                prop_assert!(events.is_empty());
            }
            if events.is_empty() && !concerns_no_node(&entry.command) {
                prop_assert!(before == content(&state), "{entry:?} changed the state without an event");
            }
        }
    }

    #[test]
    fn a_snapshot_and_the_rest_of_the_log_equal_a_replay(entries in entries(120), at in any::<prop::sample::Index>()) {
        let (log, rest) = entries.split_at(at.index(entries.len() + 1));
        let mut state = replay(log);
        let mut restored = through_bytes(&state);
        prop_assert!(restored == state);
        for entry in rest {
            prop_assert_eq!(next(&mut restored, entry), next(&mut state, entry));
        }
        prop_assert!(restored == state && replay(&entries) == state);
    }

    #[test]
    fn changes_add_up_to_the_complete_assignment(
        entries in entries(120),
        wakes in prop::collection::vec(prop::bool::weighted(0.3), 5 * 120 + 20),
    ) {
        let mut state = State::default();
        let worker = |n| Worker { node: id(n), held: NodeAssignment::default(), since: Vec::new() };
        let mut workers: Vec<_> = (0..NODES).map(worker).collect();
        let mut wakes = wakes.into_iter();
        for entry in &entries {
            let applied = next(&mut state, entry);
            for worker in &mut workers {
                worker.since.extend(&applied.events);
                let is_affected = match state.affected_nodes(&applied.events) {
                    AffectedNodes::All => true,
                    AffectedNodes::Nodes(nodes) => nodes.contains(&worker.node),
                };
                prop_assert!(is_affected || state.changes_for(&worker.node, &applied.events).is_empty());
                if wakes.next() == Some(true) {
                    worker.catch_up(&state);
                }
            }
        }
        workers.iter_mut().for_each(|worker| worker.catch_up(&state));
    }

    #[test]
    fn a_repeated_request_gets_the_first_reply(
        entries in entries(80),
        again in prop::collection::vec(any::<prop::sample::Index>(), 0..80),
    ) {
        let mut state = State::default();
        let mut answers: BTreeMap<RequestId, (Verb, Reply)> = BTreeMap::new();
        let mut again = again.into_iter();
        for (i, entry) in entries.iter().enumerate() {
            // The same time for all entries, so that no reply is forgotten.
            let asked = |entry: &Entry| Entry { now_ms: 1_000_000, ..entry.clone() };
            let twice = again.next().map(|index| &entries[index.index(i + 1)]);
            for entry in twice.into_iter().chain([entry]) {
                let before = content(&state);
                let Applied { reply, events } = next(&mut state, &asked(entry));
                let Some(request) = entry.request else { continue };
                let verb = entry.command.verb();
                match answers.get(&request) {
                    None => drop(answers.insert(request, (verb, reply))),
                    Some((first, answer)) => {
                        let reused = Reply::Refused(Refusal::RequestReused { first: *first, now: verb });
                        prop_assert_eq!(&reply, if *first == verb { answer } else { &reused });
                        prop_assert!(events.is_empty() && before == content(&state));
                    }
                }
            }
        }
    }
}
