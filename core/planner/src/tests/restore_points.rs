//! A stack's volumes are backed up and restored together, and a release that may harm them waits for a restore point. The service `db`
//! has the volume `data`, and `web` has `uploads`.

use super::backend_waits::{after, create, deploy};
use super::backups::{HOUR_MS, location, wish};
use super::hooks::MINUTE_MS;
use super::*;
use crate::backups::*;
use serde_json::json;

fn with_data(name: &str, volume: &str, image: &str, host: &str, labels: &[(&str, &str)]) -> StoredSpec {
    let backup = format!("swarm.backup.{volume}");
    let labels =
        BTreeMap::from_iter([(STACK_LABEL, "shop"), (&backup, "@hourly")].iter().chain(labels).copied());
    let template = json!({
        "ContainerSpec": {"Image": image, "Mounts": [{"Type": "volume", "Source": volume, "Target": "/d"}]},
        "Placement": {"Constraints": [format!("node.hostname=={host}")]},
    });
    let document = json!({"Name": name, "Labels": labels, "TaskTemplate": template}).to_string();
    swarm_services::read_service(&document, None, &name.parse().unwrap(), None, &|_: &str| None).unwrap().spec
}

fn db(image: &str) -> StoredSpec {
    with_data("db", "data", image, "h2", &[])
}

const HOOK: [(&str, &str); 1] = [(PRE_START_LABEL, r#"[{"command": ["migrate"]}]"#)];

fn hooked_web(image: &str) -> StoredSpec {
    with_data("web", "uploads", image, "h2", &HOOK)
}

fn shop(web_host: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.accept(BackupChange::SetRepository(Some(Repository {
        location: location(),
        environment: BTreeMap::new(),
    })));
    cluster
        .commit(vec![create(2, db("db:15")), create(1, with_data("web", "uploads", "web:1", web_host, &[]))]);
    cluster.run_for(MINUTE_MS);
    cluster
}

fn on_h2(name: &str) -> BackupSubject {
    BackupSubject::Volume { name: name.into(), node: id(2) }
}

impl Cluster {
    fn capture_sizes(&self) -> Vec<usize> {
        captures(&self.state).iter().map(|capture| capture.volumes.len()).collect()
    }

    /// One backup for each capture.
    fn back_up_all(&mut self) -> Vec<Backup> {
        let point = draft(&self.state, BackupReason::Manual, self.now_ms).unwrap();
        let mut made = Vec::new();
        for capture in captures(&self.state) {
            let volumes = capture.saved_volumes(&self.state, self.now_ms);
            for (saved, subject) in volumes.iter().zip(capture.subjects()) {
                let is_unproven = saved.version.is_unproven;
                let result = Ok(BackupSuccess {
                    at_ms: point.at_ms,
                    order: point.order,
                    is_unproven,
                    ..Default::default()
                });
                self.accept(BackupChange::Note { location: location(), subjects: vec![subject], result });
            }
            made.push(Backup { id: format!("{}-{}", made.len(), point.order), volumes, ..point.clone() });
        }
        made
    }

    fn plan_stack(&self, all: &[Backup], at: Option<&str>) -> PlannedRestores {
        let mut drawn = self.drawn + 1_000;
        let wish = StackWish { stack: "shop", at, node: None };
        plan_stack_restore(&Inventory::new(&self.state, all, 0), wish, &mut || draw(&mut drawn)).unwrap()
    }

    fn awaits_point(&self) -> bool {
        let due = due_duties(&self.state, &[BackupDuty::Cluster], self.now_ms);
        due.iter().any(|duty| matches!(duty, BackupDuty::RestorePoint { .. }))
    }

    fn note_point(&mut self) {
        let release = self.state.history("shop").unwrap().last_number;
        let point = RestorePoint { backup: Some("820446a0".into()), error: None };
        self.accept(BackupChange::NoteRestorePoint { stack: "shop".into(), release, point });
    }

    fn all_failed_with(&self, restores: &[VolumeRestore], text: &str) -> bool {
        let mut phases = restores.iter().map(|record| &self.state.restore(&record.id).unwrap().phase);
        phases.all(|phase| matches!(phase, RestorePhase::Failed(error) if error.contains(text)))
    }

    fn action_of(&self, record: &VolumeRestore) -> RestoreAction {
        next_restore_action(&self.state, self.state.restore(&record.id).unwrap(), self.now_ms)
    }
}

#[test]
fn volumes_of_a_stack_are_one_capture_while_that_harms_none() {
    let mut cluster = shop("h2");
    assert_eq!((cluster.capture_sizes(), shop("h3").capture_sizes()), (vec![2], vec![1, 1]));
    cluster.note_backups(&[on_h2("uploads")], Err("a device file"));
    assert_eq!((cluster.capture_sizes(), stacks_captured_apart(&cluster.state).len()), (vec![1, 1], 0));
    for (pause_ms, sizes, apart) in [(3_000, vec![1, 1], 1), (2_000, vec![2], 0)] {
        for (order, name) in [(1, "data"), (2, "uploads")] {
            let result = Ok(BackupSuccess { order, pause_ms, ..Default::default() });
            cluster.accept(BackupChange::Note { location: location(), subjects: vec![on_h2(name)], result });
        }
        assert_eq!((cluster.capture_sizes(), stacks_captured_apart(&cluster.state).len()), (sizes, apart));
    }
}

#[test]
fn volume_restore_leaves_the_other_service_alone_and_says_so() {
    let mut cluster = shop("h2");
    let all = cluster.back_up_all();
    let planned = plan_restore(&Inventory::new(&cluster.state, &all, 0), wish()).unwrap();
    assert_eq!(Vec::from_iter(planned.restores[0].volumes.keys()), ["data"]);
    assert!(matches!(&planned.warnings[..], [only] if only.contains("data of uploads may not match")));
    let planned = cluster.plan_stack(&all, None);
    assert_eq!(
        (planned.restores.len(), planned.restores[0].volumes.len(), planned.warnings.len()),
        (1, 2, 0)
    );
}

#[test]
fn any_backup_of_a_point_restores_all_its_nodes() {
    let mut cluster = shop("h3");
    let mut all = cluster.back_up_all();
    all.extend(cluster.back_up_all());
    let ids =
        |at| Vec::from_iter(cluster.plan_stack(&all, at).restores.into_iter().map(|record| record.backup.id));
    assert_eq!(ids(Some(&all[1].id)), [all[0].id.clone(), all[1].id.clone()]);
    assert_eq!(ids(None), [all[2].id.clone(), all[3].id.clone()]);
}

#[test]
fn stack_stops_only_when_all_downloads_are_verified() {
    let mut cluster = shop("h3");
    let all = cluster.back_up_all();
    let restores = cluster.plan_stack(&all, None).restores;
    cluster.accept(BackupChange::BeginRestores(restores.clone()));
    let [first, second] = &restores[..] else { panic!() };
    cluster.advance_restore(first, RestoreStep::NoteDownloaded);
    assert!(matches!(cluster.action_of(first), RestoreAction::Wait(why) if why.contains("download on h3")));
    cluster.advance_restore(second, RestoreStep::NoteDownloaded);
    assert_eq!(cluster.action_of(first), RestoreAction::Propose(RestoreStep::StopTasks));
    cluster.advance_restore(first, RestoreStep::StopTasks);
    cluster.settle();
    assert!(matches!(cluster.action_of(first), RestoreAction::Wait(why) if why.contains("on h3 to stop")));
    let state = cluster.state.clone();
    cluster.advance_restore(second, RestoreStep::StopTasks);
    cluster.settle();
    assert_eq!(cluster.action_of(first), RestoreAction::Install);
    cluster.advance_restore(first, RestoreStep::Install { kept: BTreeMap::new() });
    let step = after_failed_attempt(&cluster.state, second, "its node restarts".into(), true);
    cluster.advance_restore(second, step);
    assert_eq!(cluster.state.restore(&second.id).unwrap().phase, RestorePhase::Stopping);
    for member in [first, second] {
        cluster.advance_restore(member, RestoreStep::Fail("it was canceled".into()));
    }
    assert!(cluster.all_failed_with(&restores, "some volumes may have been replaced"));

    cluster.state = state;
    cluster.advance_restore(second, RestoreStep::Fail("damaged".into()));
    cluster.run_for(MINUTE_MS);
    assert!(cluster.all_failed_with(&restores, "no volume was changed"));
    assert_eq!(cluster.started(), 2);
}

#[test]
fn point_with_a_failing_database_is_passed_over_for_the_uploads_too() {
    let mut cluster = shop("h2");
    let mut all = cluster.back_up_all();
    let task = cluster.live(2)[0].id;
    cluster.fail(task);
    all.extend(cluster.back_up_all());
    assert_eq!(Vec::from_iter(all[1].volumes.iter().map(|saved| saved.version.is_unproven)), [true, false]);
    let [only] = &cluster.plan_stack(&all, None).restores[..] else { panic!() };
    assert_eq!((&only.backup.id, only.volumes.len()), (&all[0].id, 2));
    cluster.report_status(task, |status| TaskStatus { state: TaskState::Running, failures: 0, ..status });
    assert_eq!([0, 10_000].map(|ms| cluster.is_data_due_in(ms)), [false, true]);

    all[1].at_ms += 48 * HOUR_MS;
    let wish = StackWish { stack: "shop", at: None, node: None };
    let planned = plan_stack_restore(&Inventory::new(&cluster.state, &all, 0), wish, &mut || [7; 16]);
    assert!(matches!(planned, Err(RestoreError::Undecided(_))));
}

#[test]
fn volume_outside_the_point_gets_no_later_backup() {
    let mut cluster = shop("h3");
    let mut all = cluster.back_up_all();
    cluster.now_ms += HOUR_MS;
    let point = cluster.back_up_all().remove(1);
    all.extend(cluster.back_up_all().into_iter().chain([point.clone()]));
    assert_eq!(cluster.plan_stack(&all, Some(&point.id)).restores[0].backup.id, all[0].id);
    assert!(
        matches!(&cluster.plan_stack(&all[2..], Some(&point.id)).warnings[..], [only] if only.contains("LATER"))
    );
    assert_eq!(cluster.plan_stack(&all, None).warnings, [""; 0]);
}

#[test]
fn point_of_a_release_warns_that_its_migration_runs_again() {
    let mut cluster = shop("h2");
    let all = cluster.back_up_all();
    cluster.commit(vec![deploy(1, hooked_web("web:2"))]);
    cluster.note_point();
    cluster.run_for(10_000);
    assert!(
        cluster.plan_stack(&all, None).warnings[0]
            .contains("first run `swarmctl stack rollback --to 1 shop`")
    );
}

#[test]
fn migration_on_a_lost_node_does_not_hold_the_backups() {
    let mut cluster = shop("h3");
    cluster.back_up_all();
    cluster.commit(vec![deploy(1, with_data("web", "uploads", "web:2", "h3", &HOOK))]);
    cluster.note_point();
    cluster.run_for(10_000);
    cluster.lose(3);
    cluster.run_for(HOUR_MS);
    assert!(cluster.is_data_due_in(2 * HOUR_MS));
}

#[test]
fn last_writes_on_a_drained_node_stay_the_default() {
    let mut cluster = shop("h2");
    cluster.back_up_all();
    cluster.set_availability(2, Availability::Drain);
    cluster.run_for(10 * MINUTE_MS);
    assert_eq!(cluster.started(), 0);
    assert!(cluster.back_up_all()[0].volumes.iter().all(|saved| !saved.version.is_unproven));
}

#[test]
fn new_image_waits_for_a_point_whose_restore_names_the_release() {
    let mut cluster = shop("h2");
    cluster.commit(vec![deploy(2, db("db:17"))]);
    cluster.run_for(MINUTE_MS);
    assert!(cluster.awaits_point() && image(&cluster.service(2).spec) == "db:15");
    let all = cluster.back_up_all();
    cluster.note_point();
    cluster.run_for(MINUTE_MS);
    assert!(!cluster.awaits_point() && image(&cluster.service(2).spec) == "db:17");
    let [warning] = &cluster.plan_stack(&all, None).warnings[..] else { panic!() };
    assert!(
        ["written by db:15", "db:17", "rollback --to 1 shop"].iter().all(|part| warning.contains(part)),
        "{warning}"
    );
}

#[test]
fn only_a_hook_or_a_new_image_waits_and_not_for_long() {
    let mut cluster = shop("h2");
    cluster.commit(vec![deploy(2, with_data("db", "data", "db:15", "h2", &[("team", "a")]))]);
    assert!(!cluster.awaits_point());
    cluster.run_for(MINUTE_MS);
    cluster.commit(vec![deploy(1, hooked_web("web:1"))]);
    cluster.run_for(2 * MINUTE_MS);
    assert!(cluster.awaits_point());
    cluster.run_for(2 * MINUTE_MS);
    let (_, run) = cluster.state.history("shop").unwrap().running().unwrap();
    assert!(run.has_begun() && run.restore_point.as_ref().is_some_and(|point| point.error.is_some()));
}

#[test]
fn no_backup_holds_half_a_migration_and_the_failure_names_the_point() {
    let mut cluster = shop("h2");
    cluster.back_up_all();
    let capture = captures(&cluster.state).remove(0);
    let mark = capture.migration_mark(&cluster.state);
    let is_overtaken = |cluster: &Cluster| capture.is_overtaken(&cluster.state, mark);
    cluster.commit(vec![deploy(1, hooked_web("web:2"))]);
    assert!(!is_overtaken(&cluster));
    cluster.note_point();
    cluster.run_for(10_000);
    assert!(is_overtaken(&cluster) && !cluster.is_data_due_in(2 * HOUR_MS));
    cluster.end_step(1);
    cluster.run_for(MINUTE_MS);
    assert!(is_overtaken(&cluster) && cluster.is_data_due_in(2 * HOUR_MS));
    let result = &cluster.state.history("shop").unwrap().releases.last().unwrap().result;
    assert!(matches!(result, Some(ReleaseResult::Failed(error)) if error.contains("820446a0")), "{result:?}");
}

#[test]
fn backup_after_a_failed_migration_is_chosen_with_a_warning() {
    let mut cluster = shop("h2");
    let mut all = cluster.back_up_all();
    cluster.commit(vec![deploy(1, hooked_web("web:2"))]);
    cluster.note_point();
    cluster.run_for(10_000);
    cluster.end_step(1);
    for _ in 0..2 {
        cluster.run_for(HOUR_MS);
        all.extend(cluster.back_up_all());
    }
    all[0].id = "820446a0".into();
    let planned = cluster.plan_stack(&all, None);
    assert_eq!(planned.restores[0].backup.id, all[2].id);
    let is_warning = |text: &String| text.contains("migration had failed") && text.contains("--at 820446a0");
    assert!(planned.warnings.iter().any(is_warning), "{:?}", planned.warnings);
    assert!(!cluster.state.has_failed_migration("shop", cluster.now_ms));

    cluster.commit(vec![deploy(1, hooked_web("web:3"))]);
    cluster.note_point();
    cluster.run_for(10_000);
    cluster.end_step(0);
    cluster.run_for(MINUTE_MS);
    assert!(!cluster.back_up_all()[0].volumes[0].version.follows_failed_migration);
}

#[test]
fn retry_of_a_migration_holds_no_backup_but_makes_it_unproven() {
    let mut cluster = shop("h2");
    cluster.back_up_all();
    let mut job = with_data("migrate", "uploads", "web:1", "h2", &[]);
    job.mode = ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 };
    let mut dependent = after("migrate", Until::Finished, deploy(2, db("db:15")));
    dependent.depends_on.clone_from(&dependent.step.after);
    cluster.commit(vec![create(3, job), dependent]);
    cluster.note_point();
    cluster.run_for(10_000);
    let task = cluster.live(3)[0].id;
    let capture = captures(&cluster.state).remove(0);
    let fail =
        |status| TaskStatus { state: TaskState::Starting, container: String::new(), failures: 1, ..status };
    cluster.report_status(task, fail);
    let between_attempts = capture.migration_mark(&cluster.state);
    let version = cluster.back_up_all().remove(0).volumes.remove(0).version;
    assert!(version.follows_failed_migration && !version.is_unproven);
    cluster.report(task, TaskState::Running);
    assert!(capture.is_overtaken(&cluster.state, between_attempts) && cluster.is_data_due_in(2 * HOUR_MS));
    assert!(cluster.back_up_all()[0].volumes[0].version.is_unproven);
    cluster.report_status(task, fail);
    assert!(!capture.is_overtaken(&cluster.state, between_attempts) && !cluster.is_data_due_in(0));
    cluster.report(task, TaskState::Complete);
    cluster.run_for(MINUTE_MS);
    assert!(capture.is_overtaken(&cluster.state, between_attempts) && cluster.is_data_due_in(0));
    assert!(!cluster.state.has_failed_migration("shop", 0));
}

#[test]
fn damage_stops_the_ping_and_is_checked_again_after_new_backups() {
    let mut cluster = shop("h2");
    cluster.back_up_all();
    cluster.note_backups(&[BackupSubject::Cluster, BackupSubject::Pruning], Ok(()));
    let due = |cluster: &Cluster| due_duties(&cluster.state, &[], cluster.now_ms);
    assert_eq!(due(&cluster), [BackupDuty::Check]);
    let redo_through = Some(cluster.state.backup_settings().last_order);
    let damage = Some(RepositoryDamage { redo_through, ..Default::default() });
    cluster.accept(BackupChange::NoteCheck { location: location(), damage });
    cluster.note_backups(&[BackupSubject::Check], Ok(()));
    assert!(!may_ping(&cluster.state, cluster.now_ms));
    assert!(matches!(due(&cluster)[..], [BackupDuty::Cluster, BackupDuty::Volumes(_)]));
    cluster.back_up_all();
    cluster.note_backups(&[BackupSubject::Cluster], Ok(()));
    assert_eq!(
        (due(&cluster), cluster.state.backup_settings().verification.next_share()),
        (vec![BackupDuty::Check], 1)
    );
    cluster.accept(BackupChange::NoteCheck { location: location(), damage: None });
    assert_eq!((due(&cluster), cluster.state.backup_settings().verification.next_share()), (vec![], 2));
    assert!(may_ping(&cluster.state, cluster.now_ms));
}
