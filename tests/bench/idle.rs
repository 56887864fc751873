//! Measures the memory, processor time and traffic of daemons that have nothing to do.

use crate::interrupt::wait;
use crate::memory::resident;
use crate::peers::docker::Engine;
use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::short;
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::time::Duration;
use swarm_tests::Host;
use swarm_tests::capture::Counter;
use swarm_tests::space::Space;

const QUIET: Duration = Duration::from_secs(30);
const GOAL_MB: f64 = 30.0;
/// How long the checks of the data path are measured. A node sends one full-sized test packet about every 8.8 s,
/// and this time covers ten of them.
const MEASURED_FOR: Duration = Duration::from_secs(88);
/// The pause before that measurement.
const WARM_UP: Duration = Duration::from_secs(15);
const GOAL_STANDBY_MB: f64 = 10.0;
const GOAL_BYTES: f64 = 200.0;
/// In percent of a CPU.
const GOAL_MANAGER: f64 = 0.5;
const ETHERNET_HEADER: u64 = 14;

/// The figures of one daemon at one moment.
struct Usage {
    /// Its resident memory, in MB.
    memory: f64,
    /// The memory of its child processes (the standby, or containerd), in MB.
    children: f64,
    /// Its CPU time so far, in ms.
    work: f64,
    /// Bytes sent and received on eth0 so far.
    traffic: f64,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, engines) = rig.clusters()?;
    // The first two of each cluster are a manager and a worker.
    let measure = || -> Result<(Vec<Usage>, Vec<Usage>)> {
        let ours = hosts[..2].iter().map(|h| usage(h.daemon_pid()?, &h.space)).collect::<Result<_>>()?;
        let docker = |e: &Engine| usage(e.pid()?, &e.space);
        Ok((ours, engines[..2].iter().map(docker).collect::<Result<_>>()?))
    };
    let (ours_before, docker_before) = measure()?;
    wait(QUIET)?;
    let (ours_after, docker_after) = measure()?;
    let mut rows = Vec::new();
    for (at, role) in ["manager", "worker"].into_iter().enumerate() {
        rows.push(memory(role, &ours_after[at], &docker_after[at]));
        rows.push(rate(role, (&ours_before[at], &ours_after[at]), (&docker_before[at], &docker_after[at])));
    }
    let standby = ours_after[1].children;
    rows.push(Row::new("Idle standby: memory (RSS)", format!("{} MB", short(standby))).at_most(
        standby,
        GOAL_STANDBY_MB,
        "MB",
    ));
    rows.push(checks(hosts)?);
    Ok(rows)
}

/// The CPU time of three managers: a leader that sends heartbeats, and two followers that answer them.
pub fn managers(rig: &Rig) -> Result<Vec<Row>> {
    let hosts = rig.managers()?;
    let mut shares = manager_shares(&hosts.iter().collect::<Vec<_>>())?;
    Rig::dissolve(hosts)?;
    shares.sort_by(f64::total_cmp);
    let most = shares.last().copied().context("a manager")?;
    let row = Row::new("Managers, idle: CPU time of each of three", percents(&shares));
    Ok(vec![row.at_most(most, GOAL_MANAGER, "% each")])
}

pub fn percents(shares: &[f64]) -> String {
    let shown: Vec<String> = shares.iter().map(|share| short(*share)).collect();
    format!("{} %", shown.join(" / "))
}

/// The share of a CPU that each daemon needs, in percent.
pub fn manager_shares(hosts: &[&Host]) -> Result<Vec<f64>> {
    wait(WARM_UP)?;
    let used = || hosts.iter().map(|host| work(host.daemon_pid()?)).collect::<Result<Vec<f64>>>();
    let before = used()?;
    wait(MEASURED_FOR)?;
    Ok(before.iter().zip(used()?).map(|(before, after)| share(*before, after, MEASURED_FOR)).collect())
}

/// Measures the traffic by which a node checks the data path to others.
fn checks(hosts: &[Host]) -> Result<Row> {
    let first = hosts.first().context("a host")?;
    first.ctl("network create --attachable checked")?.ok()?;
    let run = |host: &Host| host.run(&format!("checked-{}", host.name), "--network checked").map(drop);
    hosts.iter().try_for_each(run)?;
    wait(WARM_UP)?;
    let counter = |host: &Host| Counter::at_output(&host.space.net(), "oifname eth0 udp dport 4789");
    let counters = hosts.iter().map(counter).collect::<Result<Vec<_>>>()?;
    wait(MEASURED_FOR)?;
    let seconds = MEASURED_FOR.as_secs_f64();
    let mut sent = 0_f64;
    for counter in &counters {
        let bytes = counter.bytes()? + ETHERNET_HEADER * counter.packets()?;
        sent = sent.max(bytes as f64 / seconds);
    }
    for host in hosts {
        host.ctl(&format!("rm -f checked-{}", host.name))?.ok()?;
    }
    first.ctl("network rm checked")?.ok()?;
    let row =
        Row::new("Data path checks of two peers: traffic sent by a node", format!("{} B/s", short(sent)));
    Ok(row.at_most(sent, GOAL_BYTES, "B/s"))
}

/// The share of a CPU, in percent. `before` and `after`: the CPU time so far, in ms.
fn share(before: f64, after: f64, time: Duration) -> f64 {
    (after - before) / (time.as_secs_f64() * 10.0)
}

fn memory(role: &str, ours: &Usage, docker: &Usage) -> Row {
    let beside =
        format!("{} MB (dockerd) + {} MB (containerd)", short(docker.memory), short(docker.children));
    Row::new(&format!("Idle {role}: memory (RSS)"), format!("{} MB", short(ours.memory)))
        .at_most(ours.memory, GOAL_MB, "MB")
        .beside(docker_name(), beside, ours.memory / docker.memory)
}

fn rate(role: &str, ours: (&Usage, &Usage), docker: (&Usage, &Usage)) -> Row {
    let seconds = QUIET.as_secs_f64();
    let shown = |(before, after): (&Usage, &Usage)| {
        let share = share(before.work, after.work, QUIET);
        let bytes = (after.traffic - before.traffic) / seconds;
        format!("{} %, {} B/s", short(share), short(bytes))
    };
    let traffic = |(before, after): (&Usage, &Usage)| after.traffic - before.traffic;
    Row::new(&format!("Idle {role}: CPU time and traffic"), shown(ours)).beside(
        docker_name(),
        shown(docker),
        traffic(ours) / traffic(docker),
    )
}

fn usage(pid: i32, space: &Space) -> Result<Usage> {
    Ok(Usage {
        memory: resident(pid)?,
        children: children(pid).into_iter().filter_map(|child| resident(child).ok()).sum(),
        work: work(pid)?,
        traffic: Space::in_net(&space.net(), traffic)?,
    })
}

fn children(pid: i32) -> Vec<i32> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let of = |task: &Path| fs::read_to_string(task.join("children")).unwrap_or_default();
    let all: String = tasks.map(|task| of(&task.path()) + " ").collect();
    all.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

/// User and system time in ms. The kernel counts in ticks of 10 ms.
fn work(pid: i32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit_once(") ").context("no stat")?.1.split(' ').collect();
    let ticks = |at: usize| fields.get(at).and_then(|f| f.parse::<f64>().ok()).context("no time in stat");
    Ok((ticks(11)? + ticks(12)?) * 10.0)
}

/// Received and sent bytes of eth0 in the namespace of the calling thread.
fn traffic() -> Result<f64> {
    let all = fs::read_to_string("/proc/thread-self/net/dev")?;
    let line = all.lines().find_map(|l| l.trim_start().strip_prefix("eth0:")).context("no eth0")?;
    let fields: Vec<f64> = line.split_whitespace().filter_map(|f| f.parse().ok()).collect();
    Ok(fields.first().context("no bytes")? + fields.get(8).context("no bytes")?)
}
