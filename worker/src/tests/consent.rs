//! The cluster's administrators can start containers only on nodes that have agreed.

use super::world::on_a_host;
use crate::service_tasks::takes_tasks;
use crate::{ServicesMode, WorkerConfig};

#[test]
fn only_new_members_take_tasks_by_themselves() {
    on_a_host(|host| async move {
        let config = |directory: &str, services| {
            let state_dir = host.path().join(directory);
            WorkerConfig { state_dir, services, ..host.config(&[]) }
        };
        std::fs::create_dir_all(host.path().join("old/worker")).unwrap();
        std::fs::write(host.path().join("old/worker/assignment"), "").unwrap();
        for (directory, services, expected) in [
            ("new", ServicesMode::Auto, true),
            ("new", ServicesMode::Auto, true),
            ("new", ServicesMode::Off, false),
            ("old", ServicesMode::Auto, false),
            ("old", ServicesMode::On, true),
            ("old", ServicesMode::Unprivileged, true),
        ] {
            assert_eq!(
                takes_tasks(&config(directory, services)).unwrap(),
                expected,
                "{directory} {services:?}"
            );
        }
    });
}
