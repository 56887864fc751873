//! Redirects packets for one port of an address to another port, and rewrites the replies so that they seem to come from the first port.
//!
//! nftables rules rewrite the ports packet by packet. NAT would do the same, but it would track every connection of the namespace.

use super::expressions::{Data, Expressions, Field};
use super::filter::get_rules;
use super::transaction::Transaction;
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire;
use crate::netlink::wire::Messages;
use std::net::Ipv4Addr;
use swarm_model::{NAME_SERVER, Protocol};
use swarm_overlay::table::{Hook, Stage};

const TABLE: &str = "swarmd_redirect";
/// Runs after all filters, so that they see the port that the client asked for.
const REQUESTS: Hook = Hook::filter(Stage::Input, 300);
/// Runs before connection tracking and all filters, so that they see the port that the client asked for in replies too.
const REPLIES: Hook = Hook::filter(Stage::Output, -300);

/// Each protocol with the offset of the checksum in its header.
const PROTOCOLS: [(Protocol, u32); 2] = [(Protocol::Udp, 6), (Protocol::Tcp, 16)];
const RULES: usize = PROTOCOLS.len() * 2;

/// A redirect of `ip`:`from` to `ip`:`to`. All functions work in the calling thread's namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortRedirect {
    pub ip: Ipv4Addr,
    pub from: u16,
    pub to: u16,
}

impl PortRedirect {
    /// Each address has its own table.
    fn table(self) -> String {
        if self.ip == NAME_SERVER { TABLE.to_owned() } else { format!("{TABLE}_{}", self.ip) }
    }

    /// Loads the redirect, in place of an earlier one.
    pub fn load(self) -> Result<(), KernelError> {
        Transaction::create(&self.table(), |transaction| {
            transaction.chain("requests", Some(REQUESTS));
            transaction.chain("replies", Some(REPLIES));
            for protocol in PROTOCOLS {
                let request =
                    self.rule(protocol, (Field::DESTINATION, Field::DESTINATION_PORT), (self.from, self.to));
                let reply = self.rule(protocol, (Field::SOURCE, Field::SOURCE_PORT), (self.to, self.from));
                transaction.rule("requests", &request, None);
                transaction.rule("replies", &reply, None);
            }
        })
    }

    /// A rule that replaces port `old` with port `new` in packets of this protocol with our address.
    fn rule(
        self,
        (protocol, checksum_offset): (Protocol, u32),
        (address, port): (Field, Field),
        (old, new): (u16, u16),
    ) -> Expressions {
        let mut rule = Expressions::default();
        rule.load_field(address).require_equal(&self.ip.octets()).require_protocol(protocol);
        rule.load_field(port).require_equal(&old.to_be_bytes());
        rule.load_constant(Data::Bytes(&new.to_be_bytes())).store_field(port, checksum_offset);
        rule
    }

    /// Loads the redirect again if another program has flushed the rules.
    pub fn ensure(self) -> Result<(), KernelError> {
        let name = self.table();
        let request = |m: &mut Messages| get_rules(m, NFT_FAMILY_IPV4, &name);
        let answers = NetlinkSocket::filter()?.dump_or_nothing(request, "read the port redirect")?;
        let is_in_table =
            |body: &[u8]| wire::attr(body, 4, NFTA_RULE_TABLE).map(wire::text) == Some(name.as_str());
        let rule_count = answers.iter().filter(|answer| is_in_table(&answer.body)).count();
        if rule_count == RULES { Ok(()) } else { self.load() }
    }

    pub fn remove(self) -> Result<(), KernelError> {
        Transaction::delete(&self.table())
    }
}
