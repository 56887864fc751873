//! The programs that may filter a host's own packets.

/// Ordered as fixes list them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Firewall {
    Ufw,
    Firewalld,
    Iptables,
    Nftables,
}

impl Firewall {
    pub const ALL: [Self; 4] = [Self::Ufw, Self::Firewalld, Self::Iptables, Self::Nftables];

    /// Nodes also send this name to managers.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ufw => "ufw",
            Self::Firewalld => "firewalld",
            Self::Iptables => "iptables",
            Self::Nftables => "nftables",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|firewall| firewall.name() == name)
    }
}
