//! Tests the tables that are loaded by netlink. The program `nft` is the reference: it loads the same table from its text.

use crate::net::must;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use swarm_kernel::{ensure_table, load_rules};
use swarm_model::{Id, NAME_SERVER, Readiness};
use swarm_netns::NetNs;
use swarm_overlay::engine_dns;
use swarm_overlay::mesh::{Mesh, Standing, Table, VirtualService, timeouts};
use swarm_overlay::table::Rule;

/// The table of a sandbox. Each number is a virtual IP with this many endpoints.
fn virtual_addresses(endpoints: &[u32]) -> Table {
    let standing = Standing {
        node: Id::from_random([1; 16]),
        readiness: Readiness::Ready,
        is_drained: false,
        is_absent: false,
        is_encrypted: false,
        is_fallback: false,
    };
    let service = |(number, count): (u32, &u32)| VirtualService {
        ip: Ipv4Addr::from_bits(0x0a01_0001 + number),
        endpoints: (1..=*count).map(|host| (standing, Ipv4Addr::from_bits(0x0a02_0000 + host))).collect(),
        retired: vec![Ipv4Addr::from_bits(0x0a03_0001 + number)],
    };
    let sandbox = Id::from_random([2; 16]);
    let balanced = [(sandbox, (0..).zip(endpoints).map(service).collect::<Arc<[_]>>())].into();
    Table::clone(
        &Mesh { balanced, ..Mesh::default() }.tables(&Default::default(), &Default::default()).inside
            [&sandbox],
    )
}

fn ensure(ns: &NetNs, table: &Table) -> bool {
    ns.run(|| ensure_table(table.name, Some(table))).unwrap().unwrap()
}

/// The rules as users see them, and the expressions that the kernel evaluates.
fn listing(ns: &NetNs) -> String {
    let all = must(ns, "nft --stateless --debug=netlink list ruleset");
    // Leaves out the lines about handles, sets and their elements: they differ with the order of creation, and the rules repeat them.
    let is_compared = |line: &&str| {
        !["ip ", "element ", "family ", "map ", "__map"]
            .iter()
            .any(|word| line.trim_start().starts_with(word))
            || line.starts_with("\t\t")
    };
    all.lines().filter(is_compared).collect::<Vec<_>>().join("\n")
}

fn assert_loaded_like_nft(table: &Table) {
    let mut rules = table.chains.iter().flat_map(|chain| &chain.rules);
    assert!(rules.all(|rule| matches!(rule, Rule::Typed(..))), "{} would need nft", table.name);
    let [ours, reference] = [(); 2].map(|()| NetNs::unnamed().unwrap());
    assert!(ensure(&ours, table) && !ensure(&ours, table), "{} must be loaded exactly once", table.name);
    reference.run(|| load_rules(&table.creation())).unwrap().unwrap();
    let expected = listing(&reference);
    assert!(expected.contains(table.name) && expected.contains("[ cmp "), "{expected}");
    assert_eq!(listing(&ours), expected);
}

#[test]
fn tables_of_sandboxes_equal_those_that_nft_loads() {
    assert_loaded_like_nft(&engine_dns::table(SocketAddrV4::new(NAME_SERVER, 61_053)));
    assert_loaded_like_nft(&timeouts(None, &|_| None));
    assert_loaded_like_nft(&timeouts(Some("br0"), &|name| Some(1000 + u32::try_from(name.len()).unwrap())));
    assert_loaded_like_nft(&virtual_addresses(&[0, 1, 2, 7]));
}

#[test]
fn table_larger_than_a_message_and_the_send_buffer_is_loaded() {
    assert_loaded_like_nft(&virtual_addresses(&[&[3000][..], &[2; 1100]].concat()));
}

#[test]
fn changed_or_emptied_table_is_replaced_whole() {
    let [ns, reference] = [(); 2].map(|()| NetNs::unnamed().unwrap());
    let table = virtual_addresses(&[3]);
    let rules = |ns| must(ns, "nft list ruleset");
    ensure(&reference, &table);
    assert!(ensure(&ns, &virtual_addresses(&[2, 2])) && ensure(&ns, &table));
    assert_eq!(rules(&ns), rules(&reference));
    must(&ns, &format!("nft flush table ip {}", table.name));
    assert!(ensure(&ns, &table));
    assert_eq!(rules(&ns), rules(&reference));
    assert!(ns.run(|| ensure_table(table.name, None)).unwrap().unwrap());
    assert_eq!(rules(&ns).trim(), "");
}

mod alone {
    use super::*;
    use std::net::UdpSocket;

    const REPLACEMENTS: usize = 500;

    #[test]
    fn no_new_flow_misses_its_target_while_the_table_is_replaced() {
        let ns = NetNs::unnamed().unwrap();
        let tables = [virtual_addresses(&[2]), virtual_addresses(&[3])];
        for command in ["ip link add out type veth", "ip link set out up", "ip addr add 10.0.0.1/8 dev out"] {
            must(&ns, command);
        }
        // A dropped packet leaves no flow behind, so each datagram begins a new one.
        let counters = "table ip seen { chain last { type filter hook postrouting priority 0; \
                        ip daddr 10.1.0.1 counter drop; ip daddr 10.2.0.0/16 counter drop; }; }";
        ns.run(|| load_rules(counters)).unwrap().unwrap();
        ensure(&ns, &tables[1]);
        let socket = ns.run(|| UdpSocket::bind("0.0.0.0:0")).unwrap().unwrap();
        std::thread::scope(|scope| {
            let loader = scope
                .spawn(|| assert!(tables.iter().cycle().take(REPLACEMENTS).all(|table| ensure(&ns, table))));
            while !loader.is_finished() {
                socket.send_to(b"", "10.1.0.1:9").unwrap_err();
            }
        });
        let seen = must(&ns, "nft list table ip seen");
        assert!(
            seen.contains("10.1.0.1 counter packets 0 ") && !seen.contains("/16 counter packets 0 "),
            "{seen}"
        );
    }
}
