//! Reads this host's sandboxes for `swarm_health::sandbox`, which decides what is wrong.
//!
//! A reading enters the sandbox's namespace on a short-lived thread, and takes about 0.3 ms. At most [`BATCH_SIZE`] sandboxes are read every
//! ten seconds (every five while a new finding has to be confirmed), which is less than 0.05 % of a core, however many there are. An
//! examination reads up to [`MAX_EXAMINED`].

use super::{CONFIRM, CONFIRM_NOW, INTERVAL};
use crate::context::WorkerContext;
use crate::context::health_board::{Due, ms};
use crate::files::bounded::read_beginning;
use crate::files::open_sockets::OpenSockets;
use crate::sandbox::{RESOLV_CONF, publications};
use crate::store::{Link, Origin, Sandbox, Stage};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;
use swarm_health::sandbox::{
    DamagedPackets, ForeignAddress, GivenInterface, Listener, RuleOwner, SandboxChecks, SandboxReading,
};
use swarm_health::{Area, Finding, Interface};
use swarm_model::{HostPort, NodeAssignment, SandboxId};
use swarm_os::now_ms;
use swarm_overlay::GATEWAY_IFNAME;
use swarm_overlay::resolv_conf::ResolvConf;

const BATCH_SIZE: usize = 8;
/// Bounds the time of an examination.
const MAX_EXAMINED: usize = 1000;

/// Runs until the worker stops.
pub(crate) async fn check_sandboxes(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::Sandboxes);
    let (mut checks, begun, mut wait) = (SandboxChecks::default(), Instant::now(), INTERVAL);
    while let Some(due) = host.tasks.stop.run_until_cancelled(check.due(wait)).await {
        let count = if due == Due::Examination { MAX_EXAMINED } else { BATCH_SIZE };
        read_some(&host, &mut checks, count, begun).await;
        if due == Due::Examination && checks.pending() > 0 {
            tokio::time::sleep(CONFIRM_NOW).await;
            let count = checks.pending();
            read_some(&host, &mut checks, count, begun).await;
        }
        check.report([checks.findings(), failed_rules(&host)].concat());
        wait = if checks.pending() > 0 { CONFIRM } else { INTERVAL };
    }
}

/// The rules and DNS servers that could not be set up. This reads nothing from the kernel, so it covers all sandboxes at once.
fn failed_rules(host: &WorkerContext) -> Vec<Finding> {
    let node = &host.health.node;
    let mut found: Vec<Finding> =
        host.balancer.failures.all().iter().map(|failure| failure.finding(node, RuleOwner::Host)).collect();
    let of_sandboxes: Vec<_> =
        host.sandboxes.live.lock().iter().map(|(id, live)| (*id, live.failures.all())).collect();
    for (id, failures) in of_sandboxes.into_iter().filter(|(_, failures)| !failures.is_empty()) {
        let Some(sandbox) = host.sandboxes.store.get(id).filter(|sandbox| sandbox.phase.is_desired()) else {
            continue;
        };
        let name = sandbox.name.to_string();
        let is_container = sandbox.origin.is_managed_by_engine();
        let owner = if is_container { RuleOwner::Container(&name) } else { RuleOwner::Sandbox(&name) };
        found.extend(failures.iter().map(|failure| failure.finding(node, owner)));
    }
    found
}

async fn read_some(host: &WorkerContext, checks: &mut SandboxChecks, count: usize, begun: Instant) {
    let running: Vec<SandboxId> = host.sandboxes.store.read(|contents| {
        let all = contents.sandboxes.values().filter(|sandbox| sandbox.has_programs_inside());
        all.map(|sandbox| sandbox.id).collect()
    });
    for id in checks.choose(&running, count) {
        let (Some(sandbox), Some(live)) = (host.sandboxes.store.get(id), host.sandboxes.live.get(id)) else {
            continue;
        };
        let resolv_conf = resolv_conf(host, &sandbox);
        // An error means that the sandbox is ending.
        let Ok(Some(inside)) = live.netns.run_async(move || Inside::read(resolv_conf)).await else {
            continue;
        };
        let reading = reading(host, &sandbox, inside, ms(begun.elapsed()));
        // If its record has changed in the meantime, the interfaces may not match it.
        if host.sandboxes.store.get(id).as_ref() == Some(&sandbox) {
            checks.add(&host.health.node, id, &reading);
        }
    }
}

/// The file by which programs in the sandbox find their name servers; `None` if it is unknown.
fn resolv_conf(host: &WorkerContext, sandbox: &Sandbox) -> Option<PathBuf> {
    match &sandbox.origin {
        Origin::Engine(netns) => host.engine.resolv_conf(netns.as_deref()?),
        _ => Some(host.config.files_of(sandbox.id).join(RESOLV_CONF)),
    }
}

/// The facts that are read inside the sandbox's namespace.
struct Inside {
    name_servers: Option<Vec<IpAddr>>,
    interfaces: Vec<Interface>,
    listeners: Vec<Listener>,
    ipv6_only: BTreeSet<HostPort>,
    damaged: DamagedPackets,
}

impl Inside {
    /// `None` if its interfaces cannot be read.
    fn read(resolv_conf: Option<PathBuf>) -> Option<Self> {
        let interfaces = swarm_kernel::interfaces().ok()?;
        let file = |name: &str| Path::new("/proc/thread-self/net").join(name);
        let text = |name| beginning(&file(name)).unwrap_or_default();
        let OpenSockets { listeners, ipv6_only } = OpenSockets::read();
        let servers = |text: String| ResolvConf::parse(text.as_bytes()).servers;
        let name_servers = resolv_conf.and_then(|path| beginning(&path)).map(servers);
        Some(Self {
            name_servers: name_servers.map(|servers| servers.into_iter().map(|server| server.ip).collect()),
            interfaces: interfaces.into_iter().map(super::host::interface).collect(),
            listeners,
            ipv6_only,
            damaged: DamagedPackets::parse(&text("snmp"), &text("snmp6")),
        })
    }
}

/// The beginning of the file as text; `None` if it cannot be read.
fn beginning(path: &Path) -> Option<String> {
    read_beginning(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// `elapsed_ms`: the time since the check began.
fn reading(host: &WorkerContext, sandbox: &Sandbox, inside: Inside, elapsed_ms: u64) -> SandboxReading {
    let links_inside = || sandbox.links.iter().filter(|link| link.stage() == Stage::Held);
    let age_ms = now_ms().saturating_sub(sandbox.created_ms);
    let (given, reached_at, foreign) = host.known(|known| {
        let describe = |link: &Link| GivenInterface {
            name: link.ifname.clone(),
            network: link
                .network
                .and_then(|id| known.name(id))
                .map_or_else(|| link.reference.clone(), ToString::to_string),
            addresses: link.addresses(known.assigned).to_vec(),
        };
        let ingress = links_inside().filter(|link| link.is_ingress_target());
        let reached_at = ingress.flat_map(|link| link.addresses(known.assigned)).map(IpNet::addr);
        // An endpoint without addresses was lost by the managers, and its interface is removed. `sandbox/restore.rs` reports that.
        let given: Vec<GivenInterface> =
            links_inside().map(describe).filter(|interface| !interface.addresses.is_empty()).collect();
        let foreign = foreign_addresses(known.assigned, sandbox, &inside.interfaces);
        (given, reached_at.collect::<Vec<IpAddr>>(), foreign)
    });
    SandboxReading {
        now_ms: elapsed_ms,
        age_ms,
        name: sandbox.name.to_string(),
        is_container: sandbox.origin.is_managed_by_engine(),
        name_servers: inside.name_servers,
        given,
        foreign,
        needs_default_route: inside.interfaces.iter().any(|interface| interface.name == GATEWAY_IFNAME),
        interfaces: inside.interfaces,
        ports: publications(sandbox).iter().map(|publication| publication.port).collect(),
        reached_at: reached_at.into_iter().chain(sandbox.gateway.map(IpAddr::V4)).collect(),
        listeners: inside.listeners,
        ipv6_only: inside.ipv6_only,
        damaged: inside.damaged,
    }
}

/// Addresses inside that belong to other endpoints of the sandbox's networks.
fn foreign_addresses(
    assigned: &NodeAssignment,
    sandbox: &Sandbox,
    interfaces: &[Interface],
) -> Vec<ForeignAddress> {
    let networks: BTreeSet<_> = sandbox.links.iter().filter_map(|link| link.network).collect();
    let subnets =
        || networks.iter().filter_map(|id| assigned.networks.get(id)).flat_map(|network| &network.subnets);
    let is_own = |ip: IpAddr| {
        sandbox.links.iter().flat_map(|link| link.addresses(assigned)).any(|own| own.addr() == ip)
    };
    let owner = |ip: IpAddr| {
        let mut all = assigned.endpoints.values();
        all.find(|endpoint| {
            networks.contains(&endpoint.network) && endpoint.ips().any(|other_ip| other_ip == ip)
        })
    };
    let mut foreign = Vec::new();
    for interface in interfaces {
        for &address in &interface.addresses {
            let ip = address.addr();
            let is_unexpected = subnets().any(|subnet| subnet.cidr.contains(&ip)) && !is_own(ip);
            if is_unexpected && let Some(endpoint) = owner(ip) {
                foreign.push(ForeignAddress {
                    address,
                    interface: interface.name.clone(),
                    owner: endpoint.name.to_string(),
                });
            }
        }
    }
    foreign
}
