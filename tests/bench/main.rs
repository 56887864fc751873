//! `bench [ROW…]` measures the product, Docker, etcd and an overlay made by hand, and writes BENCHMARKS.md. With the
//! names of rows, it measures only those and prints them.

mod attach;
mod client;
mod concurrent_attach;
mod containers;
mod cpu;
mod docker_cli;
mod doctor;
mod echo;
mod failover;
mod handshakes;
mod hardware;
mod hollow;
mod host_failure;
mod idle;
mod interrupt;
mod kernel_tables;
mod large;
mod lifecycle;
mod limits;
mod load;
mod many_sandboxes;
mod memory;
mod names;
mod networks;
mod overlay_end;
mod peers;
mod planning;
mod published;
mod reasons;
mod report;
mod rig;
mod rolling_update;
mod scale_down;
mod seed;
mod service_moves;
mod services;
mod stacks;
mod stats;
mod stopwatch;
mod throughput;
mod tls;
mod writes;

use anyhow::{Context, Result, bail, ensure};
use report::Row;
use rig::Rig;
use std::process::ExitCode;
use std::time::Instant;

type Measure = fn(&Rig) -> Result<Vec<Row>>;

/// The rows in the order in which they are measured and shown. Rows that restart the daemons come first.
/// `scale-down` is last, because it may leave Docker's swarm busy.
const ROWS: &[(&str, &str, Measure)] = &[
    ("lifecycle", "init, a worker's join, a manager's join", lifecycle::rows),
    ("failover", "a leader killed, a leader stopped, a promotion, a worker lost", failover::rows),
    ("doctor", "`doctor` in clusters of 3 and 50 hosts, also right after some were cut off", doctor::rows),
    ("managers", "processor time of three managers that have nothing to do", idle::managers),
    ("idle-services", "processor time of managers that have 100 services", services::idle),
    ("idle-network", "the same with all services on one network", services::idle_on_network),
    ("many", "run, rm and leave on a host with up to 1,000 sandboxes", many_sandboxes::rows),
    ("tls", "the TLS handshake alone", tls::rows),
    (
        "handshakes",
        "connections with a full handshake: what one costs, and ten thousand at once",
        handshakes::rows,
    ),
    ("writes", "committed writes per second beside etcd", writes::rows),
    ("cost", "processor time of committed writes beside etcd", writes::costs),
    ("large", "a restart and a snapshot with 100,000 endpoints", large::rows),
    ("limits", "lists, a deploy and a removal on a manager that is at all its limits", limits::rows),
    ("hollow-1000", "1,000 workers without kernels, on three managers", |rig| hollow::rows(rig, 1_000)),
    ("hollow-5000", "5,000 of them", |rig| hollow::rows(rig, 5_000)),
    ("hollow-10000", "as many of them as a cluster can have", |rig| hollow::rows(rig, 10_000)),
    ("idle", "memory, processor time and traffic of daemons that have nothing to do", idle::rows),
    ("network", "network create", networks::rows),
    ("attach", "attach: request, command, first packet", attach::rows),
    ("crowd", "200 attaches at once", concurrent_attach::rows),
    ("names", "a new name on the other hosts", names::rows),
    ("docker", "containers of Docker beside its own overlay", containers::rows),
    ("services", "services beside Docker's own swarm", services::rows),
    ("stacks", "a stack beside Docker's client and swarm", stacks::rows),
    (
        "service-moves",
        "a lost host, a drained one and an update beside Docker's own swarm",
        service_moves::rows,
    ),
    ("update", "a rolling update with default settings beside Docker's own swarm", rolling_update::rows),
    ("planning", "what the leader's decisions about services cost", planning::rows),
    ("tcp", "TCP and round trips beside an overlay made by hand", throughput::rows),
    (
        "published",
        "requests through a published port beside Docker's and a rule made by hand",
        published::rows,
    ),
    ("lost", "a host with a published port is cut off", host_failure::rows),
    ("tables", "100,000 forwarding and as many neighbour entries", kernel_tables::rows),
    ("scale-down", "10,000 tasks are scaled down to 1 beside Docker's own swarm", scale_down::rows),
];
/// Programs that the measurements need. They are checked before anything begins.
const PROGRAMS: &[&str] =
    &["dockerd", "docker", "etcd", "iperf3", "ethtool", "strace", "ip", "unshare", "nsenter"];
const FILE: &str = "BENCHMARKS.md";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let done = match args.split_first() {
        Some((word, rest)) if word == stopwatch::SUBCOMMAND => stopwatch::run_inside(rest),
        Some((word, _)) if word == "--help" || word == "-h" => usage(),
        _ => bench(&args),
    };
    done.unwrap_or_else(|error| {
        eprintln!("bench: {error:#}");
        if interrupt::stop_requested() { ExitCode::from(130) } else { ExitCode::FAILURE }
    })
}

fn usage() -> Result<ExitCode> {
    println!("bench [ROW…]   without a row: all of them, and {FILE} is written\n");
    ROWS.iter().for_each(|(name, what, _)| println!("  {name:<12} {what}"));
    Ok(ExitCode::SUCCESS)
}

fn bench(wanted: &[String]) -> Result<ExitCode> {
    check_requirements(wanted)?;
    interrupt::handle_signals()?;
    let begun = Instant::now();
    let rows = measure(wanted)?;
    println!("{}", report::table(&rows));
    if wanted.is_empty() {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
        let file = std::path::Path::new(root).join(FILE);
        std::fs::write(&file, report::document(&hardware::description()?, &rows))?;
        eprintln!("bench: {FILE} written, after {:.0} s", begun.elapsed().as_secs_f64());
    }
    Ok(ExitCode::SUCCESS)
}

/// Fails if a program or permission is missing, or a row does not exist.
fn check_requirements(wanted: &[String]) -> Result<()> {
    let known = |name: &String| ROWS.iter().any(|(row, ..)| row == name);
    if let Some(unknown) = wanted.iter().find(|name| !known(name)) {
        bail!("no row is called {unknown:?}: `bench --help` names them");
    }
    ensure!(nix::unistd::geteuid().is_root(), "namespaces and engines need root: run it as root");
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    let found = |name: &&&str| std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    let missing: Vec<_> = PROGRAMS.iter().filter(|name| !found(name)).copied().collect();
    ensure!(missing.is_empty(), "not installed: {}; `make bench-packages` installs them", missing.join(", "));
    for name in ["swarmd", "swarmctl"] {
        swarm_tests::host::binary(name)?;
    }
    Ok(())
}

fn measure(wanted: &[String]) -> Result<Vec<Row>> {
    let rig = Rig::new()?;
    let mut all = Vec::new();
    for (name, what, rows) in
        ROWS.iter().filter(|(name, ..)| wanted.is_empty() || wanted.iter().any(|w| w == name))
    {
        let begun = Instant::now();
        interrupt::check()?;
        let rows = rows(&rig).with_context(|| format!("measuring {name}"))?;
        eprintln!("bench: {what}, {:.0} s\n{}\n", begun.elapsed().as_secs_f64(), report::table(&rows));
        all.extend(rows);
    }
    Ok(all)
}
