//! Writes the part of an nftables rule that load-balances connections to a published port across its targets.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Display;
use core::net::SocketAddrV4;

/// A rule that sends packets to a chain by a key, as in `meta l4proto . th dport vmap { tcp . 80 : goto tcp80 }`.
pub fn dispatch_rule<K: Display>(key: &str, chains: impl Iterator<Item = (K, String)>) -> Vec<String> {
    let all: Vec<String> = chains.map(|(value, chain)| format!("{value} : goto {chain}")).collect();
    if all.is_empty() { Vec::new() } else { Vec::from([format!("{key} vmap {{ {} }}", all.join(", "))]) }
}

/// `dnat to …`; `None` if there is no target. The targets take turns, so that all get the same number of connections.
pub fn dnat_ports(targets: &[SocketAddrV4]) -> Option<String> {
    match targets {
        [] => None,
        [only] => Some(format!("dnat to {only}")),
        several => {
            let entry =
                |(number, to): (usize, &SocketAddrV4)| format!("{number} : {} . {}", to.ip(), to.port());
            let list = several.iter().enumerate().map(entry).collect::<Vec<_>>().join(", ");
            Some(format!("dnat to numgen inc mod {} map {{ {list} }}", several.len()))
        }
    }
}
