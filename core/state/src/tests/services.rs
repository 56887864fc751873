//! Services and their tasks.

use super::builders::*;
use crate::*;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

pub fn service_spec(text: &str, networks: &[u64]) -> StoredSpec {
    StoredSpec {
        name: name(text),
        labels: Default::default(),
        mode: ServiceMode::Replicated { replicas: 2 },
        networks: networks
            .iter()
            .map(|n| ServiceNetwork { network: id(*n), aliases: Vec::new(), macvlan: None })
            .collect(),
        ports: Vec::new(),
        discovery: Discovery::VirtualAddress,
        files: Default::default(),
        placement: PlacementRules::default(),
        reserved: Resources::default(),
        update: UpdateRules::default(),
        rollback: UpdateRules::default(),
        local_volumes: Vec::new(),
        leaves_volumes: false,
        schedule: None,
        has_host_rights: false,
        checked_volumes: Vec::new(),
        document: "{}".into(),
        template: r#"{"ContainerSpec":{"Image":"busybox"}}"#.into(),
        login: None,
        routes: Vec::new(),
        images: Vec::new(),
        has_project_files: false,
        has_project_volumes: false,
        backups: Default::default(),
        hook_steps: 0,
        canaries: 0,
    }
}

/// The `n`th task. Its number is at the beginning, because names of endpoints have only the first characters of it.
pub fn task_id(n: u64) -> TaskId {
    format!("{n:x<25}").parse().unwrap()
}

pub fn on_every_node(published: Option<u16>) -> ServicePort {
    ServicePort { protocol: Protocol::Tcp, target: 80, published, mode: PublishMode::Ingress, ip: None }
}

pub fn service(n: u64, spec: StoredSpec) -> Command {
    Command::CreateService(Box::new(CreateService { id: id(n), spec, release: Default::default() }))
}

pub fn change(n: u64, spec: StoredSpec) -> Command {
    Command::UpdateService(Box::new(UpdateService {
        service: id(n),
        change: ServiceChange::To(Box::new(spec)),
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: false,
        release: Default::default(),
    }))
}

/// Back to the previous version.
pub fn back(n: u64) -> Command {
    let (service, change) = (id(n), ServiceChange::Back);
    Command::UpdateService(Box::new(UpdateService {
        service,
        change,
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: false,
        release: Default::default(),
    }))
}

pub fn engine(node: u64, session: u64) -> Command {
    let engine = Engine {
        version: "28.0".into(),
        platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
        resources: Resources { nano_cpus: 2_000_000_000, memory_bytes: 1 << 30 },
        labels: Labels::new(),
        refuses_host_rights: false,
        config_networks: Default::default(),
        shares: Default::default(),
        is_disk_full: false,
        is_away: false,
    };
    Command::NoteEngine(NoteEngine { node: id(node), session: id(session), engine: Some(engine) })
}

pub fn ended(state: TaskState) -> TaskStatus {
    TaskStatus { state, container: "c".into(), exit_code: Some(0), ..TaskStatus::default() }
}

pub fn judge(n: u64, version: Revision, verdict: Verdict) -> Command {
    Command::JudgeVersion(JudgeVersion { service: id(n), version, verdict, cause: None, if_revision: None })
}

impl Log {
    /// As `new`. The nodes `h1` and `h2` take tasks, and there is a network with the id 10.
    pub fn with_engines() -> Self {
        let mut log = Self::new();
        for node in 1..3 {
            log.register(node);
            log.ask(engine(node, node));
        }
        log.network(10, NetworkSpec { attachable: false, ..spec("shop_net") });
        log
    }

    fn register(&mut self, n: u64) {
        self.ask(Command::RegisterNode(register_node(n, n)));
    }

    fn set_task_history(&mut self, limit: i64) {
        let change = SettingsChange { task_history: Some(limit), ..SettingsChange::default() };
        assert_eq!(self.ask(Command::UpdateSettings(change)), Reply::Done);
    }

    pub fn place(&mut self, n: u64, service: u64, (slot, node): (u32, u64)) -> Vec<(TaskId, Refusal)> {
        let record = self.state.service(&id(service)).expect("the service exists").clone();
        let endpoints = (0..endpoints_of_task(&record.spec) as u64).map(|i| id(1000 + 10 * n + i)).collect();
        let (service, version) = (record.id, record.version);
        let task = NewTask {
            id: task_id(n),
            service,
            version,
            slot,
            node: id(node),
            endpoints,
            earlier_failures: 0,
        };
        match self.ask(Command::PlaceTasks(vec![task])) {
            Reply::Placed { refused } => refused,
            other => panic!("expected a placement, got {other:?}"),
        }
    }

    pub fn report(&mut self, node: u64, task: u64, state: TaskState) {
        let tasks = vec![(task_id(task), ended(state))];
        assert_eq!(self.ask(Command::ReportTasks(ReportTasks { node: id(node), tasks })), Reply::Done);
    }
}

#[test]
fn tasks_share_the_service_name_and_its_address() {
    let mut log = Log::with_engines();
    let spec = StoredSpec {
        networks: vec![ServiceNetwork { network: id(10), aliases: vec![name("web")], macvlan: None }],
        ..service_spec("shop_web", &[])
    };
    log.ask(service(1, spec));
    for (task, place) in [(1, (1, 1)), (2, (2, 2))] {
        assert_eq!(log.place(task, 1, place), []);
    }
    let endpoints: Vec<Endpoint> = log.state.endpoints_on(&id(10)).cloned().collect();
    let names: Vec<&str> = endpoints[0].aliases.iter().map(DnsName::as_str).collect();
    assert_eq!(names, ["shop_web", "web", "tasks.shop_web", "tasks.web"]);
    assert_eq!(endpoints[0].virtuals, endpoints[1].virtuals);
    assert_eq!(endpoints[0].virtuals.len(), 2, "the names of the tasks have no virtual address");
    assert_ne!(endpoints[0].addresses, endpoints[1].addresses);
    assert_eq!(endpoints[0].readiness, Readiness::Starting);
    let assigned = log.state.assigned(&id(1));
    assert_eq!(assigned.tasks.keys().copied().collect::<Vec<_>>(), [task_id(1)]);
    assert!(assigned.tasks[&task_id(1)].template.contains("busybox"));
}

#[test]
fn endpoints_of_a_task_stay_until_it_has_ended() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("db", &[10])));
    log.place(1, 1, (1, 1));
    let endpoint = log.state.endpoints_on(&id(10)).next().unwrap().clone();
    let release = Command::ReleaseEndpoints { node: id(1), endpoints: vec![endpoint.id] };
    assert_eq!(log.ask(release), Reply::Released { revision: 0 });
    assert_eq!(log.state.endpoints_not_held(&id(1), &Default::default(), u64::MAX), []);
    log.ask(Command::StopTasks(vec![task_id(1)]));
    assert_eq!(log.state.endpoint(&endpoint.id).unwrap().readiness, Readiness::Stopping);
    log.report(1, 1, TaskState::Shutdown);
    assert_eq!(log.state.endpoints_on(&id(10)).count(), 0);
    assert!(log.state.task(&task_id(1)).is_some(), "it is kept as one that has ended");
}

#[test]
fn a_removed_service_leaves_nothing() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("db", &[10])));
    log.place(1, 1, (1, 1));
    log.place(2, 1, (2, 2));
    log.report(1, 1, TaskState::Running);
    assert!(
        log.refused(Command::RemoveNetwork { network: id(10) }).to_string().contains("in use by service db")
    );
    log.ask(Command::RemoveService { service: id(1) });
    assert!(log.state.tasks().all(|task| !task.wanted));
    assert_eq!(
        log.ask(service(2, service_spec("db", &[10]))),
        Reply::Service { service: id(2), revision: log.state.revision() }
    );
    log.ask(Command::RemoveService { service: id(2) });
    log.report(1, 1, TaskState::Shutdown);
    // Node h2 is permanently gone and cannot say that its task has ended.
    let (node, state, message) = (id(2), NodeState::Down, String::new());
    log.ask(Command::SetNodeStatus { node, state, message, session: None });
    assert!(matches!(log.ask(Command::RemoveNetwork { network: id(10) }), Reply::Removed { .. }));
    log.ask(Command::RemoveNode { node: id(2), force: false });
    assert_eq!((log.state.tasks().len(), log.state.endpoints().len()), (0, 0));
}

#[test]
fn removed_task_on_a_lost_node_does_not_keep_its_port() {
    let mut log = Log::with_engines();
    let publishing = |name| StoredSpec { ports: vec![on_every_node(Some(8080))], ..service_spec(name, &[]) };
    log.ask(service(1, publishing("old")));
    log.place(1, 1, (1, 2));
    log.ask(Command::RemoveService { service: id(1) });
    log.ask(service(2, publishing("new")));
    assert!(matches!(log.place(2, 2, (1, 1)).as_slice(), [(_, Refusal::PortTaken { .. })]));
    log.ask(Command::SetNodeStatus {
        node: id(2),
        state: NodeState::Down,
        message: String::new(),
        session: None,
    });
    assert_eq!(log.place(2, 2, (1, 1)), []);
}

#[test]
fn new_task_of_the_old_version_keeps_a_port_that_a_gated_one_drops() {
    let mut log = Log::with_engines();
    log.ask(service(1, StoredSpec { ports: vec![on_every_node(Some(8080))], ..service_spec("web", &[]) }));
    log.place(1, 1, (1, 1));
    let version = log.state.service(&id(1)).unwrap().version;
    log.ask(change(1, StoredSpec { hook_steps: 1, ..service_spec("web", &[]) }));
    let endpoints = vec![id(7)];
    let task = NewTask {
        id: task_id(2),
        service: id(1),
        version,
        slot: 1,
        node: id(2),
        endpoints,
        earlier_failures: 0,
    };
    assert_eq!(log.ask(Command::PlaceTasks(vec![task])), Reply::Placed { refused: Vec::new() });
    assert_eq!(log.state.endpoint(&id(7)).unwrap().ports[0].published, 8080);
}

#[test]
fn only_a_change_of_the_tasks_gives_a_new_version() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.place(1, 1, (1, 1));
    let version = log.state.service(&id(1)).unwrap().version;
    let scaled = StoredSpec { mode: ServiceMode::Replicated { replicas: 5 }, ..service_spec("web", &[10]) };
    log.ask(change(1, scaled.clone()));
    assert_eq!(log.state.service(&id(1)).unwrap().version, version);
    let newer = StoredSpec { template: r#"{"ContainerSpec":{"Image":"nginx"}}"#.into(), ..scaled };
    log.ask(change(1, newer.clone()));
    let service = log.state.service(&id(1)).unwrap();
    assert!(service.version > version && service.spec_of(version).unwrap().template.contains("busybox"));
    assert!(log.state.assigned(&id(1)).tasks[&task_id(1)].template.contains("busybox"));
    assert!(matches!(log.place(2, 1, (1, 2)).as_slice(), []));
    // The earlier spec is forgotten with its last task, once the rollout has ended.
    for n in 10..16 {
        log.place(n, 1, (1, 1));
        log.report(1, n, TaskState::Shutdown);
    }
    log.report(1, 1, TaskState::Shutdown);
    for n in 30..36 {
        log.place(n, 1, (1, 1));
        log.report(1, n, TaskState::Shutdown);
    }
    assert_eq!(log.state.service(&id(1)).unwrap().earlier.len(), 1, "new slots may need it");
    let (version, verdict) = (log.state.service(&id(1)).unwrap().version, crate::Verdict::Good);
    let good = crate::JudgeVersion { service: id(1), version, verdict, cause: None, if_revision: None };
    log.ask(Command::JudgeVersion(good));
    assert_eq!(log.state.service(&id(1)).unwrap().earlier.len(), 0);
    // Five ended tasks are kept as history, and task 2 is still live.
    assert_eq!(log.state.tasks_of(&id(1)).count(), 5 + 1);
}

#[test]
fn ended_tasks_are_kept_up_to_the_limit() {
    for (limit, expected) in [(-1, 8), (3, 3), (0, 0)] {
        let mut log = Log::with_engines();
        log.set_task_history(limit);
        log.ask(service(1, service_spec("web", &[])));
        for n in 1..9 {
            log.place(n, 1, (1, 1));
            log.ask(Command::StopTasks(vec![task_id(n)]));
            log.report(1, n, TaskState::Shutdown);
        }
        assert_eq!(log.state.tasks_of(&id(1)).count(), expected, "{limit}");
    }
}

#[test]
fn tasks_that_stand_in_for_slots_are_kept_without_a_history() {
    let mut log = Log::with_engines();
    log.set_level(SLOTS_LEVEL - 1);
    log.set_task_history(0);
    log.ask(service(1, service_spec("web", &[])));
    let kept = |log: &Log| log.state.tasks_of(&id(1)).map(|task| task.id).collect::<Vec<_>>();
    // Two tasks of the slot, as after its node was lost and came back.
    log.place(1, 1, (1, 1));
    log.place(2, 1, (1, 2));
    log.report(2, 2, TaskState::Complete);
    log.ask(Command::StopTasks(vec![task_id(1)]));
    log.report(1, 1, TaskState::Shutdown);
    assert_eq!(kept(&log), [task_id(2)], "the slot's work is done");
    log.ask(change(1, StoredSpec { template: "{}".into(), ..service_spec("web", &[]) }));
    log.place(3, 1, (1, 1));
    log.ask(Command::StopTasks(vec![task_id(3)]));
    log.report(1, 3, TaskState::Shutdown);
    assert_eq!(kept(&log), [task_id(2)], "the slot is being updated");
    log.place(4, 1, (1, 1));
    log.report(1, 4, TaskState::Failed);
    assert_eq!(kept(&log), [task_id(4)]);
}

#[test]
fn a_decision_about_an_earlier_version_is_rejected() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[])));
    // The first version stays available during the rollout, so the test needs another one.
    log.ask(change(1, StoredSpec { template: "{ }".into(), ..service_spec("web", &[]) }));
    let version = log.state.service(&id(1)).unwrap().version;
    log.ask(change(1, StoredSpec { template: "{}".into(), ..service_spec("web", &[]) }));
    let task = NewTask {
        id: task_id(1),
        service: id(1),
        version,
        slot: 1,
        node: id(1),
        endpoints: Vec::new(),
        earlier_failures: 0,
    };
    let refused = vec![(task_id(1), Refusal::TaskOutdated(task_id(1)))];
    assert_eq!(log.ask(Command::PlaceTasks(vec![task])), Reply::Placed { refused });
    let spec = ServiceChange::To(Box::new(service_spec("web", &[])));
    let stale = UpdateService {
        service: id(1),
        change: spec,
        if_revision: Some(version),
        same_container: Vec::new(),
        is_redeploy: false,
        release: Default::default(),
    };
    let refused = log.refused(Command::UpdateService(Box::new(stale))).to_string();
    assert!(refused.starts_with("update out of sequence"), "{refused}");
}

#[test]
fn a_port_on_all_nodes_belongs_to_one_service() {
    let mut log = Log::with_engines();
    let with_port = |text: &str, port| StoredSpec { ports: vec![port], ..service_spec(text, &[]) };
    log.ask(service(1, with_port("web", on_every_node(Some(8090)))));
    log.place(1, 1, (1, 1));
    let refused = log.refused(service(2, with_port("pub", on_every_node(Some(8090))))).to_string();
    assert_eq!(
        refused,
        format!("port '8090' is already in use by service 'web' ({}) as an ingress port", id::<()>(1))
    );
    for (n, text) in [(2, "one"), (3, "two")] {
        log.ask(service(n, with_port(text, on_every_node(None))));
    }
    let chosen = |log: &Log, n| log.state.service(&id(n)).unwrap().ports[0].port.published;
    assert_eq!((chosen(&log, 2), chosen(&log, 3)), (30_000, 30_001));
    log.ask(change(3, StoredSpec { template: "{}".into(), ..with_port("two", on_every_node(None)) }));
    assert_eq!(chosen(&log, 3), 30_001, "an update keeps the chosen port");
    let ports = vec![PublishedPort { protocol: Protocol::Tcp, published: 30_001, target: 80 }];
    let sandbox = NewEndpoint { ports, ..endpoint(5, 999, "other") };
    assert!(log.refused(attach(1, vec![sandbox])).to_string().contains("by service 'two'"));
}

#[test]
fn port_bound_to_an_address_cannot_be_open_on_every_node_too() {
    let mut log = Log::with_engines();
    let bound = |port, ip: &str| ServicePort {
        mode: PublishMode::Host,
        ip: ip.parse().ok(),
        ..on_every_node(Some(port))
    };
    let with =
        |text: &str, ports: &[ServicePort]| StoredSpec { ports: ports.into(), ..service_spec(text, &[]) };
    let db = with("db", &[bound(30_000, "127.0.0.1"), bound(30_000, "::1")]);
    assert_eq!([service(1, db.clone()).level(), change(1, db.clone()).level()], [BOUND_PORTS_LEVEL; 2]);
    log.ask(service(1, db));
    assert_eq!(log.state.service(&id(1)).unwrap().ports, []);
    let refused = log.refused(service(2, with("web", &[on_every_node(Some(30_000))])));
    assert!(matches!(refused, Refusal::PortBound { .. }), "{refused}");
    let ports = vec![PublishedPort { protocol: Protocol::Tcp, published: 30_000, target: 80 }];
    assert_eq!(log.refused(attach(1, vec![NewEndpoint { ports, ..endpoint(5, 999, "other") }])), refused);
    log.ask(service(2, with("web", &[on_every_node(None)])));
    let refused = log.refused(service(3, with("late", &[bound(30_001, "::1")])));
    assert!(matches!(refused, Refusal::PortOfService { .. }), "{refused}");
    for other in [bound(90, "::1"), bound(90, "all"), on_every_node(Some(90))] {
        let refused = log.refused(service(3, with("twice", &[bound(90, "::1"), other])));
        assert!(matches!(refused, Refusal::PortTwice(_)), "{refused}");
    }
}

#[test]
fn bound_port_on_only_internal_networks_is_rejected() {
    let mut log = Log::with_engines();
    let spec = NetworkSpec { internal: true, ..spec("inner") };
    log.ask(Command::CreateNetwork(CreateNetwork { id: id(77), spec, avoid: Vec::new(), is_ingress: false }));
    let port = ServicePort { mode: PublishMode::Host, ip: "::1".parse().ok(), ..on_every_node(None) };
    let db = |networks| service(1, StoredSpec { ports: vec![port], ..service_spec("db", networks) });
    assert_eq!(log.refused(db(&[77])), Refusal::BoundPortUnreachable(name("db")));
    log.ask(db(&[77, 10]));
}

#[test]
fn a_node_without_an_engine_gets_no_task() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    assert_eq!(log.place(1, 1, (1, 3)), [(task_id(1), Refusal::NoTasksOnNode("h3".into()))]);
    assert_eq!(log.state.endpoints_on(&id(10)).count(), 0);
}

#[test]
fn a_rollback_after_two_bad_versions_finds_the_stable_one() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[])));
    let record = |log: &Log| log.state.service(&id(1)).unwrap().clone();
    let judge = |log: &mut Log, verdict| {
        let version = record(log).version;
        log.ask(judge(1, version, verdict));
    };
    judge(&mut log, Verdict::Good);
    let good = record(&log);
    assert_eq!((good.is_good, good.update.as_ref()), (true, None));
    for text in ["bad", "worse"] {
        log.ask(change(1, StoredSpec { template: text.into(), ..service_spec("web", &[]) }));
        judge(&mut log, Verdict::Pause("a failure".into()));
        let update = record(&log).update.unwrap();
        assert_eq!(
            (update.phase, update.message.as_str()),
            (UpdatePhase::Paused, "update paused due to a failure")
        );
        assert_eq!(record(&log).previous.unwrap().spec, good.spec);
    }
    log.ask(change(1, StoredSpec { template: "worst".into(), ..service_spec("web", &[]) }));
    judge(&mut log, Verdict::RollBack("a failure".into()));
    let rolled = record(&log);
    assert_eq!((&rolled.spec, rolled.previous.as_ref()), (&good.spec, None));
    assert_eq!(rolled.update.unwrap().message, "update rolled back due to a failure");
    judge(&mut log, Verdict::Good);
    assert_eq!(record(&log).update.unwrap().phase, UpdatePhase::RolledBack);
    assert_eq!(log.refused(back(1)).to_string(), "service web does not have a previous spec");
}

#[test]
fn only_the_completion_of_a_rollout_keeps_a_read_revision_valid() {
    let failure = || "a failure".to_string();
    let results =
        [(Verdict::Good, true), (Verdict::Pause(failure()), false), (Verdict::RollBack(failure()), false)];
    for (verdict, stays_valid) in results {
        let mut log = Log::with_engines();
        let spec = |text: &str| StoredSpec { template: text.into(), ..service_spec("web", &[]) };
        log.ask(service(1, spec("1")));
        log.ask(change(1, spec("2")));
        let read = log.state.service(&id(1)).unwrap().clone();
        log.ask(judge(1, read.version, verdict));
        assert!(log.state.service(&id(1)).unwrap().revision > read.revision);
        // Starts no rollout, so it has to invalidate the revision by itself.
        let scale = Command::UpdateService(Box::new(UpdateService {
            service: id(1),
            change: ServiceChange::To(Box::new(StoredSpec {
                mode: ServiceMode::Replicated { replicas: 3 },
                ..spec("2")
            })),
            if_revision: Some(read.revision),
            same_container: Vec::new(),
            is_redeploy: false,
            release: Default::default(),
        }));
        if stays_valid {
            assert!(matches!(log.ask(scale.clone()), Reply::Service { .. }));
        }
        assert!(matches!(log.refused(scale), Refusal::ServiceChanged { .. }));
    }
}

#[test]
fn verdicts_about_another_version_are_ignored() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[])));
    let version = log.state.service(&id(1)).unwrap().version;
    log.ask(change(1, StoredSpec { template: "2".into(), ..service_spec("web", &[]) }));
    let before = log.state.service(&id(1)).unwrap().clone();
    log.ask(judge(1, version, Verdict::Good));
    assert_eq!(log.state.service(&id(1)), Some(&before));
}

#[test]
fn a_changed_job_has_a_new_version_and_no_open_update() {
    let mut log = Log::with_engines();
    let job = |template: &str| StoredSpec {
        mode: ServiceMode::GlobalJob,
        template: template.into(),
        ..service_spec("job", &[])
    };
    log.ask(service(1, job("1")));
    for command in [change(1, job("2")), back(1)] {
        let before = log.state.service(&id(1)).unwrap().version;
        log.ask(command);
        let after = log.state.service(&id(1)).unwrap();
        assert!(after.version > before && after.update.is_none(), "{after:?}");
    }
}

#[test]
fn a_task_that_has_to_stop_hands_over_if_others_can_answer() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.place(1, 1, (1, 1));
    log.place(2, 1, (2, 2));
    log.report(1, 1, TaskState::Running);
    log.report(2, 2, TaskState::Running);
    log.ask(Command::StopTasks(vec![task_id(1)]));
    log.ask(Command::StopTasks(vec![task_id(2)]));
    let hands_over = |n| log.state.task(&task_id(n)).unwrap().hands_over;
    assert_eq!((hands_over(1), hands_over(2)), (true, false));
}

#[test]
fn a_task_that_has_to_stop_does_not_become_ready_again() {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.place(1, 1, (1, 1));
    let endpoint = log.state.task(&task_id(1)).unwrap().endpoints[0];
    let ready = || {
        Command::SetReadiness(SetReadiness {
            node: id(1),
            endpoints: vec![(endpoint, Readiness::Ready)],
            ipv6_disabled: vec![],
        })
    };
    log.ask(ready());
    assert_eq!(log.state.endpoint(&endpoint).unwrap().readiness, Readiness::Ready);
    log.ask(Command::StopTasks(vec![task_id(1)]));
    log.ask(ready());
    assert_eq!(log.state.endpoint(&endpoint).unwrap().readiness, Readiness::Stopping);
}

#[test]
fn the_network_for_published_ports_can_be_replaced_while_nothing_is_published() {
    let mut log = Log::with_engines();
    let ingress = log.state.resolve_network("ingress", Purpose::Change).unwrap().id;
    let web = || StoredSpec { ports: vec![on_every_node(Some(80))], ..service_spec("web", &[]) };
    log.ask(service(1, web()));
    let remove = || Command::RemoveNetwork { network: ingress };
    assert!(log.refused(remove()).to_string().contains("in use by service web"));
    log.ask(Command::RemoveService { service: id(1) });
    log.ask(remove());
    assert_eq!(log.state.affected_nodes(&log.events), crate::AffectedNodes::All);
    assert_eq!(log.state.changes_for(&id(2), &log.events), [swarm_model::Change::DropNetwork(ingress)]);
    assert!(log.refused(service(2, web())).to_string().starts_with("service needs ingress network"));
    let create = |n: u64, text: &str| {
        let (spec, avoid) = (spec(text), Vec::new());
        Command::CreateNetwork(CreateNetwork { id: id(n), spec, avoid, is_ingress: true })
    };
    log.ask(create(77, "mesh"));
    assert_eq!(log.state.resolve_network("ingress", Purpose::Show).unwrap().id, id(77));
    assert!(log.refused(create(78, "other")).to_string().contains("is already present"));
    log.ask(service(2, web()));
    log.place(1, 2, (1, 1));
    assert_eq!(log.state.endpoints_on(&id(77)).count(), 1);
}

#[test]
fn placement_that_is_always_rejected_is_found_beforehand() {
    let with_aliases = |aliases: Vec<DnsName>| StoredSpec {
        networks: vec![ServiceNetwork { network: id(10), aliases, macvlan: None }],
        ..service_spec("web", &[])
    };
    let many = |count: usize| with_aliases((0..count).map(|n| name(&format!("alias{n}"))).collect());
    for (spec, fits, is_placed) in [
        (service_spec("web", &[10, 10]), true, false),
        (with_aliases(vec![name("localhost")]), true, false),
        (many(300), false, false),
        (many(64), true, true),
    ] {
        let mut log = Log::with_engines();
        assert_eq!(log.state.check_task_endpoint_sizes(&spec).is_ok(), fits);
        log.ask(service(1, spec));
        let stored = log.state.service(&id(1)).unwrap();
        assert_eq!(log.state.check_task_endpoints(stored, stored.version).is_ok(), is_placed);
        assert_eq!(log.place(1, 1, (1, 1)).is_empty(), is_placed);
    }
}
