//! Decides whether a program serves a port at one address.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

/// Whether a program listens on a port at one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Listening {
    Here,
    /// At other addresses only.
    Elsewhere(Vec<IpAddr>),
    Nowhere,
}

/// Decides whether one of these sockets serves an address and port. `ipv6_only`: the ports whose sockets at `::`
/// take no IPv4.
pub fn listening(sockets: &[SocketAddr], ipv6_only: &BTreeSet<u16>, at: SocketAddr) -> Listening {
    let same_port: Vec<IpAddr> =
        sockets.iter().filter(|socket| socket.port() == at.port()).map(SocketAddr::ip).collect();
    let serves = |ip: &IpAddr| match ip {
        // A socket at `::` also takes IPv4, unless its program has switched that off.
        IpAddr::V6(v6) if v6.is_unspecified() => at.is_ipv6() || !ipv6_only.contains(&at.port()),
        IpAddr::V4(v4) if v4.is_unspecified() => at.is_ipv4(),
        ip => ip.to_canonical() == at.ip(),
    };
    if same_port.is_empty() {
        Listening::Nowhere
    } else if same_port.iter().any(serves) {
        Listening::Here
    } else {
        Listening::Elsewhere(same_port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_must_serve_the_address() {
        let sockets: Vec<SocketAddr> = ["127.0.0.1:80", "[::]:443", "0.0.0.0:53", "10.0.1.3:22"]
            .map(|text| text.parse().unwrap())
            .into();
        let at = |text: &str| listening(&sockets, &BTreeSet::new(), text.parse().unwrap());
        assert_eq!(at("10.0.1.3:80"), Listening::Elsewhere([IpAddr::from([127, 0, 0, 1])].into()));
        for served in ["10.0.1.3:443", "[fd00::3]:443", "10.0.1.3:53", "10.0.1.3:22"] {
            assert_eq!(at(served), Listening::Here, "{served}");
        }
        assert!(matches!(at("[fd00::3]:53"), Listening::Elsewhere(_)));
        assert_eq!(at("10.0.1.3:81"), Listening::Nowhere);
        let ipv6_only = |text: &str| listening(&sockets, &BTreeSet::from([443]), text.parse().unwrap());
        assert_eq!(ipv6_only("[fd00::3]:443"), Listening::Here);
        assert_eq!(ipv6_only("10.0.1.3:443"), Listening::Elsewhere([IpAddr::from([0; 16])].into()));
    }
}
