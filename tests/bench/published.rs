//! Measures requests through a published port, and compares them with Docker's and with one DNAT rule made by hand.
//! The endpoint is on the called node or on another one. A request opens a connection, reads the answer and closes
//! it.

use crate::interrupt;
use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, in_turn, short};
use anyhow::{Context, Result, bail, ensure};
use nix::libc::linger;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::Linger;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};
use swarm_tests::service::{Service, call};
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, eventually};

const PAIRS: usize = 7;
const CLIENTS: usize = 4;
const TIME: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(5);
const PORT: u16 = 8080;
const BY_HAND: &str = "manual NAT rule";
const NETWORK: &str = "published";

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let ([near, far, ..], engines) = rig.clusters()? else { bail!("two hosts are needed") };
    near.ctl(&format!("network create --attachable {NETWORK}"))?.ok()?;
    let web = far.attach("published-web", &format!("--network {NETWORK} -p {PORT}:80"))?;
    let [first, second] = rig.hosts_without_daemon();
    build_by_hand(first, second)?;
    let [manager, worker, ..] = engines else { bail!("two engines are needed") };
    manager.docker(&format!("network create -d overlay --attachable {NETWORK}"))?;
    worker.cli().run("published-web", &format!("--network {NETWORK} -p {PORT}:80"))?;
    let container = worker.cli().overlay_end("published-web", NETWORK)?;
    let _services = [
        Service::begin(&web.net(), 80, "ours")?,
        Service::begin(&second.space.path("/run/netns/hand-web"), 80, "theirs")?,
        Service::begin(&container.net(), 80, "docker's")?,
    ];
    let mut rows = Vec::new();
    rows.extend(requests(rig, "local endpoint", at(&far.ip)?, (docker_name(), at(&worker.ip)?))?);
    rows.extend(requests(
        rig,
        "local endpoint, against a NAT rule",
        at(&far.ip)?,
        (BY_HAND, at(&second.ip)?),
    )?);
    rows.extend(requests(rig, "endpoint on another node", at(&near.ip)?, (BY_HAND, at(&first.ip)?))?);
    web.remove()?;
    near.ctl(&format!("network rm {NETWORK}"))?.ok()?;
    worker.cli().remove("published-web")?;
    manager.docker(&format!("network rm {NETWORK}"))?;
    eprintln!("bench: {CLIENTS} clients at once, {} s each time", short(TIME.as_secs_f64()));
    Ok(rows)
}

/// Compares two endpoints on another node than the called one, of which one has `swarm.keep-client-ip`.
pub fn client_ip(rig: &Rig) -> Result<Vec<Row>> {
    let [near, far, ..] = rig.cluster()? else { bail!("two hosts are needed") };
    near.ctl(&format!("network create {NETWORK}"))?.ok()?;
    let attach = |name, port, flags| far.attach(name, &format!("--network {NETWORK} -p {port}:80 {flags}"));
    let sandboxes =
        [attach("keeping", PORT, "--label swarm.keep-client-ip=true")?, attach("hiding", PORT + 1, "")?];
    let _services = [
        Service::begin(&sandboxes[0].net(), 80, "keeping")?,
        Service::begin(&sandboxes[1].net(), 80, "hiding")?,
    ];
    let (wire, keeping) = (rig.world.wire.net(), at(&near.ip)?);
    let hiding = SocketAddr::new(keeping.ip(), PORT + 1);
    eventually("only one endpoint sees the client", || {
        let seen = [call(&wire, keeping)?.seen, call(&wire, hiding)?.seen];
        ensure!(seen.map(|ip| ip.to_string() == OUTSIDE) == [true, false], "{seen:?}");
        Ok(())
    })?;
    let (mut with, mut without) = (Measured::default(), Measured::default());
    // Single samples differ by far more than the two sides do.
    in_turn(8 * PAIRS, |_| with.add(&wire, keeping), |_| without.add(&wire, hiding))?;
    sandboxes.into_iter().try_for_each(Sandbox::remove)?;
    near.ctl(&format!("network rm {NETWORK}"))?.ok()?;
    let row = Row::new("Published port with `swarm.keep-client-ip`: request rate", with.rate.range("/s"));
    let ratio = with.rate.median() / without.rate.median();
    Ok(vec![row.beside("without the label", without.rate.range("/s"), ratio)])
}

fn requests(
    rig: &Rig,
    place: &str,
    ours: SocketAddr,
    (peer, theirs): (&str, SocketAddr),
) -> Result<[Row; 2]> {
    let wire = rig.world.wire.net();
    for to in [ours, theirs] {
        eventually("the port is answered", || call(&wire, to))?;
    }
    let (mut our, mut their) = (Measured::default(), Measured::default());
    in_turn(PAIRS, |_| our.add(&wire, ours), |_| their.add(&wire, theirs))?;
    let row = Row::new(&format!("Published port, {place}: request rate"), our.rate.range("/s")).beside(
        peer,
        their.rate.range("/s"),
        our.rate.median() / their.rate.median(),
    );
    Ok([
        row,
        Row::new(&format!("Published port, {place}: latency"), our.times.tail("ms")).beside(
            peer,
            their.times.tail("ms"),
            our.times.median() / their.times.median(),
        ),
    ])
}

fn at(host: &str) -> Result<SocketAddr> {
    Ok(SocketAddr::new(host.parse().with_context(|| host.to_owned())?, PORT))
}

/// Makes a namespace behind the second host, and a rule on each host: the first one forwards to the second.
fn build_by_hand(first: &Host, second: &Host) -> Result<()> {
    second
        .sh(&format!(
            "set -e
             sysctl -qw net.ipv4.ip_forward=1
             ip netns add hand-web
             ip link add hand0 type veth peer name eth0 netns hand-web
             ip addr add 172.30.0.1/24 dev hand0; ip link set hand0 up
             ip -n hand-web addr add 172.30.0.2/24 dev eth0; ip -n hand-web link set eth0 up; ip -n hand-web link set lo up
             ip -n hand-web route add default via 172.30.0.1
             nft 'add table ip hand; add chain ip hand in {{ type nat hook prerouting priority -100; }}; \
                  add rule ip hand in tcp dport {PORT} dnat to 172.30.0.2:80'"
        ))?
        .ok()?;
    let to = &second.ip;
    first
        .sh(&format!(
            "set -e
             sysctl -qw net.ipv4.ip_forward=1
             nft 'add table ip hand; add chain ip hand in {{ type nat hook prerouting priority -100; }}; \
                  add chain ip hand out {{ type nat hook postrouting priority 100; }}; \
                  add rule ip hand in tcp dport {PORT} dnat to {to}; add rule ip hand out ip daddr {to} masquerade'"
        ))?
        .ok()
        .map(drop)
}

#[derive(Default)]
struct Measured {
    rate: Sample,
    times: Sample,
}

impl Measured {
    /// Runs several clients at the same time. Each calls again as soon as it has an answer.
    fn add(&mut self, from: &Path, to: SocketAddr) -> Result<()> {
        interrupt::check()?;
        let begun = Instant::now();
        let all = std::thread::scope(|scope| {
            let clients: Vec<_> =
                (0..CLIENTS).map(|_| scope.spawn(|| Space::in_net(from, || client(to)))).collect();
            let join = |client: std::thread::ScopedJoinHandle<'_, Result<Vec<Duration>>>| {
                client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            clients.into_iter().map(join).collect::<Result<Vec<_>>>()
        })?;
        let times: Vec<Duration> = all.into_iter().flatten().collect();
        self.rate.push(times.len() as f64 / begun.elapsed().as_secs_f64());
        times.into_iter().for_each(|time| self.times.push_time(time));
        Ok(())
    }
}

fn client(to: SocketAddr) -> Result<Vec<Duration>> {
    let (begun, mut times) = (Instant::now(), Vec::new());
    while begun.elapsed() < TIME {
        let asked = Instant::now();
        let stream = TcpStream::connect_timeout(&to, LIMIT)?;
        stream.set_read_timeout(Some(LIMIT))?;
        let mut answer = String::new();
        BufReader::new(&stream).read_line(&mut answer)?;
        ensure!(!answer.is_empty(), "{to} said nothing");
        // Closes with a reset. Otherwise thousands of ports would stay in TIME_WAIT, and finding a free one would
        // take longer than the request.
        setsockopt(&stream, Linger, &linger { l_onoff: 1, l_linger: 0 })?;
        drop(stream);
        times.push(asked.elapsed());
    }
    Ok(times)
}
