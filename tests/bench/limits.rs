//! Measures a manager that is at all its limits at once, under a memory cap: it lists everything, and deploys and removes the stack that
//! takes the last room. Its workers exist only as records, so it also has to find that all of them are down.

use crate::report::Row;
use crate::rig::{Rig, swarmctl};
use crate::stats::short;
use crate::{interrupt, memory, seed};
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};
use swarm_state::{MAX_NETWORKS, MAX_NODES, MAX_SECRETS_AND_CONFIGS, MAX_SERVICES, MAX_TASKS};
use swarm_tests::Host;
use swarm_tests::poll::pause;

mod fill;

const LAST_STACK_SERVICES: usize = 2;
const LAST_STACK_TASKS: usize = 40;
/// The daemon's allocations fail beyond this.
const CAP_MIB: usize = 2_048;
/// How long the manager gets to start and to find that its workers are down.
const SETTLE_WITHIN: Duration = Duration::from_secs(300);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let host = rig.host(1);
    host.start()?;
    host.ctl("init")?.ok()?;
    host.stop()?;
    seed::replace_state(&host.state_dir(), fill::fill)?;
    host.start_under(&["prlimit", &format!("--data={}", CAP_MIB << 20)]);
    let started = host.start_with(&["--services", "off"]);
    host.start_under(&[]);
    started?;
    let settled = wait_until_workers_are_down(host)?;
    let mut rows = vec![Row::new(
        "Manager at all limits: start, until 9,999 workers are shown as Down",
        format!("{} s", short(settled.as_secs_f64())),
    )];
    let (file, one_more) = (
        write_stack(host, "last", LAST_STACK_SERVICES)?,
        write_stack(host, "surplus", LAST_STACK_SERVICES + 1)?,
    );
    let deploy = |file: &str, name: &str| format!("stack deploy -d --resolve-image never -c {file} {name}");
    rows.push(command(host, "Manager at all limits: `stack deploy`", &deploy(&file, "last"), None)?);
    host.ctl(&deploy(&one_more, "last"))?.fails().context("the cluster is not full")?;
    for (what, lines) in [
        ("service", MAX_SERVICES),
        ("node", MAX_NODES),
        ("network", MAX_NETWORKS),
        ("config", MAX_SECRETS_AND_CONFIGS),
    ] {
        rows.push(command(
            host,
            &format!("Manager at all limits: `{what} ls`"),
            &format!("{what} ls -q"),
            Some(lines),
        )?);
    }
    rows.push(command(host, "Manager at all limits: `volume ls`", "volume ls", None)?);
    rows.push(command(host, "Manager at all limits: `stack rm`", "stack rm last", None)?);
    swarmctl(host, &deploy(&file, "last"))?;
    let peak = memory::peak(host.daemon_pid()?)?;
    rows.push(task_list(host)?);
    rows.push(Row::new(
        &format!("Manager at all limits: peak memory, capped at {CAP_MIB} MiB"),
        format!("{} MB", short(peak)),
    ));
    Rig::dissolve(std::slice::from_ref(host))?;
    Ok(rows)
}

fn wait_until_workers_are_down(host: &Host) -> Result<Duration> {
    let begun = Instant::now();
    loop {
        interrupt::check()?;
        let down = host.ctl("node ls")?.ok().map(|listed| listed.matches(" Down ").count());
        if down.as_ref().is_ok_and(|down| *down == MAX_NODES - 1) {
            return Ok(begun.elapsed());
        }
        ensure!(begun.elapsed() < SETTLE_WITHIN, "workers that are down: {down:?}\n{}", host.log_end(10));
        pause(Duration::from_secs(1));
    }
}

/// Returns the file's path. No node takes tasks, so all its replicas stay pending.
fn write_stack(host: &Host, name: &str, services: usize) -> Result<String> {
    let replicas = LAST_STACK_TASKS / LAST_STACK_SERVICES;
    let service = |number| format!("  s{number}: {{image: busybox, deploy: {{replicas: {replicas}}}}}\n");
    let file = format!("/run/{name}.yml");
    std::fs::write(
        host.space.path(&file),
        format!("services:\n{}", (0..services).map(service).collect::<String>()),
    )?;
    Ok(file)
}

fn command(host: &Host, what: &str, words: &str, lines: Option<usize>) -> Result<Row> {
    let (took, output) = swarmctl(host, words)?;
    // `network ls` also has the host's own networks.
    ensure!(
        output.lines().count() >= lines.unwrap_or(1),
        "`{words}` printed {} lines",
        output.lines().count()
    );
    let took_ms = took.as_secs_f64() * 1e3;
    Ok(Row::new(what, format!("{} ms", short(took_ms))))
}

/// Docker's API repeats the spec with each task, so the response is read piece by piece.
fn task_list(host: &Host) -> Result<Row> {
    let (pid, begun) = (host.daemon_pid()?, Instant::now());
    let before = memory::resident(pid)?;
    memory::forget_peak(pid)?;
    let mut stream = UnixStream::connect(host.space.path("/run/swarmd/docker.sock"))?;
    stream.write_all(b"GET /tasks HTTP/1.0\r\n\r\n")?;
    let (mut tasks, mut bytes) = (0, 0);
    for text in BufReader::with_capacity(1 << 20, stream).split(b'"') {
        let text = text?;
        tasks += usize::from(text == b"ServiceID");
        bytes += text.len() + 1;
    }
    ensure!(tasks >= MAX_TASKS, "{tasks} tasks are listed");
    let more = (memory::peak(pid)? - before).max(0.0);
    let shown = format!(
        "{} MB, for {} MB in {} s",
        short(more),
        bytes / 1_000_000,
        short(begun.elapsed().as_secs_f64())
    );
    Ok(Row::new("Manager at all limits: additional memory for `GET /tasks`", shown))
}
