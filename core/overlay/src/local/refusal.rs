//! The reasons for refusing to create, remove or join a network of this host, and their messages.

use super::create::POOLS;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{DnsName, MacAddr, SpecError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalRefusal {
    Invalid(SpecError),
    NotOfHost,
    Reserved(DnsName),
    /// Another network has the name: one of the cluster if `of_cluster`, otherwise one of this host.
    NameTaken {
        name: DnsName,
        of_cluster: bool,
    },
    /// Another sandbox has this name on the network.
    AliasTaken {
        alias: DnsName,
        network: DnsName,
    },
    Limit(usize),
    Option {
        option: String,
        driver: &'static str,
        expected: &'static str,
    },
    NoParent,
    Parent(String),
    Mode(String),
    InternalMacvlan,
    NoSubnet,
    Overlap {
        subnet: IpNet,
        other: IpNet,
        /// The network that has `other`; `None`: the gateway bridge.
        network: Option<DnsName>,
    },
    NoFreeSubnet,
    NoGateway(IpNet),
    AddressOutside {
        ip: IpAddr,
        network: DnsName,
        subnets: Vec<IpNet>,
    },
    AddressReserved {
        ip: IpAddr,
        network: DnsName,
    },
    AddressTaken {
        ip: IpAddr,
        network: DnsName,
        by: DnsName,
    },
    MacTaken {
        mac: MacAddr,
        network: DnsName,
        by: DnsName,
    },
    Exhausted {
        network: DnsName,
    },
    Twice(DnsName),
    Predefined(DnsName),
    InUse {
        network: DnsName,
        by: Vec<DnsName>,
    },
}

impl LocalRefusal {
    /// True if the request is invalid on any host.
    pub fn is_invalid(&self) -> bool {
        use LocalRefusal::{InternalMacvlan, Invalid, Mode, NoParent, NoSubnet, NotOfHost, Option, Parent};
        matches!(
            self,
            Invalid(_)
                | NotOfHost
                | Option { .. }
                | NoParent
                | Parent(_)
                | Mode(_)
                | InternalMacvlan
                | NoSubnet
        )
    }

    /// True if something else already has the requested name or address.
    pub fn is_taken(&self) -> bool {
        use LocalRefusal::{AddressTaken, AliasTaken, MacTaken, NameTaken};
        matches!(self, NameTaken { .. } | AliasTaken { .. } | AddressTaken { .. } | MacTaken { .. })
    }
}

impl fmt::Display for LocalRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(error) => fmt::Display::fmt(error, f),
            Self::NotOfHost => f.write_str("an overlay network belongs to the cluster; create it through a manager"),
            Self::Reserved(name) => write!(f, "network name \"{name}\" is reserved; choose another name"),
            Self::NameTaken { name, of_cluster } => {
                let whose = if *of_cluster { "the cluster" } else { "this host" };
                write!(f, "{whose} already has a network \"{name}\"; choose another name")
            }
            Self::AliasTaken { alias, network } => {
                write!(f, "alias \"{alias}\" is the name of another sandbox on network \"{network}\"; choose another alias")
            }
            Self::Limit(limit) => write!(f, "this host has reached the limit of {limit} local networks"),
            Self::Option { option, driver, expected } => {
                write!(f, "a {driver} network has no option {option:?}: expected {expected}")
            }
            Self::NoParent => f.write_str(
                "a macvlan network needs a parent interface on this host; specify one, such as `--opt parent=eth0`, or use `--config-from` for a network of services",
            ),
            Self::Parent(given) => write!(f, "parent={given:?} is not the name of an interface"),
            Self::Mode(error) => write!(f, "macvlan_mode: {error}"),
            Self::InternalMacvlan => f.write_str(
                "a macvlan network is part of its parent's network, so it cannot be `--internal`; use `-d bridge`",
            ),
            Self::NoSubnet => f.write_str(
                "a macvlan network uses its parent's subnet; specify it with `--subnet`, and use `--ip-range` to select \
                 a range from which nothing else assigns addresses",
            ),
            Self::Overlap { subnet, other, network } => {
                write!(f, "subnet {subnet} overlaps with {other}, ")?;
                match network {
                    Some(network) => write!(f, "which network \"{network}\" uses; choose another subnet"),
                    None => f.write_str("which this host's sandboxes use for external traffic; choose another subnet"),
                }
            }
            Self::NoFreeSubnet => {
                let [first, second] = POOLS;
                write!(f, "no subnet of {first} or {second} is free on this host; specify one with `--subnet`")
            }
            Self::NoGateway(subnet) => write!(f, "subnet {subnet} has no address left for a gateway"),
            Self::AddressOutside { ip, network, subnets } => {
                write!(f, "{ip} is not in network \"{network}\", which has ")?;
                list(f, subnets)
            }
            Self::AddressReserved { ip, network } => {
                write!(f, "{ip} is reserved on network \"{network}\" (gateway, auxiliary, network or broadcast address)")
            }
            Self::AddressTaken { ip, network, by } => {
                write!(f, "{ip} is taken on network \"{network}\" by \"{by}\"; choose another address")
            }
            Self::MacTaken { mac, network, by } => {
                write!(f, "{mac} is taken on network \"{network}\" by \"{by}\"; choose another address")
            }
            Self::Exhausted { network } => write!(f, "no address is left on network \"{network}\""),
            Self::Twice(network) => write!(f, "network \"{network}\" was given twice, possibly once by its ID"),
            Self::Predefined(name) => {
                write!(f, "network \"{name}\" is predefined and cannot be removed")
            }
            Self::InUse { network, by } => {
                write!(f, "network \"{network}\" is in use by ")?;
                list(f, by)?;
                f.write_str("; disconnect or remove them first")
            }
        }
    }
}

/// How many items of a long list are named.
const MAX_NAMED: usize = 5;

fn list<T: fmt::Display>(f: &mut fmt::Formatter<'_>, all: &[T]) -> fmt::Result {
    for (number, item) in all.iter().take(MAX_NAMED).enumerate() {
        write!(f, "{}{item}", if number == 0 { "" } else { ", " })?;
    }
    match all.len().saturating_sub(MAX_NAMED) {
        0 => Ok(()),
        more => write!(f, " and {more} more"),
    }
}

impl core::error::Error for LocalRefusal {}
