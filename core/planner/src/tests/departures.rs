//! Tests that visitors find every service behind a proxy while its group changes its node.

use super::linked::{SOCKET, on, proxy, reserving, service, service_with, uploads};
use super::side_by_side::SAFE;
use super::visits::{SEEDS, STEPS, Visits, shop, stopping_first};
use super::*;
use alloc::collections::BTreeSet;
use serde_json::json;

fn with_replicas(replicas: u32, spec: StoredSpec) -> StoredSpec {
    StoredSpec { mode: ServiceMode::Replicated { replicas }, ..spec }
}

impl Visits {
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
