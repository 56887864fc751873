//! Measures the memory, processor time and traffic of daemons that have nothing to do.

use crate::cpu;
use crate::interrupt::wait;
use crate::memory::{anonymous, processes, proportional};
use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::short;
use anyhow::{Context, Result};
use std::fs;
use std::time::Duration;
use swarm_tests::Host;
use swarm_tests::docker::Engine;
use swarm_tests::space::Space;

const QUIET: Duration = Duration::from_secs(30);
/// A node sends one full-sized test packet about every 8.8 s, and this time covers ten of them.
const MEASURED_FOR: Duration = Duration::from_secs(88);
/// The pause before that measurement.
const WARM_UP: Duration = Duration::from_secs(15);

/// The figures of one host at one moment.
struct Usage {
    /// The name of each process, and its proportional set size in MB.
    memory: Vec<(String, f64)>,
    /// The part that is not mapped from files, of all processes together.
    data_mb: f64,
    /// Their CPU time so far, in ms.
    work: f64,
    /// Bytes sent and received on eth0 so far.
    traffic: f64,
}

/// Both sides count Docker's engine, which swarmd needs too.
pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, swarm) = rig.clusters()?;
    let mut rows = Vec::new();
    for ((role, host), peer) in ["manager", "worker"].into_iter().zip(hosts).zip(swarm) {
        let _engine = Engine::start_on(host, rig.world.dir())?;
        wait(WARM_UP)?;
        let before = [usage(&host.space)?, usage(&peer.space)?];
        wait(QUIET)?;
        let after = [usage(&host.space)?, usage(&peer.space)?];
        rows.push(memory(role, &after));
        rows.push(data(role, &after));
        rows.push(rate(role, &before, &after));
    }
    Ok(rows)
}

/// The CPU time of three managers: a leader that sends heartbeats, and two followers that answer them.
pub fn managers(rig: &Rig) -> Result<Vec<Row>> {
    let hosts = rig.managers()?;
    let mut shares = manager_shares(&hosts.iter().collect::<Vec<_>>())?;
    Rig::dissolve(hosts)?;
    shares.sort_by(f64::total_cmp);
    Ok(vec![Row::new("Managers, idle: CPU time of each of three", percents(&shares))])
}

pub fn percents(shares: &[f64]) -> String {
    let shown: Vec<String> = shares.iter().map(|share| short(*share)).collect();
    format!("{} %", shown.join(" / "))
}

/// The share of a CPU that each daemon needs, in percent.
pub fn manager_shares(hosts: &[&Host]) -> Result<Vec<f64>> {
    wait(WARM_UP)?;
    let used = || hosts.iter().map(|host| cpu::of(host.daemon_pid()?)).collect::<Result<Vec<f64>>>();
    let before = used()?;
    wait(MEASURED_FOR)?;
    Ok(before.iter().zip(used()?).map(|(before, after)| share(*before, after, MEASURED_FOR)).collect())
}

/// The share of a CPU, in percent. `before` and `after`: the CPU time so far, in ms.
fn share(before: f64, after: f64, time: Duration) -> f64 {
    (after - before) / (time.as_secs_f64() * 10.0)
}

fn memory(role: &str, [ours, theirs]: &[Usage; 2]) -> Row {
    let ratio = ours.total_mb() / theirs.total_mb();
    Row::new(&format!("Idle {role}: memory of all processes with the engine (PSS)"), ours.memory_text())
        .beside(docker_name(), theirs.memory_text(), ratio)
}

fn data(role: &str, [ours, theirs]: &[Usage; 2]) -> Row {
    let shown = |usage: &Usage| format!("{} MB", short(usage.data_mb));
    let row = Row::new(&format!("Idle {role}: the same without program files"), shown(ours));
    row.beside(docker_name(), shown(theirs), ours.data_mb / theirs.data_mb)
}

fn rate(role: &str, before: &[Usage; 2], after: &[Usage; 2]) -> Row {
    let cpu = |side: usize| share(before[side].work, after[side].work, QUIET);
    let bytes = |side: usize| (after[side].traffic - before[side].traffic) / QUIET.as_secs_f64();
    let shown = |side| format!("{} %, {} B/s", short(cpu(side)), short(bytes(side)));
    Row::new(&format!("Idle {role}: CPU time and traffic"), shown(0)).beside(
        docker_name(),
        shown(1),
        cpu(0) / cpu(1),
    )
}

impl Usage {
    fn total_mb(&self) -> f64 {
        self.memory.iter().map(|(_, mb)| mb).sum()
    }

    fn memory_text(&self) -> String {
        let parts: Vec<String> =
            self.memory.iter().map(|(name, mb)| format!("{name} {}", short(*mb))).collect();
        format!("{} MB ({})", short(self.total_mb()), parts.join(", "))
    }
}

/// Finds the processes by name, because a daemon may have adopted the helpers of its predecessor.
fn usage(space: &Space) -> Result<Usage> {
    let mut usage =
        Usage { memory: Vec::new(), data_mb: 0.0, work: 0.0, traffic: Space::in_net(&space.net(), traffic)? };
    let pids = processes(space, "swarmd|dockerd|containerd")?;
    for (&pid, mb) in pids.iter().zip(proportional(&pids)?) {
        let name = fs::read_to_string(format!("/proc/{pid}/comm"))?;
        usage.memory.push((name.trim().to_owned(), mb));
        usage.data_mb += anonymous(pid)?;
        usage.work += cpu::of(pid)?;
    }
    Ok(usage)
}

/// Received and sent bytes of eth0 in the namespace of the calling thread.
fn traffic() -> Result<f64> {
    let all = fs::read_to_string("/proc/thread-self/net/dev")?;
    let line = all.lines().find_map(|l| l.trim_start().strip_prefix("eth0:")).context("no eth0")?;
    let fields: Vec<f64> = line.split_whitespace().filter_map(|f| f.parse().ok()).collect();
    Ok(fields.first().context("no bytes")? + fields.get(8).context("no bytes")?)
}
