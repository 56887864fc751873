//! Tests that the kernel enforces exactly what `swarm_model::policy_decision` decides.

use crate::net::{World, eventually, must, run};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use swarm_model::policy_decision::{Identity, Verdict, decide};
use swarm_model::{Endpoint, EndpointId, HostPort, MacAddr, NetworkId, NetworkLabels, Policy, Protocol};
use swarm_netns::NetNs;
use swarm_overlay::policy::RuleId;

const PORTS: [u16; 2] = [80, 81];
/// How long a packet may take to arrive, and how long the test waits for one that must not.
const ARRIVES: Duration = Duration::from_secs(60);
const IS_DROPPED: Duration = Duration::from_millis(15);
/// A datagram from a port that was used before could pass as the reply of an earlier flow.
static NEXT_SOURCE_PORT: AtomicU16 = AtomicU16::new(10_000);

struct Member {
    id: EndpointId,
    ns: NetNs,
    ips: [IpAddr; 2],
    _listeners: Vec<TcpListener>,
    receivers: Vec<UdpSocket>,
}

impl Member {
    /// Has the addresses 10.0.1.`number` and fd00:1::`number`. `name` is STACK_SERVICE.
    fn join(world: &mut World, network: NetworkId, host: usize, number: u8, name: &str) -> Self {
        let sandbox = world.sandbox(host, number.into());
        let ips = [format!("10.0.1.{number}"), format!("fd00:1::{number}")];
        let id =
            world.attach(host, network, sandbox, &[&format!("{}/24", ips[0]), &format!("{}/64", ips[1])]);
        let stack = name.split_once('_').map(|(stack, _)| stack.into());
        let labels = NetworkLabels { service: name.parse().ok(), stack, ..NetworkLabels::default() };
        world.assigned.endpoints.get_mut(&id).unwrap().labels = Some(Arc::new(labels));
        world.apply_all();
        let ns = world.in_sandbox(host, sandbox);
        let listeners = ns.run(|| PORTS.map(|port| TcpListener::bind(("::", port)).unwrap())).unwrap();
        let receivers = ns.run(|| PORTS.map(|port| UdpSocket::bind(("::", port)).unwrap())).unwrap();
        Self {
            id,
            ns,
            ips: ips.map(|ip| ip.parse().unwrap()),
            _listeners: listeners.into(),
            receivers: receivers.into(),
        }
    }

    fn endpoint<'w>(&self, world: &'w World) -> &'w Endpoint {
        &world.assigned.endpoints[&self.id]
    }

    fn set_policy(&self, world: &mut World, policy: Option<Policy>) {
        let labels = world.assigned.endpoints.get_mut(&self.id).unwrap().labels.as_mut().unwrap();
        Arc::make_mut(labels).policy = policy;
    }

    /// For UDP, also checks that the reply to a fragmented datagram returns.
    fn reaches(&self, to: &Self, family: usize, port: HostPort, wait: Duration) -> bool {
        let address = SocketAddr::new(to.ips[family], port.port);
        if port.protocol == Protocol::Tcp {
            return self.ns.run(|| TcpStream::connect_timeout(&address, wait)).unwrap().is_ok();
        }
        let source = (self.ips[family], NEXT_SOURCE_PORT.fetch_add(1, Ordering::Relaxed));
        let sender = self.ns.run(|| UdpSocket::bind(source)).unwrap().unwrap();
        let receiver = &to.receivers[usize::from(port.port - PORTS[0])];
        sender.send_to(&[0; 3_000], address).unwrap();
        receiver.set_read_timeout(Some(wait)).unwrap();
        let Ok((_, from)) = receiver.recv_from(&mut [0]) else { return false };
        receiver.send_to(&[0; 3_000], from).unwrap();
        sender.set_read_timeout(Some(ARRIVES)).unwrap();
        sender.recv(&mut [0]).expect("the reply arrives");
        true
    }
}

fn tcp(port: u16) -> HostPort {
    HostPort { protocol: Protocol::Tcp, port }
}

fn network(world: &mut World) -> NetworkId {
    world.network(1, &["10.0.1.0/24", "fd00:1::/64"], |_| {})
}

fn policy() -> impl Strategy<Value = Option<Policy>> {
    let callers =
        select(&["web", "db", "stack=shop", "stack=blog", "service=blog_web", "service=cron", "nobody"]);
    let rule = (callers, select(&["", ":80", ":81", ":80/udp"]))
        .prop_map(|(callers, port)| [callers, port].concat());
    let policy = (prop::collection::vec(rule, 0..4), prop::bool::weighted(0.15));
    prop::option::weighted(
        0.75,
        policy.prop_map(|(rules, is_audit)| Policy::parse(&rules.join(","), is_audit).unwrap()),
    )
}

#[test]
fn kernel_allows_exactly_what_the_policies_decide() {
    let mut world = World::new(2, 1500);
    let network = network(&mut world);
    let members =
        [(0, 2, "shop_web"), (0, 3, "shop_db"), (1, 4, "shop_web"), (1, 5, "blog_web"), (1, 6, "cron")]
            .map(|(host, number, name)| Member::join(&mut world, network, host, number, name));
    let connection =
        (0..5usize, 1..5usize, 0..2usize, select(&PORTS), select(&[Protocol::Tcp, Protocol::Udp]));
    let round = (prop::collection::vec(policy(), 5), prop::collection::vec(connection, 20));
    let mut runner =
        TestRunner::new_with_rng(ProptestConfig::default(), TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let mut results = [0; 2];
    for _ in 0..12 {
        let (policies, connections) = round.new_tree(&mut runner).unwrap().current();
        members.iter().zip(policies).for_each(|(member, policy)| member.set_policy(&mut world, policy));
        world.apply_all();
        for (from, offset, family, port, protocol) in connections {
            let (caller, receiver) = (&members[from], &members[(from + offset) % members.len()]);
            let (port, from, to) =
                (HostPort { protocol, port }, caller.endpoint(&world), receiver.endpoint(&world));
            let verdict =
                to.policy().map(|policy| decide(policy, &Identity::of(to), &Identity::of(from), Some(port)));
            let is_allowed = verdict != Some(Verdict::Denied);
            let reaches =
                caller.reaches(receiver, family, port, if is_allowed { ARRIVES } else { IS_DROPPED });
            assert_eq!(
                reaches, is_allowed,
                "{:?} to {port} of {:?}, family {family}",
                from.labels, to.labels
            );
            results[usize::from(is_allowed)] += 1;
        }
    }
    assert!(results.iter().all(|count| *count > 50), "{results:?}");
}

#[test]
fn policy_counts_outlives_the_daemon_and_is_repaired() {
    let mut world = World::new(1, 1500);
    let network = network(&mut world);
    let [web, db, cron] = [(2, "shop_web"), (3, "shop_db"), (4, "cron")]
        .map(|(number, name)| Member::join(&mut world, network, 0, number, name));
    let policy = Policy::parse("web:80", false).unwrap();
    db.set_policy(&mut world, Some(policy.clone()));
    world.apply_all();
    world.hosts[0].restart();
    world.apply_all();
    assert_eq!(world.hosts[0].reconciler.counters().steps, 0, "a restarted daemon must change nothing");
    assert!(web.reaches(&db, 0, tcp(80), ARRIVES) && !cron.reaches(&db, 0, tcp(80), IS_DROPPED));
    assert!(run(&web.ns, "ping -c 1 -W 0.05 10.0.1.3").is_err());
    must(&db.ns, "ping -c 1 -W 60 10.0.1.4");

    let overlay = world.hosts[0].overlay(network);
    // The second SYN is flooded, and must not count as a connection to the protected endpoint.
    for _ in 0..2 {
        assert!(web.reaches(&cron, 0, tcp(80), ARRIVES));
        must(&overlay, "ip link set br0 type bridge fdb_flush");
    }
    let mut counts = overlay.run(swarm_kernel::rule_counts).unwrap().unwrap();
    counts.sort_by_key(|count| count.rule);
    let counted: Vec<_> = counts.iter().map(|count| (count.rule, count.packets)).collect();
    assert_eq!(counted, [(RuleId::NO_RULE, 2), (RuleId::of(&policy.rules[0]), 1)]);
    let denied = overlay.run(swarm_kernel::denied_counts).unwrap().unwrap();
    let denied: Vec<_> =
        denied.iter().map(|count| (count.caller, count.port, count.packets, count.age_ms < 60_000)).collect();
    assert_eq!(denied, [(cron.endpoint(&world).mac, tcp(80), 1, true)]);

    must(&overlay, "nft flush set bridge swarmd enforced");
    eventually("the policy is enforced again", || {
        must(&overlay, "nft list set bridge swarmd enforced").contains("elements")
    });
}

#[test]
fn reused_address_gets_no_permission_from_outdated_rules() {
    let mut world = World::new(2, 1500);
    let network = network(&mut world);
    let db = Member::join(&mut world, network, 0, 2, "shop_db");
    let web = Member::join(&mut world, network, 1, 3, "shop_web");
    db.set_policy(&mut world, Some(Policy::parse("web", false).unwrap()));
    world.apply_all();
    assert!(web.reaches(&db, 0, tcp(80), ARRIVES));
    // Another endpoint has the address now, and only its own host knows.
    let successor = world.assigned.endpoints.get_mut(&web.id).unwrap();
    (successor.mac, successor.labels) = (MacAddr([2, 1, 2, 3, 4, 5]), None);
    world.apply(1).unwrap();
    assert!(!web.reaches(&db, 0, HostPort { protocol: Protocol::Udp, port: 80 }, IS_DROPPED * 10));
}
