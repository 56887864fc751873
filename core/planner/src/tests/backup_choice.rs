//! Which backup a restore takes, what it says about the others, and which ones expire.

use super::backups::{HOUR_MS, data, database, location, wish};
use super::*;
use crate::backups::*;

const DAY_MS: u64 = 24 * HOUR_MS;

impl Cluster {
    fn of_data(&self, at_ms: u64) -> Backup {
        self.backup(at_ms, &[("data", 1)])
    }

    /// The ID of the backup, and the warnings.
    fn default_of(&self, all: &[Backup], unreadable: usize) -> Result<(String, String), RestoreError> {
        let planned = plan_restore(&Inventory::new(&self.state, all, unreadable), wish())?;
        Ok((planned.restores[0].backup.id.clone(), planned.warnings.join("\n")))
    }

    fn question(&self, all: &[Backup], unreadable: usize) -> String {
        match self.default_of(all, unreadable) {
            Err(RestoreError::Undecided(text)) => text,
            other => panic!("{other:?}"),
        }
    }

    fn expired(&self, all: &[Backup]) -> Vec<u64> {
        Inventory::new(&self.state, all, 0).expired().iter().map(|backup| backup.at_ms).collect()
    }

    fn note_damage(&mut self, ids: &[&str]) {
        let backups = ids.iter().map(ToString::to_string).collect();
        let damage = Some(RepositoryDamage { backups, ..Default::default() });
        self.accept(BackupChange::NoteCheck { location: location(), damage });
    }
}

fn unproven(mut backup: Backup) -> Backup {
    backup.volumes[0].version.is_unproven = true;
    backup
}

fn because(reason: BackupReason, mut backup: Backup) -> Backup {
    backup.origin.as_mut().unwrap().reason = reason;
    backup
}

#[test]
fn new_cluster_asks_before_it_prefers_its_own_backup() {
    let cluster = database();
    let earlier = Backup { cluster: id(999), ..cluster.of_data(1) };
    assert!(cluster.question(core::slice::from_ref(&earlier), 0).contains("`--at 1`"));
    let mut all = vec![earlier, cluster.of_data(2)];
    let question = cluster.question(&all, 0);
    assert!(question.contains("`--at 1`") && question.contains("`--at 2`"), "{question}");
    all.push(cluster.of_data(31 * DAY_MS));
    let (id, warnings) = cluster.default_of(&all, 0).unwrap();
    assert!(id == all[2].id && warnings.contains("`--at 1`"), "{warnings}");
}

#[test]
fn older_swarmd_that_returns_does_not_overtake_the_restored_cluster() {
    let mut cluster = database();
    let old = |at_ms| Backup { origin: None, ..cluster.of_data(at_ms) };
    let mut all = vec![old(1), Backup { volumes: Vec::new(), ..old(2) }, old(3)];
    let returned = old(9);
    let (_, fork) = choose_state_backup(&all, 0, None).unwrap();
    let manager = cluster.state.node(&id(0)).unwrap().manager.clone().unwrap();
    let replace =
        ReplaceManagers { survivor: admission(0, Role::Manager), manager, random: 7, fork: Some(fork) };
    cluster.ask(Command::ReplaceManagers(Box::new(replace)));
    cluster.connect(2);
    assert_eq!(cluster.default_of(&all, 0), Ok(("3".into(), String::new())));
    all.push(returned);
    assert!(cluster.question(&all, 0).contains("`--at 9`"));
    all.push(cluster.of_data(4));
    let (id, warnings) = cluster.default_of(&all, 0).unwrap();
    assert!(id == "4" && warnings.contains("`--at 9`"), "{warnings}");

    // Now it is one of the cluster's own nodes that has made it.
    cluster.connect_at_level(2, BACKUPS_LEVEL);
    let result = Ok(BackupSuccess { order: 9, ..Default::default() });
    cluster.accept(BackupChange::Note { location: location(), subjects: vec![data()], result });
    cluster.connect(2);
    assert_eq!(cluster.default_of(&all, 0), Ok(("9".into(), String::new())));
}

#[test]
fn damaged_and_unproven_backups_are_passed_over_with_a_warning() {
    let mut cluster = database();
    let all = [cluster.of_data(1), cluster.of_data(2), unproven(cluster.of_data(3))];
    for (damaged, chosen, said) in
        [(&[][..], "2", "was not up"), (&["2", "3"], "1", "is damaged"), (&["1", "2"], "3", "may not start")]
    {
        cluster.note_damage(damaged);
        let (id, warnings) = cluster.default_of(&all, 0).unwrap();
        assert!(id == chosen && warnings.contains(said), "{id}: {warnings}");
    }
    cluster.note_damage(&["1", "2", "3"]);
    assert!(cluster.question(&all, 0).contains("all its backups are damaged"));
}

#[test]
fn unreadable_snapshot_is_a_question_unless_the_latest_is_known() {
    let mut cluster = database();
    let all = [cluster.of_data(5)];
    assert!(cluster.question(&all, 1).contains("cannot be read"));
    assert!(cluster.question(&[], 1).contains("cannot be read"));
    let result = Ok(BackupSuccess { order: 5, ..Default::default() });
    cluster.accept(BackupChange::Note { location: location(), subjects: vec![data()], result });
    assert!(cluster.default_of(&all, 1).is_ok());
    assert!(cluster.default_of(&[cluster.of_data(4)], 0).unwrap().1.contains("is missing"));
    cluster.lose(2);
    let wish = ReplacementWish { old: id(2), new: id(3), at: &[], skips_data: false };
    let plan = plan_replacement(&Inventory::new(&cluster.state, &[], 1), wish, &mut || [7; 16]).unwrap();
    assert_eq!((plan.lost.len(), plan.undecided.len()), (0, 1));
}

#[test]
fn latest_backup_that_has_shrunk_names_the_last_large_one() {
    let cluster = database();
    let mut all = [1, 2, 3].map(|at_ms| cluster.of_data(at_ms));
    for (backup, bytes) in all.iter_mut().zip([100, 90, 10]) {
        backup.volumes[0].bytes = bytes;
    }
    assert!(cluster.default_of(&all, 0).unwrap().1.contains("--at 2`"));
    assert_eq!(cluster.default_of(&all[..2], 0).unwrap().1, "");
}

#[test]
fn retention_counts_each_cluster_and_volume_by_itself() {
    let cluster = Cluster::new();
    let mut all = Vec::from_iter((1..24 * 70).map(|hour| cluster.of_data(hour * HOUR_MS)));
    all.push(cluster.backup(1, &[("data", 1), ("removed", 1)]));
    all.push(cluster.backup(2, &[("data", 2)]));
    all.push(cluster.backup(3, &[]));
    all.push(Backup { cluster: id(999), ..cluster.of_data(4) });
    let expired = cluster.expired(&all);
    assert!(expired.iter().all(|at_ms| *at_ms > 4));
    // The last day's hours, 13 earlier days, and 6 earlier weeks.
    assert_eq!(all.len() - expired.len(), 4 + 24 + 13 + 6);
}

#[test]
fn backups_by_hand_and_before_releases_outlast_the_hourly_ones() {
    let cluster = Cluster::new();
    let until = |days: u64| (1..24 * days).map(|hour| cluster.of_data(hour * HOUR_MS));
    let special = [
        because(BackupReason::Manual, cluster.of_data(1)),
        Backup { origin: None, ..cluster.of_data(2) },
        because(BackupReason::Release(1), cluster.of_data(3)),
        cluster.of_data(4),
    ];
    for (days, expected) in [(31, &[4][..]), (39, &[4, 2, 1])] {
        let mut expired = cluster.expired(&Vec::from_iter(until(days).chain(special.clone())));
        expired.retain(|at_ms| *at_ms < HOUR_MS);
        assert_eq!(expired, expected);
    }
    let of_wrong_clock = cluster.of_data(9_000 * DAY_MS);
    assert!(!cluster.expired(&Vec::from_iter(until(29).chain(special).chain([of_wrong_clock]))).contains(&1));
}

#[test]
fn backups_of_a_failing_service_do_not_push_out_the_last_good_one() {
    let cluster = Cluster::new();
    let failing = (1..24 * 70).map(|hour| unproven(cluster.of_data(hour * HOUR_MS)));
    assert!(!cluster.expired(&Vec::from_iter(failing.chain([cluster.of_data(1)]))).contains(&1));
}
