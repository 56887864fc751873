//! Checks whether a host can run swarmd.

use crate::cluster::{Cluster, Ports};
use crate::facts::{DockerState, Listener};
use crate::host::Host;
use crate::network::node_ports;
use crate::outline::{Obstacle, listed};
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{Protocol, binary_size};

const MIN_KERNEL: Version = Version(5, 15, 0);
const MIN_NFTABLES: Version = Version(1, 0, 4);
const MIN_DOCKER: Version = Version(20, 10, 0);
/// For Docker, swarmd and a first image.
const NEW_HOST_BYTES: u64 = 1 << 30;
/// `doctor` reports a larger difference.
const MAX_CLOCK_DIFFERENCE_S: u64 = 60;
const OTHER_POOLS: &str = "set \"default-address-pools\" to another range in /etc/docker/daemon.json";
const NEWER_SYSTEM: &str = "use Debian 12, Ubuntu 24.04, or a newer system";

/// For any installation, which needs this much free space.
pub(crate) fn of_package(host: &Host, bytes: u64) -> Vec<Obstacle> {
    let mut found = Vec::new();
    let free = host.facts.system.free_bytes;
    if free < bytes {
        let cause = format!("only {} of disk space is free", binary_size(free));
        found.push(Obstacle::new(
            &host.destination,
            cause,
            format!("make room for {} in /var and /usr", binary_size(bytes)),
        ));
    }
    if !host.facts.swarmd.overrides.is_empty() {
        let cause = format!(
            "a manual installation would override the package: {}",
            listed(&host.facts.swarmd.overrides)
        );
        found.push(Obstacle::new(&host.destination, cause, "delete these files"));
    }
    found
}

pub(crate) fn of_new_host(host: &Host, ports: Ports) -> Vec<Obstacle> {
    let problems =
        system_problems(host).into_iter().chain(docker_problems(host)).chain(port_problems(host, ports));
    let obstacles = problems.map(|(cause, help)| Obstacle::new(&host.destination, cause, help));
    obstacles.chain(of_package(host, NEW_HOST_BYTES)).collect()
}

/// A cause and its next step.
type Problem = (String, &'static str);

fn system_problems(host: &Host) -> Vec<Problem> {
    let system = &host.facts.system;
    let mut found = Vec::from_iter(too_old("Linux", Some(system.kernel), MIN_KERNEL, NEWER_SYSTEM));
    found.extend(too_old("nftables", system.nftables, MIN_NFTABLES, NEWER_SYSTEM));
    if !system.missing.is_empty() {
        found.push((
            format!("the host lacks {}", listed(&system.missing)),
            "install that, or set up this host with `swarmctl join`",
        ));
    }
    if !system.has_apt && system.nftables.is_none() {
        found.push((
            "nftables is not installed".into(),
            "install it; swarmctl does that only on Debian and Ubuntu",
        ));
    }
    found
}

fn docker_problems(host: &Host) -> Vec<Problem> {
    let docker = &host.facts.docker;
    let mut found = Vec::from_iter(too_old("Docker", docker.version, MIN_DOCKER, "upgrade Docker"));
    if docker.state == DockerState::Missing && !host.facts.system.has_apt {
        found.push((
            "Docker is not installed".into(),
            "install it; swarmctl does that only on Debian and Ubuntu",
        ));
    }
    if docker.is_snap {
        found.push((
            "Docker is installed as a snap, whose confinement swarmd does not support".into(),
            "save its volumes, and run `snap remove docker`; swarmctl then installs the system's package",
        ));
    }
    if docker.is_in_swarm_mode {
        found.push((
            "Docker is in swarm mode".into(),
            "run `docker swarm leave` there, which stops that swarm's tasks on the host",
        ));
    }
    if let Some(IpAddr::V4(client)) = host.facts.login.routed_client
        && gets_default_bridge(host)
        && matches!(client.octets(), [172, 17 | 18, ..])
    {
        let cause =
            format!("Docker's bridges would take over the route to your address {client}, and cut off ssh");
        found.push((cause, OTHER_POOLS));
    }
    found
}

fn gets_default_bridge(host: &Host) -> bool {
    let docker = &host.facts.docker;
    docker.has_default_bridge && matches!(docker.state, DockerState::Missing | DockerState::Stopped)
}

/// Docker's first bridge avoids only a network that the host is attached to. The daemon chooses the subnets of the later ones.
pub(crate) fn of_bridge(host: &Host, nodes: &BTreeSet<IpAddr>) -> Option<Obstacle> {
    let is_covered = |ip: &&IpAddr| matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [172, 17, ..]));
    let node = nodes.iter().filter(|ip| !host.has_address(**ip)).find(is_covered)?;
    let cause = format!("Docker's bridge could take over the route to the node at {node}");
    gets_default_bridge(host).then(|| Obstacle::new(&host.destination, cause, OTHER_POOLS))
}

fn too_old(name: &str, found: Option<Version>, needed: Version, help: &'static str) -> Option<Problem> {
    let found = found.filter(|found| *found < needed)?;
    Some((format!("{name} {found} is older than {needed}"), help))
}

fn port_problems(host: &Host, ports: Ports) -> impl Iterator<Item = Problem> {
    let busy = node_ports(ports).into_iter().filter_map(|(protocol, port)| port_in_use(host, protocol, port));
    // Swarm mode is reported already.
    busy.filter(|_| !host.facts.docker.is_in_swarm_mode).map(|cause| (cause, "stop that program"))
}

pub(crate) fn of_encryption(host: &Host, ports: Ports) -> impl Iterator<Item = Obstacle> {
    let system = &host.facts.system;
    let missing = (system.lacks_wireguard && !system.has_apt)
        .then(|| ("its kernel has no WireGuard".into(), "install wireguard-go there"));
    let busy = port_in_use(host, Protocol::Udp, ports.encryption).map(|cause| (cause, "stop that program"));
    missing.into_iter().chain(busy).map(|(cause, help)| Obstacle::new(&host.destination, cause, help))
}

/// Only a warning, because a cluster without routes does not need these ports.
pub(crate) fn web_port_warnings(host: &Host, ports: Ports) -> impl Iterator<Item = String> {
    let busy = ports.web.into_iter().filter_map(|port| port_in_use(host, Protocol::Tcp, port));
    busy.map(|cause| format!("{} cannot serve sites while {cause}", host.name()))
}

fn port_in_use(host: &Host, protocol: Protocol, port: u16) -> Option<String> {
    // The reset of a copy removes its daemon's devices.
    let ours: &[&str] =
        if host.is_copy { &["swarmctl", "the kernel", "wireguard-go"] } else { &["swarmctl"] };
    let is_ours = |listener: &Listener| {
        listener.program.starts_with("swarmd") || ours.contains(&listener.program.as_str())
    };
    let mut others = host.facts.listeners.iter().filter(|listener| !is_ours(listener));
    let holder = others.find(|listener| listener.protocol == protocol && listener.port == port)?;
    Some(format!("port {port}/{protocol} is in use by {}", holder.program))
}

/// Compares with a member, or else with the host that agrees best with the client. The client's own clock does not matter.
pub(crate) fn of_clock(host: &Host, hosts: &[Host], cluster: &Cluster) -> Option<Obstacle> {
    let reference = hosts
        .iter()
        .min_by_key(|other| (cluster.member_on(other).is_none(), other.clock_offset_s.unsigned_abs()))?;
    let difference = host.clock_offset_s.abs_diff(reference.clock_offset_s);
    let cause = format!("its clock differs from that of {} by {difference} s", reference.name());
    (difference > MAX_CLOCK_DIFFERENCE_S)
        .then(|| Obstacle::new(&host.destination, cause, "run `timedatectl set-ntp true` on both"))
}
