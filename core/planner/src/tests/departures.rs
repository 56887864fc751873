//! Tests that visitors find every service behind a proxy while its group changes its node.

use super::linked::{SOCKET, on, proxy, reserving, service, service_with, uploads};
use super::side_by_side::SAFE;
use super::site_trials::on_network;
use super::volume_moves::MOVE;
use super::*;
use alloc::collections::BTreeSet;
use serde_json::json;

/// The simulations of each case. They differ in the order of the plans, pulls, starts and exits.
const SEEDS: u128 = 3;
const STEPS: usize = 400;

/// The proxy is service 1.
fn shop() -> [StoredSpec; 3] {
    [proxy(&[SOCKET]), service("shop_app", &[]), service("shop_api", &[])]
}

/// The volume `data` belongs to the proxy, to service 2, or to both. Service 3 has none.
fn shops_with_data() -> [[StoredSpec; 3]; 3] {
    let [web, app, api] = shop();
    let app_with_data = service("shop_app", &["data:/data"]);
    [
        [proxy(&[SOCKET, "data:/acme", "/etc/traefik:/etc/traefik:ro"]), app, api.clone()],
        [web, app_with_data.clone(), api.clone()],
        [proxy(&[SOCKET, "acme:/acme"]), app_with_data, api],
    ]
}

fn with_replicas(replicas: u32, spec: StoredSpec) -> StoredSpec {
    StoredSpec { mode: ServiceMode::Replicated { replicas }, ..spec }
}

fn stopping_first(mut spec: StoredSpec) -> StoredSpec {
    spec.document = r#"{"UpdateConfig":{"Order":"stop-first"}}"#.into();
    spec
}

impl Cluster {
    fn write_uploads_of_writers(&mut self) {
        let is_writer = |n: &u64| swarm_services::has_writable_data(&self.service(*n).spec);
        self.write_uploads(&Vec::from_iter((1..=3).filter(is_writer)));
    }

    fn drain_h0(&mut self, keeps_stuck_tasks: bool) {
        let update =
            NodeUpdate { availability: Some(Availability::Drain), keeps_stuck_tasks, ..Default::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: id(0), update, if_revision: None }));
    }

    /// Every running task listens, and the proxy's pages work.
    fn report_requests(&mut self) {
        for task in Vec::from_iter(self.state.tasks().filter(|task| task.is_running()).cloned()) {
            let http_ports = BTreeSet::from_iter((task.service == id(1)).then_some(80));
            if !task.status.start.serves.listens {
                self.report_serving(task.id, &Serving { listens: true, http_ports, ..Serving::default() });
            } else if task.is_rechecked && task.status.start.recheck.is_none() {
                self.report_page(&task, false);
            }
        }
    }
}

struct Visits {
    cluster: Cluster,
    /// The services that have to be reachable at all times.
    sites: Vec<u64>,
    seed: u128,
    drawn: u128,
}

impl Visits {
    fn new(specs: impl IntoIterator<Item = StoredSpec>, sites: &[u64], seed: u128) -> Self {
        let mut cluster = Cluster::new();
        cluster.create_network(7, NetworkSpec::new("back".parse().unwrap(), Driver::Overlay));
        for (n, spec) in (1..).zip(specs) {
            cluster.create(n, on_network(spec));
            cluster.settle();
        }
        cluster.report_requests();
        Self { cluster, sites: sites.into(), seed, drawn: seed << 32 }
    }

    /// In each step, one service is planned, one task does what it is told, or a volume move or the clock advances.
    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            let services = Vec::from_iter(self.cluster.state.services().cloned());
            let tasks = self.cluster.state.tasks().filter(|task| !task.status.state.is_final());
            let tasks = Vec::from_iter(tasks.cloned());
            let [service, task] = [services.len(), tasks.len()].map(|count| below(&mut self.drawn, count));
            match below(&mut self.drawn, 5) {
                0 | 1 => _ = self.cluster.lead_service(&services[service]),
                2 | 3 => _ = self.cluster.work_on(&tasks[task]),
                _ if self.cluster.drive_move() => {}
                _ => self.cluster.now_ms += 1_000,
            }
            self.cluster.report_requests();
            self.check();
        }
    }

    fn finish<const N: usize>(&mut self) -> [String; N] {
        self.run(STEPS);
        self.cluster.settle();
        self.check();
        self.cluster.places()
    }

    /// A proxy that is told to stop still has visitors, unless its successor has taken them all.
    fn check(&self) {
        let state = &self.cluster.state;
        for proxy in state.tasks_of(&id(1)).filter(|task| task.is_running() && !task.is_fallback) {
            for site in self.sites.iter().copied() {
                let is_served = |task: &Task| task.node == proxy.node && task.is_running();
                assert!(
                    self.cluster.live(site).iter().any(is_served),
                    "seed {}: the proxy on {} misses service {site}: {:?}",
                    self.seed,
                    state.hostname(proxy.node),
                    self.cluster.running()
                );
            }
        }
    }

    fn pinned_to_h2(&self, n: u64) -> StoredSpec {
        let spec = on("h2", (*self.cluster.service(n).spec).clone());
        StoredSpec { template: format!("{} ", spec.template).into(), ..spec }
    }

    fn pin_to_h2(&mut self, n: u64) {
        self.cluster.update_safely(n, self.pinned_to_h2(n));
    }

    /// Moves the volume `data` to h3, and returns the record.
    fn move_data(&mut self, number: u64) -> VolumeMove {
        assert_eq!(self.cluster.begin_move(number, 0, 3), Reply::Done);
        self.finish_move();
        self.cluster.state.volume_move(&id(number)).unwrap().clone()
    }

    fn finish_move(&mut self) {
        for _ in 0..STEPS {
            if self.cluster.state.unfinished_moves().next().is_none() {
                return;
            }
            self.run(10);
        }
        panic!("seed {}: the move does not end: {:?}", self.seed, self.cluster.running());
    }

    fn drain_phases(&self) -> BTreeSet<String> {
        let Cluster { state, now_ms, .. } = &self.cluster;
        let slots = drain_status(state, state.node(&id(0)).unwrap(), &BTreeSet::new(), *now_ms);
        slots.iter().map(|slot| format!("{:?}", slot.phase)).collect()
    }
}

#[test]
fn drain_keeps_every_site_reachable() {
    let [web, app, api] = shop();
    let mut in_turns = with_replicas(3, api.clone());
    in_turns.update.delay_ms = 1;
    for seed in 0..SEEDS {
        for (specs, sites) in [
            (shop(), &[2, 3][..]),
            ([with_replicas(2, web.clone()), with_replicas(2, app.clone()), in_turns.clone()], &[2, 3]),
            ([stopping_first(web.clone()), app.clone(), api.clone()], &[2, 3]),
            ([web.clone(), app.clone(), stopping_first(with_replicas(3, api.clone()))], &[2, 3]),
            ([web.clone(), app.clone(), uploads("shop_api")], &[2]),
            ([proxy(&[SOCKET, "/mnt/uploads:/uploads"]), app.clone(), api.clone()], &[2, 3]),
            (
                [
                    proxy(&[SOCKET, "/mnt/uploads:/uploads:ro"]),
                    app.clone(),
                    with_replicas(2, uploads("shop_api")),
                ],
                &[2],
            ),
        ] {
            let mut visits = Visits::new(specs, sites, seed);
            visits.cluster.write_uploads_of_writers();
            visits.cluster.set_availability(0, Availability::Drain);
            let places: [_; 3] = visits.finish();
            let hosts = BTreeSet::from_iter(places.iter().flat_map(|hosts| hosts.split(' ')));
            assert_eq!(Vec::from_iter(hosts), ["h1"], "seed {seed}");
        }
    }
}

#[test]
fn drain_that_is_undone_or_repeated_keeps_every_site_reachable() {
    for seed in 0..SEEDS * 8 {
        let mut visits = Visits::new(shop(), &[2, 3], seed);
        visits.cluster.set_availability(0, Availability::Drain);
        let steps = below(&mut visits.drawn, STEPS / 2);
        visits.run(steps);
        match below(&mut visits.drawn, 2) {
            0 => visits.cluster.set_availability(0, Availability::Active),
            _ => visits.cluster.set_availability(1, Availability::Drain),
        }
        let [web, app, api] = visits.finish();
        assert!(web == app && app == api && web.len() == 2, "seed {seed}: {web}, {app}, {api}");
    }
}

#[test]
fn drain_is_stuck_with_all_sites_up_if_a_member_fails_on_the_new_node() {
    for (seed, broken) in (0..SEEDS).zip(["web", "app", "api"].into_iter().cycle()) {
        let mut visits = Visits::new(shop(), &[2, 3], seed);
        visits.cluster.broken = broken;
        visits.cluster.set_availability(0, Availability::Drain);
        assert!(visits.finish::<3>().iter().all(|hosts| hosts.contains("h0")));
        assert_eq!(Vec::from_iter(visits.drain_phases()), ["Stuck"], "{broken}");
        visits.cluster.set_availability(0, Availability::Active);
        assert_eq!(visits.finish(), ["h0"; 3]);
    }
}

#[test]
fn drain_is_stuck_if_the_first_replica_of_a_peer_that_stops_first_fails() {
    let [web, app, api] = shop();
    let mut visits = Visits::new([web, app, stopping_first(with_replicas(2, api))], &[2, 3], 0);
    visits.cluster.broken = "api";
    visits.cluster.set_availability(0, Availability::Drain);
    assert_eq!(visits.finish(), ["h0 h1", "h0 h1", "h0 h1 h1"]);
    assert_eq!(Vec::from_iter(visits.drain_phases()), ["Stuck"]);
}

#[test]
fn proxy_stays_with_a_stuck_peer_only_if_the_node_keeps_it() {
    for (keeps_stuck_tasks, expected) in [(true, ["h0 h1", "h0 h1", "h0"]), (false, ["h1", "h1", ""])] {
        let [web, app, api] = shop();
        let mut cluster = Cluster::with_services([web, app, reserving(7, api)]);
        cluster.create(4, reserving(7, constrained(replicated(4), "node.hostname!=h0")));
        cluster.settle();
        cluster.drain_h0(keeps_stuck_tasks);
        cluster.settle();
        assert_eq!(cluster.places(), expected);
    }
}

#[test]
fn followers_of_a_volume_stay_reachable() {
    for (seed, specs) in (0..SEEDS * 2).zip(shops_with_data().into_iter().cycle()) {
        let mut visits = Visits::new(specs, &[3], seed);
        if seed % 2 == 1 {
            visits.cluster.drain_h0(true);
            visits.run(STEPS / 4);
        }
        let record = visits.move_data(MOVE);
        assert_eq!((record.phase, record.return_reason), (MovePhase::Complete, None), "seed {seed}");
        assert_eq!(visits.finish(), ["h3"; 3], "seed {seed}");
    }
}

#[test]
fn follower_that_fails_aborts_the_move_before_the_volume_stops() {
    for (seed, [web, app, api]) in (0..SEEDS * 2).zip(shops_with_data().into_iter().cycle()) {
        let (api, sites) = if seed % 2 == 0 { (api, &[2, 3][..]) } else { (stopping_first(api), &[2][..]) };
        let mut visits = Visits::new([web, app, api], sites, seed);
        let kept = [1, 2].map(|n| visits.cluster.live(n)[0].id);
        visits.cluster.broken_nodes.push(id(3));
        let MovePhase::Aborted(reason) = visits.move_data(MOVE).phase else { panic!("seed {seed}") };
        assert!(reason.contains("cannot follow to h3"), "seed {seed}: {reason}");
        assert_eq!(visits.finish(), ["h0"; 3], "seed {seed}");
        assert_eq!([1, 2].map(|n| visits.cluster.live(n)[0].id), kept, "seed {seed}");
        visits.cluster.broken_nodes.clear();
        visits.sites.clear();
        visits.move_data(MOVE + 1);
        assert_eq!(visits.finish(), ["h3"; 3], "seed {seed}");
    }
}

#[test]
fn follower_that_gives_up_after_it_has_stopped_first_aborts_the_move() {
    let [[web, app, api], ..] = shops_with_data();
    let mut visits = Visits::new([web, app, stopping_first(api)], &[2], 0);
    visits.cluster.begin_move(MOVE, 0, 3);
    let is_released = |task: &Task| task.node == id(3) && !task.is_held;
    while !visits.cluster.live(3).iter().any(is_released) {
        assert!(visits.cluster.now_ms < 2_000_000);
        visits.run(1);
    }
    visits.cluster.report(visits.cluster.live(3)[0].id, TaskState::Failed);
    visits.cluster.drive_move();
    let phase = &visits.cluster.state.volume_move(&id(MOVE)).unwrap().phase;
    assert!(
        matches!(phase, MovePhase::Aborted(reason) if reason.contains("no further attempt")),
        "{phase:?}"
    );
}

#[test]
fn followers_return_with_a_volume_that_turns_back() {
    for (seed, specs) in (0..SEEDS).zip(shops_with_data().into_iter().cycle()) {
        let owner = specs.iter().rposition(|spec| !spec.local_volumes.is_empty()).unwrap();
        let mut visits = Visits::new(specs, &[3], seed);
        visits.cluster.broken = ["web", "app"][owner];
        visits.cluster.begin_move(MOVE, 0, 3);
        let is_copied_back = |record: &VolumeMove| record.to == id(0) && record.phase == MovePhase::Copying;
        while !visits.cluster.state.active_moves().any(is_copied_back) {
            assert!(visits.cluster.now_ms < 2_000_000, "seed {seed}");
            visits.run(1);
        }
        visits.cluster.broken = "none";
        visits.finish_move();
        assert_eq!(visits.finish(), ["h0"; 3], "seed {seed}");
    }
}

#[test]
fn group_ends_on_one_node_wherever_its_move_is_aborted() {
    for (seed, specs) in (0..SEEDS * 3).zip(shops_with_data().into_iter().cycle()) {
        let mut visits = Visits::new(specs, &[], seed);
        visits.cluster.begin_move(MOVE, 0, 3);
        let steps = below(&mut visits.drawn, STEPS / 2);
        visits.run(steps);
        let is_aborted =
            visits.cluster.ask(Command::AbortMove { id: id(MOVE), reason: "test".into() }) == Reply::Done;
        assert_eq!(visits.finish(), [if is_aborted { "h0" } else { "h3" }; 3], "seed {seed}");
    }
}

#[test]
fn group_follows_a_member_whose_node_loses_its_label() {
    for (seed, member) in (0..SEEDS).zip([0, 1].into_iter().cycle()) {
        let mut specs = shop();
        specs[member] = constrained(specs[member].clone(), "node.labels.zone==a");
        let mut visits = Visits::new(specs, &[2, 3], seed);
        visits.cluster.set_zone(2, "a");
        visits.cluster.set_zone(0, "c");
        assert_eq!(visits.finish(), ["h1"; 3]);
    }
}

#[test]
fn group_follows_members_that_an_update_takes_to_another_node() {
    for (seed, members) in (0..SEEDS).zip([&[1][..], &[2], &[1, 2, 3]].into_iter().cycle()) {
        let mut visits = Visits::new(shop(), &[2, 3], seed);
        for n in members.iter().copied() {
            assert!(!visits.cluster.link_warning(&visits.pinned_to_h2(n)).contains("need one node"));
            visits.pin_to_h2(n);
        }
        assert_eq!(visits.finish(), ["h2"; 3], "{members:?}");
    }
}

#[test]
fn deploy_warns_if_the_new_node_has_no_room_for_the_peers() {
    let [web, app, _] = shop();
    let cluster =
        Cluster::with_services([web.clone(), reserving(2, app), reserving(7, on("h2", replicated(1)))]);
    assert!(cluster.link_warning(&on("h2", web)).contains("need one node"));
}

#[test]
fn placement_rules_part_no_site_from_its_proxy() {
    let labels =
        ("/TaskTemplate/ContainerSpec/Labels", json!({ "traefik.http.routers.app.rule": "Host(`a`)" }));
    let site = |mounts: &[&str]| service_with("shop_app", mounts, core::slice::from_ref(&labels));
    for (specs, leaving, phase) in [
        ([proxy(&[SOCKET]), site(&["data:/data"])], 1, UpdatePhase::RolledBack),
        ([proxy(&[SOCKET, "acme:/acme"]), site(&[])], 2, UpdatePhase::RolledBack),
        ([proxy(&[SOCKET, "acme:/acme"]), stopping_first(site(&[]))], 2, UpdatePhase::Paused),
    ] {
        let mut visits = Visits::new(specs.clone(), &[2], 0);
        assert!(visits.cluster.link_warning(&visits.pinned_to_h2(leaving)).contains("volume move"));
        visits.pin_to_h2(leaving);
        visits.run(STEPS * 2);
        assert_eq!(visits.cluster.places(), ["h0"; 2]);
        assert_eq!(visits.cluster.service(leaving).update.unwrap().phase, phase);

        let mut visits = Visits::new(specs, &[2], 0);
        visits.cluster.update(leaving, |spec| *spec = constrained(spec.clone(), "node.labels.zone==a"));
        visits.cluster.settle();
        visits.cluster.set_zone(0, "c");
        assert!(visits.finish::<2>().iter().all(|hosts| hosts.contains("h0")));
        assert!(visits.cluster.reasons(leaving).concat().contains("cannot leave h0"));
        visits.cluster.set_zone(0, "a");
        assert_eq!(visits.finish(), ["h0"; 2]);
    }
}

#[test]
fn only_a_peer_without_a_site_may_leave_its_proxy() {
    for (field, value, expected) in [
        ("Labels", json!({}), "h2"),
        ("Labels", json!({ "traefik.enable": "false", "traefik.http.routers.a.rule": "Host(`a`)" }), "h2"),
        ("Labels", json!({ "traefik.enable": "true" }), "h0"),
        ("Labels", json!({ "traefik.http.services.a.loadbalancer.server.port": "80" }), "h0"),
        ("Labels", json!({ "caddy": "a.test" }), "h0"),
        ("Labels", json!({ "caddy_0": "a.test" }), "h0"),
        ("Env", json!(["VIRTUAL_HOST=a.test"]), "h0"),
    ] {
        let peer = service_with(
            "shop_app",
            &[],
            &[(&format!("/TaskTemplate/ContainerSpec/{field}"), value.clone())],
        );
        let mut visits = Visits::new([proxy(&[SOCKET, "acme:/acme"]), peer], &[], 0);
        visits.pin_to_h2(2);
        assert_eq!(visits.finish(), ["h0", expected], "{value}");
    }
}

#[test]
fn update_that_moves_the_proxy_fails_if_a_peer_cannot_follow() {
    let mut visits = Visits::new(shop(), &[2, 3], 0);
    visits.cluster.broken = "api";
    visits.pin_to_h2(1);
    visits.finish::<3>();
    assert_eq!(visits.cluster.service(1).update.unwrap().phase, UpdatePhase::RolledBack);
    assert!(visits.cluster.live(1).iter().any(|task| task.is_running() && task.node == id(0)));
}

#[test]
fn update_that_moves_the_proxy_fails_if_the_release_holds_a_peer_back() {
    let mut visits = Visits::new(shop(), &[2, 3], 0);
    let spec = visits.pinned_to_h2(2);
    visits.cluster.update_as(2, spec, ReleasePart { holds_start: true, ..SAFE });
    assert!(visits.cluster.service(2).awaits_start());
    visits.pin_to_h2(1);
    visits.run(STEPS * 3);
    assert_eq!(visits.cluster.service(1).update.unwrap().phase, UpdatePhase::RolledBack);
}

#[test]
fn plan_that_waits_names_the_services_whose_changes_concern_it() {
    let mut cluster = Cluster::with_services(shop());
    assert_eq!(cluster.plan(&cluster.service(1)).awaited, BTreeSet::new());
    cluster.leaves_starts_to_test = true;
    cluster.set_availability(0, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.plan(&cluster.service(1)).awaited, BTreeSet::from([id(2), id(3)]));
}

/// Sites may be down here, but no two services may wait for each other.
#[test]
fn any_group_finishes_leaving_its_node() {
    let [web, app, _] = shop();
    let proxies = [
        with_replicas(2, web.clone()),
        stopping_first(web.clone()),
        proxy(&[SOCKET, "/mnt/uploads:/uploads"]),
        proxy(&[SOCKET, "/mnt/uploads:/uploads:ro"]),
        web,
    ];
    let peers = [
        stopping_first(app.clone()),
        uploads("shop_app"),
        service("shop_app", &["/mnt/uploads:/uploads:ro"]),
        service("shop_app", &["/srv:/uploads"]),
        service("shop_proxy", &[SOCKET]),
        app,
    ];
    for seed in 0..SEEDS * 2 {
        let mut drawn = seed << 40;
        let mut specs = vec![proxies[below(&mut drawn, proxies.len())].clone()];
        for name in ["shop_app", "shop_api"] {
            let mut spec =
                with_replicas(1 + below(&mut drawn, 2) as u32, peers[below(&mut drawn, peers.len())].clone());
            spec.name = name.parse().unwrap();
            spec.update.delay_ms = below(&mut drawn, 2) as u64;
            specs.push(spec);
        }
        let mut visits = Visits::new(specs, &[], seed);
        visits.cluster.write_uploads_of_writers();
        let is_drained = below(&mut drawn, 2) == 0;
        if is_drained {
            visits.cluster.drain_h0(below(&mut drawn, 2) == 0);
        }
        for n in (1..=3).filter(|_| below(&mut drawn, 3) == 0) {
            visits.run(20);
            visits.pin_to_h2(n);
        }
        visits.run(STEPS);
        let places: [_; 3] = visits.finish();
        let state = &visits.cluster.state;
        let is_open = |task: &Task| {
            task.is_held || state.rivals_of(task).next().is_some() || (is_drained && task.node == id(0))
        };
        assert!(!state.tasks().filter(|task| task.is_live()).any(is_open), "seed {seed}: {places:?}");
    }
}
