//! Switches encryption under a loaded site with PostgreSQL, and kills the leader in each phase.

use super::{Cluster, Echo, NINETY_DAYS, WEB};
use crate::shared_storage::{SERVER, find_programs, postgres_keys};
use crate::tunnels::{encryption_state, markers_on_wire, switch};
use anyhow::{Context, Result, anyhow, ensure};
use std::time::Duration;
use swarm_tests::fix::ensure_healthy;
use swarm_tests::http_load::Load;
use swarm_tests::poll::{DEFAULT_LIMIT, as_soon_as, pause};
use swarm_tests::{Host, Setup, World, eventually, scenario};

const MARKERS: [&str; 3] = ["marker-of-https", "marker-of-port", "marker_of_row"];
/// Uses one connection for all its rows, which are larger than a packet. A failure ends the container.
const READER: &str = "until pg_isready -h db; do sleep 1; done; \
    while sleep 0.1; do echo \"select repeat(''marker_of_row'', 400);\"; done | psql -XqAt -v ON_ERROR_STOP=1 -h db -U test postgres";

#[test]
fn switch_loses_no_request_and_leaves_no_marker_on_the_wire() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let cluster = Cluster::form_with(w, 3, "manager", NINETY_DAYS)?;
        cluster.deploy(&stack(w)?)?.ok()?;
        let containers = list_containers(&cluster)?;
        let load = Load::start(&cluster.sites()?)?;
        let readable = || markers_on_wire(w, &MARKERS, || send_markers(&cluster));
        ensure!(readable()? == MARKERS, "the capture misses clear text");
        for (setting, expected) in [("on", &[][..]), ("off", &MARKERS)] {
            switch_and_kill_leaders(w, setting)?;
            let found = readable()?;
            ensure!(found == expected, "with encryption {setting}, the wire shows {found:?}");
            load.ensure_no_loss(&format!("turning encryption {setting}"))?;
            eventually("doctor finds nothing", || ensure_healthy(w.host(1)))?;
        }
        ensure!(list_containers(&cluster)? == containers, "a container has restarted");
        Ok(())
    });
}

fn stack(w: &World) -> Result<String> {
    let programs = find_programs(w.host(1))?;
    let mut text = Echo { replicas: 2, ..WEB }.yaml() + "    ports: ['8080:8000']\n";
    for (name, script, host) in [("db", SERVER, "h2"), ("reader", READER, "h1")] {
        let keys = postgres_keys(w, &programs, script)?;
        let deploy = format!(
            "placement: {{constraints: [node.hostname=={host}]}}, restart_policy: {{condition: none}}"
        );
        text += &format!("  {name}: {{{keys}, deploy: {{{deploy}}}}}\n");
    }
    Ok(text)
}

fn list_containers(cluster: &Cluster<'_>) -> Result<Vec<String>> {
    cluster.engines.iter().map(|engine| engine.docker("ps --quiet")?.ok()).collect()
}

/// One host has no replica, so its requests cross the wire.
fn send_markers(cluster: &Cluster<'_>) -> Result<()> {
    let [https, port, _] = MARKERS;
    let rows = count_rows(cluster.world.host(1))?;
    for host in cluster.world.hosts() {
        cluster.site(host)?.connect()?.get(&format!("/{https}"), "")?.version()?;
        cluster.world.wire.sh(&format!("curl -fsS --noproxy '*' http://{}:8080/{port}", host.ip))?.ok()?;
    }
    eventually("rows arrive", || {
        (count_rows(cluster.world.host(1))? > rows + 2).then_some(()).context("too few")
    })
}

fn count_rows(host: &Host) -> Result<usize> {
    Ok(host
        .sh("docker logs $(docker ps -q -f name=shop_reader) | grep marker_of_row | wc -l")?
        .ok()?
        .parse()?)
}

fn switch_and_kill_leaders(w: &World, setting: &str) -> Result<()> {
    std::thread::scope(|scope| {
        let leader = w.leader()?;
        let command = scope.spawn(|| switch(w.host(1), setting)?.ok());
        kill_leaders(w, leader, || command.is_finished())?;
        command.join().map_err(|_| anyhow!("the command's thread has panicked"))?.map(drop)
    })?;
    w.wait_until_ready(3)
}

/// A leader logs each phase that it ends, so a new line means that the next one has begun.
fn kill_leaders(w: &World, first: &Host, is_over: impl Fn() -> bool) -> Result<()> {
    let ended_phases = |host: &Host| host.log().matches("confirmed a phase of encryption").count();
    let mut seen: Vec<usize> = w.hosts().iter().map(ended_phases).collect();
    as_soon_as(DEFAULT_LIMIT, "the switch begins", || {
        (encryption_state(first)? == "switching" || is_over()).then_some(()).context("not yet")
    })?;
    crash(w, first)?;
    while !is_over() {
        for (host, seen) in w.hosts().iter().zip(&mut seen) {
            if ended_phases(host) > *seen {
                crash(w, host)?;
                *seen = ended_phases(host);
            }
        }
        pause(Duration::from_millis(10));
    }
    Ok(())
}

/// It stays away until another manager leads, or it would continue its term.
fn crash(w: &World, leader: &Host) -> Result<()> {
    leader.kill()?;
    eprintln!("killed the leader {}", leader.name);
    eventually("another manager leads", || {
        (w.leader()?.name != leader.name).then_some(()).context("not yet")
    })?;
    leader.start()
}
