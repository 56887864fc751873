//! The areas into which the checks of a node are divided.

/// The subject of a check. Each check replaces its own findings only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Area {
    /// VXLAN between this node and others.
    DataPath,
    /// Packets of encrypted networks between this node and others.
    Encryption,
    /// WireGuard between this node and others.
    Tunnels,
    /// TCP 2377 and gossip on port 7946.
    ControlPorts,
    /// The host's kernel, routes, firewall, clock and disk.
    Host,
    Sandboxes,
    /// Docker, and other container engines.
    Engine,
    /// swarmd's sockets in containers.
    SocketMounts,
    /// The node's session with a manager, and its certificate.
    Membership,
}

impl Area {
    /// The words that follow "the check of" in a sentence. Nodes also send them as the object of a finding, and managers compare them.
    pub fn phrase(self) -> &'static str {
        match self {
            Self::DataPath => "the data path",
            Self::Encryption => "the encryption",
            Self::Tunnels => "the tunnels",
            Self::ControlPorts => "the control ports",
            Self::Host => "the host",
            Self::Sandboxes => "the sandboxes",
            Self::Engine => "the container engine",
            Self::SocketMounts => "the mounted sockets",
            Self::Membership => "the session with a manager",
        }
    }
}
