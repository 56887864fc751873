//! A world: a few test hosts, and the bridge that connects them (the wire). All of it is made of namespaces, so the rest of
//! the machine does not see it.

use crate::boot::System;
use crate::host::Host;
pub use crate::host::OUTSIDE;
use crate::run::{COMMAND_LIMIT, MARK};
use crate::space::Space;
use crate::{eventually, view};
use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::sync::atomic::{AtomicU32, Ordering};
use tempfile::TempDir;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// A second address for servers outside.
pub const SECOND_OUTSIDE: &str = "10.88.0.252";

const LAPTOP: &str = "laptop";
/// A stall on a busy machine must not start an election.
const LONG_ELECTION_TIMEOUT: &str = "--election-timeout=2s";
/// `scripts/run_tests.py` repeats only those failed tests that print this line.
const MAY_BE_RETRIED: &str = "--- this failure may be retried";

/// The properties of a new world.
pub struct Setup {
    names: Vec<String>,
    mtu: u32,
    ipv6: bool,
    system: Option<System>,
    has_quick_elections: bool,
    may_be_retried: bool,
}

impl Setup {
    /// `n` hosts called h1, h2, …
    pub fn hosts(n: usize) -> Self {
        let names = (1..=n).map(|i| format!("h{i}")).collect();
        Self { names, mtu: 1500, ipv6: false, system: None, has_quick_elections: false, may_be_retried: true }
    }

    /// `n` empty Debian servers called h1, h2, …, and then an ordinary host as the operator's laptop.
    pub fn servers(n: usize) -> Self {
        let mut setup = Self { system: Some(System::Server), ..Self::hosts(n) };
        setup.names.push(LAPTOP.into());
        setup
    }

    pub fn named(names: &[&str]) -> Self {
        Self { names: names.iter().map(|n| (*n).to_owned()).collect(), ..Self::hosts(0) }
    }

    /// The MTU of the wire, in bytes.
    pub fn mtu(self, mtu: u32) -> Self {
        Self { mtu, ..self }
    }

    /// Gives the hosts IPv6 addresses too: fd88::i/64.
    pub fn ipv6(self) -> Self {
        Self { ipv6: true, ..self }
    }

    /// Lets systemd run the daemons, from the unit that is shipped.
    pub fn booted(self) -> Self {
        Self { system: Some(System::Unit), ..self }
    }

    /// Runs systemd on the hosts. Packages can be installed there without changing the machine.
    pub fn installable(self) -> Self {
        Self { system: Some(System::Packages), ..self }
    }

    /// Keeps the daemon's default election timeout, for tests of failover. A stall of two seconds can then cause an election.
    pub fn quick_elections(self) -> Self {
        Self { has_quick_elections: true, ..self }
    }

    /// Makes the first failure final. For tests that find lost writes, leaked secrets or broken invariants, which may not
    /// show in a second run.
    pub fn never_retried(self) -> Self {
        Self { may_be_retried: false, ..self }
    }
}

pub struct World {
    // Fields are dropped in this order: hosts before their wire, the wire before its files.
    hosts: Vec<Host>,
    pub wire: Space,
    dir: TempDir,
    mark: String,
}

/// Starts a daemon on each host, runs `init` on the first, and joins the others with these roles.
pub fn start_cluster(hosts: &[Host], roles: &[&str]) -> Result<()> {
    ensure!(roles.len() + 1 == hosts.len(), "{} hosts need one role less, not {}", hosts.len(), roles.len());
    hosts.iter().try_for_each(Host::start)?;
    let first = &hosts[0];
    first.ctl("init")?.ok()?;
    for (host, role) in hosts[1..].iter().zip(roles) {
        host.ctl(&format!("join --token {} {}:2377", first.token(role)?, first.ip))?.ok()?;
    }
    Ok(())
}

impl World {
    pub fn new(setup: &Setup) -> Result<Self> {
        let mark = format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = tempfile::Builder::new().prefix("swarm-world-").tempdir()?;
        let wire = Space::new(&mark, &wire_script(setup))?;
        let mut world = Self { hosts: Vec::new(), wire, dir, mark };
        for (i, name) in setup.names.iter().enumerate() {
            let mut host = Host::new(i + 1, name, world.dir.path(), &world.mark)?;
            host.default_flag = (!setup.has_quick_elections).then_some(LONG_ELECTION_TIMEOUT);
            world.connect_to_wire(&host, setup)?;
            if let Some(system) = setup.system.filter(|_| name != LAPTOP) {
                host.boot(system)?;
            }
            world.hosts.push(host);
        }
        Ok(world)
    }

    fn connect_to_wire(&self, host: &Host, setup: &Setup) -> Result<()> {
        let (i, mtu) = (host.number, setup.mtu);
        let outer_pid = host.space.pid();
        // `ip` needs the host's process id outside of the namespaces, so only the wire's network namespace is
        // entered.
        let script = format!(
            "ip link add p{i} mtu {mtu} type veth peer name eth0 mtu {mtu} netns {outer_pid} && ip link set p{i} master br0 up"
        );
        let mut command = std::process::Command::new("nsenter");
        command.arg(format!("--net={}", self.wire.net().display())).args(["sh", "-c", &script]);
        crate::run::run(command, COMMAND_LIMIT)?.ok()?;
        let v6 = if setup.ipv6 { format!("ip addr add fd88::{i}/64 dev eth0 nodad;") } else { String::new() };
        let script = format!(
            "set -e; ip link set eth0 up; ip addr add {}/24 dev eth0; {v6} ip route add default via {OUTSIDE}",
            host.ip
        );
        host.space.sh(&script)?.ok().map(drop)
    }

    /// The host with this number. Numbers begin at 1.
    pub fn host(&self, number: usize) -> &Host {
        &self.hosts[number - 1]
    }

    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    pub fn dir(&self) -> &std::path::Path {
        self.dir.path()
    }

    /// Forms a cluster: starts a daemon on every host, runs `init` on the first, and joins the others with these
    /// roles. Waits until all nodes are ready.
    pub fn form(&self, others: &[&str]) -> Result<()> {
        self.form_first(self.hosts.len(), others)
    }

    /// Like `form`, with the first `count` hosts only.
    pub fn form_first(&self, count: usize, others: &[&str]) -> Result<()> {
        start_cluster(&self.hosts[..count], others)?;
        self.wait_until_ready(count)
    }

    /// Waits until `nodes` nodes are ready, and the managers have a leader and reach each other.
    pub fn wait_until_ready(&self, nodes: usize) -> Result<()> {
        eventually("all nodes are ready", || {
            let listed = self.host(1).ctl("node ls")?;
            ensure!(!listed.stderr.contains("out of date"), "{listed}");
            let rows = view::nodes(&listed.ok()?)?;
            ensure!(rows.len() == nodes, "{} nodes, expected {nodes}", rows.len());
            match rows.iter().find(|n| n.status != "Ready" || n.manager.starts_with("Unreachable")) {
                Some(node) => bail!("{node:?}"),
                None => Ok(()),
            }
        })
    }

    /// The host whose manager is the leader, according to the first host that knows one.
    pub fn leader(&self) -> Result<&Host> {
        let said = |host: &Host| host.nodes().ok()?.into_iter().find(|node| node.manager == "Leader");
        eventually("somebody leads", || {
            let leader = self.hosts.iter().filter(|host| host.daemon_pid().is_ok()).find_map(said);
            let leader = leader.context("nobody knows a leader")?;
            self.hosts
                .iter()
                .find(|host| host.name == leader.hostname)
                .context("the leader is no host of this world")
        })
    }

    fn print_logs(&self) {
        for host in &self.hosts {
            eprintln!("--- the end of {}'s daemon log\n{}", host.name, host.log_end(60));
        }
    }

    /// Removes the world and checks that nothing is left.
    fn close(self) -> Result<()> {
        let mark = self.mark.clone();
        let dir = self.dir.path().to_owned();
        drop(self);
        let left = || -> Result<()> {
            let marked = processes_with(&mark)?;
            ensure!(marked.is_empty(), "processes of this world are still running: {marked:?}");
            ensure!(!dir.exists(), "{} is still there", dir.display());
            Ok(())
        };
        eventually("nothing is left of this world", left)
    }
}

/// Runs a scenario in a new world. It also fails if `swarmd` or `swarmctl` panicked (I20), or if something is left behind. After
/// a failure, the end of each daemon's log is printed.
#[allow(clippy::panic, reason = "this is how a test fails")]
pub fn scenario(setup: Setup, play: impl FnOnce(&World) -> Result<()>) {
    let world = World::new(&setup).unwrap_or_else(|e| panic!("cannot set the world up: {e:#}"));
    let played = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| play(&world)));
    let panics: Vec<String> = world.hosts.iter().filter_map(Host::first_panic).collect();
    if !matches!(played, Ok(Ok(()))) || !panics.is_empty() {
        world.print_logs();
    }
    let closed = world.close();
    let result = played.unwrap_or_else(|cause| std::panic::resume_unwind(cause)).and(closed);
    assert!(
        panics.is_empty(),
        "a binary panicked (I20):\n{}\nresult of the test: {result:?}",
        panics.join("\n")
    );
    if let Err(error) = result {
        if setup.may_be_retried {
            eprintln!("{MAY_BE_RETRIED}");
        }
        panic!("{error:#}");
    }
}

fn wire_script(setup: &Setup) -> String {
    let mtu = setup.mtu;
    let v6 = if setup.ipv6 { "ip addr add fd88::fd/64 dev br0 nodad" } else { "true" };
    format!(
        "ip link add br0 mtu {mtu} type bridge mcast_snooping 0\nip link set br0 up\n\
         ip addr add {OUTSIDE}/24 dev br0\nip addr add {SECOND_OUTSIDE}/24 dev br0\n{v6}"
    )
}

/// Processes with a world's mark in their environment.
fn processes_with(mark: &str) -> Result<Vec<String>> {
    let wanted = format!("{MARK}={mark}");
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").context("no /proc")? {
        let path = entry?.path();
        // Processes come and go during the search; one that is gone cannot be a leak.
        let Ok(environment) = fs::read(path.join("environ")) else { continue };
        if environment.split(|b| *b == 0).any(|entry| entry == wanted.as_bytes()) {
            let line = fs::read(path.join("cmdline")).unwrap_or_default();
            found.push(String::from_utf8_lossy(&line).replace('\0', " "));
        }
    }
    Ok(found)
}
