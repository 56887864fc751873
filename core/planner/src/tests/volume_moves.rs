//! A move stops nothing that could not start again, and leaves one current copy wherever it ends.

use super::volumes::{database, with_volume};
use super::*;

pub(super) const MOVE: u64 = 7;

impl Cluster {
    pub(super) fn begin_move(&mut self, number: u64, from: u64, to: u64) -> Reply {
        let volumes = volumes_moving_with(&self.state, id(from), "data");
        self.ask(Command::BeginMove(BeginMove { id: id(number), volumes, from: id(from), to: id(to) }))
    }

    fn advance_move(&mut self, attempt: u32, step: MoveStep) -> Reply {
        self.ask(Command::AdvanceMove(AdvanceMove { id: id(MOVE), attempt, step }))
    }

    /// One step of the move, of the planner and of the nodes. False if no move is active.
    pub(super) fn step_move(&mut self) -> bool {
        let is_moving = self.drive_move();
        if is_moving {
            self.lead();
            self.work();
        }
        is_moving
    }

    /// One step of the move alone.
    pub(super) fn drive_move(&mut self) -> bool {
        let Some(record) = self.state.unfinished_moves().next().cloned() else { return false };
        let advance =
            |step| Command::AdvanceMove(AdvanceMove { id: record.id, attempt: record.attempt, step });
        let command = match next_move_action(&self.state, &record, self.now_ms).unwrap() {
            MoveAction::Wait { .. } | MoveAction::Watch { .. } => {
                self.now_ms += 1_000;
                Command::NoOp
            }
            MoveAction::Keep => advance(MoveStep::Keep),
            MoveAction::Return(reason) => advance(MoveStep::Return { reason }),
            MoveAction::Abort(reason) => Command::AbortMove { id: record.id, reason },
            MoveAction::StopTasks => advance(MoveStep::StopTasks),
            MoveAction::Copy if record.phase == MovePhase::Stopping => advance(MoveStep::BeginCopy),
            MoveAction::Copy => {
                let is_writer =
                    |task: &Task| !task.status.state.is_final() && !task.is_held && !task.volumes.is_empty();
                assert!(!self.state.tasks().any(is_writer), "a task runs during the copy");
                let next = record.volumes.difference(&record.verified).next().cloned();
                advance(next.map_or(MoveStep::Switch, |name| MoveStep::NoteVerified { name }))
            }
        };
        assert_eq!(self.ask(command), Reply::Done);
        true
    }

    pub(super) fn finish_move(&mut self) {
        assert!((0..40).any(|_| !self.step_move()), "the move does not end");
        self.settle();
    }

    pub(super) fn copies(&self) -> String {
        let current = self.state.volumes().map(|volume| format!("{}@{}", volume.name, volume.hostname));
        let outdated = self.state.outdated_copies().map(|copy| format!("({}@{})", copy.name, copy.hostname));
        current.chain(outdated).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn volume_moves_from_a_drained_node_and_back_onto_its_outdated_copy() {
    let mut cluster = database();
    cluster.set_availability(2, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.begin_move(MOVE, 2, 3), Reply::Done);
    cluster.finish_move();
    assert_eq!([cluster.hosts(1), cluster.copies()], ["h3", "data@h3 (data@h2)"]);
    cluster.set_availability(2, Availability::Active);
    assert_eq!(cluster.begin_move(MOVE + 1, 3, 2), Reply::Done);
    cluster.finish_move();
    assert_eq!([cluster.hosts(1), cluster.copies()], ["h2", "data@h2 (data@h3)"]);
    assert!(cluster.live(1)[0].is_running());
}

#[test]
fn volumes_and_services_that_are_tied_together_move_together() {
    let mut cluster = database();
    cluster.update(1, |spec| {
        (spec.template, spec.local_volumes) = ("2".into(), vec!["data".into(), "wal".into()])
    });
    cluster.settle();
    cluster.create(2, with_volume("shipper", 1, "wal"));
    cluster.settle();
    cluster.begin_move(MOVE, 2, 3);
    cluster.step_move();
    cluster.create(3, with_volume("late", 1, "data"));
    cluster.finish_move();
    assert_eq!([1, 2, 3].map(|service| cluster.hosts(service)), ["h3"; 3]);
    assert_eq!(cluster.copies(), "data@h3 wal@h3 data@h3 wal@h3 (data@h2) (wal@h2)");
}

#[test]
fn move_that_is_aborted_at_any_step_brings_the_service_back() {
    for (steps, lost) in (0..5).flat_map(|steps| [(steps, 4), (steps, 2), (steps, 3)]) {
        let mut cluster = database();
        cluster.begin_move(MOVE, 2, 3);
        for _ in 0..steps {
            cluster.step_move();
        }
        cluster.lose(lost);
        cluster.settle();
        assert_eq!(cluster.ask(Command::AbortMove { id: id(MOVE), reason: "test".into() }), Reply::Done);
        assert!(matches!(cluster.advance_move(1, MoveStep::Switch), Reply::Refused(_)));
        cluster.connect(2);
        cluster.settle();
        assert_eq!((cluster.hosts(1).as_str(), cluster.started()), ("h2", 1), "step {steps}, h{lost} lost");
        assert_eq!(cluster.copies(), if steps == 4 { "data@h2 (data@h3)" } else { "data@h2" });
    }
}

#[test]
fn target_that_cannot_run_the_service_stops_nothing() {
    type Hinder = fn(&mut Cluster);
    let cases: [(&str, Hinder); 4] = [
        ("h3 is drained", |cluster| cluster.set_availability(3, Availability::Drain)),
        ("h3 does not satisfy", |cluster| {
            cluster.update(1, |spec| *spec = constrained(spec.clone(), "node.hostname != h3"))
        }),
        ("cannot start on h3", |cluster| {
            cluster.update(1, |spec| spec.template = "2".into());
            cluster.settle();
            cluster.missing = "2";
        }),
        ("enough unreserved memory", |cluster| {
            let reserved = Resources { nano_cpus: 0, memory_bytes: 5 << 30 };
            cluster.update(1, |spec| spec.reserved = reserved);
            cluster.create(
                2,
                constrained(StoredSpec { reserved, ..with_volume("big", 1, "other") }, "node.hostname == h3"),
            );
        }),
    ];
    for (expected, hinder) in cases {
        let mut cluster = database();
        hinder(&mut cluster);
        cluster.settle();
        let task = cluster.live(1)[0].id;
        cluster.begin_move(MOVE, 2, 3);
        cluster.finish_move();
        let phase = &cluster.state.volume_move(&id(MOVE)).unwrap().phase;
        assert!(matches!(phase, MovePhase::Aborted(reason) if reason.contains(expected)), "{phase:?}");
        assert_eq!(cluster.live(1).iter().map(|task| task.id).collect::<Vec<_>>(), [task]);
    }
}

#[test]
fn steps_out_of_order_and_of_earlier_attempts_are_rejected() {
    let mut cluster = database();
    cluster.begin_move(MOVE, 2, 3);
    cluster.advance_move(0, MoveStep::StopTasks);
    assert!(matches!(
        cluster.advance_move(0, MoveStep::BeginCopy),
        Reply::Refused(Refusal::VolumeInUse { .. })
    ));
    cluster.settle();
    let verified = || MoveStep::NoteVerified { name: "data".into() };
    for (attempt, step) in [(0, MoveStep::BeginCopy), (1, verified()), (1, MoveStep::BeginCopy)] {
        assert_eq!(cluster.advance_move(attempt, step), Reply::Done);
    }
    for (attempt, step) in [(1, verified()), (1, MoveStep::Switch), (2, MoveStep::Switch)] {
        assert_eq!(cluster.advance_move(attempt, step), Reply::Refused(VolumeConflict::StepOutdated.into()));
    }
    let moving = Reply::Refused(VolumeConflict::Moving { name: "data".into(), host: "h3".into() }.into());
    assert_eq!(cluster.ask(Command::ForgetVolume { name: "data".into(), node: None }), moving);
    assert_eq!(cluster.begin_move(MOVE + 1, 2, 4), moving);
}

#[test]
fn move_never_overwrites_the_volume_of_another_replica() {
    let mut cluster = database();
    cluster.scale(1, 2);
    cluster.settle();
    let conflict = VolumeConflict::TargetHasOwn { name: "data".into(), host: "h0".into() };
    assert_eq!(cluster.begin_move(MOVE, 2, 0), Reply::Refused(conflict.into()));
}

#[test]
fn new_replica_avoids_an_outdated_copy_unless_the_current_one_was_forgotten() {
    let mut cluster = database();
    cluster.begin_move(MOVE, 2, 3);
    cluster.finish_move();
    for node in [0, 1, 3, 4] {
        cluster.set_availability(node, Availability::Pause);
    }
    cluster.scale(1, 2);
    cluster.settle();
    assert!(
        cluster.reasons(1)[0].contains("h2 has an outdated copy of volume data"),
        "{:?}",
        cluster.reasons(1)
    );
    cluster.scale(1, 0);
    cluster.settle();
    cluster.ask(Command::ForgetVolume { name: "data".into(), node: None });
    cluster.scale(1, 1);
    cluster.settle();
    assert_eq!(cluster.copies(), "data@h2");
}

#[test]
fn service_starts_where_its_volume_was_imported() {
    let mut cluster = Cluster::new();
    let import =
        |name: &str, node| Command::NoteImport(NoteImport { name: name.into(), node: id(node), stack: None });
    assert_eq!(
        [import("data-1", 4), import("data-2", 3)].map(|command| cluster.ask(command)),
        [Reply::Done, Reply::Done]
    );
    assert!(matches!(cluster.ask(import("data-1", 0)), Reply::Refused(_)));
    cluster.create(1, with_volume("db", 2, "data-{{.Task.Slot}}"));
    cluster.settle();
    assert_eq!(cluster.copies(), "data-1@h4 data-2@h3");
}
