//! Finds what a host lacks of that which `host init` sets up. A member may lack it too, as after `ufw enable` or with a new address.

use super::steps::Preparation;
use crate::cluster::{Cluster, Member};
use crate::facts::DockerState;
use crate::firewall::FirewallChange;
use crate::host::Host;
use crate::outline::listed;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

pub(super) fn programs(host: &Host) -> Vec<Preparation> {
    let system = &host.facts.system;
    let docker = match host.facts.docker.state {
        DockerState::Missing => system.has_apt.then_some(Preparation::InstallDocker),
        DockerState::Stopped | DockerState::Disabled => Some(Preparation::StartDocker),
        DockerState::Running => None,
    };
    docker
        .into_iter()
        .chain((system.lacks_restic && system.has_apt).then_some(Preparation::InstallRestic))
        .collect()
}

pub(super) fn web_rule(host: &Host, cluster: &Cluster) -> Option<Preparation> {
    let ports = cluster.ports.web;
    let firewall = host.facts.firewall.as_ref().filter(|firewall| !firewall.admits_web(ports))?;
    Some(Preparation::OpenWeb { firewall: firewall.program.clone(), ports })
}

pub(super) fn repairs(host: &Host, member: &Member, cluster: &Cluster) -> Vec<Preparation> {
    let system = &host.facts.system;
    let mut steps = programs(host);
    let needs_wireguard = system.lacks_wireguard && system.has_apt && cluster.is_encrypted == Some(true);
    steps.extend(needs_wireguard.then_some(Preparation::InstallWireguard));
    steps.extend(host.facts.swarmd.is_disabled.then_some(Preparation::EnableDaemon));
    steps.extend(web_rule(host, cluster).filter(|_| member.is_edge));
    steps
}

/// For the members that a command does not repair, because nobody has asked for that.
pub(crate) fn neglect_warnings(hosts: &[Host], cluster: &Cluster) -> Vec<String> {
    let warning = |host: &Host| {
        let closed =
            FirewallChange::admitting(&cluster.addresses(), host).filter(|change| !change.open.is_empty());
        neglect_warning(host, cluster, closed.iter().flat_map(FirewallChange::steps).collect())
    };
    hosts.iter().filter_map(warning).collect()
}

/// `more`: further steps that the host needs. An operator may have left out Docker and restic on purpose.
pub(super) fn neglect_warning(host: &Host, cluster: &Cluster, more: Vec<String>) -> Option<String> {
    let mut steps = repairs(host, cluster.member_on(host)?, cluster);
    steps.retain(|step| !matches!(step, Preparation::InstallDocker | Preparation::InstallRestic));
    let moves = host.lost_address().map(|lost| format!("replace its lost address {lost}"));
    let steps = listed(steps.iter().map(ToString::to_string).chain(more).chain(moves));
    (!steps.is_empty()).then(|| {
        format!("{} needs `swarmctl host add {}`, which would {steps}", host.name(), host.destination)
    })
}
