//! Redirects connections that programs in a namespace open, for as long as a process holds a socket.
//!
//! The table belongs to a netlink socket. The kernel deletes the table when the socket closes, also after a crash, and no other program
//! can change or flush it.

use super::expressions::{Expressions, Field, Meta};
use super::transaction::Transaction;
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{NFT_FAMILY_IPV4, NFT_FAMILY_IPV6};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use swarm_model::Protocol;
use swarm_overlay::table::{Hook, Stage};

const CHAIN: &str = "out";
/// Runs just before the NAT chains of other programs (priority -100).
const OUT: Hook = Hook::nat(Stage::Output, -101);

/// A table of redirects. Dropping it deletes the table, which blocks for some milliseconds.
pub struct OwnedRedirects {
    owner: NetlinkSocket,
    table: String,
    exempt_mark: u32,
}

impl OwnedRedirects {
    /// Prepares a table in the calling thread's namespace. Packets with `exempt_mark` keep their destination.
    pub fn open(table: String, exempt_mark: u32) -> Result<Self, KernelError> {
        Ok(Self { owner: NetlinkSocket::filter()?, table, exempt_mark })
    }

    /// Replaces all redirects in one step, from any thread. Each pair has a destination and its replacement of the same family, for UDP
    /// and TCP.
    pub fn set(&mut self, redirects: &[(SocketAddr, SocketAddr)]) -> Result<(), KernelError> {
        let exempt_mark = self.exempt_mark;
        Transaction::refill_owned(&mut self.owner, &self.table, |transaction| {
            transaction.chain(CHAIN, Some(OUT));
            for redirect in redirects {
                for protocol in [Protocol::Udp, Protocol::Tcp] {
                    transaction.rule(CHAIN, &rule(*redirect, protocol, exempt_mark), None);
                }
            }
        })
    }
}

/// A copy of the descriptor keeps the table too.
impl AsFd for OwnedRedirects {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.owner.as_fd()
    }
}

fn rule((from, to): (SocketAddr, SocketAddr), protocol: Protocol, exempt_mark: u32) -> Expressions {
    let (family, field, address) = match from.ip() {
        IpAddr::V4(ip) => (NFT_FAMILY_IPV4, Field::DESTINATION, ip.octets().to_vec()),
        IpAddr::V6(ip) => (NFT_FAMILY_IPV6, Field::DESTINATION_V6, ip.octets().to_vec()),
    };
    let mut rule = Expressions::default();
    rule.load_meta(Meta::Family).require_equal(&[family]).load_field(field).require_equal(&address);
    rule.require_protocol(protocol).load_field(Field::DESTINATION_PORT);
    rule.require_equal(&from.port().to_be_bytes());
    rule.load_meta(Meta::Mark).require_other_than(&exempt_mark.to_ne_bytes()).dnat_to(to);
    rule
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{list_rules, load_rules};
    use swarm_netns::NetNs;

    #[test]
    fn redirects_are_replaced_and_last_until_their_owner_is_dropped() {
        let check = || {
            let listed = || list_rules(&["list", "ruleset"]).unwrap();
            let pair = |from: &str, to: &str| (from.parse().unwrap(), to.parse().unwrap());
            let mut redirects = OwnedRedirects::open("mine".into(), 7).unwrap();
            redirects.set(&[pair("10.89.9.1:53", "127.0.0.1:5300")]).unwrap();
            let both = [pair("10.89.0.1:53", "127.0.0.1:5300"), pair("[fd89::1]:53", "[::1]:5301")];
            redirects.set(&both).unwrap();
            load_rules("flush ruleset").unwrap();
            let rules = listed();
            for rule in [
                "ip daddr 10.89.0.1 udp dport 53 meta mark != 0x00000007 dnat ip to 127.0.0.1:5300",
                "ip6 daddr fd89::1 tcp dport 53 meta mark != 0x00000007 dnat ip6 to [::1]:5301",
            ] {
                assert!(rules.contains(rule), "{rule} is missing in {rules}");
            }
            assert!(!rules.contains("10.89.9.1"), "{rules}");
            drop(redirects);
            // The child processes of other tests hold a copy of the socket until they execute their program.
            assert!((0..100).any(|_| !listed().contains("mine")), "the table is still there");
        };
        NetNs::unnamed().unwrap().run(check).unwrap();
    }
}
