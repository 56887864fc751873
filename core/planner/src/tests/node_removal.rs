//! The removal of h1 is forecast, and its drain stops no task that lacks another node.

use super::cut_off::published;
use super::drains::{on_h1, phases};
use super::schedules::{ONCE, schedule};
use super::*;

const NO_MEMORY: &str = "no suitable node (h0, h2, h3 and 1 more do not have enough unreserved memory)";

fn losses(cluster: &Cluster) -> Vec<String> {
    let node = cluster.state.node(&id(1)).unwrap();
    let mut drawn = cluster.drawn;
    Vec::from_iter(removal_losses(&cluster.state, node, cluster.now_ms, &mut || draw(&mut drawn)))
}

/// Each node has 8 GiB.
fn reserving(gib: u64, spec: StoredSpec) -> StoredSpec {
    StoredSpec { reserved: Resources { nano_cpus: 0, memory_bytes: gib << 30 }, ..spec }
}

fn single(name: &str) -> StoredSpec {
    spec(name, ServiceMode::Replicated { replicas: 1 })
}

/// Only h0 and h1 have free memory: all of h1's, and this much on h0.
fn crowded(free_gib: u64) -> Cluster {
    let mut cluster = Cluster::new();
    for (n, gib) in [(0, 8 - free_gib), (2, 8), (3, 8), (4, 8)] {
        let filler = reserving(gib, single(&format!("filler{n}")));
        cluster.create(10 + n, constrained(filler, &format!("node.hostname == h{n}")));
    }
    cluster.settle();
    cluster
}

impl Cluster {
    fn create_on_h1(&mut self, n: u64, spec: StoredSpec) {
        self.set_availability(0, Availability::Pause);
        self.create(n, spec);
        self.settle();
        self.set_availability(0, Availability::Active);
        assert_eq!(self.hosts(n), "h1");
    }

    fn drain_and_keep_stuck_tasks(&mut self) {
        let availability = Some(Availability::Drain);
        let update = NodeUpdate { availability, keeps_stuck_tasks: true, ..NodeUpdate::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: id(1), update, if_revision: None }));
    }
}

#[test]
fn service_is_named_only_if_no_other_node_has_room_for_it() {
    for mode in [replicated(1).mode, ServiceMode::Global] {
        let mut cluster = crowded(3);
        cluster.create_on_h1(1, reserving(4, spec("web", mode)));
        assert!(losses(&cluster)[0].starts_with("web would stop: no suitable node"), "{mode:?}");
        let mut cluster = crowded(4);
        cluster.create_on_h1(1, reserving(4, spec("web", mode)));
        cluster.settle();
        assert_eq!(losses(&cluster), [""; 0], "{mode:?}");
    }
}

#[test]
fn services_compete_for_the_last_room_as_in_the_drain() {
    let mut cluster = crowded(3);
    cluster.create_on_h1(1, reserving(2, single("api")));
    cluster.create_on_h1(2, reserving(2, single("web")));
    assert_eq!(losses(&cluster), [format!("web would stop: {NO_MEMORY}")]);
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!([cluster.hosts(1), cluster.hosts(2)], ["h0", ""]);
}

#[test]
fn replica_is_named_if_host_ports_or_the_limit_per_node_leave_it_no_node() {
    let mut limited = replicated(5);
    limited.placement.most_on_node = Some(1);
    let port = ServicePort {
        protocol: Protocol::Tcp,
        target: 80,
        published: Some(80),
        mode: PublishMode::Host,
        ip: None,
    };
    let with_port = StoredSpec { ports: vec![port], ..replicated(5) };
    for (spec, cause) in [(limited, "already have 1 task"), (with_port, "port 80/tcp in use")] {
        let mut cluster = Cluster::new();
        cluster.create(1, spec);
        cluster.settle();
        let found = losses(&cluster).join("\n");
        assert!(found.starts_with("web would lose a replica") && found.contains(cause), "{found}");
        cluster.scale(1, 4);
        cluster.settle();
        assert_eq!((cluster.hosts(1).as_str(), losses(&cluster).len()), ("h0 h1 h2 h3", 0));
    }
}

#[test]
fn replicas_that_wait_already_are_not_counted() {
    let mut cluster = crowded(4);
    cluster.create(1, reserving(4, replicated(6)));
    cluster.settle();
    assert_eq!(losses(&cluster), [format!("web would lose 2 replicas: {NO_MEMORY}")]);
    cluster.lose(1);
    assert_eq!(losses(&cluster), [""; 0], "those of a dead node are lost already");
}

#[test]
fn scheduled_job_is_named_if_its_next_run_would_lack_room() {
    let mut cluster = crowded(3);
    cluster.create(1, reserving(4, StoredSpec { schedule: schedule("0 3 * * *"), ..spec("job", ONCE) }));
    cluster.settle_for_now();
    let expected = [format!("job could not run again: {NO_MEMORY}")];
    assert_eq!(losses(&cluster), expected);
    cluster.let_pass(24 * 3_600_000);
    assert_eq!(cluster.hosts(1), "h1");
    assert_eq!(losses(&cluster), expected);
}

#[test]
fn running_job_is_named_only_if_it_has_further_tasks() {
    for (completions, named) in [(1, 0), (2, 1)] {
        let mut cluster = crowded(3);
        cluster.create_on_h1(
            1,
            reserving(4, spec("job", ServiceMode::ReplicatedJob { concurrent: 1, completions })),
        );
        assert_eq!(losses(&cluster).len(), named, "{completions}");
    }
}

#[test]
fn task_on_a_dead_node_does_not_keep_a_global_service_up() {
    let mut cluster = crowded(3);
    cluster.scale(12, 0);
    cluster.create(1, reserving(4, spec("agent", ServiceMode::Global)));
    cluster.settle();
    assert_eq!((cluster.hosts(1).as_str(), losses(&cluster).len()), ("h1 h2", 0));
    cluster.lose(2);
    assert!(losses(&cluster)[0].starts_with("agent would stop"));
}

#[test]
fn stuck_replica_is_kept_also_while_its_container_restarts() {
    let mut cluster = crowded(3);
    cluster.create_on_h1(1, reserving(4, replicated(1)));
    cluster.fail(cluster.live(1)[0].id);
    cluster.drain_and_keep_stuck_tasks();
    assert!(!cluster.lead());
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, true)]);
}

#[test]
fn stuck_replica_is_reported_also_while_a_caller_is_without_its_daemon() {
    let mut cluster = crowded(3);
    cluster.create_on_h1(1, published(reserving(4, replicated(1))));
    cluster.begin_grace(4);
    cluster.set_availability(4, Availability::Pause);
    cluster.drain_and_keep_stuck_tasks();
    cluster.settle_for_now();
    assert_eq!(cluster.hosts(1), "h1");
    assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, true)]);
}

#[test]
fn worker_that_is_an_edge_node_by_its_role_must_stay_one() {
    let mut cluster = Cluster::new();
    let staying = |cluster: &Cluster| {
        cluster.state.nodes().filter(|node| must_stay_worker(&cluster.state, node)).count()
    };
    cluster.create(1, StoredSpec { routes: vec!["a.test:80".parse().unwrap()], ..replicated(1) });
    assert_eq!(staying(&cluster), 0);
    let edge_constraints = Some(vec!["node.role==worker".parse().unwrap()]);
    let http = HttpSettingsChange { edge_constraints, ..HttpSettingsChange::default() };
    cluster.ask(Command::UpdateSettings(SettingsChange { http, ..SettingsChange::default() }));
    assert_eq!(staying(&cluster), 4);
}

#[test]
fn drain_for_a_removal_stops_nothing_while_a_replica_has_no_node() {
    for is_room_made in [true, false] {
        let mut cluster = crowded(4);
        cluster.create_on_h1(1, reserving(4, replicated(1)));
        cluster.create(2, spec("agent", ServiceMode::Global));
        cluster.settle();
        assert_eq!(losses(&cluster), [""; 0]);
        cluster.update(10, |spec| *spec = reserving(8, spec.clone()));
        cluster.settle();
        cluster.drain_and_keep_stuck_tasks();
        cluster.settle();
        assert_eq!([cluster.hosts(1), cluster.hosts(2)], ["h1", "h0 h1 h2 h3 h4"]);
        assert_eq!(phases(&cluster, &[]), [(DrainPhase::Stuck, true); 2]);
        if is_room_made {
            cluster.scale(12, 0);
        } else {
            cluster.set_availability(1, Availability::Drain);
        }
        cluster.settle();
        let hosts = if is_room_made { "h2" } else { "" };
        assert_eq!([cluster.hosts(1), cluster.hosts(2)], [hosts, "h0 h2 h3 h4"]);
    }
}

#[test]
fn older_managers_cannot_keep_stuck_tasks() {
    let mut cluster = Cluster::at_level(KEPT_TASKS_LEVEL - 1);
    assert!(losses(&cluster)[0].contains("until all managers are upgraded"));
    cluster.lose(1);
    assert_eq!(losses(&cluster), [""; 0], "a dead node is not drained");
}

#[test]
fn removal_names_a_pinned_service_and_its_bind_mount_also_if_it_is_global() {
    assert!(losses(&on_h1(1, "{}")).is_empty());
    let template =
        r#"{"ContainerSpec":{"Image":"db","Mounts":[{"Type":"bind","Source":"/srv/db","Target":"/data"}]}}"#;
    for mode in [replicated(1).mode, ServiceMode::Global] {
        let mut cluster = Cluster::new();
        cluster.create(
            1,
            constrained(
                StoredSpec { mode, template: template.into(), ..replicated(1) },
                "node.hostname == h1",
            ),
        );
        cluster.settle();
        let found = losses(&cluster).join("\n");
        assert!(found.contains("no other available node") && found.contains("/srv/db"), "{found}");
    }
}

#[test]
fn only_the_worker_with_a_task_for_workers_must_stay_one() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(1), "node.role == worker"));
    cluster.settle();
    let staying = cluster.state.nodes().filter(|node| must_stay_worker(&cluster.state, node));
    assert_eq!(Vec::from_iter(staying.map(|node| node.id)), [cluster.live(1)[0].node]);
}
