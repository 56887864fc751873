//! The steps of `host init` and `host add`, and their wording.

use super::upkeep::neglect_warning;
use crate::cluster::{Cluster, Member};
use crate::host::Host;
use crate::network::Network;
use crate::notes::Inheritance;
use crate::outline::{Outline, firewall_warning, listed, lost_volumes_warning};
use crate::package_choice::PackageChoice;
use crate::requirements;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use swarm_model::Availability;

/// For a new host, this is no [`Preparation`], because it depends on the network that the probes choose.
pub const INSTALL_WIREGUARD: &str = "install wireguard-go, because the kernel has no WireGuard";

#[derive(Debug, Clone)]
pub struct Plan {
    /// By the host's position. Hosts of the context that are no longer members are left alone, and have no entry.
    pub hosts: BTreeMap<usize, HostPlan>,
    /// Never empty. The first one that passes the probes is used.
    pub networks: Vec<Network>,
    /// The cluster without the records that are replaced.
    pub staying: Cluster,
}

#[derive(Debug, Clone, Default)]
pub struct HostPlan {
    pub preparations: Vec<Preparation>,
    /// `None` for a member.
    pub entry: Option<Entry>,
    /// Records of the host from before it was reinstalled, or left.
    pub replaces: Vec<Member>,
    pub inheritance: Option<Inheritance>,
    /// It has joined paused, or will.
    pub is_activated: bool,
    pub is_promoted: bool,
    /// For a member that has lost its address.
    pub new_address: Option<IpAddr>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    Found,
    Join,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Preparation {
    CancelJoin,
    /// Drops the identity of the node from whose snapshot the host was made.
    ResetCopy,
    EnableDaemon,
    InstallWireguard,
    InstallDocker,
    StartDocker,
    InstallRestic,
    Install(PackageChoice),
    SetName(String),
    GrantAccess {
        user: String,
    },
    OpenWeb {
        firewall: String,
        ports: [u16; 2],
    },
}

impl fmt::Display for Preparation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CancelJoin => f.write_str("cancel its unfinished join"),
            Self::ResetCopy => {
                f.write_str("reset it, because it is a copy of another node; its volumes stay on it, unused")
            }
            Self::EnableDaemon => f.write_str("start swarmd at every boot"),
            Self::InstallWireguard => f.write_str(INSTALL_WIREGUARD),
            Self::InstallDocker => f.write_str("install Docker"),
            Self::StartDocker => f.write_str("start Docker, now and at every boot"),
            Self::InstallRestic => f.write_str("install restic, for backups"),
            Self::Install(choice) => write!(f, "install {}", choice.package),
            Self::SetName(name) => write!(f, "name the node \"{name}\""),
            Self::GrantAccess { user } => {
                write!(f, "add {user} to the group swarm, which has the power of root")
            }
            Self::OpenWeb { firewall, ports: [http, https] } => {
                write!(f, "open ports {http} and {https} to everyone ({firewall})")
            }
        }
    }
}

impl Plan {
    pub fn packages(&self) -> impl Iterator<Item = &PackageChoice> {
        let preparations = self.hosts.values().flat_map(|host| &host.preparations);
        preparations
            .filter_map(|step| if let Preparation::Install(choice) = step { Some(choice) } else { None })
    }

    pub fn outline(&self, hosts: &[Host]) -> Outline {
        let mut outline = Outline::default();
        let Some(best) = self.networks.first() else { return outline };
        for (position, host) in hosts.iter().enumerate() {
            let Some(plan) = self.hosts.get(&position) else {
                let destination = &host.destination;
                outline.warnings.push(match host.is_copy {
                    true => format!(
                        "{destination} is a copy of another node; `swarmctl host add {destination}` resets it"
                    ),
                    false => format!("{destination} is in the context, but not in the cluster"),
                });
                continue;
            };
            for preparation in &plan.preparations {
                outline.add(host.name(), preparation);
            }
            if best.needs_wireguard(position, host, &self.staying) {
                outline.add(host.name(), INSTALL_WIREGUARD);
            }
            outline.add_firewall(&best.all_addresses(&self.staying), host);
            self.describe_entry(position, host, plan, &mut outline);
        }
        outline.warnings.extend(best.clear_text_warning(&self.staying));
        outline.warnings.extend(self.other_build_warning(hosts));
        let unreached = self.staying.present().filter(|member| self.staying.host_of(member, hosts).is_none());
        outline.warnings.extend(unreached.map(firewall_warning));
        outline
    }

    fn describe_member(&self, host: &Host, plan: &HostPlan, outline: &mut Outline) {
        let name = host.name();
        if let Some(address) = plan.new_address {
            outline.add(name, format!("continue at its new address {address}"));
        }
        if !host.is_given {
            outline.warnings.extend(neglect_warning(host, &self.staying, Vec::new()));
        }
        if plan.is_promoted {
            outline.add(name, "become a manager");
        }
        if plan.is_activated {
            outline.add(name, "begin to take tasks");
        } else if host.is_given
            && self.staying.member_on(host).is_some_and(|member| member.availability != Availability::Active)
        {
            outline.warnings.push(format!(
                "{name} takes no tasks until you run `swarmctl node update --availability active {name}`"
            ));
        }
    }

    fn describe_encryption(&self) -> &'static str {
        match self.networks.iter().position(|network| network.is_encrypted(&self.staying)) {
            Some(0) => "encrypt all traffic between nodes",
            Some(_) if self.hosts.len() > 1 => {
                "leave encryption off, unless the nodes must use public addresses"
            }
            _ => "leave encryption off",
        }
    }

    fn other_build_warning(&self, hosts: &[Host]) -> Option<String> {
        let members = hosts.iter().filter(|host| self.staying.member_on(host).is_some());
        let is_new = |choice: &&PackageChoice| !members.clone().any(|member| choice.package.runs_on(member));
        let new = self.packages().find(is_new).filter(|_| !self.staying.members.is_empty())?;
        Some(format!("no member runs {} yet", new.package))
    }

    fn describe_entry(&self, position: usize, host: &Host, plan: &HostPlan, outline: &mut Outline) {
        let name = host.name();
        for former in &plan.replaces {
            outline.add(
                name,
                format!(
                    "replace the record of \"{}\", which had this address, and keep its labels",
                    former.name
                ),
            );
            outline.warnings.extend(lost_volumes_warning(former));
        }
        let Some(entry) = plan.entry else { return self.describe_member(host, plan, outline) };
        let verb = match entry {
            Entry::Found => "create the cluster",
            Entry::Join if plan.is_promoted => "join as a manager",
            Entry::Join => "join as a worker",
        };
        let mut addresses = self.networks.iter().filter_map(|network| network.addresses.get(&position));
        let best = listed(addresses.next());
        match listed(addresses) {
            others if others.is_empty() || self.hosts.len() == 1 => {
                outline.add(name, format!("{verb} at {best}"))
            }
            others => outline.add(name, format!("{verb} at {best} (if that network fails: {others})")),
        }
        if entry == Entry::Found {
            outline.add(name, self.describe_encryption());
        }
        outline.warnings.extend(requirements::web_port_warnings(host, self.staying.ports));
    }
}
