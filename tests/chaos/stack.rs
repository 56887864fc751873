//! A stack with traffic while daemons, engines and hosts fail. After each fault every wanted task runs once, and requests are lost only if
//! the fault explains it.

use crate::number;
use anyhow::{Result, anyhow, ensure};
use std::time::{Duration, Instant};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::poll::pause;
use swarm_tests::rng::Rng;
use swarm_tests::{Host, Setup, World, eventually, within};

const HOSTS: usize = 3;
/// The services of the stack, with their numbers of tasks.
const SERVICES: [(&str, usize); 2] = [("web", 4), ("store", 2)];
const SOCKET: &str = "unix:///run/swarmd/docker.sock";
/// The requests to the published port and to the HTTP route.
const REQUESTS: [(&str, &str); 2] = [
    ("port", "timeout 5 wget -qO- http://127.0.0.1:8080/a"),
    ("route", "timeout 5 wget -qO- --tries 1 --header Host:shop.example.test http://127.0.0.1/a"),
];
/// The bounds of how long a fault lasts, in seconds.
const LASTS: (usize, usize) = (1, 9);
/// The time for the stack to be whole again.
const HEALS: Duration = Duration::from_secs(90);
/// Each check starts a dozen clients, which take CPU time from the cluster.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Without a health check, a container gets connections as soon as it has started, which may be before its program listens.
const SERVICE: &str = r#"
    command: [sh, -c, 'mkdir -p /www; echo here > /www/a; trap "sleep 1; exit 0" TERM; httpd -f -p 80 -h /www & wait $$!']
    healthcheck: {test: 'wget -qO- http://127.0.0.1/a', interval: 1s, retries: 9}
    stop_grace_period: 5s
    deploy:
      update_config: {order: start-first, monitor: 1s}
      restart_policy: {delay: 1s}"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    KillDaemon,
    RestartDaemon,
    KillEngine,
    /// The host is alone for a while.
    CutOff,
    /// The daemon, the proxy, the engine and all containers end at once, and the daemon's runtime files are lost.
    KillHost,
    /// No fault, but all tasks are replaced.
    Update,
}

const FAULTS: [Fault; 6] = [
    Fault::Update,
    Fault::KillDaemon,
    Fault::CutOff,
    Fault::RestartDaemon,
    Fault::KillEngine,
    Fault::KillHost,
];

#[test]
fn stack_under_faults_has_each_task_once() {
    let (seed, seconds) = (number("CHAOS_SEED").unwrap_or(1), number("CHAOS_SECONDS").unwrap_or(20));
    swarm_tests::scenario(Setup::hosts(HOSTS).quick_elections().never_retried(), |world| {
        play(world, seed, Duration::from_secs(seconds))
            .map_err(|e| anyhow!("{e:#}\nreproduce: make chaos SEED={seed} SECONDS={seconds}"))
    });
}

fn play(world: &World, seed: u64, time: Duration) -> Result<()> {
    let engines: Vec<Engine<'_>> =
        world.hosts().iter().map(|host| Engine::start_on(host, world.dir())).collect::<Result<_>>()?;
    world.form(&["manager", "manager"])?;
    let file = world.dir().join("shop.yml");
    std::fs::write(&file, stack_file())?;
    eventually("the stack is accepted", || {
        world.host(1).ctl(&format!("stack deploy -d -c {} shop", file.display()))?.ok()
    })?;
    wait_until_whole(world, &engines)?;
    let (mut rng, begun) = (Rng::new(seed), Instant::now());
    for round in 0.. {
        // The first rounds take the faults in order, later ones at random.
        let fault = FAULTS.get(round).copied().unwrap_or_else(|| FAULTS[rng.below(FAULTS.len())]);
        if round > 1 && begun.elapsed() > time {
            break;
        }
        let (shortest, longest) = LASTS;
        let (victim, lasts) = (rng.below(HOSTS), shortest + rng.below(longest - shortest));
        eprintln!("{:>4} s: {fault:?} of h{} for {lasts} s", begun.elapsed().as_secs(), victim + 1);
        let lost = during(world, || inject(world, &engines[victim], fault, lasts, round), &engines)?;
        let is_explained = matches!(fault, Fault::CutOff | Fault::KillEngine | Fault::KillHost);
        ensure!(is_explained || lost.is_empty(), "{fault:?} lost requests: {lost:?}");
    }
    Ok(())
}

fn stack_file() -> String {
    let service = |(name, tasks)| {
        let ports = if name == "web" {
            "\n    ports: [8080:80]\n    x-ports: [shop.example.test:80/http]"
        } else {
            ""
        };
        format!("  {name}:\n    image: {IMAGE}{ports}{SERVICE}\n      replicas: {tasks}\n")
    };
    format!("services:\n{}", SERVICES.map(service).concat())
}

fn kill_host(engine: &Engine<'_>) -> Result<()> {
    let host = engine.host;
    let processes = host.sh("docker ps -q | xargs -r docker inspect -f '{{.State.Pid}}' | xargs")?.ok()?;
    host.fail()?;
    host.kill_proxies()?;
    engine.kill()?;
    host.sh(&format!("kill -9 {processes}; true"))?.ok()?;
    host.clear_run_dir()
}

fn inject(world: &World, engine: &Engine<'_>, fault: Fault, lasts: usize, round: usize) -> Result<()> {
    let (host, lasts) = (engine.host, Duration::from_secs(lasts as u64));
    match fault {
        Fault::KillDaemon => host.kill()?,
        Fault::RestartDaemon => host.stop()?,
        Fault::KillEngine => engine.kill()?,
        Fault::CutOff => host.disconnect()?,
        Fault::KillHost => kill_host(engine)?,
        Fault::Update => {
            let update = format!("docker service update -d --env-add ROUND={round} shop_web");
            eventually("the update is accepted", || swarm(world.host(1), &update))?;
        }
    }
    pause(lasts);
    match fault {
        Fault::KillDaemon | Fault::RestartDaemon => host.start(),
        Fault::KillEngine => engine.start(&[]),
        Fault::CutOff => host.reconnect(),
        Fault::KillHost => {
            host.recover()?;
            engine.start(&[])
        }
        Fault::Update => Ok(()),
    }
}

/// Sends requests from each host until the fault is over and all tasks run again. Returns a line for each request that failed.
fn during(world: &World, fault: impl FnOnce() -> Result<()>, engines: &[Engine<'_>]) -> Result<Vec<String>> {
    let ask = REQUESTS
        .map(|(name, ask)| format!("{ask} >/dev/null || echo {name}: exit code $? $(date +%T.%N)"))
        .join("; ");
    for host in world.hosts() {
        let asking = format!(
            "touch /run/asking-{0}; while [ -e /run/asking-{0} ]; do {ask}; sleep 0.1; done",
            host.name
        );
        host.sh(&format!("({asking}) > /run/lost-{} 2>/dev/null & echo", host.name))?.ok()?;
    }
    let healed = fault().and_then(|()| wait_until_whole(world, engines));
    let mut lost = Vec::new();
    for host in world.hosts() {
        let told = host.sh(&format!("rm /run/asking-{0}; sleep 0.2; cat /run/lost-{0}", host.name))?.ok()?;
        lost.extend(told.lines().map(|at| format!("{} at {at}", host.name)));
    }
    healed.map(|()| lost)
}

fn wait_until_whole(world: &World, engines: &[Engine<'_>]) -> Result<()> {
    let look = || {
        pause(LOOK_EVERY);
        SERVICES.iter().try_for_each(|(name, tasks)| check_service(world, engines, name, *tasks))?;
        engines.iter().try_for_each(check_web_reaches_store)?;
        // Every host must answer again. Otherwise requests that a returning host still loses would count against the next fault.
        let ask = REQUESTS.map(|(_, ask)| ask).join(" && ");
        world.hosts().iter().try_for_each(|host| host.sh(&ask)?.ok().map(drop))
    };
    within(HEALS, "each task runs once", look).map(drop)
}

/// Every task runs, all have the last version, and no container runs besides.
fn check_service(world: &World, engines: &[Engine<'_>], name: &str, wanted: usize) -> Result<()> {
    let ask = |words: &str| swarm(world.host(1), &format!("docker service {words} shop_{name}"));
    let status = ask("inspect --format '{{json .UpdateStatus}}'")?;
    ensure!(!status.contains("updating"), "{status}");
    let tasks = ask("ps -f desired-state=running --format '{{.Name}} {{.Node}} {{.CurrentState}}'")?;
    ensure!(tasks.lines().filter(|task| task.contains(" Running ")).count() == wanted, "{tasks}");
    let count = |engine| Ok(containers(engine, name)?.lines().count());
    let counts = engines.iter().map(count).collect::<Result<Vec<usize>>>()?;
    ensure!(counts.iter().sum::<usize>() == wanted, "{counts:?} containers run:\n{tasks}");
    Ok(())
}

fn check_web_reaches_store(engine: &Engine<'_>) -> Result<()> {
    let ask = |container| engine.docker(&format!("exec {container} wget -qO- http://store/a"))?.ok();
    containers(engine, "web")?.lines().try_for_each(|container| ask(container).map(drop))
}

/// The ids of a service's running containers, one a line.
fn containers(engine: &Engine<'_>, service: &str) -> Result<String> {
    engine.docker(&format!("ps -q -f label=com.docker.swarm.service.name=shop_{service}"))?.ok()
}

fn swarm(host: &Host, words: &str) -> Result<String> {
    host.sh(&format!("export DOCKER_HOST={SOCKET}\n{words}"))?.ok()
}
