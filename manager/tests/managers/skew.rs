//! The current release reads what releases of earlier feature levels wrote.
//!
//! Before `FEATURE_LEVEL` is raised, run `cargo test -p swarm-manager --test managers write_this_level -- --ignored`,
//! and commit the new directory in `tests/golden` with the change that raises it.

use crate::golden::{self, Golden, id, pack, register};
use prost::Message;
use serde_json::Value;
use std::fmt::Debug;
use swarm_model::{Epoch, FEATURE_LEVEL, FIRST_RELEASED_LEVEL, Node, NodeUpdate, Role};
use swarm_planner::{Now, Timers, plan};
use swarm_proto::v1;
use swarm_state::{Command, Entry, LeaderRecords, Reply, Snapshot, State, UpdateNode, apply};

/// All released levels, and the current one once its samples exist.
fn levels() -> impl Iterator<Item = (u32, Golden)> {
    (FIRST_RELEASED_LEVEL..=FEATURE_LEVEL)
        .filter(|level| *level < FEATURE_LEVEL || golden::exists(*level))
        .map(|level| (level, golden::read(level)))
}

/// Whether everything in `old` is also in `new`, which may have more fields.
fn keeps(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(name, value)| new.get(name).is_some_and(|new| keeps(new, value)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| keeps(new, old))
        }
        _ => new == old,
    }
}

fn value(bytes: &[u8]) -> Value {
    rmp_serde::from_slice(bytes).unwrap()
}

/// Applies a level's log and checks each reply. Returns the resulting state.
fn replayed(level: u32, golden: &Golden) -> State {
    let mut state = State::default();
    for (index, logged) in (1u64..).zip(&golden.log) {
        let entry: Entry = rmp_serde::from_slice(&logged.entry).unwrap();
        assert_eq!(format!("{:?}", entry.command.verb()), logged.verb);
        assert!(entry.command.level() <= level, "{} is newer than level {level}", logged.verb);
        let _: Reply = rmp_serde::from_slice(&logged.reply).unwrap();
        let reply = apply(&mut state, index, &entry).reply;
        assert!(
            keeps(&value(&pack(&reply)), &value(&logged.reply)),
            "level {level}, entry {index}, {}: now {reply:?}, then {}",
            logged.verb,
            value(&logged.reply)
        );
    }
    state.check_invariants().unwrap();
    state
}

fn restored(golden: &Golden) -> State {
    State::from_snapshot(rmp_serde::from_slice::<Snapshot>(&golden.snapshot).unwrap()).unwrap()
}

#[test]
fn earlier_logs_give_the_same_results() {
    for (level, golden) in levels() {
        let state = replayed(level, &golden);
        assert!(keeps(&value(&pack(&state.snapshot())), &value(&golden.snapshot)), "level {level}");
        assert_eq!(state.cluster().unwrap().feature_level, level);
    }
}

/// The release of level 9 wrote this sample: updates, rollbacks, a changed secret, a job, a volume, a drain and a removed node.
#[test]
fn services_of_level_9_give_the_same_state_and_migrate_without_a_new_task() {
    let golden = golden::read("9-services");
    let mut state = replayed(9, &golden);
    assert!(state == restored(&golden), "managers of both releases would differ");
    let assigned =
        |state: &State| state.nodes().map(|node| state.assigned(&node.id).tasks).collect::<Vec<_>>();
    let before = assigned(&state);
    let features = state.nodes().map(|node| (node.id, FEATURE_LEVEL)).collect();
    let leader_records =
        Some(LeaderRecords { routes: Vec::new(), epoch: Epoch::default(), features, past: Vec::new() });
    let now_ms = state.tasks().map(|task| task.reported_ms).max().unwrap();
    let (index, command) =
        (state.revision() + 1, Command::SetFeatureLevel { level: FEATURE_LEVEL, leader_records });
    assert_eq!(apply(&mut state, index, &Entry { request: None, now_ms, command }).reply, Reply::Done);
    state.check_invariants().unwrap();
    let mut after = assigned(&state);
    let tasks = after.iter_mut().flat_map(|tasks| tasks.values_mut());
    let expected: Vec<String> = tasks.flat_map(|task| std::mem::take(&mut task.expected_volumes)).collect();
    assert_eq!((after, expected), (before, vec!["data-1".to_owned()]));
    let volumes: Vec<_> = state
        .volumes()
        .map(|volume| (volume.name.as_str(), volume.hostname.as_str(), volume.has_data))
        .collect();
    assert_eq!(volumes, [("data-1", "h3", true)]);
    for service in state.services() {
        let plan =
            plan(&state, service, Now { wall_ms: now_ms, steady_ms: 0 }, &mut Timers::default(), &mut || {
                [0; 16]
            });
        let changes_tasks = |command: &Command| matches!(command, Command::ChangeTasks(_));
        assert!(!plan.commands.iter().any(changes_tasks), "{}: {plan:?}", service.spec.name);
    }
}

#[test]
fn earlier_snapshots_are_restored() {
    for (level, golden) in levels() {
        let state = restored(&golden);
        assert_eq!(state.cluster().unwrap().feature_level, level);
        assert_eq!(state.revision(), golden.log.len() as u64);
        assert!(keeps(&value(&pack(&state.snapshot())), &value(&golden.snapshot)), "level {level}");
    }
}

/// Adds a field with an unused number, as a later release might.
fn from_later(bytes: &[u8]) -> Vec<u8> {
    // In protobuf's encoding: field 3000, a varint with the value 42.
    [bytes, &[0xc0, 0xbb, 0x01, 0x2a]].concat()
}

fn read_message(name: &str, bytes: &[u8]) {
    fn known<M: Message + Default + Debug + PartialEq>(bytes: &[u8]) -> M {
        let message = M::decode(bytes).unwrap();
        assert_eq!(M::decode(&*from_later(bytes)).unwrap(), message, "an unknown field changed the message");
        message
    }
    match name {
        "WorkerMessage" => assert!(known::<v1::WorkerMessage>(bytes).message.is_some()),
        "IssueRequest" => drop(known::<v1::IssueRequest>(bytes)),
        "ProposeRequest" => {
            let asked = known::<v1::ProposeRequest>(bytes);
            rmp_serde::from_slice::<Command>(&asked.command).unwrap();
        }
        "ManagerMessage" => {
            drop(swarm_proto::AssignmentDecoder::default().decode(known(bytes)).unwrap().unwrap())
        }
        other => panic!("{other} is not read by this test"),
    }
}

#[test]
fn earlier_messages_and_unknown_fields_are_accepted() {
    for (_, golden) in levels() {
        assert!(golden.messages.len() >= 7);
        golden.messages.iter().for_each(|(name, bytes)| read_message(name, bytes));
    }
}

/// A manager of an older release has dropped fields that it did not know. After its upgrade, its copy of the state
/// differs from the others until the level is raised. Until then, no decision may depend on these fields.
#[test]
fn upgraded_and_newer_managers_agree_from_the_new_level_on() {
    let (old_level, new_level) = (FIRST_RELEASED_LEVEL, FIRST_RELEASED_LEVEL + 1);
    let golden = golden::read(old_level);
    let (mut newer, mut upgraded) = (replayed(old_level, &golden), restored(&golden));
    // The samples end with a recovery, which leaves only one manager.
    let update = NodeUpdate { role: Some(Role::Manager), ..NodeUpdate::default() };
    let promotion = Command::UpdateNode(UpdateNode { node: id(2), update, if_revision: None });
    for state in [&mut newer, &mut upgraded] {
        for command in [register(2), promotion.clone()] {
            let entry = Entry { request: None, now_ms: 1_740_000_000_000, command };
            let index = state.revision() + 1;
            assert!(matches!(apply(state, index, &entry).reply, Reply::Node(_)));
        }
    }
    // Both managers received this registration, but only the newer one kept the new field.
    let Command::RegisterNode(registration) = register(2) else { panic!("another command") };
    let without_features = swarm_state::RegisterNode { features: 0, ..registration.clone() };
    for (state, kept) in [(&mut newer, registration), (&mut upgraded, without_features)] {
        let entry = Entry { request: None, now_ms: 1_750_000_000_000, command: Command::RegisterNode(kept) };
        let index = state.revision() + 1;
        assert!(matches!(apply(state, index, &entry).reply, Reply::Node(_)));
    }
    let mut apply_to_both = |command: Command| {
        let entry = Entry { request: None, now_ms: 1_800_000_000_000, command };
        let index = newer.revision() + 1;
        let (one, other) = (apply(&mut newer, index, &entry), apply(&mut upgraded, index, &entry));
        assert_eq!(one.reply, other.reply);
        assert!(newer.cluster() == upgraded.cluster());
        one.reply
    };
    let features = |managers: &[u64]| managers.iter().map(|n| (id(*n), new_level)).collect();
    let rise = |managers: &[u64]| Command::SetFeatureLevel {
        level: new_level,
        leader_records: Some(LeaderRecords {
            routes: Vec::new(),
            epoch: Epoch::from_u64(1),
            features: features(managers),
            past: vec![],
        }),
    };
    assert!(matches!(apply_to_both(rise(&[1])), Reply::Refused(_)), "one voter does not know the new level");
    assert_eq!(apply_to_both(rise(&[1, 2])), Reply::Done);
    let nodes = |state: &State| state.nodes().cloned().collect::<Vec<Node>>();
    assert_eq!(nodes(&newer), nodes(&upgraded));
    assert_eq!(newer.node(&id(2)).unwrap().features, new_level);
}

/// Writes the samples of the current level.
#[test]
#[ignore = "writes files; run it before the level is raised"]
fn write_this_level() {
    golden::write();
}
