//! Builds a task for the tests of this crate.

use alloc::vec::Vec;
use swarm_model::{AssignedTask, Id, TaskStatus};

/// The first task of the service `web`, before its container has started.
pub fn task(template: &str) -> AssignedTask {
    AssignedTask {
        id: Id::from_random([1; 16]),
        service: Id::from_random([2; 16]),
        service_name: "web".parse().unwrap(),
        service_labels: Default::default(),
        slot: 1,
        is_job: false,
        wanted: true,
        hands_over: false,
        earlier_failures: 0,
        status: TaskStatus::default(),
        endpoints: Vec::new(),
        host_ports: Vec::new(),
        files: Default::default(),
        template: template.into(),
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
