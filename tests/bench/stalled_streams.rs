//! Measures a manager's memory while deployers hold all the streams that they can get, and stall them in both directions.

use crate::memory_cap::MemoryCap;
use crate::report::Row;
use crate::rig::{Rig, swarmctl};
use crate::services::wait_for;
use crate::{interrupt, memory};
use anyhow::{Result, ensure};
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use swarm_tests::Host;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::host::binary;
use swarm_tests::space::Space;

/// 1 GiB.
const CAP_MB: f64 = 1074.0;
/// Two users can exceed the limits of all users together.
const USERS: u16 = 2;
/// As many as `service port-forward` carries for one port.
const CONNECTIONS_PER_PORT: usize = 256;
/// One port cannot reach a user's limit for a node.
const PORTS_PER_HOST: usize = 2;
const FIRST_PORT: u16 = 15_000;
const PORT_PAUSE: Duration = Duration::from_secs(2);
const STALL_FOR: Duration = Duration::from_secs(30);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let hosts = rig.cluster()?;
    let manager = &hosts[0];
    let _engines =
        hosts.iter().map(|host| Engine::start_on(host, rig.world.dir())).collect::<Result<Vec<_>>>()?;
    let mut limit = std::process::Command::new("prlimit");
    ensure!(
        limit.args(["--nofile=8192:", "--pid", &std::process::id().to_string()]).status()?.success(),
        "prlimit failed"
    );
    deploy(hosts)?;
    let (first, second) = (start_forwarders(hosts, 0)?, start_forwarders(hosts, 1)?);
    let pid = manager.daemon_pid()?;
    memory::forget_peak(pid)?;
    let _cap = MemoryCap::new(pid, CAP_MB)?;
    let was_reported = |text: &str| -> Result<bool> {
        Ok(manager.sh(&format!("grep -q '{text}' /run/stalled-*.log"))?.code == 0)
    };
    let mut clients = Space::in_net(&manager.space.net(), || connect(&first))?;
    wait_for("a user is at its limit for the manager", || was_reported("limit of 1000 open streams"))?;
    clients.extend(Space::in_net(&manager.space.net(), || connect(&second))?);
    wait_for("a node's streams are used up", || was_reported("has reached its limit"))?;
    ensure!(was_reported("open streams to")?, "no user has reached its limit for a node");
    exec_on_each(hosts)?;
    stall(&mut clients);
    // A client that is stalled does not read why its stream has ended.
    let audit = std::fs::read_to_string(manager.state_dir().join("audit/others.log")).unwrap_or_default();
    ensure!(audit.contains("buffers") || was_reported("buffers")?, "the buffers did not fill up");
    let slowest = exec_on_each(hosts)?.as_millis();
    let peak = memory::peak(pid)?;
    drop(clients);
    manager.sh("kill $(cat /run/stalled.pids)")?.ok()?;
    manager.ctl("stack rm stalled")?.ok()?;
    for user in 0..USERS {
        manager.ctl(&format!("user rm stalled{user}"))?.ok()?;
    }
    Ok(vec![
        Row::new("Manager's peak memory with stalled streams at every limit", format!("{peak:.0} MB")),
        Row::new("An admin's `service exec true` during that", format!("{slowest} ms")),
    ])
}

/// Runs a web server with a large file on each host.
fn deploy(hosts: &[Host]) -> Result<()> {
    let serve = "busybox truncate -s 1G /tmp/big; exec httpd -f -h /tmp";
    let service = |host: &Host| {
        let name = &host.name;
        format!(
            "  {name}: {{image: '{IMAGE}', command: [sh, -c, '{serve}'], stop_signal: SIGKILL, \
             deploy: {{placement: {{constraints: [node.hostname == {name}]}}}}}}\n"
        )
    };
    let services: String = hosts.iter().map(service).collect();
    std::fs::write(hosts[0].space.path("/run/stalled.yml"), format!("services:\n{services}"))?;
    hosts[0].ctl("stack deploy --resolve-image never -c /run/stalled.yml stalled")?.ok().map(drop)
}

/// Creates a deployer that forwards ports to each host. Returns the local ports.
fn start_forwarders(hosts: &[Host], user: u16) -> Result<Vec<u16>> {
    let (manager, program, mut ports) = (&hosts[0], binary("swarmctl")?, Vec::new());
    let (identity, ip) = (format!("/run/stalled{user}.id"), &manager.ip);
    let create =
        format!("user create stalled{user} --role deployer --stack stalled --allow-exec -o {identity}");
    manager.ctl(&create)?.ok()?;
    let targets = hosts.iter().flat_map(|host| [&host.name; PORTS_PER_HOST]);
    for (port, name) in (FIRST_PORT + 100 * user..).zip(targets) {
        let log = format!("/run/stalled-{port}.log");
        let forward = format!(
            "{program} -H tcp://{ip}:2377 --identity {identity} service port-forward stalled_{name} {port}:80"
        );
        manager.sh(&format!("{forward} >{log} 2>&1 </dev/null & echo $! >>/run/stalled.pids"))?.ok()?;
        wait_for(
            "the port is forwarded",
            || Ok(manager.sh(&format!("grep -q Forwarding {log}"))?.code == 0),
        )?;
        ports.push(port);
    }
    Ok(ports)
}

/// Fills one port after the other, so that a user reaches its limit for a node before that for the manager.
fn connect(ports: &[u16]) -> Result<Vec<TcpStream>> {
    let mut clients = Vec::new();
    for port in ports {
        for _ in 0..CONNECTIONS_PER_PORT {
            clients.push(TcpStream::connect(("127.0.0.1", *port))?);
        }
        interrupt::wait(PORT_PAUSE)?;
    }
    Ok(clients)
}

/// Each client requests the file without reading it, and sends data that the server does not read.
fn stall(clients: &mut Vec<TcpStream>) {
    clients.retain_mut(|client| {
        client.write_all(b"GET /big HTTP/1.0\r\n\r\n").and_then(|()| client.set_nonblocking(true)).is_ok()
    });
    let (begun, data) = (Instant::now(), vec![0_u8; 256 * 1024]);
    while begun.elapsed() < STALL_FOR {
        clients
            .retain_mut(|client| client.write(&data).err().is_none_or(|e| e.kind() == ErrorKind::WouldBlock));
    }
}

/// Returns the longest time.
fn exec_on_each(hosts: &[Host]) -> Result<Duration> {
    hosts.iter().try_fold(Duration::ZERO, |slowest, host| {
        Ok(slowest.max(swarmctl(&hosts[0], &format!("service exec stalled_{} -- true", host.name))?.0))
    })
}
