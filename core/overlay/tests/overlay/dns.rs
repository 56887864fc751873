//! Answers to DNS questions, and how a zone follows its endpoints.

use proptest::prelude::*;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::{
    Alias, Avoidance, AvoidedNodes, DnsName, Endpoint, Id, Readiness, VirtualAddress, mac_for_ip,
};
use swarm_overlay::dns::{Answer, Kind, Order, Zone, answer, answer_searched, name_of_address, reverse_name};
use swarm_overlay::resolv_conf::ResolvConf;
use swarm_overlay::resolv_conf::lookup_form;

fn endpoint(number: u8, name: &str, aliases: &[&str], addresses: &[&str]) -> Endpoint {
    let addresses: Vec<ipnet::IpNet> = addresses.iter().map(|a| a.parse().unwrap()).collect();
    Endpoint {
        id: Id::from_random([number; 16]),
        network: Id::from_random([200; 16]),
        node: Id::from_random([201; 16]),
        sandbox: Id::from_random([202; 16]),
        name: name.parse().unwrap(),
        aliases: aliases.iter().map(|a| a.parse().unwrap()).collect(),
        mac: mac_for_ip(addresses.first().map_or(IpAddr::from([0; 4]), |a| a.addr())),
        addresses,
        created_ms: 0,
        ports: Vec::new(),
        virtuals: Vec::new(),
        readiness: Default::default(),
        labels: None,
        is_ipv6_disabled: false,
        route_target: None,
        is_fallback: false,
    }
}

fn zone(network: &str, endpoints: &[Endpoint]) -> Zone {
    let mut zone = Zone::new(&network.parse::<DnsName>().unwrap());
    endpoints.iter().for_each(|e| zone.put(e));
    zone
}

fn ips(texts: &[&str]) -> Answer {
    Answer::Addresses(texts.iter().map(|t| t.parse().unwrap()).collect())
}

fn order() -> Order<'static> {
    static NONE: AvoidedNodes = AvoidedNodes::new();
    Order { turn: &|| 0, avoided: &NONE }
}

/// Asks as a container with this `resolv.conf` does. The flag is true if the question may be forwarded.
fn searched(resolv_conf: &str, name: &str) -> (Answer, bool) {
    let web = endpoint(1, "web", &[], &["10.0.1.5/24"]);
    let aliases = vec!["web.b.example".parse::<Alias>().unwrap().0];
    let db = Endpoint { aliases, ..endpoint(2, "db", &[], &["10.0.1.6/24"]) };
    let zone = zone("my_net", &[web, db]);
    let search = ResolvConf::parse(resolv_conf.as_bytes()).search_first_in_docker();
    answer_searched(name, &search, |name| (answer([&zone], None, name, Kind::A, order()), true))
}

#[test]
fn own_search_domain_is_answered_and_never_forwarded() {
    for name in ["web.swarmd.internal", "web.my_net.swarmd.internal"] {
        assert_eq!(searched("", name).0, ips(&["10.0.1.5"]), "{name}");
    }
    assert_eq!(searched("", "mail.swarmd.internal"), (Answer::Unknown, false));
    assert_eq!(searched("", "webswarmd.internal"), (Answer::Unknown, true));
}

#[test]
fn endpoint_comes_first_where_the_search_list_would_hide_it() {
    let with = |options: &str, name| searched(&format!("search A.example. b.example\n{options}\n"), name);
    let (web, forwarded) = ((ips(&["10.0.1.5"]), true), (Answer::Unknown, true));
    assert_eq!(with("options ndots:1", "web.a.example"), web);
    assert_eq!(with("options ndots:2", "web.my_net.a.example"), web);
    assert_eq!(with("options ndots:1", "web.b.example").0, ips(&["10.0.1.6"]), "an alias is that very name");
    for name in ["mail.a.example", "web.c.example", "web.my_net.a.example"] {
        assert_eq!(with("options ndots:1", name), forwarded, "{name}");
    }
    for options in ["", "options ndots:0", "options ndots:2 ndots:0"] {
        assert_eq!(with(options, "web.a.example"), forwarded, "{options}");
    }
}

#[test]
fn name_alias_and_qualified_name_have_the_same_answer() {
    let zone = zone("My_Net", &[endpoint(1, "Web", &["www"], &["10.0.1.5/24"])]);
    for name in ["web", "www", "web.my_net", "www.my_net"] {
        assert_eq!(answer([&zone], None, name, Kind::A, order()), ips(&["10.0.1.5"]), "{name}");
    }
    for name in ["my_net", "web.other", "web.my_net.local", "we", "", "."] {
        assert_eq!(answer([&zone], None, name, Kind::A, order()), Answer::Unknown, "{name}");
    }
}

#[test]
fn known_name_without_records_of_the_type_is_empty() {
    let zone = zone("net", &[endpoint(1, "web", &[], &["10.0.1.5/24"])]);
    assert_eq!(answer([&zone], None, "web", Kind::Aaaa, order()), Answer::Empty);
    assert_eq!(answer([&zone], None, "web", Kind::Other, order()), Answer::Empty);
    assert_eq!(answer([&zone], None, "5.1.0.10.in-addr.arpa", Kind::A, order()), Answer::Empty);
    assert_eq!(answer([&zone], None, "6.1.0.10.in-addr.arpa", Kind::Ptr, order()), Answer::Unknown);
}

#[test]
fn names_resolve_to_ipv6_and_addresses_to_names() {
    let zone = zone("net", &[endpoint(1, "web", &["www"], &["10.0.1.5/24", "fd00::5/64"])]);
    assert_eq!(answer([&zone], None, "web", Kind::Aaaa, order()), ips(&["fd00::5"]));
    for ip in ["10.0.1.5", "fd00::5"] {
        let name = name_of_address(ip.parse().unwrap());
        assert_eq!(answer([&zone], None, &name, Kind::Ptr, order()), Answer::Names(vec!["web.net".into()]));
    }
}

#[test]
fn all_networks_of_the_sandbox_answer_and_no_others() {
    let one = zone("one", &[endpoint(1, "web", &[], &["10.0.1.5/24"])]);
    let two =
        zone("two", &[endpoint(2, "web", &[], &["10.0.2.5/24"]), endpoint(3, "db", &[], &["10.0.2.6/24"])]);
    assert_eq!(answer([&one], None, "db", Kind::A, order()), Answer::Unknown);
    assert_eq!(answer([&one, &two], None, "db", Kind::A, order()), ips(&["10.0.2.6"]));
    assert_eq!(answer([&one, &two], None, "web.two", Kind::A, order()), ips(&["10.0.2.5"]));
    assert_eq!(answer(core::iter::empty(), None, "web", Kind::A, order()), Answer::Unknown);
}

/// Another network must not add its endpoints to a name, even if it has records of a type that the first one lacks.
#[test]
fn first_network_that_knows_the_name_answers_alone() {
    let one = zone("one", &[endpoint(1, "web", &["db"], &["10.0.1.5/24"])]);
    let two = zone("two", &[endpoint(2, "pg", &["db"], &["10.0.2.5/24", "fd00::5/64"])]);
    assert_eq!(answer([&one, &two], None, "db", Kind::A, order()), ips(&["10.0.1.5"]));
    assert_eq!(answer([&one, &two], None, "db", Kind::Aaaa, order()), Answer::Empty);
    assert_eq!(answer([&two, &one], None, "db", Kind::A, order()), ips(&["10.0.2.5"]));
    assert_eq!(answer([&one, &two], None, "db.two", Kind::Aaaa, order()), ips(&["fd00::5"]));
}

/// Two Docker containers, and an endpoint whose alias equals another's qualified name.
#[test]
fn alias_with_dots_does_not_hide_a_qualified_name() {
    let with_dots = |number: u8, name: &str, text: &str, ip: &str| {
        let aliases = vec![text.parse::<Alias>().unwrap().0];
        Endpoint { aliases, ..endpoint(number, name, &[], &[ip]) }
    };
    let one = zone(
        "n",
        &[with_dots(1, "db-prod-1", "db.prod", "10.0.1.1/24"), endpoint(2, "db-prod", &[], &["10.0.1.2/24"])],
    );
    let lab = zone("lab1", &[endpoint(3, "s1", &[], &["10.0.2.1/24"])]);
    let thief = zone("other", &[with_dots(4, "thief", "s1.lab1", "10.0.3.1/24")]);
    for (name, ip) in [("db.prod", "10.0.1.1"), ("db.prod.n", "10.0.1.1"), ("db-prod", "10.0.1.2")] {
        assert_eq!(answer([&one, &lab], None, name, Kind::A, order()), ips(&[ip]), "{name}");
    }
    assert_eq!(answer([&thief, &lab], None, "s1.lab1", Kind::A, order()), ips(&["10.0.2.1"]));
    assert_eq!(
        answer([&thief], None, "s1.lab1", Kind::A, order()),
        ips(&["10.0.3.1"]),
        "if no endpoint has this qualified name, the alias is found"
    );
}

#[test]
fn localhost_resolves_to_loopback() {
    let zone = zone("net", &[endpoint(1, "localhost", &[], &["10.0.1.5/24"])]);
    assert_eq!(answer([&zone], None, "localhost", Kind::A, order()), ips(&["127.0.0.1"]));
    assert_eq!(answer([&zone], None, "x.localhost", Kind::Aaaa, order()), ips(&["::1"]));
    assert_eq!(answer([&zone], None, "localhost.net", Kind::A, order()), ips(&["10.0.1.5"]));
}

/// Counts how often each address comes first, if a client uses only every `step`-th answer.
fn firsts(zone: &Zone, answers: u64, step: u64) -> BTreeMap<IpAddr, u64> {
    let mut firsts = BTreeMap::new();
    for turn in (0..answers * step).step_by(step as usize) {
        let order = Order { turn: &|| turn, avoided: &AvoidedNodes::new() };
        let Answer::Addresses(all) = answer([zone], None, "all", Kind::A, order) else {
            panic!("no address")
        };
        *firsts.entry(all[0]).or_default() += 1;
    }
    firsts
}

#[test]
fn addresses_take_turns_in_being_first() {
    for count in 2..=6u8 {
        let shared = |n: u8| endpoint(n, &format!("w{n}"), &["all"], &[&format!("10.0.1.{n}/24")]);
        let zone = zone("net", &(1..=count).map(shared).collect::<Vec<_>>());
        let even = firsts(&zone, 5 * u64::from(count), 1);
        assert_eq!(even.values().copied().collect::<Vec<_>>(), vec![5; count.into()], "{count} addresses");
        // Programs that look up the name several times for each connection use only one of these answers.
        for step in 2..=6 {
            let used = firsts(&zone, 200 * u64::from(count), step);
            assert_eq!(used.len(), usize::from(count), "{count} addresses, every answer number {step}");
            assert!(used.values().all(|n| (150..=250).contains(n)), "{count}, {step}: {used:?}");
        }
    }
}

fn doubting(node: u8) -> AvoidedNodes {
    AvoidedNodes::from([(Id::from_random([node; 16]), [Avoidance::Doubted].into())])
}

/// Addresses on nodes that may be down come last, but are still returned.
#[test]
fn addresses_on_suspected_nodes_come_last() {
    let zone = zone("net", &[on(1, Readiness::Ready), on(2, Readiness::Ready), on(3, Readiness::Ready)]);
    for turn in 0..3 {
        let order = Order { turn: &|| turn, avoided: &doubting(2) };
        let Answer::Addresses(all) = answer([&zone], None, "all", Kind::A, order) else {
            panic!("no address")
        };
        assert_eq!((all.len(), all[2].to_string().as_str()), (3, "10.0.1.2"));
        assert_eq!(
            answer([&zone], None, "w2", Kind::A, order),
            ips(&["10.0.1.2"]),
            "the only address is returned, even if its node may be down"
        );
    }
}

/// The endpoint with this number, on the node with this number.
/// All such endpoints share the alias `all`.
fn on(n: u8, readiness: Readiness) -> Endpoint {
    let made = endpoint(n, &format!("w{n}"), &["all"], &[&format!("10.0.1.{n}/24")]);
    Endpoint { node: Id::from_random([n; 16]), readiness, ..made }
}

#[test]
fn endpoints_that_are_not_ready_answer_only_if_no_other_does() {
    use Readiness::{Ready, Starting, Stopping, Unhealthy};
    // Returns the numbers of the endpoints in the answer. `doubted`: the node that may be down; 0 for none.
    let found = |states: [Readiness; 3], doubted: u8| {
        let all: Vec<Endpoint> = (1..).zip(states).map(|(n, readiness)| on(n, readiness)).collect();
        let order = Order { turn: &|| 0, avoided: &doubting(doubted) };
        let zone = zone("net", &all);
        assert_eq!(answer([&zone], None, "w1", Kind::A, order), ips(&["10.0.1.1"]), "it is the only one");
        let Answer::Addresses(mut all) = answer([&zone], None, "all", Kind::A, order) else {
            panic!("no address")
        };
        all.sort();
        all.iter().map(|ip| ip.to_string().rsplit('.').next().unwrap().to_owned()).collect::<String>()
    };
    assert_eq!(found([Ready, Starting, Ready], 0), "13");
    assert_eq!(found([Stopping, Unhealthy, Ready], 0), "3");
    assert_eq!(found([Stopping, Unhealthy, Starting], 0), "23");
    assert_eq!(found([Stopping, Stopping, Stopping], 0), "123");
    assert_eq!(found([Starting, Stopping, Ready], 3), "3", "its node may lack only the daemon");
    assert_eq!(found([Stopping, Ready, Ready], 3), "23");
}

#[test]
fn readiness_can_change_without_the_names() {
    let mut changed = zone("net", &[on(1, Readiness::Ready), on(2, Readiness::Ready)]);
    changed.set_readiness(Id::from_random([1; 16]), Readiness::Stopping);
    assert_eq!(answer([&changed], None, "all", Kind::A, order()), ips(&["10.0.1.2"]));
    assert_eq!(changed, zone("net", &[on(1, Readiness::Stopping), on(2, Readiness::Ready)]));
}

#[test]
fn endpoint_with_ipv6_disabled_has_no_ipv6_records() {
    let enabled = endpoint(1, "a", &["all"], &["10.0.1.1/24", "fd00::1/64"]);
    let disabled = Endpoint { is_ipv6_disabled: true, ..enabled.clone() };
    let other = endpoint(2, "b", &["all"], &["10.0.1.2/24", "fd00::2/64"]);
    let mut changed = zone("net", &[enabled, other.clone()]);
    changed.put(&disabled);
    let lookup = |name: &str, kind: Kind| answer([&changed], None, name, kind, order());
    assert_eq!(lookup("a", Kind::Aaaa), Answer::Empty);
    assert_eq!(lookup("a", Kind::Any), ips(&["10.0.1.1"]));
    assert_eq!(lookup("all", Kind::Aaaa), ips(&["fd00::2"]));
    let reverse = |ip: &str| lookup(&name_of_address(ip.parse().unwrap()), Kind::Ptr);
    assert_eq!(reverse("fd00::1"), Answer::Empty);
    assert_eq!(reverse("10.0.1.1"), Answer::Names(vec!["a.net".to_owned()]));
    changed.drop_endpoint(disabled.id);
    assert_eq!(changed, zone("net", &[other]));
}

#[test]
fn updated_endpoint_loses_its_old_names() {
    let mut zone = zone("net", &[endpoint(1, "web", &["www"], &["10.0.1.5/24"])]);
    zone.put(&endpoint(1, "web", &["api"], &["10.0.1.6/24"]));
    assert_eq!(answer([&zone], None, "www", Kind::A, order()), Answer::Unknown);
    assert_eq!(answer([&zone], None, "api", Kind::A, order()), ips(&["10.0.1.6"]));
    assert_eq!(answer([&zone], None, "5.1.0.10.in-addr.arpa", Kind::Ptr, order()), Answer::Unknown);
}

#[test]
fn invalid_reverse_names_are_refused() {
    let long = format!("0.{}", name_of_address("fd00::1".parse().unwrap()));
    for name in [
        "1.0.10.in-addr.arpa",
        "1.2.3.4.5.in-addr.arpa",
        "256.0.0.1.in-addr.arpa",
        "01.0.0.1.in-addr.arpa",
        "+1.0.0.1.in-addr.arpa",
        "a.ip6.arpa",
        "in-addr.arpa",
        "ip6.arpa",
        "",
        &long,
    ] {
        assert_eq!(reverse_name(name), None, "{name}");
    }
    assert_eq!(lookup_form("WeB.Net."), "web.net");
}

fn any_endpoint() -> impl Strategy<Value = Endpoint> {
    let label = prop::sample::select(vec!["a", "B", "c", "D1", "e-e"]);
    let aliases = prop::collection::vec(label.clone(), 0..3);
    (0u8..6, label, aliases, 1u8..6, any::<bool>()).prop_map(|(number, name, aliases, host, six)| {
        let (four, six_text) = (format!("10.0.0.{host}/24"), format!("fd00::{host}/64"));
        let both = [four.as_str(), six_text.as_str()];
        endpoint(number, name, &aliases, if six { &both } else { &both[..1] })
    })
}

proptest! {
    /// After any changes, a zone equals one built from the endpoints that are left.
    #[test]
    fn zone_depends_only_on_its_endpoints(steps in prop::collection::vec((any::<bool>(), any_endpoint()), 0..40)) {
        let mut followed = zone("net", &[]);
        let mut left = BTreeMap::new();
        for (put, endpoint) in steps {
            if put {
                followed.put(&endpoint);
                left.insert(endpoint.id, endpoint);
            } else {
                followed.drop_endpoint(endpoint.id);
                left.remove(&endpoint.id);
            }
        }
        let made = zone("net", &left.values().cloned().collect::<Vec<_>>());
        prop_assert_eq!(followed.len(), left.len());
        for name in ["a", "b", "c", "d1", "e-e"] {
            for kind in [Kind::A, Kind::Aaaa, Kind::Other] {
                prop_assert_eq!(answer([&followed], None, name, kind, order()), answer([&made], None, name, kind, order()));
            }
        }
    }

    #[test]
    fn reverse_name_round_trips(v6 in any::<bool>(), bits in any::<u128>()) {
        let ip = if v6 { IpAddr::V6(bits.into()) } else { IpAddr::V4((bits as u32).into()) };
        prop_assert_eq!(reverse_name(&name_of_address(ip)), Some(ip));
    }

    #[test]
    fn any_name_is_answered_without_panic(name in "\\PC{0,80}", tail in prop::sample::select(vec!["", ".in-addr.arpa", ".ip6.arpa"])) {
        let name = format!("{name}{tail}");
        let _ = answer([&zone("net", &[])], None, &name, Kind::Ptr, order());
    }
}

#[test]
fn alias_with_a_virtual_address_resolves_to_it_alone() {
    let balanced = |number: u8, name: &str| {
        let ip = std::net::Ipv4Addr::new(10, 0, 1, 200);
        let virtuals = vec![VirtualAddress { alias: "DB".parse().unwrap(), ip }];
        Endpoint { virtuals, ..endpoint(number, name, &["DB"], &[&format!("10.0.1.{number}/24")]) }
    };
    let mut zone = Zone::new(&"net".parse().unwrap());
    let (one, two) = (balanced(1, "db1"), balanced(2, "db2"));
    zone.put(&one);
    zone.put(&two);
    let ask = |zone: &Zone, name: &str, kind| answer([zone], None, name, kind, order());
    let address = |text: &str| Answer::Addresses(vec![text.parse().unwrap()]);
    assert_eq!(ask(&zone, "db", Kind::A), address("10.0.1.200"));
    assert_eq!(ask(&zone, "db1", Kind::A), address("10.0.1.1"));
    assert_eq!(ask(&zone, "200.1.0.10.in-addr.arpa", Kind::Ptr), Answer::Names(vec!["db.net".into()]));
    zone.drop_endpoint(one.id);
    assert_eq!(ask(&zone, "db", Kind::A), address("10.0.1.200"));
    zone.drop_endpoint(two.id);
    assert_eq!(ask(&zone, "db", Kind::A), Answer::Unknown);
}

#[test]
fn address_of_a_task_resolves_to_its_container_name() {
    let task = endpoint(1, "web-1-abc", &[], &["10.0.1.5/24"]).sandbox.task();
    let container = format!("web.1.{task}");
    let mut named = endpoint(1, "web-1-abc", &["web"], &["10.0.1.5/24"]);
    named.aliases.extend(["tasks.web", &container].map(|name| name.parse::<Alias>().unwrap().0));
    let zone = zone("net", &[named]);
    let name = format!("{container}.net");
    assert_eq!(answer([&zone], None, &name, Kind::A, order()), ips(&["10.0.1.5"]));
    assert_eq!(answer([&zone], None, "5.1.0.10.in-addr.arpa", Kind::Ptr, order()), Answer::Names(vec![name]));
}
