//! Builds the nftables table that sends a container's DNS queries to our name server instead of its engine's.
//!
//! The engine redirects queries for 127.0.0.11 to its own server, which knows only the engine's containers. Our rule comes before the
//! engine's and "redirects" them to the address that they already have, where our server answers. Only the first redirect counts, so the
//! engine's rule has no effect. Our own queries carry a mark that our rule ignores, so they still reach the engine's server.
//!
//! The rule applies only while the address is in a set, where it expires unless the daemon renews it. So if the daemon is gone, the
//! container asks its engine as before.

use crate::table::{Action, Condition, Hook, Object, Rule, Stage, Table};
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use core::time::Duration;
use swarm_model::{NAME_SERVER, Protocol};

pub const NAMES_TABLE: &str = "swarmd_names";
/// The set in which the name server's address must be renewed.
pub const NAMES_SET: &str = "held";
/// The packet mark of our own queries to the engine's server.
pub const OWN_QUERY_MARK: u32 = 0x7377_646e;

/// How often the address is renewed.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// Seconds until the address expires. One renewal may be missed.
const EXPIRY_S: u32 = 6;

/// Runs just before the engine's chain (priority -100).
const OUT: Hook = Hook::nat(Stage::Output, -101);
const PORT: u16 = 53;

pub fn table() -> Table {
    let rule = |protocol| {
        let conditions = [
            Condition::DestinationIn(NAMES_SET),
            Condition::DestinationPort(protocol, PORT),
            Condition::MarkIsNot(OWN_QUERY_MARK),
        ];
        Rule::Typed(Vec::from(conditions), Action::Dnat(SocketAddrV4::new(NAME_SERVER, PORT)))
    };
    Table::new(NAMES_TABLE)
        .object(Object::ExpiringSet { name: NAMES_SET, address: NAME_SERVER, seconds: EXPIRY_S })
        .hooked("out", OUT, [Protocol::Udp, Protocol::Tcp].map(rule))
}
