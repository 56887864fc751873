//! Builds the nftables table that sends a container's DNS queries to our name server instead of its engine's.
//!
//! The engine redirects queries for 127.0.0.11 to its own server, which knows only the engine's containers. Our rule comes before the
//! engine's and sends them to our server at the same address. Only the first redirect counts, so the engine's rule has no effect.
//! Our own queries carry a mark that our rule ignores, so they still reach the engine's server.
//!
//! The rule stays while no server runs. Queries then fail, because the engine would send the cluster's names to external servers.

use crate::table::flow::Flow;
use crate::table::{Action, Condition, Hook, Rule, Stage, Table};
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::{NAME_SERVER, Protocol};

pub const NAMES_TABLE: &str = "swarmd_names";
/// The packet mark of our own queries to the engine's server.
pub const OWN_QUERY_MARK: u32 = 0x7377_646e;
/// The source address of our own queries. For some minutes the kernel remembers to which server it has sent the queries from an address and
/// port. If our queries had the same source address as those of the container's programs, a program that uses the same port later would be
/// sent to the engine's server too.
pub const OWN_QUERY_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);

/// Runs just before the engine's chain (priority -100).
const OUT: Hook = Hook::nat(Stage::Output, -101);
const PORT: u16 = 53;

/// `target`: where queries reach our server.
pub fn table(target: SocketAddrV4) -> Table {
    let rule = |protocol| {
        let conditions = [
            Condition::Destination(NAME_SERVER),
            Condition::DestinationPort(protocol, PORT),
            Condition::MarkIsNot(OWN_QUERY_MARK),
        ];
        Rule::Typed(Vec::from(conditions), Action::Dnat(target))
    };
    Table::new(NAMES_TABLE).hooked("out", OUT, [Protocol::Udp, Protocol::Tcp].map(rule))
}

/// True if a program's queries for the address of `target` go elsewhere, because the flow began while our rule was missing or had another
/// port. A resolver that keeps its socket, as nginx does, never reaches our server until connection tracking forgets that flow.
pub fn bypasses_server(flow: &Flow, target: SocketAddrV4) -> bool {
    let is_query = flow.protocol == Protocol::Udp && flow.to == SocketAddrV4::new(*target.ip(), PORT);
    is_query && *flow.from.ip() != OWN_QUERY_SOURCE && flow.answered_by != target
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_udp_queries_of_programs_to_another_server_bypass_ours() {
        let bypasses = |protocol, ends: [&str; 3]| {
            let [from, to, answered_by] = ends.map(|end| end.parse::<SocketAddrV4>().unwrap());
            let flow = Flow { protocol, from, to, answered_by, answered_to: from, is_answered: true };
            bypasses_server(&flow, SocketAddrV4::new(NAME_SERVER, 61_053))
        };
        let (program, dns, engine) = ("127.0.0.1:4000", "127.0.0.11:53", "127.0.0.11:40000");
        assert!(bypasses(Protocol::Udp, [program, dns, engine]));
        assert!(bypasses(Protocol::Udp, [program, dns, dns]), "no rule has translated it");
        assert!(!bypasses(Protocol::Udp, [program, dns, "127.0.0.11:61053"]));
        assert!(!bypasses(Protocol::Udp, ["127.0.0.12:4000", dns, engine]), "our own query");
        assert!(!bypasses(Protocol::Udp, [program, "192.0.2.1:53", "192.0.2.1:53"]));
        assert!(!bypasses(Protocol::Tcp, [program, dns, engine]), "the connection would break");
    }
}
