//! The table inside the node's router: it passes connections on to endpoints on `ingress`.
//!
//! The router forwards only connections that it has redirected itself. Unless the endpoint has a return path, the router
//! replaces their source by its own address, so that the replies come back to it.

use super::balancing::{dispatch_rule, dnat_ports};
use super::eligible::Eligible;
use super::service::Hop;
use super::stalled_targets::record_calls;
use super::{Destination, INSIDE_TABLE, Table};
use crate::GATEWAY_IFNAME;
use crate::rules::false_resets;
use crate::table::{Hook, Stage};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use swarm_model::HostPort;

const ARRIVING: Hook = Hook::nat(Stage::Prerouting, -100);
const LEAVING: Hook = Hook::nat(Stage::Postrouting, 100);
const FORWARD: Hook = Hook::filter(Stage::Forward, 0);
const ANSWERS: Hook = Hook::filter(Stage::Output, 0);

/// `keeps_source`: a condition in the syntax of `nft`.
pub fn table(eligible: &BTreeMap<HostPort, Eligible<Hop>>, keeps_source: Option<String>) -> Table {
    let masquerade = format!("oifname != \"{GATEWAY_IFNAME}\" ct status dnat masquerade");
    let leaving = keeps_source.map(|condition| format!("{condition} accept")).into_iter().chain([masquerade]);
    let chains: Vec<(HostPort, String)> =
        eligible.iter().filter_map(|(port, all)| Some((*port, rule(*port, &all.new)?))).collect();
    let name = |port: &HostPort| format!("{}{}", port.protocol, port.port);
    let all = chains.iter().map(|(port, _)| (format!("{} . {}", port.protocol, port.port), name(port)));
    let dispatch = dispatch_rule(&format!("iifname \"{GATEWAY_IFNAME}\" meta l4proto . th dport"), all);
    let mut table = Table::new(INSIDE_TABLE)
        .hooked_twice("arriving", ARRIVING, dispatch)
        .hooked("leaving", LEAVING, leaving)
        .hooked(
            "forward",
            FORWARD,
            [
                // A caller knows only the MTU of its own path to this host. If the path to the endpoint has a smaller
                // one, the caller may not be told, so the MSS is set here.
                "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu",
                "ct status dnat accept",
                "drop",
            ],
        )
        .hooked("answers", ANSWERS, [false_resets()]);
    for (port, rule) in &chains {
        table = table.chain(name(port), [rule.as_str()]);
    }
    for (port, hops) in eligible {
        table = table.with_redirect(Destination::Port(*port), targets(&hops.kept));
    }
    record_calls(table)
}

fn rule(port: HostPort, hops: &[Hop]) -> Option<String> {
    dnat_ports(&targets(hops)).map(|dnat| format!("meta l4proto {} {dnat}", port.protocol))
}

fn targets(hops: &[Hop]) -> Vec<SocketAddrV4> {
    let target_of = |hop: &Hop| match hop {
        Hop::Local(_) => None,
        Hop::Ingress(to) => Some(*to),
    };
    hops.iter().filter_map(target_of).collect()
}
