//! Secrets leave a host that has no running engine.

use super::manager::MockManager;
use super::world::{Host, PlainDial, on_a_host, until};
use crate::{ServicesMode, Worker, WorkerConfig};
use std::sync::Arc;
use swarm_model::{AssignedTask, Change, Id, WorkerSettings};

const ROOTS: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

fn task(number: u8, wanted: bool) -> AssignedTask {
    AssignedTask {
        id: Id::from_random([number; 16]),
        service: Id::from_random([9; 16]),
        service_name: "web".parse().unwrap(),
        service_labels: Default::default(),
        slot: number.into(),
        is_job: false,
        wanted,
        hands_over: false,
        earlier_failures: 0,
        status: Default::default(),
        endpoints: Vec::new(),
        host_ports: Vec::new(),
        files: Default::default(),
        template: "{}".into(),
        login: None,
        is_held: false,
        earlier_attempts: 0,
        checked_volumes: Vec::new(),
        expected_volumes: Vec::new(),
        is_probed: false,
        macvlans: Vec::new(),
        has_safe_defaults: false,
        must_serve: Default::default(),
        is_rechecked: false,
    }
}

fn put(number: u8, wanted: bool) -> Change {
    Change::PutTask(task(number, wanted).into())
}

fn has_only(host: &Host, numbers: &[u8]) -> bool {
    let found = host.files_in("task-files");
    found.len() == numbers.len()
        && numbers.iter().all(|number| found.contains(&task(*number, true).id.to_string()))
}

#[test]
fn without_an_engine_only_wanted_tasks_keep_their_secrets() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.change(vec![put(1, true), put(2, true)]);
        let config = WorkerConfig { services: ServicesMode::On, ..host.config(&[&manager]) };
        for number in 1..=3 {
            std::fs::create_dir_all(config.task_files_dir().join(task(number, true).id.as_str())).unwrap();
        }
        let worker = Worker::start(config, Arc::new(PlainDial)).await.unwrap();
        let assignments = &worker.host.cluster.assignments;
        until("the assignment has arrived", || assignments.revision().is_some()).await;
        // The worker recognizes a manager's assignment by its roots, and the mock has none.
        let settings = assignments.read(|assigned| assigned.settings.clone());
        manager.change(vec![Change::Settings(WorkerSettings { roots: ROOTS.into(), ..settings })]);
        until("the files of the unassigned task are gone", || has_only(&host, &[1, 2])).await;
        manager.change(vec![put(2, false)]);
        until("the files of the unwanted task are gone", || has_only(&host, &[1])).await;
        worker.host.cluster.departure.note_leaving(true);
        until("all files are gone", || has_only(&host, &[])).await;
        worker.leave().await.unwrap();
    });
}
