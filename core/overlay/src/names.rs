//! Names of kernel objects: how ids become names that the kernel accepts (15 bytes for an interface), and how our
//! objects are distinguished from others.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use swarm_model::{EndpointId, NetworkId, SandboxId};

/// The bridge inside a network's namespace.
pub const BRIDGE: &str = "br0";
/// The VXLAN device inside a cluster network's namespace.
pub const VXLAN: &str = "vxlan0";
/// The bridge in the daemon's own namespace, through which sandboxes reach the external network.
pub const GATEWAY_BRIDGE: &str = "swarm_gwbridge";
/// The interface of a sandbox on [`GATEWAY_BRIDGE`]. The sandbox's default route leads through it.
pub const GATEWAY_IFNAME: &str = "gw0";
/// The name of the nftables tables with the port check and, on the gateway, with forwarding and masquerade.
pub const TABLE: &str = "swarmd";
/// The set for the port check of IPv4.
pub const SET_V4: &str = "v4";
/// The set for the port check of IPv6.
pub const SET_V6: &str = "v6";
/// Prefix of the names of ports on [`GATEWAY_BRIDGE`].
pub const GATEWAY_PORT_PREFIX: &str = "gw-";
/// Prefix of the names of exposed ports, and of their ends in the host's namespace.
pub const EXPOSED_PORT_PREFIX: &str = "sw-";
/// The routing protocol number of our routes (`man 8 ip-route`: values from 5 to 255 are free to use).
pub const ROUTE_PROTOCOL: u8 = 83;
/// The metric of our routes in sandboxes. It is higher than what people and programs usually set, so a route to the
/// same destination that the namespace's owner has set takes precedence.
pub const ROUTE_METRIC: u32 = 4242;

/// The length of an id's short form.
const SHORT: usize = 12;
/// The longest interface name that the kernel accepts.
const MAX_IFNAME_BYTES: usize = 15;

/// The namespace of one overlay or bridge network: `ov-` and the first 12 characters of the network's id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OverlayNs([u8; SHORT]);

impl OverlayNs {
    /// The namespace of the network over which nodes check the data path between them.
    pub const PATH_CHECK: Self = Self(*b"datapathtest");

    pub fn of(network: NetworkId) -> Self {
        let mut short = [b'0'; SHORT];
        short.iter_mut().zip(network.short().bytes()).for_each(|(to, from)| *to = from);
        Self(short)
    }

    /// Reads the name of a file in `<run-dir>/netns`. `None` if it is not ours.
    pub fn from_file_name(name: &str) -> Option<Self> {
        let short: [u8; SHORT] = name.strip_prefix("ov-")?.as_bytes().try_into().ok()?;
        let ours = |c: &u8| c.is_ascii_digit() || c.is_ascii_lowercase();
        short.iter().all(ours).then_some(Self(short))
    }

    pub fn as_str(&self) -> &str {
        // Both constructors accept only ASCII.
        core::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for OverlayNs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ov-{}", self.as_str())
    }
}
impl fmt::Debug for OverlayNs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The file name of a sandbox's namespace: `sb-` and the first 12 characters of its id.
pub fn sandbox_file_name(sandbox: SandboxId) -> String {
    format!("sb-{}", sandbox.short())
}

/// The name of a port's host end. It is made from an id, so it is the same after every restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortName {
    text: [u8; MAX_IFNAME_BYTES],
}

impl PortName {
    /// `v` and the first 14 characters of the endpoint's id (72 bits).
    pub fn of_endpoint(endpoint: EndpointId) -> Self {
        Self::join("v", endpoint.as_str())
    }

    /// `t` and the first 14 characters of the endpoint's id: the port of a virtual machine. Its end on the host has
    /// the same name.
    pub fn of_tap(endpoint: EndpointId) -> Self {
        Self::join("t", endpoint.as_str())
    }

    /// If this is the port of a tap: the tap's alternative name (altname), by which the tap is found even if it
    /// was renamed.
    pub fn tap(&self) -> Option<Self> {
        self.as_str().strip_prefix('t').map(|rest| Self::join("T", rest))
    }

    /// `sw-` and the first 12 characters of the endpoint's id: a port that is exposed on the host. Its end there has
    /// the same name.
    pub fn of_exposed(endpoint: EndpointId) -> Self {
        Self::join(EXPOSED_PORT_PREFIX, endpoint.as_str())
    }

    pub fn is_exposed(&self) -> bool {
        self.as_str().starts_with(EXPOSED_PORT_PREFIX)
    }

    /// `gw-` and the first 12 characters of the sandbox's id.
    pub fn of_gateway(sandbox: SandboxId) -> Self {
        Self::join(GATEWAY_PORT_PREFIX, sandbox.as_str())
    }

    /// Reads a name reported by the kernel. `None` if it is empty or too long for an interface.
    pub fn from_kernel(name: &str) -> Option<Self> {
        (!name.is_empty() && name.len() <= MAX_IFNAME_BYTES).then(|| Self::join(name, ""))
    }

    /// Concatenates both texts, and cuts or pads the result with zeros to the length of an interface name.
    fn join(prefix: &str, rest: &str) -> Self {
        let mut text = [0u8; MAX_IFNAME_BYTES];
        text.iter_mut().zip(prefix.bytes().chain(rest.bytes())).for_each(|(to, from)| *to = from);
        Self { text }
    }

    pub fn as_str(&self) -> &str {
        let end = self.text.iter().position(|c| *c == 0).unwrap_or(self.text.len());
        self.text.get(..end).and_then(|text| core::str::from_utf8(text).ok()).unwrap_or_default()
    }

    /// The alias of both ends. It shows that an interface is ours, whatever its name is now.
    pub fn ifalias(&self) -> String {
        format!("swarmd {self}")
    }
}

impl fmt::Display for PortName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
impl fmt::Debug for PortName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The path of the nsfs file of a sandbox's network namespace.
pub type NetnsPath = Arc<str>;

/// A part of the host in which we have objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// The daemon's own namespace, with [`GATEWAY_BRIDGE`].
    Gateway,
    /// The namespace of one network, with [`BRIDGE`].
    Overlay(OverlayNs),
    /// Interfaces of macvlan networks, which are in sandboxes and have no bridge.
    ///
    /// They have no end on the host that could be listed. So the worker looks for them in all sandboxes, including
    /// those that should have none. That way a network removed while no daemon was running leaves nothing behind.
    Macvlan,
}

impl Scope {
    /// The name of its bridge; empty if it has none.
    pub fn bridge(&self) -> &'static str {
        match self {
            Self::Gateway => GATEWAY_BRIDGE,
            Self::Overlay(_) => BRIDGE,
            Self::Macvlan => "",
        }
    }

    /// The option for `ip` and `bridge` that selects the namespace, with a leading space. Empty for our own
    /// namespace.
    pub fn option(&self) -> String {
        match self {
            Self::Gateway | Self::Macvlan => String::new(),
            Self::Overlay(ns) => format!(" -n {ns}"),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gateway => f.write_str(GATEWAY_BRIDGE),
            Self::Overlay(ns) => fmt::Display::fmt(ns, f),
            Self::Macvlan => f.write_str("macvlan"),
        }
    }
}
