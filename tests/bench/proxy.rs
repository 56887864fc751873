//! Compares the CPU time and memory of the HTTP proxy with those of Traefik, Caddy and nginx.
//!
//! The peers run in the network namespace from which swarmd's proxy connects to the task, so all four take the same path to it.
//! The client calls each proxy over loopback, in the namespace where that proxy listens.

use crate::h2load::{PROTOCOLS, Protocol};
use crate::peers::proxies::{PEERS, Peer, Place, SITE, Server, TASK_PORT, start_backend};
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, short};
use crate::{cpu, interrupt, memory, proxy_connections, proxy_upload};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, World, eventually};

/// Only this group needs these programs.
pub const PROGRAMS: &[&str] = &["traefik", "caddy", "nginx", "h2load", "openssl", "curl", "pgrep"];

const ROUNDS: usize = 5;
const REQUESTS: usize = 20_000;
const WARM_UP_REQUESTS: usize = 2_000;
const HTTPS_PORT: u16 = 443;
const PROCESS_NAME: &str = "swarmd-proxy";

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let world = World::new(&Setup::hosts(1))?;
    interrupt::register_world(&world);
    let rows = compare(&world);
    interrupt::unregister_world(&world);
    rows
}

fn compare(world: &World) -> Result<Vec<Row>> {
    world.form(&[])?;
    let (host, dir) = (world.host(1), world.dir());
    let engine = Engine::start_on(host, dir)?;
    let place = |pid: &str| Place { space: &host.space, netns: format!("/proc/{pid}/ns/net"), dir };
    deploy(host, dir)?;
    let task_pid = eventually("the task runs", || task_pid(&engine))?;
    let backend = start_backend(&place(&task_pid))?;
    let on_host = place("1");
    let task = eventually("the route works", || task_address(&on_host, HTTPS_PORT))
        .with_context(|| format!("{}\n{}", backend.log(), host.log_end(20)))?;
    let router = place(&host.sh(&format!("pgrep -x {PROCESS_NAME}"))?.ok()?);

    let mut proxies = vec![Measured::new(&on_host, HTTPS_PORT, proxy_pids(host)?, None)];
    for peer in &PEERS {
        proxies.push(Measured::start_peer(peer, &router, &task)?);
    }
    measure(&mut proxies)?;
    let (ours, others) = proxies.split_first().context("no proxies")?;
    let mut rows = table(ours, others)?;
    rows.push(compare_uploads(ours, &PEERS[0], &others[0])?);
    rows.extend(proxy_connections::rows(&on_host, HTTPS_PORT, ours.pids[0])?);
    Ok(rows)
}

fn compare_uploads(ours: &Measured<'_>, peer: &Peer, theirs: &Measured<'_>) -> Result<Row> {
    let mut our = Sample::default();
    let mut their = Sample::default();
    for _ in 0..ROUNDS {
        interrupt::check()?;
        our.push(proxy_upload::rate(ours.place, ours.port)?);
        their.push(proxy_upload::rate(theirs.place, theirs.port)?);
    }
    let row = Row::new("HTTPS proxy: HTTP/2 upload with a round trip of 100 ms", our.range("MB/s"));
    Ok(row.beside(&peer.name_and_version()?, their.range("MB/s"), our.median() / their.median()))
}

/// Deploys a task that only sleeps. The web server joins its network namespace, and so needs no image.
fn deploy(host: &Host, dir: &Path) -> Result<()> {
    let stack = format!(
        "services:\n  web:\n    image: '{IMAGE}'\n    command: [sleep, '10000']\n    \
         x-ports: [{{host: {SITE}, target: {TASK_PORT}, certificate: site}}]\n\
         secrets:\n  site: {{external: true}}\n"
    );
    fs::write(dir.join("stack.yml"), stack)?;
    let dir = dir.display();
    host.sh(&format!(
        "cd {dir} && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={SITE} \
         -addext subjectAltName=DNS:{SITE} -keyout key.pem -out certificate.pem && cat certificate.pem key.pem >site.pem"
    ))?
    .ok()?;
    host.ctl(&format!("secret create site {dir}/site.pem"))?.ok()?;
    host.ctl(&format!("stack deploy --detach --resolve-image never -c {dir}/stack.yml bench"))?.ok().map(drop)
}

/// The task's process id on its host.
fn task_pid(engine: &Engine<'_>) -> Result<String> {
    let container = engine.docker("ps -q --filter name=bench_web")?.ok()?;
    engine.docker_args(&["inspect", "--format", "{{.State.Pid}}", &container])?.ok()
}

/// Asks the web server, through the proxy on this port, for its address.
fn task_address(place: &Place<'_>, port: u16) -> Result<String> {
    place.sh(&format!(
        "curl -fsS --max-time 5 --noproxy '*' --cacert {}/certificate.pem \
         --resolve {SITE}:{port}:127.0.0.1 https://{SITE}:{port}/address",
        place.dir.display()
    ))
}

/// The process ids of swarmd's proxy, outside of the host's namespaces.
fn proxy_pids(host: &Host) -> Result<Vec<i32>> {
    let namespace = |pid: i32| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
    let is_proxy = |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == PROCESS_NAME)
            && namespace(*pid) == namespace(host.space.pid())
    };
    let all = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let pids: Vec<i32> = all.filter(is_proxy).collect();
    ensure!(!pids.is_empty(), "no process is named {PROCESS_NAME}");
    Ok(pids)
}

struct Measured<'p> {
    place: &'p Place<'p>,
    port: u16,
    pids: Vec<i32>,
    /// Keeps a peer running.
    _server: Option<Server>,
    /// CPU time per request in µs, for each of [`PROTOCOLS`].
    cpu: [Sample; 2],
    peak_mb: f64,
}

impl<'p> Measured<'p> {
    fn new(place: &'p Place<'p>, port: u16, pids: Vec<i32>, server: Option<Server>) -> Self {
        Self { place, port, pids, _server: server, cpu: Default::default(), peak_mb: 0.0 }
    }

    fn start_peer(peer: &Peer, place: &'p Place<'p>, task: &str) -> Result<Self> {
        let server = peer.start(place, task)?;
        eventually("the peer forwards requests", || task_address(place, peer.port))
            .with_context(|| server.log())?;
        // nginx responds before it has started all workers.
        PROTOCOLS[0].send(place, peer.port, WARM_UP_REQUESTS)?;
        Ok(Self::new(place, peer.port, server.pids()?, Some(server)))
    }

    fn add(&mut self, index: usize, protocol: &Protocol) -> Result<()> {
        interrupt::check()?;
        self.pids.iter().copied().try_for_each(memory::forget_peak)?;
        let before_ms = self.sum(cpu::of)?;
        protocol.send(self.place, self.port, REQUESTS)?;
        let used_ms = self.sum(cpu::of)? - before_ms;
        self.cpu[index].push(used_ms * 1e3 / REQUESTS as f64);
        self.peak_mb = self.peak_mb.max(self.sum(memory::peak)?);
        Ok(())
    }

    fn sum(&self, read: fn(i32) -> Result<f64>) -> Result<f64> {
        self.pids.iter().copied().map(read).sum()
    }
}

fn measure(proxies: &mut [Measured<'_>]) -> Result<()> {
    for (index, protocol) in PROTOCOLS.iter().enumerate() {
        proxies.iter().try_for_each(|proxy| protocol.send(proxy.place, proxy.port, WARM_UP_REQUESTS))?;
        for _ in 0..ROUNDS {
            proxies.iter_mut().try_for_each(|proxy| proxy.add(index, protocol))?;
        }
    }
    Ok(())
}

/// `others` are in the order of [`PEERS`].
fn table(ours: &Measured<'_>, others: &[Measured<'_>]) -> Result<Vec<Row>> {
    let megabytes = |proxy: &Measured<'_>| format!("{} MB", short(proxy.peak_mb));
    let (mut rows, mut peer_memory) = (Vec::new(), Vec::new());
    for (peer, theirs) in PEERS.iter().zip(others) {
        let name = peer.name_and_version()?;
        for ((protocol, our), their) in PROTOCOLS.iter().zip(&ours.cpu).zip(&theirs.cpu) {
            let what = format!("HTTPS proxy, {}, against {}: CPU time per request", protocol.name, peer.name);
            let ratio = our.median() / their.median();
            rows.push(Row::new(&what, our.range("µs")).beside(&name, their.range("µs"), ratio));
        }
        peer_memory.push((name, megabytes(theirs)));
    }
    let peer = peer_memory
        .into_iter()
        .reduce(|(first, shown), (name, mb)| (first, format!("{shown}; {name}: {mb}")));
    rows.push(Row { peer, ..Row::new("HTTPS proxy under load: peak memory (RSS)", megabytes(ours)) });
    Ok(rows)
}
