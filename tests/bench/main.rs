//! `bench [GROUP…]` measures swarmd, Docker, etcd, other proxies and a manual overlay, and updates their rows in the benchmark pages.
#![allow(clippy::restriction, reason = "test code may panic")]

mod attach;
mod backups;
mod changed_line;
mod client;
mod containers;
mod cpu;
mod docker_cli;
mod doctor;
mod document;
mod echo;
mod failover;
mod h2load;
mod handshakes;
mod hardware;
mod hollow;
mod host_failure;
mod idle;
mod images;
mod interrupt;
mod large;
mod leak;
mod lifecycle;
mod limits;
mod load;
mod memory;
mod memory_cap;
mod names;
mod networks;
mod overlay_end;
mod pauses;
mod peers;
mod planning;
mod policies;
mod previous;
mod proxy;
mod proxy_connections;
mod proxy_upload;
mod published;
mod regions;
mod report;
mod rig;
mod rolling_update;
mod scale_down;
mod seed;
mod service_moves;
mod services;
mod stacks;
mod stalled_streams;
mod stats;
mod stopwatch;
mod streams;
mod throughput;
mod writes;

use anyhow::{Context, Result, bail, ensure};
use previous::Previous;
use report::Row;
use rig::Rig;
use std::process::ExitCode;
use std::time::Instant;

type Measure = fn(&Rig) -> Result<Vec<Row>>;

/// The groups in the order in which they are measured. Groups that restart the daemons come first.
/// `scale-down` is last, because it may leave Docker's swarm busy.
const GROUPS: &[(&str, &str, Measure)] = &[
    ("lifecycle", "init, a worker's join, a manager's join", lifecycle::rows),
    ("failover", "a leader killed, a leader stopped, a promotion, a worker lost", failover::rows),
    ("regions", "a leader lost among five managers in two regions, against etcd", regions::rows),
    ("doctor", "`doctor` in clusters of 3 and 50 hosts, also right after some were cut off", doctor::rows),
    ("managers", "CPU time of three managers that have nothing to do", idle::managers),
    ("idle-services", "CPU time of managers that have 100 services", services::idle),
    (
        "handshakes",
        "connections with a full handshake: what one costs, and ten thousand at once",
        handshakes::rows,
    ),
    ("writes", "committed writes per second against etcd", writes::rows),
    ("large", "a restart and a snapshot with 100,000 endpoints", large::rows),
    ("limits", "lists, a deploy and a removal on a manager that is at all its limits", limits::rows),
    ("hollow-1000", "1,000 workers without kernels, on three managers", |rig| hollow::rows(rig, 1_000)),
    ("hollow-5000", "5,000 such workers", |rig| hollow::rows(rig, 5_000)),
    ("hollow-10000", "10,000 such workers", |rig| hollow::rows(rig, 10_000)),
    ("idle", "memory, CPU time and traffic of daemons that have nothing to do", idle::rows),
    ("network", "network create", networks::rows),
    ("attach", "attach: request, command, first packet", attach::rows),
    ("docker", "Docker containers against its own overlay", containers::rows),
    ("services", "services against Docker's own swarm", services::rows),
    ("stacks", "a stack against Docker's client and swarm", stacks::rows),
    (
        "service-moves",
        "a lost host, a drained one and an update against Docker's own swarm",
        service_moves::rows,
    ),
    ("pauses", "a paused host against Docker's own swarm", pauses::rows),
    ("update", "a rolling update with default settings against Docker's own swarm", rolling_update::rows),
    ("images", "a deploy from source against Docker's own swarm with a registry", images::rows),
    ("leak", "a manager's memory over 2,000 deploys", leak::rows),
    ("backups", "the pause, upload and memory of a backup", backups::rows),
    ("streams", "exec, logs and a volume move against the local engine and `tar | nc`", streams::rows),
    ("stalled", "a manager's memory with stalled streams at every limit", stalled_streams::rows),
    ("planning", "what the leader's decisions about services cost", planning::rows),
    ("tcp", "TCP and round trips against a manual VXLAN overlay", throughput::rows),
    (
        "published",
        "requests through a published port against Docker's and a manual NAT rule",
        published::rows,
    ),
    (
        "client-ip",
        "requests through the routing mesh with and without the client's address",
        published::client_ip,
    ),
    ("proxy", "CPU time, memory and uploads of the HTTP proxy against other proxies", proxy::rows),
    ("policy", "TCP under a network policy, and the time until a new caller is allowed", policies::rows),
    ("lost", "a host with a published port is cut off", host_failure::rows),
    ("scale-down", "10,000 tasks are scaled down to 1 against Docker's own swarm", scale_down::rows),
];
/// Programs that the measurements need. They are checked before anything begins.
const PROGRAMS: &[&str] =
    &["dockerd", "docker", "etcd", "iperf3", "ethtool", "strace", "nc", "ip", "unshare", "nsenter"];
/// Programs that only one group needs.
const GROUP_PROGRAMS: &[(&str, &[&str])] = &[
    ("proxy", proxy::PROGRAMS),
    ("images", images::PROGRAMS),
    ("leak", leak::PROGRAMS),
    ("backups", backups::PROGRAMS),
];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let done = match args.as_slice() {
        [word, rest @ ..] if word == stopwatch::SUBCOMMAND => stopwatch::run_inside(rest),
        [word, group] if word == previous::SUBCOMMAND => print_rows(group),
        [word, ..] if word == "--help" || word == "-h" => usage(),
        [word, dir, wanted @ ..] if word == "--previous" => {
            Previous::in_dir(dir).and_then(|previous| bench(wanted, Some(&previous)))
        }
        wanted => bench(wanted, None),
    };
    done.unwrap_or_else(|error| {
        eprintln!("bench: {error:#}");
        if interrupt::stop_requested() { ExitCode::from(130) } else { ExitCode::FAILURE }
    })
}

fn usage() -> Result<ExitCode> {
    println!("bench [--previous DIR] [GROUP…]");
    println!("Measures these groups (default: all), and also with the swarmd and swarmctl in DIR.\n");
    GROUPS.iter().for_each(|(name, what, _)| println!("  {name:<14} {what}"));
    Ok(ExitCode::SUCCESS)
}

/// The pages hold the figures of one machine and one commit. A full run begins them anew, and a run of some groups can only continue it.
fn bench(wanted: &[String], previous: Option<&Previous>) -> Result<ExitCode> {
    check_requirements(wanted)?;
    interrupt::handle_signals()?;
    let machine = hardware::description()?;
    if wanted.is_empty() {
        document::update_machine(&machine)?;
    }
    let updates_pages = document::has_machine(&machine)?;
    if !updates_pages {
        eprintln!("bench: the pages stay as they are, because their rows are from another machine or commit");
    }
    println!("{}", report::table(&measure(wanted, previous, updates_pages)?));
    Ok(ExitCode::SUCCESS)
}

fn print_rows(group: &str) -> Result<ExitCode> {
    interrupt::handle_signals()?;
    let (.., rows) = GROUPS.iter().find(|(name, ..)| *name == group).context("unknown group")?;
    println!("{}", serde_json::to_string(&rows(&Rig::new()?)?)?);
    Ok(ExitCode::SUCCESS)
}

/// Fails if a program or permission is missing, or a group does not exist.
fn check_requirements(wanted: &[String]) -> Result<()> {
    let known = |name: &String| GROUPS.iter().any(|(row, ..)| row == name);
    if let Some(unknown) = wanted.iter().find(|name| !known(name)) {
        bail!("unknown group {unknown:?}; `bench --help` lists the groups");
    }
    ensure!(nix::unistd::geteuid().is_root(), "namespaces and engines need root: run it as root");
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    let found = |name: &&&str| std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    let runs = |group: &str| wanted.is_empty() || wanted.iter().any(|name| name == group);
    let of_groups =
        GROUP_PROGRAMS.iter().filter(|(group, _)| runs(group)).flat_map(|(_, programs)| *programs);
    let programs = PROGRAMS.iter().chain(of_groups);
    let missing: Vec<_> = programs.filter(|name| !found(name)).copied().collect();
    ensure!(
        !missing.contains(&"traefik"),
        "the group \"proxy\" needs traefik in PATH; Debian has no package, so install Traefik 3 from its releases or conda-forge"
    );
    ensure!(missing.is_empty(), "not installed: {}; `make bench-packages` installs them", missing.join(", "));
    for name in ["swarmd", "swarmctl"] {
        swarm_tests::host::binary(name)?;
    }
    Ok(())
}

fn measure(wanted: &[String], previous: Option<&Previous>, updates_pages: bool) -> Result<Vec<Row>> {
    eprintln!("bench: comparing with {} and {}", peers::docker_name(), peers::etcd_name());
    let rig = Rig::new()?;
    let mut all = Vec::new();
    for (name, what, rows) in
        GROUPS.iter().filter(|(name, ..)| wanted.is_empty() || wanted.iter().any(|w| w == name))
    {
        let begun = Instant::now();
        interrupt::check()?;
        let rows = previous.map_or_else(|| rows(&rig), |previous| previous.compare(name));
        let rows = rows.with_context(|| format!("measuring {name}"))?;
        eprintln!("bench: {what}, {:.0} s\n{}\n", begun.elapsed().as_secs_f64(), report::table(&rows));
        // Saved after each group, so that a later failure loses no results.
        if updates_pages {
            document::update_rows(&rows)?;
        }
        all.extend(rows);
    }
    Ok(all)
}
