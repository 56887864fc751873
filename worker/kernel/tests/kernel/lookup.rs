//! Tests single lookups in a namespace: routes, neighbors, and the rule that drops a packet.

use crate::net::{World, must, run};
use std::net::IpAddr;
use swarm_kernel::{
    RouteTo, RuleTrace, is_silent, mtu_if_up, outgoing, outgoing_vxlan, refusal_of, wrong_neighbour,
};
use swarm_overlay::blocking_routes::VxlanFlow;

#[test]
fn routes_are_found_with_interface_and_source() {
    let world = World::new(1, 1450);
    let ns = &world.hosts[0].ns;
    must(ns, "ip route add unreachable 198.51.100.1");
    must(ns, "ip route add blackhole 198.51.100.2");
    let to = |ip: [u8; 4]| ns.run(|| outgoing(IpAddr::from(ip))).unwrap().unwrap();
    let RouteTo::Leads(way) = to([198, 51, 100, 9]) else { panic!("the default route leads there") };
    assert_eq!((way.interface.as_str(), way.mtu, way.is_local), ("eth0", 1450, false));
    assert_eq!(way.source, Some(IpAddr::from([192, 0, 2, 1])));
    assert_eq!(way.via, Some(IpAddr::from([192, 0, 2, 254])));
    assert!(matches!(to([192, 0, 2, 1]), RouteTo::Leads(way) if way.is_local));
    assert_eq!([to([198, 51, 100, 1]), to([198, 51, 100, 2])], [RouteTo::Refuses, RouteTo::Refuses]);
    must(ns, "ip route delete default");
    assert_eq!(to([198, 51, 100, 9]), RouteTo::Missing);
    let six: IpAddr = "2001:db8::1".parse().unwrap();
    assert_eq!(ns.run(|| outgoing(six)).unwrap().unwrap(), RouteTo::Missing);
}

#[test]
fn missing_neighbours_are_silent() {
    let world = World::new(2, 1500);
    let ns = &world.hosts[0].ns;
    let silent = |last: u8| ns.run(|| is_silent(IpAddr::from([192, 0, 2, last]))).unwrap().unwrap();
    must(ns, "ping -n -c 1 -W 60 192.0.2.2");
    run(ns, "ping -n -c 1 -W 1 192.0.2.77").unwrap_err();
    assert_eq!((silent(2), silent(77), silent(78)), (false, true, false));
    let up = |name: &str| ns.run(|| mtu_if_up(name)).unwrap().unwrap().is_some();
    assert!(up("eth0") && !up("eth7"));
    must(ns, "ip link set eth0 down");
    assert!(!up("eth0"));
}

#[test]
fn refusing_rule_and_route_are_found() {
    let world = World::new(1, 1500);
    let ns = &world.hosts[0].ns;
    let flow = |last: u8| VxlanFlow {
        from: IpAddr::from([192, 0, 2, 1]),
        to: IpAddr::from([198, 51, 100, last]),
        port: 4789,
    };
    let route = |last: u8| ns.run(|| outgoing_vxlan(&flow(last))).unwrap().unwrap();
    let command = |last: u8| ns.run(|| refusal_of(&flow(last))).unwrap().unwrap().map(|found| found.command);
    assert!(matches!(route(2), RouteTo::Leads(_)));
    for (last, fault) in [
        (2, "ip route add blackhole 198.51.100.2/32"),
        (3, "ip route add unreachable 198.51.100.3/32 table 100"),
        (4, "ip rule add pref 100 ipproto udp dport 4789 prohibit"),
        (4, "ip rule add pref 90 from 192.0.2.1/32 to 198.51.100.0/24 ipproto udp blackhole"),
    ] {
        if last == 3 {
            must(ns, "ip rule add pref 50 to 198.51.100.3/32 table 100");
        }
        must(ns, fault);
        assert_eq!(route(last), RouteTo::Refuses, "{fault}");
        let fix = command(last).unwrap();
        assert_eq!(fix, fault.replace(" add ", " del "));
        must(ns, &fix);
        assert!(matches!(route(last), RouteTo::Leads(_)), "{fix}");
    }
}

#[test]
fn permanent_neighbour_entry_is_wrong_only_if_another_mac_answers() {
    let world = World::new(2, 1500);
    let ns = &world.hosts[0].ns;
    let flow = VxlanFlow { from: [192, 0, 2, 1].into(), to: [192, 0, 2, 2].into(), port: 4789 };
    let wrong = || ns.run(|| wrong_neighbour(&flow)).unwrap().unwrap();
    must(ns, "ping -n -c 1 -W 60 192.0.2.2");
    assert_eq!(wrong(), None);
    must(ns, "ip neigh replace 192.0.2.2 lladdr 02:00:00:00:00:99 dev eth0 nud permanent");
    let found = wrong().unwrap();
    assert_eq!((found.interface.as_str(), found.mac.0[5]), ("eth0", 0x99));
    must(ns, &format!("ip neigh replace 192.0.2.2 lladdr {} dev eth0 nud permanent", found.answers));
    assert_eq!(wrong(), None, "the entry is permanent and right");
    must(ns, "ip neigh replace 192.0.2.77 lladdr 02:00:00:00:00:99 dev eth0 nud permanent");
    let nobody = VxlanFlow { to: [192, 0, 2, 77].into(), ..flow };
    assert_eq!(ns.run(|| wrong_neighbour(&nobody)).unwrap().unwrap(), None, "nothing answers");
}

#[test]
fn rules_that_packets_pass_are_reported() {
    let world = World::new(1, 1500);
    let ns = &world.hosts[0].ns;
    // `nft` names the rules that exist when it starts. Of later ones it may know only the numbers.
    must(ns, "nft add table inet own");
    must(ns, "nft add chain inet own drops { type filter hook output priority 0 ; }");
    must(ns, "nft add rule inet own drops icmp type echo-request drop");
    let follow = "table inet follow {\n chain out {\n type filter hook output priority -350;\n meta l4proto icmp \
                  meta nftrace set 1\n }\n}\n";
    let trace = ns.run(|| RuleTrace::begin(follow)).unwrap().unwrap();
    // The program that collects the reports needs a moment to start, so there are several packets.
    run(ns, "ping -n -c 10 -i 0.2 -W 1 192.0.2.1").unwrap_err();
    let reports = ns.run(|| trace.end("delete table inet follow\n")).unwrap().unwrap();
    assert!(reports.contains("inet own drops rule icmp type echo-request drop (verdict drop)"), "{reports}");
    assert!(!must(ns, "nft list tables").contains("follow"));
}
