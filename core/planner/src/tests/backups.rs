//! Backups run when they are due, and a restore lets no task see the wrong data.

use super::cut_off::published;
use super::hooks::{MINUTE_MS, read};
use super::volumes::with_volume;
use super::*;
use crate::backups::*;
use swarm_model::{
    Backup, BackupProblem, BackupSubject, BackupSuccess, KeyText, Repository, SavedVolume, VolumeRestore,
};
use swarm_state::{BackupChange, ChangeHistory, HistoryChange, NewRelease, ReleasePart, RestoreStep};

pub(super) const HOUR_MS: u64 = 60 * MINUTE_MS;

fn protected(mut spec: StoredSpec) -> StoredSpec {
    let policy = swarm_services::read_backup_policy("@hourly").unwrap();
    spec.backups = spec.local_volumes.iter().map(|name| (name.clone(), policy.clone())).collect();
    spec
}

pub(super) fn location() -> KeyText {
    KeyText("/srv".into())
}

/// Service 1 is pinned to h2, and has the volume `data`.
pub(super) fn database() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.accept(BackupChange::SetRepository(Some(Repository {
        location: location(),
        environment: BTreeMap::new(),
    })));
    cluster.create(1, protected(constrained(with_volume("db", 1, "data"), "node.hostname == h2")));
    cluster.settle();
    cluster
}

fn hooked(image: &str) -> StoredSpec {
    let hook = r#""swarm.pre-start": "[{\"command\": [\"migrate\"]}]""#;
    let mount = r#""Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}],"#;
    read(image, hook, r#"{"Replicated": {"Replicas": 1}}"#, mount)
}

pub(super) fn data() -> BackupSubject {
    BackupSubject::Volume { name: "data".into(), node: id(2) }
}

pub(super) fn wish() -> RestoreWish<'static> {
    RestoreWish { id: id(7), name: "data", node: None, at: None, new_name: None }
}

impl Cluster {
    pub(super) fn accept(&mut self, change: BackupChange) {
        assert_eq!(self.ask(change.into()), Reply::Done);
    }

    pub(super) fn note_backups(&mut self, subjects: &[BackupSubject], result: Result<(), &str>) {
        let success = BackupSuccess {
            at_ms: self.now_ms,
            order: next_order(&self.state, self.now_ms),
            fingerprint: state_fingerprint(&self.state),
            ..Default::default()
        };
        let result = result.map(|()| success).map_err(String::from);
        self.accept(BackupChange::Note { location: location(), subjects: subjects.to_vec(), result });
    }

    pub(super) fn is_data_due_in(&self, ms: u64) -> bool {
        let due = due_duties(&self.state, &[BackupDuty::Cluster, BackupDuty::Check], self.now_ms + ms);
        matches!(due.as_slice(), [BackupDuty::Volumes(_)])
    }

    pub(super) fn backup(&self, at_ms: u64, volumes: &[(&str, u32)]) -> Backup {
        let saved =
            volumes.iter().map(|&(name, slot)| SavedVolume { name: name.into(), slot, ..Default::default() });
        let draft = draft(&self.state, BackupReason::Schedule, at_ms).unwrap();
        Backup { id: at_ms.to_string(), order: at_ms, volumes: saved.collect(), ..draft }
    }

    fn restore_of(&self, at_ms: u64, wish: RestoreWish<'_>) -> VolumeRestore {
        let all = [self.backup(at_ms, &[("data", 1)])];
        plan_restore(&Inventory::new(&self.state, &all, 0), wish).unwrap().restores.remove(0)
    }

    fn replacement_of_h2(&self, all: &[Backup]) -> Result<Replacement, RestoreError> {
        let wish = ReplacementWish { old: id(2), new: id(3), at: &[], skips_data: false };
        plan_replacement(&Inventory::new(&self.state, all, 0), wish, &mut || [7; 16])
    }

    pub(super) fn advance_restore(&mut self, record: &VolumeRestore, step: RestoreStep) -> Reply {
        self.ask(BackupChange::AdvanceRestore { id: record.id, attempt: 0, step }.into())
    }

    fn complete_restore(&mut self, record: &VolumeRestore) {
        for step in [RestoreStep::StopTasks, RestoreStep::Install { kept: BTreeMap::new() }] {
            assert_eq!(self.advance_restore(record, step), Reply::Done);
            self.run_for(MINUTE_MS);
            assert_eq!(self.started(), 0);
            assert!(crate::is_down(&self.state, &self.service(1), self.now_ms));
        }
        assert_eq!(self.advance_restore(record, RestoreStep::Finish), Reply::Done);
        self.run_for(MINUTE_MS);
    }
}

#[test]
fn backup_is_due_at_once_then_on_schedule_and_soon_after_a_failure() {
    let mut cluster = database();
    cluster.now_ms = cluster.now_ms.next_multiple_of(HOUR_MS) + MINUTE_MS;
    assert!(cluster.is_data_due_in(0));
    cluster.note_backups(&[data()], Ok(()));
    assert_eq!([58, 59].map(|minutes| cluster.is_data_due_in(minutes * MINUTE_MS)), [false, true]);
    cluster.note_backups(&[data()], Err("no space"));
    assert_eq!([20_000, 40_000].map(|ms| cluster.is_data_due_in(ms)), [false, true]);
    cluster.accept(BackupChange::SetPaused(true));
    assert_eq!(due_duties(&cluster.state, &[], cluster.now_ms + 48 * HOUR_MS), []);
}

#[test]
fn backups_that_stop_become_overdue_and_end_the_ping() {
    let mut cluster = database();
    cluster.now_ms = cluster.now_ms.next_multiple_of(HOUR_MS);
    assert!(!may_ping(&cluster.state, cluster.now_ms));
    cluster.note_backups(&[data()], Ok(()));
    cluster.lose(2);
    for (minutes, problem) in [(89, None), (2, Some(BackupProblem::Overdue))] {
        cluster.now_ms += minutes * MINUTE_MS;
        cluster.note_backups(&[BackupSubject::Cluster], Ok(()));
        assert_eq!(may_ping(&cluster.state, cluster.now_ms), problem.is_none());
        assert_eq!(backup_standings(&cluster.state, cluster.now_ms)[&data()].problem, problem);
    }
}

#[test]
fn pinned_service_follows_its_own_latest_backup_to_the_replacement() {
    let mut cluster = database();
    let foreign = Backup { cluster: id(999), ..cluster.backup(9, &[("data", 1)]) };
    let of_wrong_clock = Backup { order: 1, ..cluster.backup(99, &[("data", 1)]) };
    let all = [of_wrong_clock, cluster.backup(2, &[("data", 1)]), cluster.backup(3, &[("data", 2)]), foreign];
    let plan = |cluster: &Cluster, all| cluster.replacement_of_h2(all);
    assert!(plan(&cluster, &all[..]).is_err());
    cluster.lose(2);
    assert_eq!(plan(&cluster, &all[2..3]).unwrap().lost, ["data".to_string()].into());
    let restores = plan(&cluster, &all[..]).unwrap().restores;
    assert_eq!(restores[0].backup.id, "2");
    cluster.accept(BackupChange::ReplaceNode { old: id(2), new: id(3), restores: restores.clone() });
    assert_eq!(cluster.reasons(1), ["waiting for volume data to be restored"]);
    cluster.complete_restore(&restores[0]);
    assert_eq!(cluster.hosts(1), "h3");
    assert_eq!(cluster.live(1)[0].expected_volumes, ["data"]);
}

#[test]
fn restore_waits_for_exits_and_rejects_an_earlier_attempt() {
    let mut cluster = database();
    let record = cluster.restore_of(1, wish());
    let running = cluster.ids();
    cluster.accept(BackupChange::BeginRestore(record.clone().into()));
    cluster.settle();
    assert_eq!(cluster.ids(), running);
    let install = RestoreStep::Install { kept: BTreeMap::new() };
    cluster.advance_restore(&record, RestoreStep::StopTasks);
    assert!(matches!(
        cluster.advance_restore(&record, install.clone()),
        Reply::Refused(Refusal::VolumeInUse { .. })
    ));
    cluster.settle();
    cluster.advance_restore(&record, RestoreStep::BeginAttempt);
    assert!(matches!(cluster.advance_restore(&record, install), Reply::Refused(Refusal::Volume(_))));
    cluster.settle();
    assert!(cluster.live(1)[0].is_running());
}

#[test]
fn hook_runs_again_before_a_task_sees_restored_data() {
    let mut cluster = Cluster::serving(hooked("v1"));
    let record = cluster.restore_of(1, wish());
    cluster.accept(BackupChange::BeginRestore(record.clone().into()));
    cluster.complete_restore(&record);
    assert_eq!(cluster.images(), "");
    assert_eq!(cluster.pass_hook(), 1);
    assert_eq!(comeback(&cluster.state, &cluster.service(1), cluster.now_ms), Comeback::Up);
}

/// Three replicas of `v1` are stopped, and their hook has not begun again. `v2` arrives with a canary.
fn staged(image: &str) -> StoredSpec {
    StoredSpec { mode: ServiceMode::Replicated { replicas: 3 }, canaries: 1, ..hooked(image) }
}

fn restored_and_not_migrated() -> Cluster {
    restored(Cluster::serving(staged("v1")), false)
}

fn with_failed_migration() -> Cluster {
    let mut cluster = Cluster::serving(hooked("v0"));
    cluster.deploy(hooked("v1"));
    cluster.pass_hook();
    let mut cluster = restored(cluster, false);
    cluster.run_for(MINUTE_MS);
    cluster.end_step(1);
    cluster
}

#[test]
fn rollback_of_one_service_migrates_restored_data() {
    let mut cluster = with_failed_migration();
    cluster.change(1, ServiceChange::Back);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (1, "v0"));
}

#[test]
fn restore_without_migrations_is_the_way_out_if_every_hook_fails() {
    for attempt in ["service rollback", "stack rollback", "deploy"] {
        let mut cluster = with_failed_migration();
        match attempt {
            "service rollback" => cluster.change(1, ServiceChange::Back),
            _ => cluster.deploy_as(
                hooked("v2"),
                ReleasePart { is_rollback: attempt != "deploy", ..Default::default() },
            ),
        };
        cluster.run_for(MINUTE_MS);
        cluster.end_step(1);
        assert_eq!(cluster.images(), "");
        let mut cluster = restored(cluster, true);
        assert_eq!(cluster.pass_hook(), 0);
        assert!(cluster.live(1).iter().any(|task| task.is_running()), "{attempt}");
    }
}

fn restored(mut cluster: Cluster, skips_migrations: bool) -> Cluster {
    let first = cluster.state.volumes_named("data").find(|volume| volume.slot == 1).unwrap();
    let wish = RestoreWish { id: id(cluster.now_ms), node: Some(first.node), ..wish() };
    let record = cluster.restore_of(1, wish);
    let record = swarm_model::VolumeRestore { skips_migrations, ..record };
    cluster.accept(BackupChange::BeginRestore(record.clone().into()));
    for step in [RestoreStep::StopTasks, RestoreStep::Install { kept: BTreeMap::new() }, RestoreStep::Finish]
    {
        cluster.run_for(MINUTE_MS);
        assert_eq!(cluster.advance_restore(&record, step), Reply::Done);
    }
    cluster
}

#[test]
fn rollback_during_a_restore_migrates() {
    let mut cluster = restored_and_not_migrated();
    cluster.deploy_as(staged("v0"), ReleasePart { is_rollback: true, ..Default::default() });
    assert_eq!(cluster.images(), "");
    assert_eq!(cluster.pass_hook(), 1);
    assert_eq!(cluster.images(), "v0 v0 v0");
}

#[test]
fn rollback_migrates_after_a_hook_has_failed_on_the_restored_data() {
    for has_new_version in [true, false] {
        let mut cluster = restored_and_not_migrated();
        if has_new_version {
            cluster.deploy(staged("v2"));
        }
        cluster.run_for(MINUTE_MS);
        cluster.end_step(1);
        cluster.deploy_as(staged("v0"), ReleasePart { is_rollback: true, ..Default::default() });
        assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (1, "v0 v0 v0"));
    }
}

#[test]
fn restored_service_returns_while_its_next_version_is_held() {
    let mut cluster = restored_and_not_migrated();
    cluster.deploy_as(staged("v2"), ReleasePart { holds_start: true, ..Default::default() });
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (1, "v1 v1 v1"));
}

#[test]
fn version_without_a_hook_lets_no_older_one_start_on_restored_data() {
    let mut cluster = restored_and_not_migrated();
    cluster.deploy(StoredSpec { hook_steps: 0, ..staged("v2") });
    cluster.run_for(MINUTE_MS);
    assert_eq!(cluster.images(), "v2 v2 v2");
}

fn deployed_during_restore() -> Cluster {
    let mut cluster = restored_and_not_migrated();
    let mut next = staged("v2");
    next.update.on_failure = FailureAction::Rollback;
    cluster.deploy(next);
    assert_eq!(cluster.images(), "");
    cluster
}

#[test]
fn deploy_during_a_restore_stops_at_its_canary() {
    let mut cluster = deployed_during_restore();
    assert_eq!(cluster.pass_hook(), 1);
    assert_eq!(cluster.images(), "v1 v1 v2");
    assert_eq!(cluster.service(1).gates.interrupted, None);
}

#[test]
fn failed_deploy_during_a_restore_rolls_back_and_migrates() {
    let mut cluster = deployed_during_restore();
    cluster.end_step(1);
    assert_eq!(cluster.pass_hook(), 1);
    assert_eq!(cluster.images(), "v1 v1 v1");
}

#[test]
fn older_hook_runs_only_on_data_from_before_the_newer_one() {
    let mut cluster = Cluster::serving(hooked("v1"));
    let before_ms = cluster.now_ms;
    cluster.deploy(hooked("v2"));
    cluster.pass_hook();
    cluster.change(1, ServiceChange::Back);
    cluster.run_for(MINUTE_MS);
    for (at_ms, runs) in [(before_ms, 1), (cluster.now_ms, 0)] {
        let record = cluster.restore_of(at_ms, wish());
        assert_eq!(cluster.state.migrations_after(&record).repeated.len(), runs);
    }
}

#[test]
fn return_to_a_newer_version_migrates_restored_data_once() {
    for is_of_stack in [false, true] {
        let mut cluster = Cluster::serving(hooked("v1"));
        cluster.deploy(hooked("v2"));
        cluster.pass_hook();
        cluster.change(1, ServiceChange::Back);
        let mut cluster = restored(cluster, false);
        assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (1, "v1"));
        let rollback = ReleasePart { is_rollback: true, ..Default::default() };
        for (image, hooks) in [("v2", 1), ("v1", 0), ("v2", 0)] {
            match is_of_stack {
                true => cluster.deploy_as(hooked(image), rollback),
                false => cluster.change(1, ServiceChange::Back),
            };
            assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (hooks, image), "{is_of_stack}");
        }
    }
}

/// Deploys the image as the next release of stack `shop`, and returns how many steps have run.
fn release(cluster: &mut Cluster, image: &str, restores: Option<u32>) -> usize {
    let change = HistoryChange::Begin(NewRelease {
        user: String::new(),
        message: String::new(),
        restores,
        changes: Vec::new(),
        changed: vec!["web".parse().unwrap()],
        kept: Vec::new(),
        removed: Vec::new(),
        orphans: Vec::new(),
    });
    let reply = cluster.ask(Command::ChangeHistory(Box::new(ChangeHistory { stack: "shop".into(), change })));
    let Reply::Release(number) = reply else { panic!("{reply:?}") };
    let part = ReleasePart { number: Some(number), is_rollback: restores.is_some(), ..Default::default() };
    cluster.deploy_as(in_shop(hooked(image)), part);
    cluster.pass_hook()
}

fn in_shop(mut spec: StoredSpec) -> StoredSpec {
    alloc::sync::Arc::make_mut(&mut spec.labels).insert(swarm_model::STACK_LABEL.into(), "shop".into());
    spec
}

#[test]
fn version_stays_the_older_one_when_its_release_is_pruned() {
    let mut cluster = Cluster::serving(in_shop(hooked("v0")));
    for number in 1..=10 {
        release(&mut cluster, &format!("v{number}"), None);
    }
    assert_eq!(release(&mut cluster, "v1", Some(1)), 0);
    release(&mut cluster, "v1", None);
    assert!(cluster.state.history("shop").unwrap().release(1).is_none());
    let mut cluster = restored(cluster, false);
    cluster.pass_hook();
    assert_eq!(release(&mut cluster, "v10", Some(10)), 1);
}

#[test]
fn restore_waits_for_the_daemon_of_a_node_that_forwards_to_it() {
    let mut cluster = Cluster::new();
    cluster.create(1, published(constrained(with_volume("db", 1, "data"), "node.hostname == h2")));
    cluster.settle();
    let record = cluster.restore_of(1, wish());
    cluster.begin_grace(3);
    let obstacle = |after_ms| obstacle_to_stop(&cluster.state, &record, cluster.now_ms + after_ms);
    let service = |after_ms| comeback(&cluster.state, &cluster.service(1), cluster.now_ms + after_ms);
    assert!(obstacle(MINUTE_MS).unwrap().contains("swarmd on h3"));
    assert!(matches!(service(MINUTE_MS), Comeback::Dependent(why) if why.contains("swarmd on h3")));
    assert!(obstacle(3 * MINUTE_MS).unwrap().contains("swarmd on h3"));
    assert!(matches!(service(3 * MINUTE_MS), Comeback::Failed(why) if why.contains("swarmd on h3")));
    cluster.end_grace(3);
    assert_eq!(obstacle_to_stop(&cluster.state, &record, cluster.now_ms), None);
    assert_eq!(comeback(&cluster.state, &cluster.service(1), cluster.now_ms), Comeback::Up);
}

#[test]
fn volume_of_another_replica_does_not_block_the_replacement() {
    let mut cluster = database();
    let mut spread = protected(with_volume("cache", 5, "own"));
    spread.placement.most_on_node = Some(1);
    cluster.create(2, spread);
    cluster.settle();
    let slot = cluster.state.volumes_named("own").find(|volume| volume.node == id(2)).unwrap().slot;
    cluster.lose(2);
    let all = [cluster.backup(1, &[("data", 1)]), cluster.backup(2, &[("own", slot)])];
    let plan = cluster.replacement_of_h2(&all).unwrap();
    assert_eq!((plan.restores.len(), plan.left_out), (1, ["own".to_string()].into()));
}
