//! Reads this host for `swarm_health::host`, which decides what is wrong.
//!
//! A few files are read every ten seconds, and the interfaces only after a change.

use super::{CONFIRM, CONFIRM_NOW, INTERVAL, duplicates, node_ref};
use crate::config::{OuterDataPath, WorkerConfig};
use crate::context::WorkerContext;
use crate::context::engine_setup::EngineSetup;
use crate::context::health_board::{Due, ms};
use crate::host::other_firewalls;
use crate::store::{Origin, Sandbox};
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::disk::EngineDisk;
use swarm_engine::info::EngineInfo;
use swarm_health::host::{
    Clock, Disk, HostCheck, HostReading, IpVersions, KernelReading, LowEngineDisk, Mounts, NodeAddresses,
    Repairs, TrackedConnections, UnusablePeer, UsedNetwork, WayOut,
};
use swarm_health::{Area, Confirmation, Interface};
use swarm_kernel::{CachedReading, InterfaceState};
use swarm_model::NetworkId;
use swarm_overlay::out_of_reach;

/// How often this host asks whether another machine uses its address. It asks more often while a node seems dead.
const PROBE_EVERY: Duration = Duration::from_secs(60);

type InterfaceCache = Arc<Mutex<CachedReading<Vec<InterfaceState>>>>;

/// Runs until the worker stops.
pub(crate) async fn check_host(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::Host);
    let (mut state, mut confirmation, begun) =
        (HostCheck::default(), Confirmation::default(), Instant::now());
    let (mut wait, mut probe_at) = (INTERVAL, begun);
    let interfaces = InterfaceCache::default();
    while let Some(due) = host.tasks.stop.run_until_cancelled(check.due(wait)).await {
        let seems_dead = !host.cluster.liveness.doubted().is_empty();
        let is_probe_due =
            due == Due::Examination || confirmation.is_pending() || seems_dead || Instant::now() >= probe_at;
        if is_probe_due {
            probe_at = Instant::now() + PROBE_EVERY;
        }
        let read_and_probe = async || {
            let mut reading = read(&host, &interfaces, due, begun).await;
            if is_probe_due && let Some(interfaces) = &reading.interfaces {
                reading.probes = Some(duplicates::probe(&host, reading.addresses, interfaces).await);
            }
            reading
        };
        let mut found = confirmation.confirm(state.findings(&host.health.node, &read_and_probe().await));
        if due == Due::Examination && confirmation.is_pending() {
            tokio::time::sleep(CONFIRM_NOW).await;
            found = confirmation.confirm(state.findings(&host.health.node, &read_and_probe().await));
        }
        check.report(found);
        wait = if confirmation.is_pending() { CONFIRM } else { INTERVAL };
    }
}

async fn read(host: &WorkerContext, interfaces: &InterfaceCache, due: Due, begun: Instant) -> HostReading {
    let (config, interfaces, engine) = (host.config.clone(), interfaces.clone(), host.engine.setup());
    let is_manager = host.cluster.managers.watch_own_manager().borrow().is_some();
    // One reading at a time: a file system that hangs holds this check up, and nothing else.
    let reading = tokio::task::spawn_blocking(move || {
        BlockingReads::read(&config, &interfaces, is_manager, engine.as_deref())
    });
    let blocking = reading.await.unwrap_or_default();
    if due == Due::Examination {
        other_firewalls::check(&host.kernel).await;
    }
    let way_out = way_out(host, blocking.is_forwarding);
    let tests_resolvers =
        way_out.is_needed && (due == Due::Examination || host.names.forwarder.is_unanswered());
    let resolvers = if tests_resolvers { host.names.forwarder.ask_resolvers().await } else { Vec::new() };
    let (facts, here) = (host.kernel.facts.facts.borrow().clone(), *host.cluster.report.addresses.borrow());
    let (unusable_peers, versions) = host.cluster.assignments.read(|assigned| {
        let describe =
            |peer: &swarm_model::Peer| UnusablePeer { node: node_ref(peer), address: peer.data_path_addr };
        let unusable: Vec<UnusablePeer> = out_of_reach(assigned, &facts).into_iter().map(describe).collect();
        let others = assigned.peers.values().filter(|peer| peer.node != host.config.node);
        let addresses = others.map(|peer| peer.data_path_addr).chain([here.data_path_addr]);
        let versions = if unusable.is_empty() { IpVersions::default() } else { IpVersions::count(addresses) };
        (unusable, versions)
    });
    HostReading {
        now_ms: ms(begun.elapsed()),
        addresses: NodeAddresses { control: here.addr, data_path: here.data_path_addr },
        seen_at: seen_at(host, &here),
        interfaces: blocking.interfaces,
        probes: None,
        networks: used_networks(host),
        way_out,
        connections: blocking.connections,
        resolvers,
        clock: clock(host),
        disk: blocking.disk,
        engine_disk: blocking.engine_disk,
        mounts: blocking.mounts,
        kernel: kernel(host),
        lost: host.sandboxes.lost.missing.borrow().clone(),
        shadowed: host.balancer.shadowed.borrow().clone(),
        unusable_peers,
        versions,
    }
}

/// The facts about the host that are read with blocking calls.
#[derive(Default)]
struct BlockingReads {
    interfaces: Option<Vec<Interface>>,
    connections: Option<TrackedConnections>,
    disk: Option<Disk>,
    engine_disk: Option<LowEngineDisk>,
    mounts: Option<Mounts>,
    is_forwarding: bool,
}

impl BlockingReads {
    fn read(
        config: &WorkerConfig,
        interfaces: &InterfaceCache,
        is_manager: bool,
        engine: Option<&EngineSetup>,
    ) -> Self {
        let interfaces = interfaces.lock().get(swarm_kernel::interfaces);
        if let Err(error) = &interfaces {
            tracing::warn!("cannot check this host's interfaces: {error}");
        }
        let number = |path: &str| std::fs::read_to_string(path).ok()?.trim().parse::<u64>().ok();
        let tracked = || {
            let entries = number("/proc/sys/net/netfilter/nf_conntrack_count")?;
            Some(TrackedConnections { entries, limit: number("/proc/sys/net/netfilter/nf_conntrack_max")? })
        };
        Self {
            interfaces: interfaces.ok().map(|all| all.into_iter().map(interface).collect()),
            connections: tracked(),
            disk: disk(config, is_manager),
            engine_disk: engine.and_then(|engine| low_engine_disk(config, &engine.info)),
            mounts: mounts(),
            is_forwarding: swarm_kernel::is_gateway_forwarding(),
        }
    }
}

pub(super) fn interface(read: InterfaceState) -> Interface {
    let InterfaceState {
        name,
        is_up,
        has_carrier,
        is_ours,
        is_ipv6_disabled,
        addresses,
        refused,
        routes,
        gateways,
    } = read;
    Interface { name, is_up, has_carrier, is_ours, is_ipv6_disabled, addresses, refused, routes, gateways }
}

/// `None` if the file system does not answer.
fn disk(config: &WorkerConfig, is_manager: bool) -> Option<Disk> {
    let state_dir = &config.state_dir;
    let system = statvfs(state_dir).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(system.fragment_size());
    Some(Disk {
        directory: state_dir.display().to_string(),
        is_manager,
        free_bytes: bytes(system.blocks_available()),
        all_bytes: bytes(system.blocks()),
        free_files: system.files_available(),
        all_files: system.files(),
        is_read_only: system.flags().contains(FsFlags::ST_RDONLY),
        refuses_writes: refuses_writes(&config.assignment_file()),
    })
}

/// `None` if the engine has enough room, or its file system does not answer.
fn low_engine_disk(config: &WorkerConfig, info: &EngineInfo) -> Option<LowEngineDisk> {
    let disk = EngineDisk::fullest(info).ok().filter(EngineDisk::is_nearly_full)?;
    Some(LowEngineDisk {
        directory: disk.path.display().to_string(),
        total_bytes: disk.total_bytes,
        available_bytes: disk.available_bytes,
        total_inodes: disk.total_inodes,
        available_inodes: disk.available_inodes,
        is_shared: std::fs::metadata(&config.state_dir).is_ok_and(|own| own.dev() == disk.device),
    })
}

/// Opens the file and writes nothing, so that the check does not wear the disk, and does not wait for a frozen one.
fn refuses_writes(file: &Path) -> bool {
    let error = std::fs::OpenOptions::new().write(true).open(file).err();
    let errno = error.and_then(|error| error.raw_os_error()).map(Errno::from_raw);
    matches!(errno, Some(Errno::EROFS | Errno::EIO))
}

/// `None` if the daemon is in the host's mount namespace, or if the mounts cannot be read.
fn mounts() -> Option<Mounts> {
    let host = PathBuf::from(format!("/proc/{}", swarm_netns::viewpoint()));
    let own = Path::new("/proc/self");
    let namespace = |process: &Path| std::fs::read_link(process.join("ns/mnt")).ok();
    let mounts = |process: &Path| std::fs::read_to_string(process.join("mountinfo")).ok();
    if namespace(&host)? == namespace(own)? {
        return None;
    }
    Some(Mounts { host: mounts(&host)?, own: mounts(own)? })
}

/// The manager is named only if it is another node.
fn clock(host: &WorkerContext) -> Option<Clock> {
    let ahead_ms = host.cluster.managers.clock_ahead_ms()?;
    let manager = host.cluster.managers.session_manager().filter(|manager| *manager != host.config.node);
    let name = |assigned: &swarm_overlay::IndexedAssignment| assigned.peers.get(&manager?).map(node_ref);
    Some(Clock { ahead_ms, manager: host.cluster.assignments.read(name) })
}

/// The addresses at which other nodes see this node. Empty if an operator has configured the advertised data-path address, or if
/// the tunnels make that unnecessary.
fn seen_at(host: &WorkerContext, here: &crate::NodeAddresses) -> Vec<IpAddr> {
    if host.uses_tunnels() {
        return Vec::new();
    }
    let managers = &host.cluster.managers;
    let seen_from = if managers.session_manager().is_some() { managers.seen_from() } else { None };
    match here.outer_data_path {
        OuterDataPath::Unknown => seen_from.into_iter().chain([here.addr]).collect(),
        OuterDataPath::Same | OuterDataPath::Translated(_) => Vec::new(),
    }
}

fn kernel(host: &WorkerContext) -> KernelReading {
    let counters = host.kernel.reconciler.counters();
    let lacks = host.lacks_encryption();
    let used: BTreeSet<NetworkId> = host
        .sandboxes
        .store
        .read(|contents| contents.sandboxes.values().flat_map(Sandbox::networks).collect());
    let encrypted = host.cluster.assignments.read(|assigned| {
        let of_used = used.iter().filter_map(|id| assigned.networks.get(id));
        of_used.filter(|network| network.spec.encrypted).map(|network| network.name().to_string()).collect()
    });
    KernelReading {
        difference: first_difference(host),
        repairs: Repairs { count: counters.repairs, last: counters.last_repair },
        lacks_encryption: lacks.as_deref().unwrap_or_default().to_owned(),
        is_translated: host.cluster.report.addresses.borrow().is_translated(),
        encrypted_networks: encrypted,
    }
}

/// The first difference between the kernel and what it should be: in interfaces, encryption or published ports. Empty if there is none.
pub(crate) fn first_difference(host: &WorkerContext) -> String {
    if let Some(error) = host.kernel.reconciler.counters().last_error {
        return error;
    }
    let encryption_error = host.kernel.esp.status.borrow().trouble.clone();
    if encryption_error.is_empty() { host.balancer.trouble() } else { encryption_error }
}

fn way_out(host: &WorkerContext, is_forwarding: bool) -> WayOut {
    let sandboxes: Vec<Sandbox> =
        host.sandboxes.store.read(|contents| contents.sandboxes.values().cloned().collect());
    let needs_egress = |sandbox: &&Sandbox| {
        // A virtual machine gets no interface on the gateway bridge.
        sandbox.origin != Origin::Tap
            && (sandbox.publishes() || host.cluster.assignments.zones.lead_outside(&sandbox.networks()))
    };
    // Containers reach the external network by their engine's own bridges.
    let needs_bridge =
        sandboxes.iter().filter(needs_egress).any(|sandbox| !sandbox.origin.is_managed_by_engine());
    WayOut {
        is_needed: sandboxes.iter().any(|sandbox| needs_egress(&sandbox)),
        is_forwarding,
        has_subnet: !needs_bridge || host.kernel.facts.facts.borrow().gateway_cidr.is_some(),
        obstacles: host.kernel.obstacles.borrow().clone(),
    }
}

/// The networks of this host's sandboxes, without macvlan networks.
fn used_networks(host: &WorkerContext) -> Vec<UsedNetwork> {
    let used: BTreeSet<NetworkId> = host.sandboxes.store.read(|contents| {
        let links = contents.sandboxes.values().flat_map(|sandbox| &sandbox.links);
        links.filter_map(|link| link.network).collect()
    });
    host.known(|known| {
        let subnets = |id: &NetworkId| match known.own.get(id) {
            Some(own) => own.parent.is_none().then_some(&own.subnets),
            None => known.assigned.networks.get(id).map(|network| &network.subnets),
        };
        let describe = |id: &NetworkId| {
            let subnets = subnets(id)?.iter().map(|subnet| subnet.cidr).collect();
            Some(UsedNetwork { name: known.name(*id)?.to_string(), subnets })
        };
        used.iter().filter_map(describe).collect()
    })
}
