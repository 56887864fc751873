//! Measures how long it takes to attach an existing namespace on a worker: the request, the whole command, and the
//! time until a packet comes back from another host.

use crate::client::Client;
use crate::echo::Echo;
use crate::overlay_end::ensure_usable;
use crate::peers::docker::Engine;
use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::{Rig, swarmctl};
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result, bail};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use swarm_tests::Host;

const ROUNDS: usize = 5;
/// The number of namespaces that swarmd attaches in each round.
const OURS: usize = 48;
/// This many of our namespaces are attached with the command, the others with a request.
const COMMANDS: usize = 8;
/// The number of containers that Docker connects in each round.
const DOCKERS: usize = 6;
/// The time limit for the first packet to come back.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Times {
    /// The request for the host's first endpoint on the network.
    first: Sample,
    /// The requests for further endpoints.
    warm: Sample,
    /// The whole command.
    command: Sample,
    /// The request, and then the wait for an answer from another host.
    packet: Sample,
    /// How many first packets were lost.
    lost: usize,
}

impl Times {
    /// `took` is the time of the attach itself. Adds the time from now until another host answers.
    fn push_packet(&mut self, took: Duration, net: &Path, target: Ipv4Addr) -> Result<()> {
        let (waited, first_was_answered) = Echo::from(net)?.wait_for_answer(target, PATIENCE)?;
        self.packet.push_time(took + waited);
        self.lost += usize::from(!first_was_answered);
        Ok(())
    }

    fn packets(&self) -> String {
        format!("{}; first packet lost {} times", self.packet.range("ms"), self.lost)
    }
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, engines) = rig.clusters()?;
    let client = rig.client(2)?;
    let [_, worker, ..] = hosts else { bail!("three hosts are needed") };
    let [_, docker_worker, docker_other, ..] = engines else { bail!("three engines are needed") };
    (0..OURS).try_for_each(|i| worker.add_netns(&format!("n{i}")).map(drop))?;
    (0..DOCKERS).try_for_each(|i| docker_worker.run(&format!("n{i}"), "").map(drop))?;
    docker_other.run("there", "")?;
    let (mut ours, mut peer) = (Times::default(), Times::default());
    in_turn(
        ROUNDS,
        |round| our_round(hosts, &client, round, &mut ours),
        |round| docker_round(engines, round, &mut peer),
    )?;
    worker.sh(&format!("for i in $(seq 0 {}); do ip netns del n$i; done", OURS - 1))?.ok()?;
    let names: Vec<String> = (0..DOCKERS).map(|i| format!("n{i}")).collect();
    docker_worker.remove(&names.join(" "))?;
    docker_other.remove("there")?;
    Ok(table(&ours, &peer))
}

fn table(ours: &Times, peer: &Times) -> Vec<Row> {
    let docker = docker_name();
    let ratio = ours.warm.median() / peer.warm.median();
    vec![
        Row::new("Attach, warm (request)", ours.warm.tail("ms")).beside(docker, peer.warm.range("ms"), ratio),
        Row::time("Attach, first on a node (request)", &ours.first).beside_time(
            docker,
            &ours.first,
            &peer.first,
        ),
        Row::time("Attach, warm (command)", &ours.command).beside_time(docker, &ours.command, &peer.command),
        Row::new("Attach, until the first reply from another host", ours.packets()).beside(
            docker,
            peer.packets(),
            ours.packet.median() / peer.packet.median(),
        ),
    ]
}

/// Attaches all namespaces one after the other to a new network, which has one endpoint on another host.
fn our_round(hosts: &[Host], client: &Client, round: usize, times: &mut Times) -> Result<()> {
    let [manager, worker, other, ..] = hosts else { bail!("three hosts are needed") };
    let network = format!("attach-{round}");
    manager.ctl(&format!("network create --attachable {network}"))?.ok()?;
    let there = other.attach(&format!("there-{round}"), &format!("--network {network}"))?;
    let target: Ipv4Addr = there.ip()?.to_string().parse()?;
    for i in 0..OURS {
        let name = format!("n{i}");
        if (1..=COMMANDS).contains(&i) {
            let words = format!("attach --network {network} --name {name} --netns /run/netns/{name}");
            times.command.push_time(swarmctl(worker, &words)?.0);
            continue;
        }
        let net = worker.space.path(&format!("/run/netns/{name}"));
        let took = our_attach(client, &network, &name, &net)?;
        let kind = if i == 0 { &mut times.first } else { &mut times.warm };
        kind.push_time(took);
        // Packets are sent only from the first namespace and from the last few.
        if i == 0 || i > OURS - COMMANDS {
            times.push_packet(took, &net, target)?;
        }
    }
    (0..OURS).try_for_each(|i| client.detach(&format!("n{i}")))?;
    there.remove()?;
    manager.ctl(&format!("network rm {network}"))?.ok().map(drop)
}

fn our_attach(client: &Client, network: &str, name: &str, net: &Path) -> Result<Duration> {
    let (took, sandbox) = client.attach(network, name)?;
    let endpoint = sandbox.endpoints.first().context("an answer without an endpoint")?;
    ensure_usable(
        net,
        &endpoint.ifname,
        endpoint.addresses.first().context("an endpoint without an address")?,
    )?;
    Ok(took)
}

fn docker_round(engines: &[Engine], round: usize, times: &mut Times) -> Result<()> {
    let [manager, worker, other, ..] = engines else { bail!("three engines are needed") };
    let network = format!("attach-{round}");
    manager.docker(&format!("network create -d overlay --attachable {network}"))?;
    other.connect(&network, "there")?;
    let target: Ipv4Addr = other.ip_on(&network, "there")?.parse()?;
    for i in 0..DOCKERS {
        let name = format!("n{i}");
        if i == 1 {
            times.command.push_time(worker.docker(&format!("network connect {network} {name}"))?.0);
            continue;
        }
        let took = worker.connect(&network, &name)?;
        let kind = if i == 0 { &mut times.first } else { &mut times.warm };
        kind.push_time(took);
        times.push_packet(took, &worker.net_of(&name)?, target)?;
    }
    (0..DOCKERS).try_for_each(|i| worker.disconnect(&network, &format!("n{i}")))?;
    other.disconnect(&network, "there")?;
    manager.docker(&format!("network rm {network}")).map(drop)
}
