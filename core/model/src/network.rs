//! Networks: what was asked for (`NetworkSpec`) and what was allocated (`Network`).

use crate::name::check_label_limits;
use crate::node::text_enum;
use crate::{DnsName, Labels, LabelsError, NetworkId, TextError, UnknownValue, check_pairs, check_text};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The shortest prefix of an IPv4 network: a /16 has 65,534 addresses.
const SHORTEST_IPV4_PREFIX: u8 = 16;

pub const MAX_CONFIG_NETWORK_NAME: usize = 63;

/// Names of the networks that every host has. A network of the cluster cannot have one of these names.
pub const HOST_NETWORKS: [&str; 4] = ["bridge", "host", "none", "swarm_gwbridge"];

/// VXLAN network identifier, 24 bits (RFC 7348 §5).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Vni(u32);

impl Vni {
    pub const MAX: u32 = (1 << 24) - 1;
    /// The lowest VNI that is allocated automatically. Lower ones are for operators, who choose them with `--opt vni=N`.
    pub const FIRST_ALLOCATED: u32 = 4096;
    /// The network over which nodes check the data path between them. Nobody can choose this number, so no network of any
    /// release has it.
    pub const PATH_CHECK: Self = Self(0);

    pub fn new(number: u32) -> Option<Self> {
        (1..=Self::MAX).contains(&number).then_some(Self(number))
    }

    /// Accepts every number that a VXLAN device can have.
    pub fn from_kernel(number: u32) -> Option<Self> {
        (0..=Self::MAX).contains(&number).then_some(Self(number))
    }

    pub fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for Vni {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

text_enum! {
    /// How a network is built.
    Driver { Overlay = "overlay", Bridge = "bridge", Macvlan = "macvlan" } expected "overlay, bridge or macvlan"
}

text_enum! {
    /// Whether a network belongs to the cluster or to one host.
    Scope { Swarm = "swarm", Local = "local" } expected "swarm or local"
}

/// One subnet as a user asked for it. `inspect` returns it unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IpamConfig {
    /// With the unspecified address, as in `0.0.0.0/26`, it gives only the address family and the size of a subnet from the pools.
    pub subnet: Option<IpNet>,
    pub gateway: Option<IpAddr>,
    /// If set, only addresses in this part of the subnet are allocated.
    pub ip_range: Option<IpNet>,
    /// Addresses that are never allocated, each with a name.
    #[serde(default)]
    pub aux_addresses: BTreeMap<String, IpAddr>,
}

impl IpamConfig {
    /// The subnet, if the user chose its address.
    pub fn given_subnet(&self) -> Option<IpNet> {
        self.subnet.filter(|subnet| !subnet.addr().is_unspecified())
    }

    /// The subnet, if the user chose only its size.
    pub fn sized_subnet(&self) -> Option<IpNet> {
        self.subnet.filter(|subnet| subnet.addr().is_unspecified())
    }
}

/// A network as a user asked for it. Never changed after creation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    pub name: DnsName,
    pub driver: Driver,
    pub attachable: bool,
    /// True if the network gives its sandboxes no external access: no route, and no forwarding of names that the cluster does not
    /// know.
    pub internal: bool,
    pub ipv6: bool,
    pub encrypted: bool,
    /// `--opt mtu=N`: an upper limit. The MTU is lower if a path between two nodes requires it.
    pub mtu: Option<u16>,
    /// `--opt vni=N`.
    pub vni: Option<Vni>,
    #[serde(default)]
    pub ipam: Vec<IpamConfig>,
    /// `--opt` as given, for `inspect`.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    #[serde(default)]
    pub labels: Labels,
    /// Set for a [macvlan network of the cluster](crate::MacvlanNetwork). Since `MACVLAN_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_from: Option<String>,
}

/// One allocated subnet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    pub cidr: IpNet,
    /// Never allocated to an endpoint.
    pub gateway: IpAddr,
    pub ip_range: Option<IpNet>,
    #[serde(default)]
    pub aux_addresses: BTreeMap<String, IpAddr>,
}

/// A network of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub spec: NetworkSpec,
    pub vni: Vni,
    pub subnets: Vec<Subnet>,
    /// True for `ingress`, which is created with the cluster and cannot be removed.
    #[serde(default)]
    pub predefined: bool,
    pub created_ms: u64,
    /// The stack that owns it. Nodes do not receive it. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
}

impl Network {
    pub fn name(&self) -> &DnsName {
        &self.spec.name
    }

    /// True if the network gets another subnet from the pools when it is full.
    pub fn grows_by_itself(&self) -> bool {
        let has_given_subnet = self.spec.given_subnets().any(|subnet| subnet.addr().is_ipv4());
        self.predefined || (self.spec.driver == Driver::Overlay && !has_given_subnet)
    }
}

/// Why a spec is invalid, whatever the state of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    #[error("subnet {subnet} has host bits set: did you mean {}?", .subnet.trunc())]
    HostBits { subnet: IpNet },
    #[error("subnet {subnet} is too large: a network is at most a /{SHORTEST_IPV4_PREFIX} (IPv6: /48)")]
    TooLarge { subnet: IpNet },
    #[error(
        "subnet {subnet} is too small: it needs room for a gateway and an endpoint, at least a /30 (IPv6: \
         /126)"
    )]
    TooSmall { subnet: IpNet },
    #[error("gateway {gateway} is not in subnet {subnet}: choose an address inside it")]
    GatewayOutside { gateway: IpAddr, subnet: IpNet },
    #[error("gateway {gateway} is the network or broadcast address of {subnet}: choose another")]
    GatewayUnusable { gateway: IpAddr, subnet: IpNet },
    #[error("gateway {gateway} lies in none of the subnets given: give its --subnet too")]
    GatewayWithoutSubnet { gateway: IpAddr },
    #[error("ip-range {range} is not inside subnet {subnet}")]
    RangeOutside { range: IpNet, subnet: IpNet },
    #[error("ip-range {range} lies in none of the subnets given: give its --subnet too")]
    RangeWithoutSubnet { range: IpNet },
    #[error("aux-address {name}={address} lies in none of the subnets given")]
    AuxOutside { name: String, address: IpAddr },
    #[error("subnets {one} and {other} overlap")]
    Overlap { one: IpNet, other: IpNet },
    #[error("subnet {subnet} is not for hosts (loopback, link-local, multicast or unspecified)")]
    NotUnicast { subnet: IpNet },
    #[error("subnet {subnet} gives only a size, which requires an overlay network: give its address too")]
    SizeWithoutOverlay { subnet: IpNet },
    #[error("subnet {subnet} is IPv6: add --ipv6")]
    Ipv6NotEnabled { subnet: IpNet },
    #[error("mtu {mtu} is out of range: 576 to 65535 (1280 at least with --ipv6)")]
    MtuOutOfRange { mtu: u16 },
    #[error("option {option:?} is not known: expected encrypted, mtu=N, vni=N or vip")]
    UnknownOption { option: String },
    #[error("option {option}={value:?} is not valid: expected {expected}")]
    BadOption { option: String, value: String, expected: &'static str },
    #[error("--config-from requires the macvlan driver: add -d macvlan")]
    ConfigFromWithoutMacvlan,
    #[error(
        "--config-from takes the name of a config-only network, of at most {MAX_CONFIG_NETWORK_NAME} \
         characters"
    )]
    ConfigFromName,
    #[error("a network cannot have the name of its config-only network: choose another")]
    ConfigFromItself,
    #[error(
        "{flag} cannot be combined with --config-from: the network has only the settings of each node's \
         config-only network"
    )]
    ConfigFromWith { flag: &'static str },
    #[error(transparent)]
    Labels(LabelsError),
    #[error(transparent)]
    Text(TextError),
}

impl NetworkSpec {
    /// The spec of `network create -d DRIVER NAME`.
    pub fn new(name: DnsName, driver: Driver) -> Self {
        Self {
            name,
            driver,
            attachable: false,
            internal: false,
            ipv6: false,
            encrypted: false,
            mtu: None,
            vni: None,
            ipam: Vec::new(),
            options: BTreeMap::new(),
            labels: Labels::new(),
            config_from: None,
        }
    }

    /// Checks what does not depend on the cluster, except for free text: see [`NetworkSpec::check_text`].
    pub fn check(&self) -> Result<(), SpecError> {
        check_label_limits(&self.labels).map_err(SpecError::Labels)?;
        self.check_config_from()?;
        self.check_mtu()?;
        self.ipam.iter().try_for_each(|config| check_ipam(config, self.ipv6))?;
        if let Some(subnet) = self.sized_subnets().next().filter(|_| self.driver != Driver::Overlay) {
            return Err(SpecError::SizeWithoutOverlay { subnet });
        }
        self.check_overlap()
    }

    /// Checks the free text of a new spec. Networks of earlier releases may have any text.
    pub fn check_text(&self) -> Result<(), SpecError> {
        let mut aux_names = self.ipam.iter().flat_map(|config| config.aux_addresses.keys());
        check_pairs("label", &self.labels)
            .and_then(|()| check_pairs("option", &self.options))
            .and_then(|()| aux_names.try_for_each(|name| check_text("aux-address", name)))
            .map_err(SpecError::Text)
    }

    fn check_config_from(&self) -> Result<(), SpecError> {
        let Some(name) = &self.config_from else { return Ok(()) };
        if self.driver != Driver::Macvlan {
            return Err(SpecError::ConfigFromWithoutMacvlan);
        }
        if name.is_empty() || name.len() > MAX_CONFIG_NETWORK_NAME || name.contains(char::is_control) {
            return Err(SpecError::ConfigFromName);
        }
        if name == self.name.as_str() {
            return Err(SpecError::ConfigFromItself);
        }
        let has_options =
            !self.options.is_empty() || self.encrypted || self.mtu.is_some() || self.vni.is_some();
        let settings = [
            (!self.ipam.is_empty(), "--subnet"),
            (self.ipv6, "--ipv6"),
            (self.internal, "--internal"),
            (has_options, "--opt"),
        ];
        match settings.into_iter().find(|(is_given, _)| *is_given) {
            Some((_, flag)) => Err(SpecError::ConfigFromWith { flag }),
            None => Ok(()),
        }
    }

    fn check_mtu(&self) -> Result<(), SpecError> {
        // The minimum link MTU of IPv6 (RFC 8200), and the packet size that every IPv4 host must accept (RFC 791).
        let least = if self.ipv6 { 1280 } else { 576 };
        match self.mtu {
            Some(mtu) if mtu < least => Err(SpecError::MtuOutOfRange { mtu }),
            _ => Ok(()),
        }
    }

    /// The subnets that an operator chose. Others are allocated.
    pub fn given_subnets(&self) -> impl Iterator<Item = IpNet> {
        self.ipam.iter().filter_map(IpamConfig::given_subnet)
    }

    /// The subnets of which an operator chose only the size.
    pub fn sized_subnets(&self) -> impl Iterator<Item = IpNet> {
        self.ipam.iter().filter_map(IpamConfig::sized_subnet)
    }

    fn check_overlap(&self) -> Result<(), SpecError> {
        let subnets: Vec<IpNet> = self.given_subnets().collect();
        for (i, one) in subnets.iter().enumerate() {
            if let Some(other) = subnets.iter().skip(i + 1).find(|other| overlaps(one, other)) {
                return Err(SpecError::Overlap { one: *one, other: *other });
            }
        }
        Ok(())
    }
}

/// True if the two have an address in common.
pub fn overlaps(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

fn check_ipam(config: &IpamConfig, ipv6: bool) -> Result<(), SpecError> {
    if let Some(subnet) = config.subnet {
        check_subnet(subnet, ipv6)?;
    }
    let Some(subnet) = config.given_subnet() else { return check_without_address(config) };
    if let Some(gateway) = config.gateway {
        check_gateway(gateway, subnet)?;
    }
    if let Some(range) = config.ip_range.filter(|range| !subnet.contains(range)) {
        return Err(SpecError::RangeOutside { range, subnet });
    }
    match config.aux_addresses.iter().find(|(_, a)| !subnet.contains(*a)) {
        Some((name, address)) => Err(SpecError::AuxOutside { name: name.clone(), address: *address }),
        None => Ok(()),
    }
}

/// A subnet from the pools has no address yet, so nothing can lie in it.
fn check_without_address(config: &IpamConfig) -> Result<(), SpecError> {
    // Released managers accept auxiliary addresses without any subnet, and `apply` must agree with them.
    let aux = config.subnet.and(config.aux_addresses.first_key_value());
    match (config.gateway, config.ip_range, aux) {
        (Some(gateway), _, _) => Err(SpecError::GatewayWithoutSubnet { gateway }),
        (None, Some(range), _) => Err(SpecError::RangeWithoutSubnet { range }),
        (None, None, Some((name, address))) => {
            Err(SpecError::AuxOutside { name: name.clone(), address: *address })
        }
        (None, None, None) => Ok(()),
    }
}

fn check_subnet(subnet: IpNet, ipv6: bool) -> Result<(), SpecError> {
    let (shortest, longest) = match subnet {
        IpNet::V4(_) => (SHORTEST_IPV4_PREFIX, 30),
        IpNet::V6(_) => (48, 126),
    };
    let address = subnet.network();
    // IPv4: link-local, broadcast, 0.0.0.0/8 and 240.0.0.0/4. IPv6: link-local (fe80::/10).
    let is_special = match address {
        IpAddr::V4(a) => a.is_link_local() || a.is_broadcast() || a.octets()[0] == 0 || a.octets()[0] >= 240,
        IpAddr::V6(a) => a.segments()[0] & 0xffc0 == 0xfe80,
    };
    if subnet.addr() != address {
        Err(SpecError::HostBits { subnet })
    } else if subnet.prefix_len() < shortest {
        Err(SpecError::TooLarge { subnet })
    } else if subnet.prefix_len() > longest {
        Err(SpecError::TooSmall { subnet })
    } else if address.is_loopback() || address.is_multicast() || (is_special && !address.is_unspecified()) {
        Err(SpecError::NotUnicast { subnet })
    } else if matches!(subnet, IpNet::V6(_)) && !ipv6 {
        Err(SpecError::Ipv6NotEnabled { subnet })
    } else {
        Ok(())
    }
}

fn check_gateway(gateway: IpAddr, subnet: IpNet) -> Result<(), SpecError> {
    if !subnet.contains(&gateway) {
        Err(SpecError::GatewayOutside { gateway, subnet })
    } else if gateway == subnet.network() || (gateway.is_ipv4() && gateway == subnet.broadcast()) {
        Err(SpecError::GatewayUnusable { gateway, subnet })
    } else {
        Ok(())
    }
}
