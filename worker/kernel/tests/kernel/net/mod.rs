//! Simulated hosts for kernel tests: network namespaces on one underlay, each with a reconciler of its own.
//!
//! Namespaces and reconcilers end when the `World` is dropped.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test that cannot set up fails")]

use nix::sched::{CloneFlags, setns};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_kernel::reconcile::{ReconcileConfig, Reconciler, ReconcilerHandle};
use swarm_model::*;
use swarm_netns::NetNs;
use swarm_overlay::{Desired, HostFacts, LocalSandbox, PortName, SandboxKind};
use tempfile::TempDir;

/// The longest wait in these tests.
pub const DEADLINE: Duration = Duration::from_secs(60);

pub struct World {
    pub hosts: Vec<Host>,
    pub assigned: NodeAssignment,
    /// The namespace with the bridge that connects the hosts.
    fabric: NetNs,
    fabric_path: PathBuf,
    dir: TempDir,
}

pub struct Host {
    pub node: NodeId,
    pub addr: IpAddr,
    pub ns: NetNs,
    pub dir: PathBuf,
    pub facts: HostFacts,
    pub sandboxes: Vec<LocalSandbox>,
    pub reconciler: ReconcilerHandle,
    runtime: Option<tokio::runtime::Runtime>,
}

/// An id for tests. Ids differ in their first characters, because names of interfaces contain only those.
pub fn id<K>(kind: u8, number: u32) -> Id<K> {
    let mut bytes = [kind; 16];
    // Knuth's multiplicative hash spreads consecutive numbers over the first bytes.
    bytes[..4].copy_from_slice(&number.wrapping_mul(2_654_435_761).to_be_bytes());
    bytes[4..8].copy_from_slice(&number.to_be_bytes());
    Id::from_random(bytes)
}

/// Runs a command in a namespace. Returns its standard output, or its error output if it failed.
pub fn run(ns: &NetNs, command: &str) -> Result<String, String> {
    let words: Vec<&str> = command.split_whitespace().collect();
    let output = ns.run(|| Command::new(words[0]).args(&words[1..]).output()).unwrap().unwrap();
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("{command}: {}", String::from_utf8_lossy(&output.stderr)))
    }
}

pub fn must(ns: &NetNs, command: &str) -> String {
    run(ns, command).unwrap()
}

/// The index of an interface.
pub fn index_of(ns: &NetNs, ifname: &str) -> u32 {
    let shown = must(ns, &format!("ip -o link show {ifname}"));
    shown.split(':').next().unwrap().parse().unwrap()
}

/// Polls until `holds` returns true, and fails after the deadline.
#[allow(clippy::disallowed_methods, reason = "the one place where a test polls")]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < DEADLINE, "did not come true in time: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
    started.elapsed()
}

impl World {
    /// Creates `hosts` hosts on one underlay with this MTU.
    pub fn new(hosts: usize, mtu: u32) -> Self {
        assert!(nix::unistd::geteuid().is_root(), "these tests make network namespaces: run them as root");
        let dir = tempfile::Builder::new().prefix("swarmd-kernel-").tempdir().unwrap();
        let fabric_path = dir.path().join("fabric");
        let fabric = NetNs::create(&fabric_path).unwrap();
        must(&fabric, "ip link add br0 up type bridge");
        let assigned = NodeAssignment {
            revision: 1,
            settings: WorkerSettings {
                data_path_port: 4789,
                heartbeat_ms: 1500,
                ..WorkerSettings::default()
            },
            ..NodeAssignment::default()
        };
        let mut world = Self { hosts: Vec::new(), assigned, fabric, fabric_path, dir };
        for number in 1..=hosts {
            world.add_host(u8::try_from(number).unwrap(), mtu);
        }
        world
    }

    fn add_host(&mut self, number: u8, mtu: u32) {
        let dir = self.dir.path().join(format!("host{number}"));
        std::fs::create_dir_all(dir.join("netns")).unwrap();
        let ns = NetNs::create(&dir.join("net")).unwrap();
        let path = dir.join("net");
        must(
            &self.fabric,
            &format!("ip link add p{number} mtu {mtu} master br0 up type veth peer name tmp{number}"),
        );
        let move_it = format!("ip link set tmp{number} netns {} name eth0 up mtu {mtu}", path.display());
        must(&self.fabric, &move_it);
        must(&ns, "ip link set lo up");
        must(&ns, &format!("ip address add 192.0.2.{number}/24 dev eth0"));
        must(&ns, "ip link set eth0 up");
        must(&ns, "ip route add default via 192.0.2.254");
        let (node, addr) = (id(1, u32::from(number)), IpAddr::from([192, 0, 2, number]));
        let facts = HostFacts {
            node,
            data_path_addr: addr,
            underlay_mtu: mtu,
            smaller_mtus: Arc::default(),
            outside_mtu: mtu,
            lacks_esp: None,
            gateway_cidr: Some("172.18.0.1/16".parse().unwrap()),
            interfaces: Arc::new([index_of(&ns, "eth0")].into()),
        };
        self.assigned.peers.insert(
            node,
            Peer {
                node,
                hostname: format!("host{number}"),
                data_path_addr: addr,
                is_drained: false,
                is_absent: false,
                answers_checks: true,
            },
        );
        let (runtime, reconciler) = start(&ns, &dir);
        let sandboxes = Vec::new();
        self.hosts.push(Host { node, addr, ns, dir, facts, sandboxes, reconciler, runtime: Some(runtime) });
    }

    pub fn network(
        &mut self,
        number: u32,
        subnets: &[&str],
        change: impl FnOnce(&mut NetworkSpec),
    ) -> NetworkId {
        let subnet = |cidr: &&str| {
            let cidr: ipnet::IpNet = cidr.parse().unwrap();
            Subnet {
                cidr,
                gateway: cidr.hosts().next().unwrap(),
                ip_range: None,
                aux_addresses: BTreeMap::new(),
            }
        };
        let mut spec = NetworkSpec {
            attachable: true,
            ipv6: subnets.iter().any(|s| s.contains("::")),
            ..NetworkSpec::new(format!("net{number}").parse().unwrap(), Driver::Overlay)
        };
        change(&mut spec);
        let network = Network {
            id: id(2, number),
            spec,
            vni: Vni::new(4096 + number).unwrap(),
            subnets: subnets.iter().map(subnet).collect(),
            predefined: false,
            stack: None,
            created_ms: 0,
        };
        let id = network.id;
        self.assigned.networks.insert(id, network);
        id
    }

    /// Creates an empty sandbox.
    pub fn sandbox(&mut self, host: usize, number: u32) -> SandboxId {
        let id: SandboxId = id(3, number);
        let path = self.hosts[host].dir.join("netns").join(swarm_overlay::sandbox_file_name(id));
        NetNs::create(&path).unwrap();
        let netns = Arc::from(path.to_str().unwrap());
        self.hosts[host].sandboxes.push(LocalSandbox::new(id, netns));
        id
    }

    /// Adds a virtual machine to a host. Its taps are called vm0, vm1, …
    pub fn virtual_machine(&mut self, host: usize, number: u32) -> SandboxId {
        let id: SandboxId = id(3, number);
        let host = &mut self.hosts[host];
        let path = host.dir.join("netns").join(swarm_overlay::sandbox_file_name(id));
        host.ns.bind_at(&path).unwrap();
        let netns = Arc::from(path.to_str().unwrap());
        host.sandboxes
            .push(LocalSandbox { kind: SandboxKind::VirtualMachine, ..LocalSandbox::new(id, netns) });
        id
    }

    /// Adds an endpoint to the assignment only.
    pub fn endpoint(
        &mut self,
        host: usize,
        network: NetworkId,
        sandbox: SandboxId,
        addresses: &[&str],
    ) -> EndpointId {
        let number = u32::try_from(self.assigned.endpoints.len()).unwrap() + 1;
        let addresses: Vec<ipnet::IpNet> = addresses.iter().map(|a| a.parse().unwrap()).collect();
        let endpoint = Endpoint {
            id: id(4, number),
            network,
            node: self.hosts[host].node,
            sandbox,
            name: format!("e{number}").parse().unwrap(),
            aliases: Vec::new(),
            mac: mac_for_ip(addresses[0].addr()),
            addresses,
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness: Default::default(),
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
            is_fallback: false,
        };
        let id = endpoint.id;
        self.assigned.endpoints.insert(id, endpoint);
        id
    }

    /// Adds an endpoint as a sandbox's next interface.
    pub fn attach(
        &mut self,
        host: usize,
        network: NetworkId,
        sandbox: SandboxId,
        addresses: &[&str],
    ) -> EndpointId {
        let endpoint = self.endpoint(host, network, sandbox, addresses);
        let sandbox = self.hosts[host].sandboxes.iter_mut().find(|s| s.id == sandbox).unwrap();
        let ifname = format!(
            "{}{}",
            if sandbox.kind == SandboxKind::VirtualMachine { "vm" } else { "eth" },
            sandbox.interfaces.len()
        );
        sandbox.interfaces.insert(endpoint, Arc::from(ifname));
        endpoint
    }

    /// Exposes an endpoint's port on the host. Returns the name of its end there.
    pub fn expose(&mut self, host: usize, endpoint: EndpointId) -> String {
        let mut sandboxes = self.hosts[host].sandboxes.iter_mut();
        let sandbox = sandboxes.find(|s| s.interfaces.contains_key(&endpoint)).unwrap();
        sandbox.exposed.insert(endpoint);
        PortName::of_exposed(endpoint).to_string()
    }

    /// Starts to count packets on the underlay.
    pub fn count_packets(&self) {
        let rules = "table bridge count {\n chain passing {\n type filter hook forward priority 0\n ip protocol esp counter\n \
                     udp dport 4789 @th,96,24 4097 counter\n udp dport 4789 @th,96,24 != 4097 counter\n }\n}\n";
        let file = self.dir.path().join("count.nft");
        std::fs::write(&file, rules).unwrap();
        must(&self.fabric, &format!("nft -f {}", file.display()));
    }

    /// Counted packets: ESP, VXLAN of the first network, VXLAN of others.
    pub fn packet_counts(&self) -> [u64; 3] {
        let listed = must(&self.fabric, "nft list table bridge count");
        let counts = listed.split("counter packets ").skip(1).map(|rest| rest.split(' ').next().unwrap());
        counts.map(|count| count.parse().unwrap()).collect::<Vec<_>>().try_into().unwrap()
    }

    pub fn desired(&self, host: usize) -> Arc<Desired> {
        let host = &self.hosts[host];
        Arc::new(Desired::derive(&self.assigned, &host.shared_sandboxes(), &host.facts))
    }

    /// Applies the desired state on one host.
    pub fn apply(&self, host: usize) -> Result<(), swarm_kernel::reconcile::ReconcileError> {
        let desired = self.desired(host);
        self.hosts[host].block_on(|reconciler| async move { reconciler.apply(desired).await })
    }

    pub fn apply_all(&self) {
        (0..self.hosts.len()).for_each(|host| self.apply(host).unwrap());
    }

    pub fn in_sandbox(&self, host: usize, sandbox: SandboxId) -> NetNs {
        let sandbox = self.hosts[host].sandboxes.iter().find(|s| s.id == sandbox).unwrap();
        NetNs::open(std::path::Path::new(&*sandbox.netns)).unwrap()
    }
}

/// Adds a VXLAN device `foreign` to each of the first two hosts, as other programs do: 10.9.9.1 and 10.9.9.2.
pub fn foreign_vxlan(world: &World, vni: u32) {
    for (this, other) in [(1, 2), (2, 1)] {
        let ns = &world.hosts[this - 1].ns;
        let addresses = format!("local 192.0.2.{this} remote 192.0.2.{other}");
        must(ns, &format!("ip link add foreign type vxlan id {vni} dstport 4789 {addresses}"));
        must(ns, &format!("ip address add 10.9.9.{this}/24 dev foreign"));
        must(ns, "ip link set foreign up");
    }
}

/// The number of frames that a device has received.
pub fn received(ns: &NetNs, device: &str) -> u64 {
    let shown = must(ns, &format!("ip -s -o link show {device}"));
    // `ip -o` prints a backslash for each line break. The line after "RX:" begins with bytes and packets.
    let counts = shown.split("RX:").nth(1).unwrap().split('\\').nth(1).unwrap();
    counts.split_whitespace().nth(1).unwrap().parse().unwrap()
}

fn start(ns: &NetNs, dir: &std::path::Path) -> (tokio::runtime::Runtime, ReconcilerHandle) {
    let inside = ns.clone();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .on_thread_start(move || setns(&inside, CloneFlags::CLONE_NEWNET).unwrap())
        .build()
        .unwrap();
    let guard = runtime.enter();
    let reconciler = Reconciler::start(ReconcileConfig::new(dir.join("netns")));
    drop(guard);
    (runtime, reconciler)
}

impl Host {
    pub fn shared_sandboxes(&self) -> Vec<Arc<LocalSandbox>> {
        self.sandboxes.iter().cloned().map(Arc::new).collect()
    }

    pub fn block_on<T, F>(&self, act: impl FnOnce(ReconcilerHandle) -> F) -> T
    where
        F: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        let runtime = self.runtime.as_ref().unwrap();
        runtime.block_on(runtime.spawn(act(self.reconciler.clone()))).unwrap()
    }

    /// Restarts the daemon. The kernel keeps its state.
    pub fn restart(&mut self) {
        self.stop();
        let (runtime, reconciler) = start(&self.ns, &self.dir);
        self.runtime = Some(runtime);
        self.reconciler = reconciler;
    }

    fn stop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            let reconciler = self.reconciler.clone();
            runtime.block_on(reconciler.shutdown());
            runtime.shutdown_timeout(Duration::from_secs(10));
        }
    }

    pub fn overlay(&self, network: NetworkId) -> NetNs {
        let name = swarm_overlay::OverlayNs::of(network).to_string();
        NetNs::open(&self.dir.join("netns").join(name)).unwrap()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for host in &mut self.hosts {
            host.stop();
            for file in std::fs::read_dir(host.dir.join("netns")).into_iter().flatten().flatten() {
                let _ = swarm_netns::remove(&file.path());
            }
            let _ = swarm_netns::remove(&host.dir.join("net"));
        }
        let _ = swarm_netns::remove(&self.fabric_path);
    }
}
