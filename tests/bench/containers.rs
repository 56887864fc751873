//! Compares Docker containers on our networks with containers on Docker's own attachable overlay: start, connect, the
//! time until other hosts know the name, and TCP throughput.

use crate::docker_cli::DockerCli;
use crate::names;
use crate::overlay_end::OverlayEnd;
use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, in_turn};
use crate::throughput::{gigabits, listen};
use anyhow::{Context, Result, bail};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::Engine;
use swarm_tests::eventually;
use swarm_tests::world::OUTSIDE;

const NETWORK: &str = "containers";
/// A network of Docker's own driver `bridge`.
const PLAIN: &str = "plain";
const STARTS: usize = 25;
const NAMES: usize = 10;
const STREAMS: usize = 15;

/// Two engines on the same network. Each has a container on it all the time, so that no measured start is the first
/// one on its node.
struct EnginePair<'s> {
    here: DockerCli<'s>,
    there: DockerCli<'s>,
}

#[derive(Default)]
struct Times {
    start: Sample,
    /// The time of a start, less a start without a network right before it.
    network_part: Sample,
    /// The time of a start, less a start on a plain bridge. Docker does some work for every network on which names
    /// resolve. This difference does not include that work.
    beyond_plain: Sample,
    connect: Sample,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, engines) = rig.clusters()?;
    let [manager, worker, other, ..] = hosts else { bail!("three hosts are needed") };
    let [docker_manager, docker_worker, docker_other, ..] = engines else {
        bail!("three engines are needed")
    };
    manager.ctl(&format!("network create --attachable {NETWORK}"))?.ok()?;
    docker_manager.docker(&format!("network create -d overlay --attachable {NETWORK}"))?;
    // These engines are not in swarm mode. Their network comes from the daemon on the same host.
    let beside = [Engine::start_on(worker, rig.world.dir())?, Engine::start_on(other, rig.world.dir())?];
    for engine in &beside {
        eventually("the engine has the network", || {
            engine.docker(&format!("network inspect {NETWORK}"))?.ok()
        })?;
    }
    let ours = EnginePair { here: DockerCli::beside_daemon(worker), there: DockerCli::beside_daemon(other) };
    let peer = EnginePair { here: docker_worker.cli(), there: docker_other.cli() };
    let sides = [&ours, &peer];
    sides.iter().try_for_each(|side| side.prepare())?;
    let mut rows = starts(sides)?;
    rows.extend(name_times(rig, sides)?);
    rows.push(tcp(sides)?);
    sides.iter().try_for_each(|side| side.clean_up())?;
    drop(beside);
    docker_manager.docker(&format!("network rm {NETWORK}"))?;
    manager.ctl(&format!("network rm {NETWORK}"))?.ok()?;
    Ok(rows)
}

impl<'s> EnginePair<'s> {
    fn ends(&self) -> Result<[OverlayEnd<'s>; 2]> {
        Ok([self.here.overlay_end("resident", NETWORK)?, self.there.overlay_end("resident", NETWORK)?])
    }

    fn prepare(&self) -> Result<()> {
        for cli in [&self.here, &self.there] {
            cli.run("resident", &format!("--network {NETWORK}"))?;
        }
        self.here.docker(&format!("network create {PLAIN}"))?;
        self.here.run("neighbour", &format!("--network {PLAIN}"))?;
        self.here.run("late", "").map(drop)
    }

    fn clean_up(&self) -> Result<()> {
        self.here.remove("resident late neighbour")?;
        self.here.docker(&format!("network rm {PLAIN}"))?;
        self.there.remove("resident")
    }

    fn start(&self, times: &mut Times) -> Result<()> {
        let started = |network: &str| {
            let took = self.here.run("new", &format!("--network {network}"))?;
            self.here.remove("new").map(|()| took.as_secs_f64() * 1e3)
        };
        let (without, plain, with) = (started("none")?, started(PLAIN)?, started(NETWORK)?);
        times.start.push(with);
        times.network_part.push(with - without);
        times.beyond_plain.push(with - plain);
        times.connect.push_time(self.here.docker(&format!("network connect {NETWORK} late"))?.0);
        self.here.docker(&format!("network disconnect {NETWORK} late")).map(drop)
    }
}

fn starts([ours, peer]: [&EnginePair<'_>; 2]) -> Result<Vec<Row>> {
    let (mut our, mut their) = (Times::default(), Times::default());
    in_turn(STARTS, |_| ours.start(&mut our), |_| peer.start(&mut their))?;
    Ok(vec![
        with_p95("`docker run -d` on an overlay network", &our.start, &their.start),
        Row::new("`docker run -d`: time added to `--network none`", our.network_part.range("ms"))
            .beside_time(docker_name(), &our.network_part, &their.network_part),
        Row::new("`docker run -d`: overlay overhead beyond a bridge network", our.beyond_plain.range("ms"))
            .beside_time(docker_name(), &our.beyond_plain, &their.beyond_plain),
        with_p95("`docker network connect` to an overlay network", &our.connect, &their.connect),
    ])
}

fn with_p95(what: &str, ours: &Sample, peer: &Sample) -> Row {
    Row::new(what, ours.p95("ms")).beside(docker_name(), peer.p95("ms"), ours.median() / peer.median())
}

/// Measures the time until the name of a new container resolves in the container on the other host.
fn name_times(rig: &Rig, [ours, peer]: [&EnginePair<'_>; 2]) -> Result<Vec<Row>> {
    let _outside = Upstream::start(&rig.world.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
    let (mut our, mut their) = (names::Times::default(), names::Times::default());
    let round = |side: &EnginePair<'_>, round: usize, times: &mut names::Times| {
        let (name, net) = (format!("new-{round}"), side.there.overlay_end("resident", NETWORK)?.net());
        let start = || side.here.run(&name, &format!("--network {NETWORK}"));
        names::measure(&[net], &name, times, start).with_context(|| side.here.socket.clone())?;
        side.here.remove(&name)
    };
    in_turn(NAMES, |n| round(ours, n, &mut our), |n| round(peer, n, &mut their))?;
    Ok(vec![
        with_p95(
            "New container resolves on another host, from the start of `docker run`",
            &our.whole,
            &their.whole,
        ),
        Row::new(
            "New container resolves on another host, from the end of `docker run`",
            our.after.range("ms"),
        )
        .beside_time(docker_name(), &our.after, &their.after),
    ])
}

fn tcp([ours, peer]: [&EnginePair<'_>; 2]) -> Result<Row> {
    let (ours, peer) = (ours.ends()?, peer.ends()?);
    let mut servers = [listen(&ours)?, listen(&peer)?];
    let (mut our, mut their) = (Sample::default(), Sample::default());
    in_turn(
        STREAMS,
        |_| gigabits(&ours, 1).map(|speed| our.push(speed)),
        |_| gigabits(&peer, 1).map(|speed| their.push(speed)),
    )?;
    servers.iter_mut().try_for_each(|server| server.end())?;
    Ok(Row::new("TCP between containers on two hosts, 1 stream", our.range("Gbit/s")).beside(
        docker_name(),
        their.range("Gbit/s"),
        our.median() / their.median(),
    ))
}
