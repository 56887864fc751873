//! Tests that drains, lost or full nodes, volume moves and scaling leave no service apart from those that it needs.

use super::linked::{SOCKET, on, proxy, reserving, service, uploads};
use super::volume_moves::MOVE;
use super::*;
use alloc::collections::BTreeSet;

fn app() -> StoredSpec {
    service("shop_app", &[])
}

fn app_with_data() -> StoredSpec {
    service("shop_app", &["data:/data"])
}

fn reader() -> StoredSpec {
    service("shop_files", &["/mnt/uploads:/uploads:ro"])
}

impl Cluster {
    /// The hosts of the first services.
    pub(super) fn places<const N: usize>(&self) -> [String; N] {
        core::array::from_fn(|index| self.hosts(index as u64 + 1))
    }

    fn why_no_move(&self) -> String {
        let volumes = volumes_moving_with(&self.state, id(0), "data");
        format!("{:?}", move_hindrance(&self.state, &volumes, id(0), id(3), self.now_ms))
    }

    /// A proxy on h0 whose application is on h1, because it needs the zone `a`.
    fn with_stray(level: u32) -> Self {
        let mut cluster = Self::at_level(level);
        cluster.create(1, on("h0", proxy(&[SOCKET])));
        cluster.set_zone(0, "c");
        cluster.create(2, constrained(app(), "node.labels.zone==a"));
        cluster.settle();
        assert_eq!(cluster.places(), ["h0", "h1"]);
        cluster
    }

    fn restore_nodes(&mut self) {
        for node in 0..NODES {
            self.connect(node);
            self.set_availability(node, Availability::Active);
        }
    }

    pub(super) fn set_zone(&mut self, node: u64, zone: &str) {
        let update =
            NodeUpdate { labels_add: Labels::from([("zone".into(), zone.into())]), ..NodeUpdate::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: id(node), update, if_revision: None }));
    }
}

#[test]
fn task_waits_for_an_absent_node_if_a_needed_service_cannot_leave() {
    for (tied, other, waits) in [
        (proxy(&[SOCKET, "acme:/acme"]), app(), true),
        (on("h0", proxy(&[SOCKET])), app(), true),
        (service("shop_traefik", &[SOCKET, "acme:/acme"]), app(), true),
        (app_with_data(), proxy(&[SOCKET]), true),
        (service("shop_web", &["/mnt/uploads:/uploads", "data:/data"]), reader(), true),
        (service("shop_updater", &[SOCKET, "data:/data"]), app(), false),
    ] {
        for is_drained in [true, false] {
            let case = format!("{} and {}, drained: {is_drained}", tied.template, other.name);
            let mut cluster = Cluster::with_services([tied.clone(), other.clone()]);
            let forecast =
                drain_status(&cluster.state, cluster.state.node(&id(0)).unwrap(), &BTreeSet::new(), 0);
            assert_eq!(
                forecast.iter().any(|slot| slot.service == id(2) && slot.stays_with_linked),
                waits,
                "{case}"
            );
            if is_drained {
                cluster.set_availability(0, Availability::Drain)
            } else {
                cluster.lose(0)
            }
            cluster.settle();
            assert_eq!(cluster.live(2).iter().all(|task| task.node == id(0)), waits, "{case}");
            assert_eq!(cluster.reasons(2).concat().contains("beside its linked services"), waits, "{case}");
            cluster.set_availability(0, Availability::Active);
            cluster.connect(0);
            cluster.settle();
            assert_eq!(cluster.places(), ["h0", if waits { "h0" } else { "h1" }], "{case}");
        }
    }
}

#[test]
fn reader_leaves_a_drained_node_only_after_its_writer() {
    for (broken, expected) in [("none", "h1"), ("worker", "h0")] {
        let mut cluster = Cluster::with_services([reader(), uploads("shop_worker")]);
        cluster.write_uploads(&[2]);
        cluster.missing = broken;
        cluster.set_availability(0, Availability::Drain);
        cluster.settle();
        cluster.set_availability(0, Availability::Active);
        cluster.settle();
        assert_eq!(cluster.places(), [expected; 2]);
    }
}

#[test]
fn drain_stops_no_task_of_a_group_until_all_replacements_run() {
    for (first, second) in [(proxy(&[SOCKET]), app()), (uploads("shop_web"), uploads("shop_worker"))] {
        let mut cluster = Cluster::with_services([first, second]);
        let old = cluster.live(2)[0].id;
        cluster.missing = "web";
        cluster.set_availability(0, Availability::Drain);
        for _ in 0..20 {
            cluster.advance();
        }
        assert!(cluster.state.task(&old).unwrap().is_live());
        cluster.missing = "none";
        cluster.report_status(cluster.live(1).iter().find(|task| task.node != id(0)).unwrap().id, |status| {
            TaskStatus { failures: 0, ..status }
        });
        cluster.settle();
        assert_eq!(cluster.places(), ["h1", "h1"]);
    }
}

#[test]
fn task_waits_for_the_restore_of_a_volume_whose_node_was_removed() {
    let mut cluster = Cluster::with_services([on("h1", app_with_data())]);
    cluster.update(1, |spec| spec.placement.constraints.clear());
    cluster.create(2, proxy(&[SOCKET]));
    cluster.settle();
    cluster.lose(1);
    cluster.remove_node(1);
    cluster.settle();
    assert_eq!(cluster.hosts(2), "");
    assert!(cluster.reasons(2).concat().contains("a linked service has a volume on h1"));
}

#[test]
fn full_node_stops_an_update_instead_of_splitting_the_group() {
    for (first, second) in [(proxy(&[SOCKET]), app()), (uploads("shop_web"), uploads("shop_worker"))] {
        let mut cluster =
            Cluster::with_services([first, second.clone(), reserving(7, on("h0", replicated(1)))]);
        let old = cluster.live(2)[0].id;
        let larger = reserving(2, second);
        assert!(cluster.link_warning(&larger).contains("too little CPU or memory on their node h0"));
        cluster.update(2, |spec| *spec = larger);
        cluster.lead();
        assert!(cluster.reasons(2).concat().contains("h0 does not have enough unreserved memory"));
        cluster.settle();
        assert_eq!(Vec::from_iter(cluster.live(2).iter().map(|task| task.id)), [old]);
    }
}

#[test]
fn watcher_that_had_no_room_returns_to_the_data() {
    let mut cluster = Cluster::with_services([app_with_data(), reserving(7, on("h0", replicated(1)))]);
    cluster.create(3, reserving(2, service("shop_cron", &[SOCKET])));
    cluster.settle();
    assert_eq!(cluster.hosts(3), "h1");
    cluster.scale(2, 0);
    cluster.settle();
    assert_eq!(cluster.hosts(3), "h0");
}

#[test]
fn stray_returns_to_its_proxy_without_a_gap() {
    let mut cluster = Cluster::with_stray(FEATURE_LEVEL);
    cluster.set_zone(0, "a");
    while cluster.advance() {
        assert!(cluster.live(2).iter().any(Task::is_running));
    }
    assert_eq!(cluster.places(), ["h0", "h0"]);
}

#[test]
fn stray_that_fails_at_home_keeps_running_and_is_tried_again_later() {
    let mut cluster = Cluster::with_stray(FEATURE_LEVEL);
    let stray = cluster.live(2)[0].id;
    cluster.broken_nodes.push(id(0));
    cluster.set_zone(0, "a");
    cluster.settle();
    cluster.broken_nodes.clear();
    cluster.settle();
    assert_eq!(Vec::from_iter(cluster.live(2).iter().map(|task| task.id)), [stray]);
    cluster.now_ms += 5 * 60_000;
    cluster.settle();
    assert_eq!(cluster.hosts(2), "h0");
}

#[test]
fn stray_with_files_stays() {
    let mut cluster = Cluster::with_stray(FEATURE_LEVEL);
    cluster.update(2, |spec| *spec = constrained(uploads("shop_app"), "node.labels.zone==a"));
    cluster.settle();
    cluster.set_zone(0, "a");
    cluster.settle();
    assert_eq!(cluster.hosts(2), "h1");
    assert!(split_groups(&cluster.state).concat().contains(r#"(h0 has "shop_web", h1 has "shop_app")"#));
}

#[test]
fn upgrade_moves_no_task_until_one_of_the_group_is_replaced() {
    let mut cluster = Cluster::with_stray(REUNION_LEVEL - 1);
    cluster.set_zone(0, "a");
    cluster.settle();
    cluster.ask(Command::SetFeatureLevel { level: REUNION_LEVEL, leader_records: None });
    cluster.settle();
    assert_eq!(cluster.places(), ["h0", "h1"]);
    cluster.create(3, service("shop_api", &[]));
    cluster.settle();
    assert_eq!(cluster.places(), ["h0", "h0", "h0"]);
}

#[test]
fn proxy_joins_a_peer_that_cannot_come_only_if_all_others_can_follow() {
    let api = service("shop_api", &[]);
    let bound = constrained(api.clone(), "node.hostname!=h1");
    for (api, expected) in [(api, ["h1"; 3]), (bound, ["h0", "h0", "h1"])] {
        let cluster = Cluster::with_services([proxy(&[SOCKET]), api, on("h1", app_with_data())]);
        assert_eq!(cluster.places(), expected);
    }
}

#[test]
fn watcher_stays_with_the_proxy_although_the_data_is_elsewhere() {
    let database = on("h1", service("shop_db", &["data:/var/lib/mysql"]));
    let cluster = Cluster::with_services([proxy(&[SOCKET]), service("shop_cron", &[SOCKET]), database]);
    assert_eq!(cluster.places(), ["h0", "h0", "h1"]);
}

#[test]
fn scaling_down_keeps_the_replica_beside_the_group() {
    for (first, second) in [(proxy(&[SOCKET]), app()), (uploads("shop_web"), reader())] {
        let mut spread = StoredSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..second };
        spread.placement.most_on_node = Some(1);
        let mut cluster = Cluster::with_services([spread]);
        cluster.create(2, on("h1", first));
        cluster.settle();
        let beside = cluster.live(1).into_iter().find(|task| task.node == id(1)).unwrap();
        assert_eq!(beside.slot, 2);
        cluster.scale(1, 1);
        cluster.settle();
        assert_eq!(Vec::from_iter(cluster.live(1).iter().map(|task| task.id)), [beside.id]);
    }
}

#[test]
fn volume_move_takes_the_whole_group() {
    for mounts in [&[SOCKET][..], &[SOCKET, "acme:/acme"]] {
        let mut cluster = Cluster::with_services([app_with_data(), proxy(mounts), service("shop_api", &[])]);
        assert_eq!(cluster.why_no_move(), "None");
        assert!(followers(&cluster.state, id(0), &BTreeSet::from(["data".into()])).contains("shop_api"));
        assert_eq!(cluster.begin_move(MOVE, 0, 3), Reply::Done);
        assert!((0..80).any(|_| !cluster.step_move()), "the move does not end");
        assert_eq!(cluster.places(), ["h3"; 3]);
    }
}

#[test]
fn volume_move_is_rejected_if_a_linked_service_cannot_follow() {
    for (other, words) in [
        (on("h0", proxy(&[SOCKET])), "first let the service run on both nodes"),
        (proxy(&[SOCKET, "/etc/traefik:/etc/traefik:ro"]), "then drain h0"),
        (reserving(2, proxy(&[SOCKET])), "h3 does not have enough unreserved memory"),
        (on("h0", service("shop_updater", &[SOCKET])), "None"),
    ] {
        let cluster = Cluster::with_services([app_with_data(), other, reserving(7, on("h3", replicated(1)))]);
        assert!(cluster.why_no_move().contains(words), "{}", cluster.why_no_move());
    }
}

#[test]
fn group_with_host_paths_follows_a_volume_from_a_drained_node() {
    let mut cluster =
        Cluster::with_services([service("shop_web", &["/mnt/uploads:/uploads", "data:/data"]), reader()]);
    cluster.set_availability(0, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.why_no_move(), "None");
    cluster.begin_move(MOVE, 0, 3);
    cluster.finish_move();
    assert_eq!(cluster.places(), ["h3", "h3"]);
}

#[test]
fn proxy_ends_beside_its_peers_after_any_events() {
    for seed in 0..12 {
        let mut drawn = seed << 32;
        let mut below = |limit| below(&mut drawn, limit) as u64;
        let mut web = if below(4) == 0 { proxy(&[SOCKET, "acme:/acme"]) } else { proxy(&[SOCKET]) };
        web.update.monitor_ms = 1_000 + 60_000 * below(2);
        let app = if below(4) == 0 { app_with_data() } else { app() };
        let mut cluster = Cluster::with_services([web, app, service("shop_api", &[])]);
        let mut events = Vec::new();
        for _ in 0..8 {
            let (event, service, steps) = (below(8), below(3) + 1, below(6));
            events.push((event, service, steps));
            let node = if cluster.live(service).is_empty() { 0 } else { cluster.node_of(service) };
            match event {
                0 | 1 => cluster.set_availability(node, Availability::Drain),
                2 => cluster.set_availability(node, Availability::Pause),
                3 => cluster.lose(node),
                4 => cluster.scale(3, service as u32),
                5 => cluster.update(service, |spec| spec.template = format!("{} ", spec.template).into()),
                _ => cluster.restore_nodes(),
            }
            for _ in 0..steps {
                cluster.advance();
            }
        }
        cluster.restore_nodes();
        cluster.settle();
        let running = cluster.running();
        let hosts = BTreeSet::from_iter(running.values().flatten());
        assert!(running.len() == 3 && hosts.len() == 1, "seed {seed}, {events:?}: {running:?}");
    }
}
