//! Names on a network that several stacks share.

use std::net::{IpAddr, Ipv4Addr};
use swarm_model::{
    Alias, AssignedTask, Discovery, DnsName, Endpoint, Id, Labels, StackService, TaskStatus, VirtualAddress,
    mac_for_ip,
};
use swarm_overlay::dns::{Answer, Callers, Kind, Order, Zone, answer};

/// The last byte of the virtual IP that all endpoints with the alias `db` share.
const SHARED: u8 = 200;

fn name(text: &str) -> DnsName {
    text.parse::<Alias>().unwrap().0
}

/// The service `STACK_NAME` with the aliases `db` and `Old.Name`.
fn service(number: u8, full_name: &str) -> StackService {
    StackService {
        network: Id::from_random([0; 16]),
        id: Id::from_random([number; 16]),
        name: name(full_name),
        stack: full_name.split('_').next().unwrap().into(),
        aliases: vec![name("db"), name("Old.Name")],
    }
}

/// Adds a service with one task, whose host name is `primary`. Its addresses end with `number`, its virtual IP with `number + 100`.
fn run(zone: &mut Zone, number: u8, full_name: &str, discovery: Discovery) {
    zone.put_service(&service(number, full_name));
    let names = [full_name, "db", "Old.Name"];
    let of_tasks = names.map(|one| name(&format!("tasks.{one}")));
    let virtuals = names.into_iter().zip([number + 100, SHARED, SHARED + 1]);
    let virtuals = virtuals
        .map(|(alias, last)| VirtualAddress { alias: name(alias), ip: Ipv4Addr::new(10, 0, 0, last) });
    zone.put(&Endpoint {
        id: Id::from_random([number; 16]),
        network: Id::from_random([0; 16]),
        node: Id::from_random([0; 16]),
        sandbox: Id::from_random([number; 16]),
        name: name(&format!("{full_name}-1")),
        aliases: names.map(name).into_iter().chain(of_tasks).chain([name("primary")]).collect(),
        addresses: vec![
            format!("10.0.0.{number}/24").parse().unwrap(),
            format!("fd00::{number}/64").parse().unwrap(),
        ],
        mac: mac_for_ip(IpAddr::from([10, 0, 0, number])),
        created_ms: 0,
        ports: Vec::new(),
        virtuals: virtuals.filter(|_| discovery == Discovery::VirtualAddress).collect(),
        readiness: Default::default(),
        labels: None,
        is_ipv6_disabled: false,
        route_target: None,
        is_fallback: false,
    });
}

fn zone(network: &str, services: &[(u8, &str)], discovery: Discovery) -> Zone {
    let mut zone = Zone::new(&name(network));
    services.iter().for_each(|(number, full_name)| run(&mut zone, *number, full_name, discovery));
    zone
}

fn task(stack: &str) -> AssignedTask {
    AssignedTask {
        id: Id::from_random([9; 16]),
        service: Id::from_random([9; 16]),
        service_name: name("app"),
        service_labels: Labels::from([("com.docker.stack.namespace".into(), stack.into())]).into(),
        slot: 1,
        is_job: false,
        wanted: true,
        hands_over: false,
        earlier_failures: 0,
        status: TaskStatus::default(),
        endpoints: Vec::new(),
        host_ports: Vec::new(),
        files: Default::default(),
        template: "{}".into(),
        login: None,
        is_held: false,
        earlier_attempts: 0,
        checked_volumes: Vec::new(),
        expected_volumes: Vec::new(),
        is_probed: false,
        macvlans: Vec::new(),
        has_safe_defaults: false,
        must_serve: Default::default(),
        is_rechecked: false,
    }
}

/// The addresses that a task gets after it was assigned in these forms.
fn ask_as(forms: &[AssignedTask], zones: &[&Zone], name: &str) -> String {
    let mut callers = Callers::default();
    forms.iter().for_each(|task| callers.put(task));
    let order = Order { turn: &|| 0, avoided: &Default::default() };
    match answer(zones.iter().copied(), callers.get(&forms[0].id.sandbox()), name, Kind::Any, order) {
        Answer::Addresses(all) => all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        other => format!("{other:?}"),
    }
}

fn ask(stack: &str, zones: &[&Zone], name: &str) -> String {
    ask_as(&[task(stack)], zones, name)
}

#[test]
fn alias_resolves_to_the_service_of_the_callers_stack() {
    let both = [(1, "shop_db"), (2, "blog_db")];
    let (vip, dnsrr) =
        (zone("proxy", &both, Discovery::VirtualAddress), zone("proxy", &both, Discovery::Tasks));
    for (stack, n) in [("shop", 1), ("blog", 2)] {
        let own_task = format!("10.0.0.{n} fd00::{n}");
        for name in ["db", "old.name", "db.proxy"] {
            assert_eq!(ask(stack, &[&vip], name), format!("10.0.0.10{n}"), "{name}");
            assert_eq!(ask(stack, &[&dnsrr], name), own_task, "{name}");
        }
        for name in ["tasks.db", "tasks.db.proxy", "primary"] {
            assert_eq!(ask(stack, &[&vip], name), own_task, "{name}");
        }
    }
    assert_eq!(ask("shop", &[&vip], "blog_db"), "10.0.0.102");
}

#[test]
fn caller_whose_stack_lacks_the_name_gets_all_endpoints() {
    let shared = zone("proxy", &[(1, "shop_db"), (2, "blog_db")], Discovery::VirtualAddress);
    assert_eq!(ask("edge", &[&shared], "db"), "10.0.0.200");
    assert_eq!(ask("edge", &[&shared], "tasks.db"), "10.0.0.1 10.0.0.2 fd00::1 fd00::2");
}

#[test]
fn own_service_on_a_later_network_comes_first() {
    let shared = zone("proxy", &[(2, "blog_db")], Discovery::VirtualAddress);
    let private = zone("back", &[(1, "shop_db")], Discovery::VirtualAddress);
    assert_eq!(ask("shop", &[&shared, &private], "db"), "10.0.0.101");
    assert_eq!(ask("shop", &[&shared, &private], "db.proxy"), "10.0.0.200");
}

#[test]
fn own_service_without_tasks_hides_other_stacks_until_it_is_removed() {
    let mut shared = zone("proxy", &[(2, "blog_db")], Discovery::VirtualAddress);
    let own = service(1, "shop_db");
    shared.put_service(&own);
    for name in ["db", "tasks.db", "db.proxy"] {
        assert_eq!(ask("shop", &[&shared], name), "Empty", "{name}");
    }
    shared.drop_service(own.id);
    assert_eq!(ask("shop", &[&shared], "db"), "10.0.0.200");
    let removed = AssignedTask { template: "".into(), service_labels: Default::default(), ..task("shop") };
    assert_eq!(ask_as(&[task("shop"), removed], &[&shared], "db"), "Empty", "the whole stack is removed");
}

#[test]
fn recreated_service_keeps_its_aliases_in_any_order_of_changes() {
    let mut shared = zone("proxy", &[(1, "shop_db"), (2, "blog_db")], Discovery::VirtualAddress);
    shared.put_service(&service(3, "shop_db"));
    shared.drop_service(service(1, "shop_db").id);
    assert_eq!(ask("shop", &[&shared], "db"), "10.0.0.101");
}

#[test]
fn shared_alias_keeps_its_virtual_ip_unless_another_stack_has_it() {
    let mut shared = zone("proxy", &[(1, "shop_blue"), (2, "shop_green")], Discovery::VirtualAddress);
    assert_eq!(ask("shop", &[&shared], "db"), "10.0.0.200");
    run(&mut shared, 3, "blog_db", Discovery::VirtualAddress);
    assert_eq!(ask("shop", &[&shared], "db"), "10.0.0.101 10.0.0.102");
}

#[test]
fn private_alias_resolves_only_in_its_stack_and_is_not_forwarded() {
    let mut proxy = zone("proxy", &[(1, "shop_db")], Discovery::VirtualAddress);
    proxy.put_service(&StackService { aliases: vec![name("cache")], ..service(1, "shop_db") });
    assert_eq!(ask("shop", &[&proxy], "cache"), "10.0.0.101");
    assert_eq!([ask("blog", &[&proxy], "cache"), ask("blog", &[&proxy], "cache.proxy")], ["Empty", "Empty"]);
    assert_eq!(ask("blog", &[&proxy], "mail"), "Unknown");
}
