//! Tests of the wait for a container's first HTTP response.

use super::*;
use crate::{
    Action, Container, ContainerState, ExitCause, Health, RestartPolicy, StartFindings, TaskHistory,
};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use swarm_model::{
    Endpoint, FailureReason, Id, Protocol, PublishedPort, REGRESSION_CHECK_LABEL, Readiness, TaskStatus,
};

const HEALTHY: ContainerState = ContainerState::Running(Health::Healthy);

fn probes(routes: &[&str]) -> Vec<Probe> {
    let labels =
        routes.iter().enumerate().map(|(n, route)| (format!("swarm.route.{n}"), String::from(*route)));
    let task = AssignedTask { service_labels: Arc::new(labels.collect()), ..crate::testing::task("{}") };
    Probe::of_routes(&task, Ipv4Addr::new(10, 0, 0, 2))
}

#[derive(Default)]
struct Node {
    history: TaskHistory,
    recorded: TaskStatus,
    check: GateCheck,
}

impl Node {
    fn step(&mut self, id: &str, state: ContainerState, seconds: u64) -> (Action, TaskStatus) {
        let now = Duration::from_secs(seconds);
        let task = AssignedTask { status: self.recorded.clone(), ..crate::testing::task("{}") };
        let running = matches!(state, ContainerState::Running(_)).then_some(id);
        self.history.probe_gate.observe(&task, running, self.check, now);
        let container =
            Container { id: id.into(), state, output: String::new(), ports: Vec::new(), lost_network: None };
        self.history.next(&task, &RestartPolicy::default(), Some(&container), now)
    }

    fn fail_probe(&mut self, id: &str, failure: ProbeFailure, seconds: u64) {
        assert_eq!(self.step(id, HEALTHY, seconds).1.state, TaskState::Starting);
        self.history.probe_gate.note_failure(
            id,
            &probes(&["a.test:80"])[0],
            failure,
            Duration::from_secs(seconds),
        );
    }

    /// The seconds until a container that starts at `start` is stopped.
    fn lifetime(&mut self, id: &str, failure: ProbeFailure, start: u64) -> Option<u64> {
        self.fail_probe(id, failure, start);
        (0..3_000).find(|age| self.step(id, HEALTHY, start + age).0 == Action::Stop)
    }
}

#[test]
fn container_needs_both_a_response_and_its_health_check() {
    let mut node = Node::default();
    node.fail_probe("a", ProbeFailure::NotListening, 0);
    node.history.probe_gate.note_pass("a");
    assert_eq!(node.step("a", ContainerState::Running(Health::Starting), 1).1.state, TaskState::Starting);
    assert_eq!(node.step("a", HEALTHY, 2).1.state, TaskState::Running);
}

#[test]
fn clearer_evidence_fails_sooner_but_not_in_the_start_period() {
    for (failure, seconds) in [
        (ProbeFailure::OtherProtocol, 15),
        (ProbeFailure::OtherAddress(Ipv4Addr::LOCALHOST.into()), 60),
        (ProbeFailure::OtherPort(81), 150),
        (ProbeFailure::NotListening, 540),
    ] {
        assert_eq!(Node::default().lifetime("a", failure, 0), Some(seconds));
        let mut slow = Node::default();
        slow.check.start_period = Duration::from_secs(900);
        assert_eq!(slow.lifetime("a", failure, 0), Some(900));
    }
}

#[test]
fn each_failure_doubles_the_time_to_start() {
    let mut node = Node::default();
    for (id, start, seconds) in [("a", 0, 540), ("b", 1_000, 1_080), ("c", 3_000, 2_160)] {
        assert_eq!(node.lifetime(id, ProbeFailure::NotListening, start), Some(seconds));
        let ended = ContainerState::Ended { exit_code: 137, cause: ExitCause::Process };
        let (_, status) = node.step(id, ended, start + seconds);
        assert_eq!(status.failure(), Some(FailureReason::NoHttpResponse));
        assert!(status.message.starts_with("no HTTP response for a.test"), "{status:?}");
    }
}

#[test]
fn restarted_daemon_trusts_only_a_container_recorded_as_running() {
    let restarted = |state| Node {
        recorded: TaskStatus { state, container: "a".into(), ..TaskStatus::default() },
        ..Node::default()
    };
    for state in [TaskState::Running, TaskState::Starting] {
        assert_eq!(restarted(state).step("a", HEALTHY, 0).1.state, state);
        let task = AssignedTask { status: restarted(state).recorded, ..crate::testing::task("{}") };
        let readiness =
            |findings, of_container| StartFindings::readiness(findings, of_container, &task, true);
        assert_eq!(readiness(None, Readiness::Ready).is_ready(), state == TaskState::Running);
        let waiting = StartFindings { is_healthy: false, has_passed_probes: false, is_last_resort: false };
        assert_eq!(readiness(Some(waiting), Readiness::Unhealthy), Readiness::Starting);
    }
    assert_eq!(restarted(TaskState::Running).lifetime("b", ProbeFailure::OtherPort(81), 0), None);
}

#[test]
fn container_that_cannot_be_probed_needs_a_health_check() {
    for has_command in [true, false] {
        let mut node = Node::default();
        node.check.has_command = has_command;
        for seconds in [0, 29, 30] {
            node.fail_probe("a", ProbeFailure::CannotProbe, seconds);
        }
        assert_eq!(node.step("a", HEALTHY, 30).1.state == TaskState::Running, has_command);
        assert_eq!(node.step("a", HEALTHY, 60).0 == Action::Stop, !has_command);
    }
}

#[test]
fn response_must_have_the_protocol_of_the_route() {
    let all = probes(&["a.test:80", "b.test:80", "host=c.test,target=90,backend=h2c"]);
    let passes = |start: &[u8]| Vec::from_iter(all.iter().map(|probe| probe.check_response(start).is_ok()));
    assert_eq!(passes(b"HTTP/1.0 "), [true, false]);
    assert_eq!(passes(&[0, 0, 6, 4, 0, 0, 0, 0, 0]), [false, true]);
    assert_eq!(passes(b"SSH-2.0-O"), [false, false]);
}

#[test]
fn resolver_and_other_targets_do_not_suggest_a_wrong_port() {
    let all = probes(&["a.test:80", "b.test:90"]);
    for (listener, failure) in [
        ("127.0.0.11:53", ProbeFailure::NotListening),
        ("0.0.0.0:90", ProbeFailure::NotListening),
        ("[::]:81", ProbeFailure::OtherPort(81)),
        ("127.0.0.1:80", ProbeFailure::OtherAddress(Ipv4Addr::LOCALHOST.into())),
    ] {
        assert_eq!(all[0].explain_refusal(&[listener.parse().unwrap()], &all), failure);
    }
}

#[test]
fn server_error_counts_only_if_the_previous_version_had_none() {
    for (label, served, is_tolerated) in [("true", true, false), ("true", false, true), ("false", true, true)]
    {
        let labels = [
            ("swarm.route.0", "a.new.test:80"),
            ("swarm.route.1", "a.test:80"),
            (REGRESSION_CHECK_LABEL, label),
        ]
        .map(|(key, value)| (key.into(), value.into()));
        let mut task = AssignedTask { service_labels: Arc::new(labels.into()), ..crate::testing::task("{}") };
        task.must_serve.routes.extend(served.then(|| "a.test".into()));
        let probe = Probe::of_routes(&task, Ipv4Addr::LOCALHOST).remove(0);
        assert_eq!(probe.check_response(b"HTTP/1.1 404"), Ok(()));
        let failure = probe.check_response(b"HTTP/1.1 500").unwrap_err();
        assert_eq!(ProbeGate::default().tolerates(&probe, failure), is_tolerated, "{label} {served}");
    }
}

#[test]
fn published_port_must_be_open_at_its_new_target_if_it_was_before() {
    let port = |published, target| PublishedPort { protocol: Protocol::Tcp, published, target };
    let mut task = crate::testing::task("{}");
    task.must_serve.ports.insert(port(80, 8000));
    let probe = |port| Probe::of_port(&task, Ipv4Addr::new(10, 0, 0, 2), port);
    let listens = |at: &str| probe(port(80, 9000)).check_listeners(&[at.parse().unwrap()], &[]).is_ok();
    assert_eq!(
        ["[::]:9000", "10.0.0.2:9000", "127.0.0.1:9000", "0.0.0.0:8000"].map(listens),
        [true, true, false, false]
    );
    let may_stay_closed = |port| ProbeGate::default().tolerates(&probe(port), ProbeFailure::NotListening);
    assert_eq!([port(80, 9000), port(81, 8000)].map(may_stay_closed), [false, true]);
}

#[test]
fn container_with_data_or_a_server_error_fails_once_and_keeps_running() {
    for (holds_data, failure, seconds) in [
        (true, ProbeFailure::NotListening, 540),
        (false, ProbeFailure::ServerError(500), 45),
        (false, ProbeFailure::ServerError(503), 540),
    ] {
        let mut node = Node::default();
        node.history.start_rules.holds_data = holds_data;
        node.fail_probe("a", failure, 0);
        assert_eq!(node.history.probe_gate.has_regressed(), !holds_data);
        let deadline = Action::WaitUntil(Duration::from_secs(seconds));
        assert_eq!(
            [node.step("a", HEALTHY, 1).0, node.step("a", HEALTHY, seconds).0],
            [deadline.clone(), deadline]
        );
        assert!((seconds..2_000).all(|now| node.step("a", HEALTHY, now).0 == Action::Wait));
        let (_, status) = node.step("a", HEALTHY, 2_000);
        assert_eq!((status.failure(), status.failures), (Some(FailureReason::StartTimeout), 1));
        assert!(status.has_running_container());
        node.history.probe_gate.note_pass("a");
        assert_eq!(node.step("a", HEALTHY, 2_001).1.state, TaskState::Running);
    }
}

#[test]
fn container_with_data_is_stopped_for_its_health_only_once_it_has_been_healthy() {
    let unhealthy = || ContainerState::Running(Health::Unhealthy);
    let mut node = Node::default();
    node.history.start_rules.holds_data = true;
    node.history.probe_gate.note_pass("a");
    assert_eq!(node.step("a", unhealthy(), 0).1.start.time_left_s, 540);
    assert!((1..2_000).all(|seconds| node.step("a", unhealthy(), seconds).0 != Action::Stop));
    let (_, late) = node.step("a", unhealthy(), 2_000);
    assert!(late.has_timed_out() && late.message.contains("start_period"), "{late:?}");
    assert_eq!(node.step("a", HEALTHY, 2_001).1.state, TaskState::Running);
    assert_eq!(node.step("a", unhealthy(), 2_002).0, Action::Stop);
}

#[test]
fn server_error_in_the_first_seconds_closes_the_gate_again() {
    let error = ProbeFailure::ServerError(500);
    for (seconds, has_relapsed) in [(14, true), (15, false)] {
        let mut node = Node::default();
        node.history.probe_gate.note_pass("a");
        node.recorded = node.step("a", HEALTHY, 0).1;
        node.step("a", HEALTHY, 10);
        let now = Duration::from_secs(seconds);
        assert!(!node.history.probe_gate.note_relapse(ProbeFailure::TimedOut, now));
        assert_eq!(node.history.probe_gate.note_relapse(error, now), has_relapsed);
        assert_eq!(node.step("a", HEALTHY, seconds).1.state == TaskState::Starting, has_relapsed);
        node.history.probe_gate.note_pass("a");
        assert!(!node.history.probe_gate.note_relapse(error, now));
    }
}

#[test]
fn task_behind_a_site_may_listen_on_any_port_that_others_can_reach() {
    let probe = Probe::of_any_port(&crate::testing::task("{}"), Ipv4Addr::new(10, 0, 0, 2));
    let listens = |at: &str| probe.check_listeners(&[at.parse().unwrap()], &[]).is_ok();
    assert_eq!(
        ["[::]:9000", "10.0.1.2:80", "127.0.0.11:53", "[::1]:80"].map(listens),
        [true, true, false, false]
    );
}

#[test]
fn only_open_ports_that_are_usual_for_http_get_a_request_at_once() {
    let task = crate::testing::task("{}");
    let ip = Ipv4Addr::new(10, 0, 0, 2);
    let listeners =
        ["[::]:8000", "0.0.0.0:6379", "0.0.0.0:7000", "127.0.0.1:8080"].map(|at| at.parse().unwrap());
    let guesses = |all: &[Probe]| {
        Vec::from_iter(
            OpenPort::all_of(all, &listeners).iter().map(|one| (one.address.port(), one.is_likely_http())),
        )
    };
    let published = |published, target| {
        Probe::of_port(&task, ip, PublishedPort { protocol: Protocol::Tcp, published, target })
    };
    assert_eq!(guesses(&[Probe::of_any_port(&task, ip)]), [(8000, true), (6379, false), (7000, false)]);
    assert_eq!(
        guesses(&[published(1, 8000), published(8001, 6379), published(80, 7000), published(2, 3000)]),
        [(8000, true), (7000, true), (6379, false)]
    );
    assert!(guesses(&[probes(&["a.test:8000"]).remove(0), published(1, 8000)]).is_empty());
}

#[test]
fn port_that_responded_to_http_has_to_do_so_at_its_new_target() {
    let port = PublishedPort { protocol: Protocol::Tcp, published: 8080, target: 7000 };
    let mut task = crate::testing::task("{}");
    task.must_serve.ports.insert(port);
    let duties = |task: &AssignedTask| Probe::of_port(task, Ipv4Addr::LOCALHOST, port).web_duties(task);
    assert_eq!(duties(&task), []);
    task.must_serve.http_ports.insert(8080);
    let probe = duties(&task).remove(0);
    assert_eq!(probe.address.port(), 7000);
    for failure in [ProbeFailure::ServerError(500), ProbeFailure::TimedOut] {
        assert!(!ProbeGate::default().tolerates(&probe, failure));
    }
    task.service_labels = Arc::new([(REGRESSION_CHECK_LABEL.into(), "false".into())].into());
    assert_eq!(duties(&task), []);
}

#[test]
fn published_number_that_a_task_will_take_over_is_no_container_port() {
    let mut task = crate::testing::task("{}");
    task.must_serve =
        Serving { listens: true, http_ports: [8080].into(), http_targets: [80].into(), ..Serving::default() };
    let duties = Probe::of_any_port(&task, Ipv4Addr::LOCALHOST).web_duties(&task);
    assert_eq!(Vec::from_iter(duties.iter().map(|probe| probe.address.port())), [80]);
}

#[test]
fn site_behind_tls_follows_its_published_port_and_has_to_stay() {
    let port = |published, target| PublishedPort { protocol: Protocol::Tcp, published, target };
    let mut task = crate::testing::task("{}");
    task.must_serve.ports = [port(80, 80), port(443, 443)].into();
    task.must_serve.https_sites.insert(HttpsSite { host: "a.test".parse().ok(), port: 443 });
    let duties = |port| Probe::of_port(&task, Ipv4Addr::LOCALHOST, port).web_duties(&task);
    assert_eq!(duties(port(80, 443)), []);
    let probe = duties(port(443, 8443)).remove(0);
    assert_eq!((probe.address.port(), probe.tls_host().unwrap().as_str()), (8443, "a.test"));
    let failures = [ProbeFailure::ServerError(502), ProbeFailure::Closed, ProbeFailure::UnknownHost];
    assert_eq!(failures.map(|failure| ProbeGate::default().tolerates(&probe, failure)), [false; 3]);
}

#[test]
fn unusual_tls_port_gets_a_request_only_if_its_client_offers_http() {
    let any = [Probe::of_any_port(&crate::testing::task("{}"), Ipv4Addr::LOCALHOST)];
    let is_probed = |number, protocol| {
        let port = OpenPort::all_of(&any, &[(Ipv4Addr::UNSPECIFIED, number).into()])[0];
        port.https_like(&client_hello::tests::hello("a.test", protocol)).is_some()
    };
    assert_eq!(
        [is_probed(993, "imap"), is_probed(7000, "http/1.1"), is_probed(443, "")],
        [false, true, true]
    );
}

#[test]
fn page_with_which_a_task_has_just_become_ready_counts_in_its_recheck() {
    let all = probes(&["a.test:80"]);
    for (seconds, failures) in [(1, 1), (60, 0)] {
        let mut node = Node::default();
        node.step("a", HEALTHY, 0);
        let gate = &mut node.history.probe_gate;
        gate.note_served(&all[0]);
        gate.begin_rechecks(&all, None, Duration::from_secs(seconds));
        gate.rechecks.as_mut().unwrap().note(&all[0], Err(ProbeFailure::TimedOut), Duration::ZERO);
        assert_eq!(gate.findings().recheck.unwrap().failures.len(), failures);
    }
}

fn endpoint_with(port: PublishedPort, readiness: Readiness) -> Endpoint {
    Endpoint {
        id: Id::from_random([3; 16]),
        network: Id::from_random([4; 16]),
        node: Id::from_random([5; 16]),
        sandbox: Id::from_random([6; 16]),
        name: "old".parse().unwrap(),
        aliases: Vec::new(),
        addresses: Vec::new(),
        mac: "02:00:00:00:00:01".parse().unwrap(),
        created_ms: 0,
        ports: Vec::from([port]),
        virtuals: Vec::new(),
        readiness,
        labels: None,
        is_ipv6_disabled: false,
        route_target: None,
        is_fallback: false,
    }
}

#[test]
fn proxy_warms_up_only_while_another_one_has_the_visitors() {
    let with_socket =
        r#"{"ContainerSpec": {"Mounts": [{"Type": "bind", "Source": "/run/docker.sock", "Target": "/s"}]}}"#;
    let port = PublishedPort { protocol: Protocol::Tcp, target: 80, published: 80 };
    let serving = endpoint_with(port, Readiness::Ready);
    for (template, endpoint, is_own, seconds) in [
        (with_socket, &serving, false, 2),
        (with_socket, &serving, true, 0),
        (with_socket, &endpoint_with(port, Readiness::Stopping), false, 0),
        (with_socket, &endpoint_with(PublishedPort { published: 81, ..port }, Readiness::Ready), false, 0),
        ("{}", &serving, false, 0),
    ] {
        let must_serve = Serving { ports: [port].into(), ..Serving::default() };
        let endpoints = Vec::from_iter(is_own.then_some(endpoint.id));
        let task = AssignedTask { must_serve, endpoints, ..crate::testing::task(template) };
        assert_eq!(Probe::warm_up(&task, [endpoint].into_iter()), Duration::from_secs(seconds));
    }
}
