//! Redirects packets for one port of an address to another port, and rewrites the replies so that they seem to come from the first port.
//!
//! nftables rules rewrite the ports packet by packet. NAT would do the same, but it would track every connection of the namespace. So
//! only namespaces in which the kernel rejects rewriting get NAT.

use super::expressions::{Data, Expressions, Field};
use super::filter::get_rules;
use super::transaction::Transaction;
use super::translation::UDP_CHECKSUM;
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire;
use crate::netlink::wire::Messages;
use nix::errno::Errno;
use std::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::{NAME_SERVER, Protocol};
use swarm_overlay::rules::Translation;
use swarm_overlay::table::{Hook, Stage};

const TABLE: &str = "swarmd_redirect";
/// Runs after all filters, so that they see the port that the client asked for.
const REQUESTS: Hook = Hook::filter(Stage::Input, 300);
/// Runs before connection tracking and all filters, so that they see the port that the client asked for in replies too.
const REPLIES: Hook = Hook::filter(Stage::Output, -300);
/// Runs after the NAT rules of a container engine and of the namespace's programs (priority -100), so that these take precedence, as they do
/// over [`REQUESTS`].
const NAT: Hook = Hook::nat(Stage::Output, 0);

/// Each protocol with the offset of the checksum in its header.
const PROTOCOLS: [(Protocol, u32); 2] = [(Protocol::Udp, UDP_CHECKSUM), (Protocol::Tcp, 16)];

/// A redirect of `ip`:`from` to `ip`:`to`. All functions work in the calling thread's namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortRedirect {
    pub ip: Ipv4Addr,
    pub from: u16,
    pub to: u16,
}

/// A [`PortRedirect`] that the kernel has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadedRedirect {
    redirect: PortRedirect,
    translation: Translation,
}

impl PortRedirect {
    /// Each address has its own table.
    fn table(self) -> String {
        if self.ip == NAME_SERVER { TABLE.to_owned() } else { format!("{TABLE}_{}", self.ip) }
    }

    /// Loads the redirect, in place of an earlier one.
    pub fn load(self) -> Result<LoadedRedirect, KernelError> {
        let load_with = |translation| {
            let loaded = LoadedRedirect { redirect: self, translation };
            loaded.load().map(|()| loaded)
        };
        match load_with(Translation::Rewrite) {
            Err(error) if error.errno() == Some(Errno::EPERM) => load_with(Translation::Nat),
            loaded => loaded,
        }
    }

    fn add_rewriting(self, transaction: &mut Transaction<'_>) {
        transaction.chain("requests", Some(REQUESTS));
        transaction.chain("replies", Some(REPLIES));
        for protocol in PROTOCOLS {
            let request =
                self.rewrite(protocol, (Field::DESTINATION, Field::DESTINATION_PORT), (self.from, self.to));
            let reply = self.rewrite(protocol, (Field::SOURCE, Field::SOURCE_PORT), (self.to, self.from));
            transaction.rule("requests", &request, None);
            transaction.rule("replies", &reply, None);
        }
    }

    fn add_nat(self, transaction: &mut Transaction<'_>) {
        transaction.chain("requests", Some(NAT));
        for (protocol, _) in PROTOCOLS {
            let mut rule = self.matching(protocol, (Field::DESTINATION, Field::DESTINATION_PORT), self.from);
            rule.dnat_to(SocketAddrV4::new(self.ip, self.to));
            transaction.rule("requests", &rule, None);
        }
    }

    /// A rule that replaces port `old` with port `new` in packets of this protocol with our address.
    fn rewrite(
        self,
        (protocol, checksum_offset): (Protocol, u32),
        (address, port): (Field, Field),
        (old, new): (u16, u16),
    ) -> Expressions {
        let mut rule = self.matching(protocol, (address, port), old);
        rule.load_constant(Data::Bytes(&new.to_be_bytes())).store_field(port, checksum_offset);
        rule
    }

    /// The conditions for packets of this protocol with our address and this port number.
    fn matching(self, protocol: Protocol, (address, port): (Field, Field), number: u16) -> Expressions {
        let mut rule = Expressions::default();
        rule.load_field(address).require_equal(&self.ip.octets()).require_protocol(protocol);
        rule.load_field(port).require_equal(&number.to_be_bytes());
        rule
    }
}

impl LoadedRedirect {
    /// True if connection tracking remembers the redirect for each flow.
    pub fn uses_nat(self) -> bool {
        self.translation == Translation::Nat
    }

    /// Where another NAT rule must send a flow that is meant for the redirect's target. The kernel applies only one NAT rule to a flow, but
    /// it still rewrites the packets afterwards.
    pub fn nat_target(self) -> SocketAddrV4 {
        let PortRedirect { ip, from, to } = self.redirect;
        SocketAddrV4::new(ip, if self.uses_nat() { to } else { from })
    }

    /// Loads the redirect again if another program has flushed the rules. Returns true if it did.
    pub fn ensure(self) -> Result<bool, KernelError> {
        let name = self.redirect.table();
        let request = |m: &mut Messages| get_rules(m, NFT_FAMILY_IPV4, &name);
        let answers = NetlinkSocket::filter()?.dump_or_nothing(request, "read the port redirect")?;
        let is_in_table =
            |body: &[u8]| wire::attr(body, 4, NFTA_RULE_TABLE).map(wire::text) == Some(name.as_str());
        let rule_count = answers.iter().filter(|answer| is_in_table(&answer.body)).count();
        let rules_per_protocol = if self.uses_nat() { 1 } else { 2 };
        if rule_count == PROTOCOLS.len() * rules_per_protocol {
            Ok(false)
        } else {
            self.load().map(|()| true)
        }
    }

    pub fn remove(self) -> Result<(), KernelError> {
        Transaction::delete(&self.redirect.table())
    }

    fn load(self) -> Result<(), KernelError> {
        Transaction::create(&self.redirect.table(), |transaction| match self.translation {
            Translation::Rewrite => self.redirect.add_rewriting(transaction),
            Translation::Nat => self.redirect.add_nat(transaction),
        })
    }
}
