//! Ports of the routing mesh and ports in mode `host` do not share a number.

use super::builders::*;
use super::quota::in_stack;
use super::services::*;
use crate::*;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use alloc::{format, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_model::*;

const PORT: u16 = 30_000;

fn on_host(published: u16) -> ServicePort {
    ServicePort { mode: PublishMode::Host, ..on_every_node(Some(published)) }
}

/// Service `n`, in a stack of its own.
fn with_ports(n: u64, ports: &[ServicePort]) -> StoredSpec {
    StoredSpec { ports: ports.into(), ..in_stack(n, n, 1) }
}

fn sandbox(n: u64, published: u16) -> Command {
    let ports = vec![PublishedPort { protocol: Protocol::Tcp, published, target: 80 }];
    attach(1, vec![NewEndpoint { ports, ..endpoint(n, 999, &format!("p{n}")) }])
}

#[track_caller]
fn accept(log: &mut Log, command: Command) {
    let reply = log.ask(command);
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

fn verdict(log: &Log, n: u64, verdict: Verdict) -> Command {
    judge(n, log.state.service(&id(n)).map_or(0, |service| service.version), verdict)
}

#[test]
fn mesh_avoids_a_host_port_of_the_same_protocol() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, with_ports(1, &[on_host(PORT)])));
    for command in [service(2, with_ports(2, &[on_every_node(Some(PORT))])), sandbox(5, PORT)] {
        assert!(matches!(log.refused(command), Refusal::PortInHostMode { .. }));
    }
    let udp = ServicePort { protocol: Protocol::Udp, ..on_every_node(None) };
    accept(&mut log, service(2, with_ports(2, &[on_every_node(None), udp])));
    let chosen = log.state.service(&id(2)).unwrap().ports.iter().map(|open| open.port.published);
    assert_eq!(chosen.collect::<Vec<_>>(), [PORT + 1, PORT]);
}

#[test]
fn service_switches_its_own_port_between_the_modes() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, with_ports(1, &[on_host(PORT)])));
    assert_eq!(log.place(1, 1, (1, 1)), []);
    accept(&mut log, change(1, with_ports(1, &[on_every_node(Some(PORT))])));
    assert_eq!(log.place(2, 1, (1, 2)), []);
    accept(&mut log, back(1));
}

#[test]
fn port_stays_taken_until_the_rollout_that_drops_it_has_finished() {
    for port in [on_host(PORT), on_every_node(Some(PORT))] {
        let mut log = Log::with_engines().with_deployers();
        let rival = || service(2, with_ports(2, &[on_every_node(Some(PORT))]));
        accept(&mut log, service(1, with_ports(1, &[port])));
        accept(&mut log, change(1, with_ports(1, &[])));
        log.ask_as_deployer(2, rival()).unwrap_err();
        log.ask(verdict(&log, 1, Verdict::Good));
        accept(&mut log, rival());
        assert!(matches!(log.refused(back(1)), Refusal::PortOfService { .. }));
        log.ask(verdict(&log, 1, Verdict::RollBack("a failure".into())));
        assert!(log.state.service(&id(1)).unwrap().spec.ports.is_empty());
    }
}

#[test]
fn one_deploy_moves_a_port_to_another_service_of_the_stack() {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, with_ports(1, &[on_host(PORT)])));
    assert_eq!(log.place(1, 1, (1, 1)), []);
    accept(&mut log, change(1, with_ports(1, &[])));
    accept(&mut log, service(2, StoredSpec { ports: vec![on_every_node(Some(PORT))], ..in_stack(1, 2, 1) }));
    log.refused(back(1));
}

#[test]
fn only_an_admin_shares_a_host_port_between_stacks() {
    let mut log = Log::with_engines().with_deployers();
    accept(&mut log, service(1, with_ports(1, &[on_host(PORT)])));
    let rival = with_ports(2, &[on_host(PORT)]);
    let result = log.ask_as_deployer(2, service(2, rival.clone()));
    assert!(matches!(result, Err(Refusal::PortInHostMode { .. })), "{result:?}");
    accept(&mut log, service(2, rival.clone()));
    log.ask_as_deployer(2, change(2, StoredSpec { template: "new".into(), ..rival })).unwrap();
}

#[test]
fn collision_from_an_earlier_level_blocks_no_update_or_rollback() {
    let mut log = Log::with_engines();
    let specs = [(1, with_ports(1, &[on_host(PORT)])), (2, with_ports(2, &[on_every_node(None)]))];
    log.set_level(TENANT_LEVEL - 1);
    specs.iter().for_each(|(n, spec)| accept(&mut log, service(*n, spec.clone())));
    log.set_level(TENANT_LEVEL);
    for (n, spec) in specs {
        accept(&mut log, change(n, StoredSpec { template: "new".into(), ..spec }));
        accept(&mut log, back(n));
    }
    assert_eq!(log.state.service(&id(2)).unwrap().ports[0].port.published, PORT);
}

fn any_port() -> impl Strategy<Value = ServicePort> {
    (0u8..4, PORT..PORT + 3).prop_map(|(kind, number)| match kind {
        0 => on_every_node(None),
        1 => on_every_node(Some(number)),
        2 => on_host(number),
        _ => ServicePort { ip: Some(ip("127.0.0.1")), ..on_host(number) },
    })
}

/// Applies one kind of command to service or sandbox `n`. `task` is a number that no task has yet.
fn act(log: &mut Log, task: u64, (kind, n, ports): (u8, u64, Vec<ServicePort>)) {
    let command = match kind {
        0 | 1 => service(n, with_ports(n, &ports)),
        2 | 3 => change(n, with_ports(n, &ports)),
        4 => back(n),
        5 => verdict(log, n, Verdict::Good),
        6 => verdict(log, n, Verdict::RollBack("a failure".into())),
        7 => sandbox(n, PORT + n as u16),
        8 => release(1, &[n]),
        9 => Command::StopTasks(log.state.tasks_of(&id(n)).map(|task| task.id).collect()),
        10 | 11 if log.state.service(&id(n)).is_some() => {
            log.place(task, n, (1, 1));
            return;
        }
        _ => Command::RemoveService { service: id(n) },
    };
    log.ask(command);
}

/// The ports that the service or its live tasks have on the mesh, and those that they have in mode `host`.
fn ports_of(state: &State, service: &Service) -> (BTreeSet<HostPort>, BTreeSet<HostPort>) {
    let tasks = || state.tasks_of(&service.id).filter(|task| task.is_live());
    let endpoints = tasks().flat_map(|task| &task.endpoints).filter_map(|id| state.endpoint(id));
    let of_tasks = endpoints.flat_map(|endpoint| endpoint.ports.clone());
    let mesh = service.ports.iter().map(|open| open.port).chain(of_tasks);
    let host = service.spec.fixed_host_ports().chain(tasks().flat_map(|task| task.host_ports.clone()));
    (mesh.map(|port| port.host_port()).collect(), host.map(|port| port.host_port()).collect())
}

fn assert_modes_apart(state: &State) {
    let sandboxes = state.endpoints().filter(|endpoint| state.task_with(endpoint).is_none());
    let of_sandboxes: BTreeSet<HostPort> =
        sandboxes.flat_map(|endpoint| &endpoint.ports).map(PublishedPort::host_port).collect();
    for service in state.services() {
        let (_, host) = ports_of(state, service);
        assert!(host.is_disjoint(&of_sandboxes), "{host:?}");
        for other in state.services().filter(|other| other.id != service.id) {
            assert!(host.is_disjoint(&ports_of(state, other).0), "{host:?}");
        }
        for own in service.spec.fixed_host_ports() {
            assert!(service.ports.iter().all(|open| open.port.host_port() != own.host_port()), "{own}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_order_of_commands_gives_a_port_both_modes(
        actions in prop::collection::vec((0u8..13, 0u64..3, prop::collection::vec(any_port(), 0..3)), 0..60),
    ) {
        let mut log = Log::with_engines();
        for (task, action) in (1..).zip(actions) {
            act(&mut log, task, action);
            assert_modes_apart(&log.state);
        }
    }
}
