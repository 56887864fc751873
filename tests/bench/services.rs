//! Compares services on our cluster with services on Docker's own swarm. The engines are of the same version.

use crate::docker_cli::DockerCli;
use crate::idle;
use crate::interrupt;
use crate::peers::docker_name;
use crate::peers::http::ask;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, eventually};

const OUR_SOCKET: &str = "/run/swarmd/docker.sock";
pub const NETWORK: &str = "services";
/// How often a service's tasks are started, and how often a call is passed on to the engine.
const TASKS_ROUNDS: usize = 7;
const PASSED_ON_ROUNDS: usize = 200;
const LIMIT: Duration = Duration::from_secs(180);
const LOOK_EVERY: Duration = Duration::from_millis(20);
const IDLE_SERVICES: usize = 100;

/// A cluster whose services are measured.
pub struct Side<'s> {
    pub cli: DockerCli<'s>,
    /// The swarm's API, as a path for this process.
    pub swarm: PathBuf,
    /// The APIs of all engines, as paths for this process.
    engines: Vec<PathBuf>,
    pub image: String,
}

#[derive(Default)]
struct Times {
    run: Sample,
    gone: Sample,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (engines, [ours, peer]) = sides(rig)?;
    let mut rows = tasks("Service with 3 tasks", 3, [&ours, &peer])?;
    rows.extend(tasks("Service with 60 tasks", 60, [&ours, &peer])?);
    rows.push(passed_on(&ours)?);
    end([&ours, &peer])?;
    drop(engines);
    Ok(rows)
}

/// Our cluster and Docker's own swarm, with the same image and a network each. The engines are those of our hosts.
pub fn sides(rig: &Rig) -> Result<(Vec<Engine<'_>>, [Side<'_>; 2])> {
    let (hosts, swarm) = rig.clusters()?;
    let engines =
        hosts.iter().map(|host| Engine::start_on(host, rig.world.dir())).collect::<Result<Vec<_>>>()?;
    let (first, peer) = (hosts.first().context("a host")?, swarm.first().context("an engine")?);
    let ours = Side {
        cli: DockerCli { space: &first.space, socket: format!("unix://{OUR_SOCKET}") },
        swarm: socket_on(first, OUR_SOCKET),
        engines: hosts.iter().map(|host| socket_on(host, "/run/docker.sock")).collect(),
        image: String::new(),
    };
    let peer = Side {
        cli: peer.cli(),
        swarm: peer.socket(),
        engines: swarm.iter().map(crate::peers::docker::Engine::socket).collect(),
        image: String::new(),
    };
    // An engine looks for a named image in its registry before each task. It does not if the task names the image's id, so all engines
    // need the same one.
    let saved = rig.world.dir().join("same-image.tar");
    peer.cli.docker(&format!("save -o {} {IMAGE}", saved.display()))?;
    let load = |cli: DockerCli<'_>| cli.docker(&format!("load -i {}", saved.display())).map(drop);
    hosts.iter().try_for_each(|host| load(DockerCli::beside_daemon(host)))?;
    swarm.iter().try_for_each(|engine| load(engine.cli()))?;
    let image = peer.cli.docker(&format!("image inspect --format {{{{.Id}}}} {IMAGE}"))?.1.trim().to_owned();
    let sides = [ours, peer].map(|side| Side { image: image.clone(), ..side });
    for side in &sides {
        side.cli.docker(&format!("network create -d overlay {NETWORK}"))?;
    }
    eventually("our nodes take tasks", || {
        let info = ask(&sides[0].swarm, "GET", "/nodes", None)?;
        let ready =
            |node: &&Value| node.pointer("/Description/Engine/EngineVersion").is_some_and(|v| v != "");
        ensure!(info.as_array().context("nodes")?.iter().filter(ready).count() == hosts.len(), "{info}");
        Ok(())
    })?;
    Ok((engines, sides))
}

pub fn end(sides: [&Side<'_>; 2]) -> Result<()> {
    sides.iter().try_for_each(|side| side.cli.docker(&format!("network rm {NETWORK}")).map(drop))
}

/// The path by which this process reaches a socket of a host.
fn socket_on(host: &Host, path: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root{path}", host.space.pid()))
}

/// Measures how long tasks take to run, and their containers to be gone after the service was removed.
fn tasks(what: &str, count: usize, [ours, peer]: [&Side<'_>; 2]) -> Result<Vec<Row>> {
    let (mut our, mut their) = (Times::default(), Times::default());
    let round = |side: &Side<'_>, times: &mut Times| {
        side.run_and_remove(count, times).context(side.cli.socket.clone())
    };
    in_turn(TASKS_ROUNDS, |_| round(ours, &mut our), |_| round(peer, &mut their))?;
    Ok(vec![
        Row::new(&format!("{what}: `docker service create` until all run"), our.run.range("ms")).beside_time(
            docker_name(),
            &our.run,
            &their.run,
        ),
        Row::new(&format!("{what}: `docker service rm` until all containers are gone"), our.gone.range("ms"))
            .beside_time(docker_name(), &our.gone, &their.gone),
    ])
}

impl Side<'_> {
    fn run_and_remove(&self, count: usize, times: &mut Times) -> Result<()> {
        let begun = Instant::now();
        self.create("measured", count, &format!("--network {NETWORK}"))?;
        wait_for("all tasks run", || Ok(self.running()? == count))?;
        times.run.push_time(begun.elapsed());
        let begun = Instant::now();
        self.cli.docker("service rm measured")?;
        wait_for("no container is left", || Ok(self.containers()? == 0))?;
        times.gone.push_time(begun.elapsed());
        Ok(())
    }

    pub fn create(&self, name: &str, replicas: usize, flags: &str) -> Result<()> {
        self.create_running(name, replicas, &format!("--stop-grace-period 0s {flags}"), "sleep 10000")
    }

    pub fn create_running(&self, name: &str, replicas: usize, flags: &str, command: &str) -> Result<()> {
        let words = format!(
            "service create --detach --no-resolve-image --name {name} --replicas {replicas} {flags} {} {command}",
            self.image
        );
        self.cli.docker(&words).map(drop)
    }

    pub fn running(&self) -> Result<usize> {
        let tasks = ask(&self.swarm, "GET", "/tasks", None)?;
        let runs = |task: &&Value| task.pointer("/Status/State").is_some_and(|state| state == "running");
        Ok(tasks.as_array().context("tasks")?.iter().filter(runs).count())
    }

    pub fn containers(&self) -> Result<usize> {
        self.count_containers("all=1")
    }

    pub fn running_containers(&self) -> Result<usize> {
        self.count_containers("all=0")
    }

    fn count_containers(&self, which: &str) -> Result<usize> {
        // {"label":["com.docker.swarm.task"]}, percent-encoded.
        let filters = "%7B%22label%22%3A%5B%22com.docker.swarm.task%22%5D%7D";
        let path = format!("/containers/json?{which}&filters={filters}");
        let count =
            |engine: &PathBuf| Ok(ask(engine, "GET", &path, None)?.as_array().context("containers")?.len());
        self.engines.iter().map(count).sum()
    }
}

pub fn wait_for(what: &str, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !is_so()? {
        ensure!(begun.elapsed() < LIMIT, "not within {} s: {what}", LIMIT.as_secs());
        // Polling takes CPU time from the containers. So the pause grows to 1 % of the time so far, which is exact enough.
        interrupt::wait(LOOK_EVERY.max(begun.elapsed() / 100))?;
    }
    Ok(())
}

/// Compares a call that the socket passes on to the engine with the same call to the engine.
fn passed_on(ours: &Side<'_>) -> Result<Row> {
    let engine = ours.engines.first().context("an engine")?;
    let (mut through, mut direct) = (Sample::default(), Sample::default());
    let call = |socket: &PathBuf, times: &mut Sample| {
        let begun = Instant::now();
        ask(socket, "GET", "/images/json", None)?;
        times.push_time(begun.elapsed());
        Ok(())
    };
    in_turn(PASSED_ON_ROUNDS, |_| call(&ours.swarm, &mut through), |_| call(engine, &mut direct))?;
    Ok(Row::new("Engine API request through the Docker API socket", through.tail("ms")).beside(
        &format!("{}, own socket", docker_name()),
        direct.tail("ms"),
        through.median() / direct.median(),
    ))
}

/// The first host also serves the network of a hundred containers here.
pub fn idle(rig: &Rig) -> Result<Vec<Row>> {
    let added = added_by_idle_services(rig)?;
    Ok(vec![Row::new(
        "Managers, idle: CPU time added by 100 services on one network",
        idle::percents(&added),
    )])
}

/// Measures what a hundred services that run add to the CPU time of each idle manager, in percent of a CPU.
///
/// From one minute to the next, the CPU time of the same heartbeats changes by as much as the services add. So a second cluster without
/// services is measured at the same times, and the earlier figures are scaled by its change.
fn added_by_idle_services(rig: &Rig) -> Result<Vec<f64>> {
    let (hosts, control) = (rig.managers()?, rig.second_managers()?);
    let measure = || -> Result<(Vec<f64>, f64)> {
        let mut shares = idle::manager_shares(&hosts.iter().chain(control).collect::<Vec<_>>())?;
        let of_control = shares.split_off(hosts.len()).iter().sum();
        Ok((shares, of_control))
    };
    let engine = Engine::start_on(hosts.first().context("a host")?, rig.world.dir())?;
    let (before, control_before) = measure()?;
    let side = Side {
        cli: DockerCli { space: &engine.host.space, socket: format!("unix://{OUR_SOCKET}") },
        swarm: socket_on(engine.host, OUR_SOCKET),
        engines: vec![socket_on(engine.host, "/run/docker.sock")],
        image: IMAGE.to_owned(),
    };
    side.cli.docker(&format!("network create -d overlay {NETWORK}"))?;
    let flags = format!("--network {NETWORK}");
    for number in 0..IDLE_SERVICES {
        side.create(&format!("idle-{number}"), 1, &flags)?;
    }
    wait_for("all services run", || Ok(side.running()? == IDLE_SERVICES))?;
    let (after, control_after) = measure()?;
    let all: Vec<String> = (0..IDLE_SERVICES).map(|number| format!("idle-{number}")).collect();
    side.cli.docker(&format!("service rm {}", all.join(" ")))?;
    wait_for("no container is left", || Ok(side.containers()? == 0))?;
    drop(engine);
    Rig::dissolve(hosts)?;
    Rig::dissolve(control)?;
    let drift = control_after / control_before;
    eprintln!(
        "bench: managers took {before:.2?} %, then {after:.2?} %; the second cluster changed by a factor of {drift:.2}"
    );
    Ok(before.iter().zip(&after).map(|(before, after)| (after - before * drift).max(0.0)).collect())
}
