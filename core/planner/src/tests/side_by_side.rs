//! With the safe defaults, a site keeps its old tasks until the new ones have proved that they work.

use super::hooks::MINUTE_MS;
use super::*;
use serde_json::{Value, json};
use swarm_services::read_service;

pub(super) const SAFE: ReleasePart = ReleasePart {
    number: None,
    is_rollback: false,
    holds_start: false,
    skips_hook: false,
    queues_routes: false,
    has_safe_defaults: true,
};

/// Three replicas with a port in the mesh. Each change is a JSON pointer with its value.
pub(super) fn site(image: &str, changes: &[(&str, Value)]) -> StoredSpec {
    let mut document = json!({
        "Name": "shop_web",
        "Labels": { STACK_LABEL: "shop" },
        "Mode": { "Replicated": { "Replicas": 3 } },
        "TaskTemplate": { "ContainerSpec": { "Image": image }, "Placement": {} },
        "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] },
    });
    for (pointer, value) in changes {
        let (parent, key) = pointer.rsplit_once('/').unwrap();
        document.pointer_mut(parent).unwrap()[key] = value.clone();
    }
    read_service(&document.to_string(), None, &"web".parse().unwrap(), None, &|_: &str| None).unwrap().spec
}

pub(super) fn bind_mount() -> (&'static str, Value) {
    ("/TaskTemplate/ContainerSpec/Mounts", json!([{ "Type": "bind", "Source": "/srv", "Target": "/data" }]))
}

impl Cluster {
    fn fallbacks(&self) -> usize {
        self.state.endpoints().filter(|endpoint| endpoint.is_fallback).count()
    }

    pub(super) fn update_safely(&mut self, n: u64, spec: StoredSpec) {
        self.update_as(n, spec, SAFE);
    }

    pub(super) fn update_as(&mut self, n: u64, spec: StoredSpec, release: ReleasePart) {
        let change = ServiceChange::To(Box::new(spec));
        let update = UpdateService {
            service: id(n),
            change,
            if_revision: None,
            same_container: Vec::new(),
            is_redeploy: true,
            release,
        };
        assert!(matches!(self.ask(Command::UpdateService(Box::new(update))), Reply::Service { .. }));
    }

    /// Begins an update whose held tasks report this much free memory, in units of a task.
    fn update_with_memory(&mut self, changes: &[(&str, Value)], free_bytes: u64) {
        self.update_safely(1, site("v2", changes));
        self.lead();
        let start =
            StartStatus { headroom: Some(Headroom { free_bytes, task_bytes: 1 }), ..StartStatus::default() };
        for held in self.live(1).iter().filter(|task| task.is_held) {
            self.report_status(held.id, |status| TaskStatus {
                is_prepared: true,
                start: start.clone(),
                ..status
            });
        }
    }
}

#[test]
fn new_tasks_start_together_and_the_old_ones_are_the_fallback_until_all_are_stable() {
    let mut cluster = Cluster::serving(site("v1", &[]));
    cluster.deploy_as(site("v2", &[]), SAFE);
    assert_eq!((cluster.images().as_str(), cluster.fallbacks()), ("v1 v1 v1 v2 v2 v2", 3));
    cluster.run_for(4_100);
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v2 v2 v2", UpdatePhase::Completed));
}

#[test]
fn one_failure_brings_the_very_same_tasks_back() {
    let mut cluster = Cluster::serving(site("v1", &[]));
    let old = cluster.ids_with("v1");
    cluster.deploy_as(site("v2", &[]), SAFE);
    cluster.run_for(3_000);
    cluster.fail(cluster.ids_with("v2")[2]);
    cluster.run_for(100);
    assert_eq!((cluster.ids_with("v1"), cluster.fallbacks()), (old, 0));
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v1 v1 v1", UpdatePhase::RolledBack));
}

#[test]
fn new_leader_watches_the_new_tasks_itself() {
    for (has_failed, images) in [(false, "v2 v2 v2"), (true, "v1 v1 v1")] {
        let mut cluster = Cluster::serving(site("v1", &[]));
        cluster.deploy_as(site("v2", &[]), SAFE);
        cluster.now_ms += MINUTE_MS;
        cluster.timers.clear();
        cluster.run_for(3_000);
        assert_eq!(cluster.fallbacks(), 3);
        if has_failed {
            cluster.fail(cluster.ids_with("v2")[0]);
        }
        cluster.run_for(2_100);
        assert_eq!(cluster.images(), images);
    }
}

#[test]
fn one_slow_task_keeps_all_old_ones() {
    let mut cluster = Cluster::serving(site("v1", &[]));
    cluster.update_with_memory(&[], 9);
    cluster.lead();
    for task in cluster.live(1).iter().filter(|task| !task.is_running()).skip(1) {
        cluster.report(task.id, TaskState::Running);
    }
    for _ in 0..3 {
        cluster.now_ms += MINUTE_MS;
        cluster.lead();
    }
    assert_eq!((cluster.ids_with("v1").len(), cluster.fallbacks()), (3, 0));
}

/// A site whose only old task has just been lost, while the new one is starting. Returns the lost node and the new task too.
fn trial_without_old_task() -> (Cluster, u64, TaskId) {
    let one = [("/Mode/Replicated/Replicas", json!(1))];
    let mut cluster = Cluster::serving(site("v1", &one));
    cluster.update_with_memory(&one, 9);
    cluster.lead();
    let new = cluster.live(1).into_iter().find(|task| !task.is_running()).unwrap();
    cluster.report_status(new.id, |status| TaskStatus { container: "hangs".into(), ..status });
    let node = cluster.node_number(&cluster.tasks_with("v1")[0]);
    cluster.leaves_starts_to_test = true;
    cluster.lose(node);
    (cluster, node, new.id)
}

#[test]
fn loss_of_the_last_working_task_ends_the_trial() {
    let (mut cluster, ..) = trial_without_old_task();
    cluster.run_for(31_000);
    assert_eq!(cluster.phase(), Some(UpdatePhase::RollingBack));
    let stable = cluster.live(1).into_iter().max_by_key(|task| task.created_ms).unwrap();
    cluster.report(stable.id, TaskState::Running);
    cluster.run_for(MINUTE_MS);
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v1", UpdatePhase::RolledBack));
}

#[test]
fn hiccup_of_the_last_working_task_does_not_end_the_trial() {
    let (mut cluster, node, new) = trial_without_old_task();
    cluster.run_for(20_000);
    cluster.connect(node);
    cluster.run_for(MINUTE_MS);
    cluster.report(new, TaskState::Running);
    cluster.run_for(MINUTE_MS);
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v2", UpdatePhase::Completed));
}

#[test]
fn rejected_task_is_only_the_fallback_of_a_stable_one_that_returns() {
    let (mut cluster, node, new) = trial_without_old_task();
    cluster.run_for(MINUTE_MS);
    cluster.report(new, TaskState::Running);
    cluster.lead();
    assert_eq!(cluster.fallbacks(), 0);
    cluster.connect(node);
    cluster.lead();
    assert!(cluster.state.task(&new).unwrap().is_fallback);
}

#[test]
fn settings_data_and_dockers_client_keep_their_meaning() {
    let update_config = ("/UpdateConfig", json!({ "Parallelism": 1 }));
    for (changes, part) in
        [(vec![update_config], SAFE), (vec![bind_mount()], SAFE), (Vec::new(), ReleasePart::default())]
    {
        let mut cluster = Cluster::serving(site("v1", &changes));
        cluster.broken = "v2";
        cluster.deploy_as(site("v2", &changes), part);
        cluster.run_for(MINUTE_MS);
        assert_eq!(
            (cluster.ids_with("v1").len(), cluster.phase().unwrap()),
            (2, UpdatePhase::Paused),
            "{changes:?}"
        );
    }
}

#[test]
fn worker_stops_first_and_rolls_back_unless_it_never_worked() {
    let worker = |image| site(image, &[("/EndpointSpec", json!({}))]);
    let mut cluster = Cluster::serving(worker("v1"));
    cluster.deploy_as(worker("v2"), SAFE);
    assert_eq!(cluster.images(), "v1 v1 v2");
    cluster.fail(cluster.ids_with("v2")[0]);
    cluster.run_for(MINUTE_MS);
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v1 v1 v1", UpdatePhase::RolledBack));

    let mut cluster = Cluster::new();
    cluster.broken_nodes = (0..NODES).map(id).collect();
    cluster.create(1, worker("v1"));
    cluster.deploy_as(worker("v2"), SAFE);
    assert_eq!(cluster.phase().unwrap(), UpdatePhase::Paused);
}

#[test]
fn anonymous_volume_of_the_image_is_handed_over() {
    let mut cluster = Cluster::serving(site("v1", &[]));
    for task in cluster.ids_with("v1") {
        let data = DataStatus { anonymous_paths: vec!["/var/www".into()], ..DataStatus::default() };
        cluster.report_status(task, |status| TaskStatus { data, ..status });
    }
    cluster.deploy_as(site("v2", &[]), SAFE);
    assert_eq!(cluster.images(), "v1 v1 v2");
}

#[test]
fn all_nodes_get_the_image_while_the_hook_runs() {
    let hook = [("/Labels/swarm.pre-start", json!(r#"[{"command": ["migrate"]}]"#))];
    let mut cluster = Cluster::serving(site("v1", &hook));
    cluster.deploy_as(site("v2", &hook), SAFE);
    let prepared = cluster.live(1).iter().filter(|task| task.is_held && task.status.is_prepared).count();
    assert_eq!((prepared, cluster.images().as_str(), cluster.step().is_some()), (3, "v1 v1 v1", true));
    cluster.end_step(0);
    cluster.run_for(1_000);
    assert_eq!(cluster.images(), "v1 v1 v1 v2 v2 v2");
}

#[test]
fn without_memory_for_all_they_start_first_one_at_a_time_or_else_stop_first() {
    let on_one_node = [("/TaskTemplate/Placement/Constraints", json!(["node.hostname==h1"]))];
    for (free_bytes, fewest_and_most) in [(3, (3, 6)), (1, (3, 4)), (0, (2, 3))] {
        let mut cluster = Cluster::serving(site("v1", &on_one_node));
        cluster.update_with_memory(&on_one_node, free_bytes);
        assert_eq!(cluster.settle_and_count(), fewest_and_most, "{free_bytes}");
        assert_eq!(
            (cluster.images().as_str(), cluster.phase().unwrap()),
            ("v2 v2 v2", UpdatePhase::Completed)
        );
    }
}

#[test]
fn one_spare_node_lets_every_task_start_first() {
    let four = [("/TaskTemplate/Placement/MaxReplicas", json!(1)), ("/Mode/Replicated/Replicas", json!(4))];
    let mut cluster = Cluster::serving(site("v1", &four));
    cluster.update_with_memory(&four, 9);
    assert_eq!(cluster.settle_and_count(), (4, 5));
    assert_eq!(cluster.images(), "v2 v2 v2 v2");
}

#[test]
fn gap_of_a_single_task_is_predicted_with_its_reason() {
    let one = ("/Mode/Replicated/Replicas", json!(1));
    let reason = |changes: &[(&str, Value)]| {
        let cluster = Cluster::serving(site("v1", changes));
        why_site_stops(&cluster.state, &cluster.service(1), &site("v2", changes), cluster.now_ms)
            .unwrap_or_default()
    };
    assert_eq!([reason(core::slice::from_ref(&one)), reason(&[bind_mount()])], ["", ""]);
    assert_eq!(reason(&[one.clone(), bind_mount()]), "two tasks must not use the bind mount /srv at once");
    let in_host_mode = json!([{ "TargetPort": 443, "PublishedPort": 443, "PublishMode": "host" }]);
    assert_eq!(reason(&[one.clone(), ("/EndpointSpec/Ports", in_host_mode)]), "its ports are in host mode");
    let pinned =
        ("/TaskTemplate/Placement", json!({ "Constraints": ["node.hostname==h1"], "MaxReplicas": 1 }));
    assert!(reason(&[one, pinned]).contains("max_replicas_per_node"));
}

#[test]
fn hook_does_not_take_the_room_for_starting_first() {
    let changes = [
        ("/Labels/swarm.pre-start", json!(r#"[{"command": ["migrate"]}]"#)),
        ("/TaskTemplate/Placement/Constraints", json!(["node.hostname==h1"])),
        ("/TaskTemplate/Resources", json!({ "Reservations": { "MemoryBytes": 2_u64 << 30 } })),
    ];
    let mut cluster = Cluster::serving(site("v1", &changes));
    cluster.deploy_as(site("v2", &changes), SAFE);
    cluster.end_step(0);
    assert_eq!(cluster.settle_and_count(), (3, 4));
    assert_eq!(cluster.images(), "v2 v2 v2");
}

#[test]
fn only_task_waits_for_the_room_that_another_update_has_borrowed() {
    let single = |name: &str, image| {
        let changes = [
            ("/Name", json!(name)),
            ("/Mode/Replicated/Replicas", json!(1)),
            ("/EndpointSpec/Ports", json!([{ "TargetPort": 80 }])),
            ("/TaskTemplate/Placement/Constraints", json!(["node.hostname==h1"])),
            ("/TaskTemplate/Resources", json!({ "Reservations": { "MemoryBytes": 5_u64 << 29 } })),
        ];
        site(image, &changes)
    };
    let mut cluster = Cluster::serving(single("shop_web", "v1"));
    cluster.create(2, single("shop_api", "v1"));
    cluster.settle();
    cluster.update_safely(2, single("shop_api", "v2"));
    cluster.lead();
    cluster.update_safely(1, single("shop_web", "v2"));
    assert_eq!(cluster.settle_and_count(), (1, 3));
    assert_eq!(cluster.images(), "v2");
}

#[test]
fn replicas_that_an_update_scales_away_stay_until_it_has_succeeded() {
    let one = [("/Mode/Replicated/Replicas", json!(1))];
    for fails in [true, false] {
        let mut cluster = Cluster::serving(site("v1", &[]));
        let old = cluster.ids_with("v1");
        cluster.deploy_as(site("v2", &one), SAFE);
        assert_eq!((cluster.images().as_str(), cluster.fallbacks()), ("v1 v1 v1 v2", 3));
        if fails {
            cluster.fail(cluster.ids_with("v2")[0]);
        }
        cluster.run_for(MINUTE_MS);
        assert_eq!((cluster.ids_with("v1"), cluster.fallbacks()), (if fails { old } else { Vec::new() }, 0));
        assert_eq!(cluster.ids_with("v2").len(), usize::from(!fails));
    }
}

#[test]
fn replicas_that_an_update_scales_away_go_first_if_it_needs_their_room() {
    let sized = |replicas: u64, gib: u64| {
        [
            ("/Mode/Replicated/Replicas", json!(replicas)),
            ("/TaskTemplate/Placement/Constraints", json!(["node.hostname==h1"])),
            ("/TaskTemplate/Resources", json!({ "Reservations": { "MemoryBytes": gib << 30 } })),
        ]
    };
    let mut cluster = Cluster::serving(site("v1", &sized(3, 2)));
    cluster.deploy_as(site("v2", &sized(1, 6)), SAFE);
    cluster.run_for(MINUTE_MS);
    assert_eq!((cluster.images().as_str(), cluster.phase().unwrap()), ("v2", UpdatePhase::Completed));
}

#[test]
fn only_task_moves_to_a_node_with_memory_or_stops_first_on_its_own() {
    let one = [("/Mode/Replicated/Replicas", json!(1))];
    for (short_nodes, fewest) in [(2, 1), (usize::MAX, 0)] {
        let mut cluster = Cluster::serving(site("v1", &one));
        let home = cluster.tasks_with("v1")[0].node;
        cluster.update_safely(1, site("v2", &one));
        cluster.lead();
        let mut tried = Vec::new();
        while let Some(held) =
            cluster.live(1).into_iter().find(|task| task.is_held && !task.status.is_prepared)
        {
            tried.push(held.node);
            let free_bytes = u64::from(tried.len() > short_nodes);
            let headroom = Some(Headroom { free_bytes, task_bytes: u64::from(held.node == home) });
            let start = StartStatus { headroom, ..StartStatus::default() };
            cluster.report_status(held.id, |status| TaskStatus { is_prepared: true, start, ..status });
            cluster.lead();
            assert!(tried.len() <= 5);
        }
        assert_eq!(cluster.settle_and_count().0, fewest);
        assert_eq!(
            (cluster.images().as_str(), cluster.tasks_with("v2")[0].node == home),
            ("v2", fewest == 0)
        );
    }
}

#[test]
fn tasks_share_a_volume_only_if_neither_can_write_to_it() {
    let mounting = |is_read_only: bool| {
        let mount =
            json!({ "Type": "volume", "Source": "static", "Target": "/srv", "ReadOnly": is_read_only });
        [("/Mode/Replicated/Replicas", json!(1)), ("/TaskTemplate/ContainerSpec/Mounts", json!([mount]))]
    };
    for (before, after, images) in [(true, true, "v1 v2"), (false, true, "v2"), (true, false, "v2")] {
        let mut cluster = Cluster::serving(site("v1", &mounting(before)));
        cluster.deploy_as(site("v2", &mounting(after)), SAFE);
        assert_eq!(cluster.images(), images, "{before} {after}");
    }
}
