//! Scenarios for the scheduler. After each change the leader plans and the nodes do what they are told, until nothing is left to do.
//! `tests/simulation` checks the same rules under random faults, with the nodes' real logic.

mod absent;
mod anonymous;
mod backend_waits;
mod backup_choice;
mod backup_histories;
mod backups;
mod canaries;
mod cut_off;
mod departures;
mod drain_safety;
mod drains;
mod duties;
mod followers;
mod graces;
mod hiccups;
mod hooks;
mod image_cleanup;
mod joint_updates;
mod linked;
mod linked_events;
mod local_data;
mod lost;
mod missing_data;
mod move_results;
mod node_removal;
mod open_requests;
mod paused;
mod rebalancing;
mod reboots;
mod restore_points;
mod schedules;
mod short_programs;
mod side_by_side;
mod site_trials;
mod slots;
mod updates;
mod upgrade;
mod visits;
mod volume_moves;
mod volumes;
mod writers;

use super::*;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::net::IpAddr;
use swarm_model::*;
use swarm_services::TaskTemplate;
use swarm_state::*;

const NODES: u64 = 5;

fn id<K>(n: u64) -> Id<K> {
    format!("{n:x<25}").parse().unwrap()
}

/// Successive results of `draw` have equal distances, so a schedule from them would leave out some choices. Squaring removes that.
fn below(drawn: &mut u128, limit: usize) -> usize {
    let number = u128::from_be_bytes(draw(drawn));
    (number.wrapping_mul(number) >> 96) as usize % limit
}

/// The bytes of the next id.
fn draw(drawn: &mut u128) -> [u8; 16] {
    *drawn += 1;
    // Names of endpoints have only the first characters of an id. The large odd factor makes these differ.
    drawn.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_be_bytes()
}

struct Cluster {
    state: State,
    /// Counts the ids that were drawn.
    drawn: u128,
    now_ms: u64,
    /// When a plan is due although nothing changes.
    due_ms: Option<u64>,
    /// Tasks with this template or image end soon after they have started, six times.
    broken: &'static str,
    /// So do all tasks on these nodes.
    broken_nodes: Vec<NodeId>,
    /// The image of tasks with this template cannot be pulled.
    missing: &'static str,
    /// No task becomes ready by itself.
    leaves_starts_to_test: bool,
    timers: BTreeMap<ServiceId, Timers>,
    patience: swarm_release::Patience,
}

impl Cluster {
    /// Has the ready nodes `h0` (manager) to `h4`.
    fn new() -> Self {
        Self::at_level(FEATURE_LEVEL)
    }

    fn at_level(feature_level: u32) -> Self {
        Self::with_pool(feature_level, "10.0.0.0/8")
    }

    fn with_pool(feature_level: u32, pool: &str) -> Self {
        let mut cluster = Self {
            state: State::default(),
            drawn: 1,
            now_ms: 1_000_000,
            due_ms: None,
            broken: "none",
            broken_nodes: Vec::new(),
            missing: "none",
            leaves_starts_to_test: false,
            timers: BTreeMap::new(),
            patience: Default::default(),
        };
        let settings = ClusterSettings::with_defaults(
            vec![pool.parse().unwrap()],
            "fd12:3456:789a::/48".parse().unwrap(),
        );
        cluster.ask(Command::CreateCluster(Box::new(CreateCluster {
            cluster: id(1),
            settings,
            join_secrets: JoinSecrets { worker: "w".repeat(25), manager: "m".repeat(25) },
            root_ca_cert: "root".to_string(),
            root_ca_key: "key".to_string(),
            first: admission(0, Role::Manager),
            manager: ManagerInfo {
                raft_id: 1,
                addr: "192.168.0.1:2377".parse().unwrap(),
                member: MemberState::Voter,
            },
            ingress: id(99),
            avoid: Vec::new(),
            feature_level,
        })));
        for n in 0..NODES {
            if n > 0 {
                cluster.ask(Command::AdmitNode(admission(n, Role::Worker)));
            }
            cluster.connect(n);
        }
        cluster
    }

    fn ask(&mut self, command: Command) -> Reply {
        let index = self.state.revision() + 1;
        self.now_ms += 1;
        let entry = Entry { request: None, now_ms: self.now_ms, command };
        let reply = apply(&mut self.state, index, &entry).reply;
        self.state.check_invariants().unwrap();
        reply
    }

    fn connect(&mut self, n: u64) {
        self.connect_at_level(n, FEATURE_LEVEL);
    }

    fn connect_at_level(&mut self, n: u64, features: u32) {
        let AdmitNode { node, hostname, addr, data_path_addr, version, .. } = admission(n, Role::Worker);
        let (session, manager) = (id(n), id(0));
        self.ask(Command::RegisterNode(RegisterNode {
            node,
            session,
            manager,
            hostname,
            addr,
            data_path_addr,
            version,
            features,
        }));
        let engine = Engine {
            version: "28.0".into(),
            platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
            resources: Resources { nano_cpus: 4_000_000_000, memory_bytes: 8 << 30 },
            labels: Labels::new(),
            refuses_host_rights: false,
            config_networks: Default::default(),
            shares: Default::default(),
            is_disk_full: false,
            is_away: false,
        };
        self.ask(Command::NoteEngine(NoteEngine { node, session, engine: Some(engine) }));
    }

    fn lose(&mut self, n: u64) {
        let (node, state, message) = (id(n), NodeState::Down, String::new());
        self.ask(Command::SetNodeStatus { node, state, message, session: None });
    }

    fn lose_engine(&mut self, n: u64) {
        self.ask(Command::NoteEngine(NoteEngine { node: id(n), session: id(n), engine: None }));
    }

    fn set_availability(&mut self, n: u64, availability: Availability) {
        let update = NodeUpdate { availability: Some(availability), ..NodeUpdate::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: id(n), update, if_revision: None }));
    }

    fn set_task_history(&mut self, limit: i64) {
        let change = SettingsChange { task_history: Some(limit), ..SettingsChange::default() };
        assert_eq!(self.ask(Command::UpdateSettings(change)), Reply::Done);
    }

    fn create_network(&mut self, n: u64, spec: NetworkSpec) {
        self.ask(Command::CreateNetwork(CreateNetwork {
            id: id(n),
            spec,
            avoid: Vec::new(),
            is_ingress: false,
        }));
    }

    fn create(&mut self, n: u64, spec: StoredSpec) {
        let create = CreateService { id: id(n), spec, release: ReleasePart::default() };
        let reply = self.ask(Command::CreateService(Box::new(create)));
        assert!(matches!(reply, Reply::Service { .. }), "{reply:?}");
    }

    fn update(&mut self, n: u64, change: impl FnOnce(&mut StoredSpec)) {
        let mut spec = (*self.service(n).spec).clone();
        change(&mut spec);
        let change = ServiceChange::To(Box::new(spec));
        self.change(n, change);
    }

    fn change(&mut self, n: u64, change: ServiceChange) {
        let update = UpdateService {
            service: id(n),
            change,
            if_revision: None,
            same_container: Vec::new(),
            is_redeploy: false,
            release: ReleasePart::default(),
        };
        let reply = self.ask(Command::UpdateService(Box::new(update)));
        assert!(matches!(reply, Reply::Service { .. }), "{reply:?}");
    }

    fn service(&self, n: u64) -> Service {
        self.state.service(&id(n)).unwrap().clone()
    }

    fn plan(&mut self, service: &Service) -> Plan {
        let drawn = &mut self.drawn;
        let now = Now { wall_ms: self.now_ms, steady_ms: self.now_ms };
        plan(&self.state, service, now, self.timers.entry(service.id).or_default(), &mut || draw(drawn))
    }

    /// Carries out the next step of the leader. False if there was none.
    fn lead(&mut self) -> bool {
        let mut acted = self.lead_release();
        let services: Vec<ServiceId> = self.state.services().map(|service| service.id).collect();
        self.due_ms = None;
        for service in services {
            // A new hook removes the jobs of the last one.
            let Some(service) = self.state.service(&service).cloned() else { continue };
            acted |= self.lead_service(&service);
        }
        acted
    }

    fn lead_service(&mut self, service: &Service) -> bool {
        let plan = self.plan(service);
        let acted = !plan.commands.is_empty();
        assert_ne!(plan.due_in_ms, Some(0));
        self.due_ms = self.due_ms.into_iter().chain(plan.due_in_ms.map(|due| self.now_ms + due)).min();
        for command in plan.commands {
            match self.ask(command) {
                Reply::Done => {}
                Reply::Placed { refused } => assert!(
                    refused.iter().all(|(_, refusal)| refusal.kind() == RefusalKind::Exhausted),
                    "{refused:?}"
                ),
                other => panic!("{other:?}"),
            }
        }
        acted
    }

    /// The connected nodes with an engine do what they are told. False if there was nothing to do.
    fn work(&mut self) -> bool {
        let connected = |node: &&Node| node.status.state == NodeState::Ready && node.engine.is_some();
        let nodes: Vec<NodeId> = self.state.nodes().filter(connected).map(|node| node.id).collect();
        let mut acted = false;
        for node in nodes {
            let tasks = self.state.tasks_on(&node).filter(|task| !task.status.state.is_final());
            for task in Vec::from_iter(tasks.cloned()) {
                acted |= self.work_on(&task);
            }
        }
        acted
    }

    fn work_on(&mut self, task: &Task) -> bool {
        let is_broken = self.has_template(task, self.broken) || self.broken_nodes.contains(&task.node);
        let is_missing = self.has_template(task, self.missing);
        match task.status.state {
            _ if !task.wanted && task.status.container.is_empty() => {
                self.report_status(task.id, |status| TaskStatus { state: TaskState::Shutdown, ..status });
            }
            _ if !task.wanted => self.report(task.id, TaskState::Shutdown),
            TaskState::Starting
                if task.status.failures >= 6
                    || task.status.data.missing.is_some()
                    || (task.is_held && task.status.is_prepared) =>
            {
                return false;
            }
            TaskState::Starting if is_missing => {
                self.report_status(task.id, |status| TaskStatus { failures: status.failures + 1, ..status })
            }
            TaskState::Starting if is_broken && !task.is_held => self.fail(task.id),
            TaskState::Starting if task.is_held => {
                self.report_status(task.id, |status| TaskStatus { is_prepared: true, ..status })
            }
            TaskState::Starting if !self.leaves_starts_to_test => self.report(task.id, TaskState::Running),
            _ => return false,
        }
        true
    }

    fn has_template(&self, task: &Task, template: &str) -> bool {
        let spec = self.state.service(&task.service).and_then(|service| service.spec_of(task.version));
        spec.is_some_and(|spec| &*spec.template == template || image(spec) == template)
    }

    fn scale(&mut self, n: u64, replicas: u32) {
        self.update(n, |spec| spec.mode = ServiceMode::Replicated { replicas });
    }

    /// The number of the node on which the service's first task runs.
    fn node_of(&self, n: u64) -> u64 {
        (0..NODES).find(|node| id(*node) == self.live(n)[0].node).unwrap()
    }

    /// The tasks of all services whose container may be running.
    fn started(&self) -> usize {
        self.state.tasks().filter(|task| !task.status.state.is_final() && !task.is_held).count()
    }

    /// Settles, and returns the fewest running tasks of service 1 and the most started tasks that there were at a time.
    fn settle_and_count(&mut self) -> (usize, usize) {
        let (mut fewest, mut most) = (usize::MAX, 0);
        for _ in 0..400 {
            let acted = self.lead();
            fewest = fewest.min(self.live(1).iter().filter(|task| task.is_running()).count());
            most = most.max(self.started());
            if !self.work() && !acted {
                let Some(due_ms) = self.due_ms else { return (fewest, most) };
                self.now_ms = due_ms;
            }
        }
        panic!("the cluster does not come to rest: {:?}", self.running());
    }

    fn remove_node(&mut self, n: u64) {
        assert_eq!(self.ask(Command::RemoveNode { node: id(n), force: true }), Reply::Done);
    }

    fn report(&mut self, task: TaskId, state: TaskState) {
        self.report_status(task, |status| TaskStatus {
            state,
            container: "c".into(),
            has_exited_unattended: false,
            ..status
        });
    }

    /// The task's container exits, and will start again.
    fn fail(&mut self, task: TaskId) {
        self.report_status(task, |status| TaskStatus {
            state: TaskState::Starting,
            message: "task: non-zero exit (3)".into(),
            output: "no licence".into(),
            exit_code: Some(3),
            failures: status.failures + 1,
            ..status
        });
    }

    fn report_status(&mut self, task: TaskId, change: impl FnOnce(TaskStatus) -> TaskStatus) {
        let before = self.state.task(&task).unwrap();
        let (node, status) = (before.node, change(before.status.clone()));
        self.ask(Command::ReportTasks(ReportTasks { node, tasks: vec![(task, status)] }));
    }

    /// Lets the leader and the nodes take their next step. False if nothing is left to do, however long one waits.
    fn advance(&mut self) -> bool {
        let (leader_acted, nodes_acted) = (self.lead(), self.work());
        if leader_acted || nodes_acted {
            return true;
        }
        let due_ms = self.due_ms;
        self.now_ms = due_ms.unwrap_or(self.now_ms);
        due_ms.is_some()
    }

    fn settle(&mut self) {
        self.settle_and_count();
    }

    fn live(&self, n: u64) -> Vec<Task> {
        self.state.tasks_of(&id(n)).filter(|task| task.is_live()).cloned().collect()
    }

    /// The hosts on which each service runs.
    fn running(&self) -> BTreeMap<String, Vec<String>> {
        let mut running: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for task in self.state.tasks().filter(|task| task.is_live()) {
            let host = self.state.node(&task.node).unwrap().hostname.clone();
            running.entry(task.service_name.to_string()).or_default().push(host);
        }
        running.values_mut().for_each(|hosts| hosts.sort());
        running
    }

    fn hosts(&self, n: u64) -> String {
        self.running().remove(self.service(n).spec.name.as_str()).unwrap_or_default().join(" ")
    }

    fn reasons(&self, n: u64) -> Vec<String> {
        waiting(&self.state, &self.service(n), self.now_ms)
            .into_iter()
            .map(|waiting| waiting.reason)
            .collect()
    }
}

fn admission(n: u64, role: Role) -> AdmitNode {
    let addr = IpAddr::from([192, 168, 0, n as u8 + 1]);
    AdmitNode {
        node: id(n),
        hostname: format!("h{n}"),
        role,
        availability: Availability::Active,
        labels: Labels::from([("zone".into(), if n < 2 { "a" } else { "b" }.into())]),
        addr,
        data_path_addr: addr,
        version: "0.1.0".to_string(),
        features: FEATURE_LEVEL,
    }
}

fn spec(name: &str, mode: ServiceMode) -> StoredSpec {
    StoredSpec {
        name: name.parse().unwrap(),
        labels: Default::default(),
        mode,
        networks: Vec::new(),
        ports: Vec::new(),
        files: Default::default(),
        discovery: Discovery::VirtualAddress,
        placement: PlacementRules::default(),
        reserved: Resources::default(),
        update: UpdateRules::default(),
        rollback: UpdateRules::default(),
        local_volumes: Vec::new(),
        leaves_volumes: false,
        schedule: None,
        has_host_rights: false,
        checked_volumes: Vec::new(),
        document: r#"{"UpdateConfig":{"Monitor":5000000000}}"#.into(),
        template: "1".into(),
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

/// Empty if the template is not JSON.
fn image(spec: &StoredSpec) -> String {
    TaskTemplate::parse(&spec.template).unwrap_or_default().container.image
}

fn replicated(replicas: u32) -> StoredSpec {
    spec("web", ServiceMode::Replicated { replicas })
}

fn constrained(mut spec: StoredSpec, constraint: &str) -> StoredSpec {
    spec.placement.constraints.push(constraint.parse().unwrap());
    spec
}

#[test]
fn replicas_are_spread_over_the_nodes() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(7));
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h0 h1 h1 h2 h3 h4");
    cluster.update(1, |spec| spec.mode = ServiceMode::Replicated { replicas: 5 });
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h1 h2 h3 h4", "nodes with two tasks lose one first");
}

#[test]
fn preferences_spread_over_zones_before_nodes() {
    let mut cluster = Cluster::new();
    let mut spec = replicated(4);
    spec.placement.spread_over.push("node.labels.zone".parse().unwrap());
    cluster.create(1, spec);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h1 h2 h3");
}

#[test]
fn waiting_tasks_say_why_for_all_nodes_together() {
    let mut cluster = Cluster::new();
    let mut spec = constrained(replicated(5), "node.role == worker");
    spec.placement.most_on_node = Some(1);
    cluster.create(1, spec);
    cluster.lose(4);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h1 h2 h3");
    let reason = "no suitable node (h4 is down; h0 does not satisfy node.role==worker; \
                  h1, h2, h3 already have 1 task of the service)";
    assert_eq!(cluster.reasons(1), [reason, reason]);
    assert_eq!(
        crate::waiting(&cluster.state, &cluster.service(1), cluster.now_ms)[0].unsuitable,
        UnsuitableNodes { unavailable: 1, constraints: 1, max_replicas: 3, ..UnsuitableNodes::default() }
    );
    cluster.connect(4);
    cluster.settle();
    assert_eq!((cluster.hosts(1).as_str(), cluster.reasons(1).len()), ("h1 h2 h3 h4", 1));
    cluster.create(2, constrained(self::spec("job", ServiceMode::GlobalJob), "node.hostname == tpyo"));
    assert_eq!(
        cluster.reasons(2),
        ["no suitable node (h0, h1, h2 and 2 more do not satisfy node.hostname==tpyo)"]
    );
}

#[test]
fn bound_port_needs_a_new_node_on_which_its_address_is_free() {
    let mut cluster = Cluster::new();
    let bound = |name, ip: &str| {
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
        let port = ServicePort { protocol, target: 80, published: Some(80), mode, ip: ip.parse().ok() };
        StoredSpec { ports: vec![port], ..spec(name, ServiceMode::Replicated { replicas: 5 }) }
    };
    for (n, name, ip, tasks) in
        [(1, "one", "127.0.0.1", 5), (2, "two", "::1", 5), (3, "three", "::1", 0), (4, "four", "all", 0)]
    {
        cluster.create(n, bound(name, ip));
        cluster.settle();
        assert_eq!(cluster.live(n).len(), tasks, "{name}");
    }
    assert!(cluster.reasons(3)[0].contains("have port [::1]:80/tcp in use"));
    let old = Node { features: BOUND_PORTS_LEVEL - 1, ..cluster.state.nodes().next().unwrap().clone() };
    let mismatch = |ip| crate::obstacle::mismatch(&cluster.state, &bound("one", ip), &old);
    assert_eq!([mismatch("::1"), mismatch("all")], [Some(crate::obstacle::Obstacle::CannotBindPorts), None]);
}

#[test]
fn image_of_the_cluster_needs_a_new_node_of_its_platform() {
    use crate::obstacle::{Obstacle, mismatch};
    let mut cluster = Cluster::new();
    let new = cluster.state.nodes().next().unwrap().clone();
    let old = Node { features: IMAGES_LEVEL - 1, ..new.clone() };
    for (architecture, node, expected) in [
        ("amd64", &new, None),
        ("amd64", &old, Some(Obstacle::NoClusterImages)),
        ("arm64", &new, Some(Obstacle::Platform)),
    ] {
        let config = Blob { digest: Digest([1; 32]), size: 1, stored_size: 1 };
        let reference = ImageRef::new(None, architecture, config.digest);
        cluster.ask(Command::AddImage(Box::new(ClusterImage {
            reference: reference.clone(),
            stack: None,
            platform: Platform { os: "linux".into(), architecture: architecture.into() },
            config,
            layers: Vec::new(),
            is_kept: false,
            pushed_ms: 0,
            revision: 0,
        })));
        let spec = StoredSpec { images: vec![reference], ..replicated(1) };
        assert_eq!(mismatch(&cluster.state, &spec, node), expected);
    }
}

#[test]
fn target_of_a_route_needs_a_new_node() {
    let cluster = Cluster::new();
    let old = Node { features: ROUTES_LEVEL - 1, ..cluster.state.nodes().next().unwrap().clone() };
    let routed = StoredSpec { routes: vec!["a.test:80".parse().unwrap()], ..replicated(1) };
    assert_eq!(
        crate::obstacle::mismatch(&cluster.state, &routed, &old),
        Some(crate::obstacle::Obstacle::NoRoutes)
    );
}

#[test]
fn reservations_and_ports_of_a_host_are_not_given_twice() {
    let mut cluster = Cluster::new();
    let reserved = Resources { nano_cpus: 0, memory_bytes: 3 << 30 };
    cluster.create(1, StoredSpec { reserved, ..replicated(11) });
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 10, "two on each node");
    assert!(cluster.reasons(1)[0].contains("h0, h1, h2 and 2 more do not have enough unreserved memory"));
    let port = |published| ServicePort {
        protocol: Protocol::Tcp,
        target: 80,
        published: Some(published),
        mode: PublishMode::Host,
        ip: None,
    };
    for (n, name) in [(2, "one"), (3, "two")] {
        let mode = ServiceMode::Replicated { replicas: 3 };
        cluster.create(n, StoredSpec { ports: vec![port(8080)], ..spec(name, mode) });
    }
    cluster.settle();
    assert_eq!(cluster.live(2).len() + cluster.live(3).len(), 5);
    assert!(cluster.reasons(3)[0].contains("have port 8080/tcp in use"), "{:?}", cluster.reasons(3));
}

#[test]
fn a_node_can_refuse_tasks_with_rights_on_the_host() {
    let mut cluster = Cluster::new();
    for n in 1..NODES {
        let mut engine = cluster.state.node(&id(n)).unwrap().engine.clone().unwrap();
        engine.refuses_host_rights = true;
        cluster.ask(Command::NoteEngine(NoteEngine { node: id(n), session: id(n), engine: Some(engine) }));
    }
    cluster.create(1, StoredSpec { has_host_rights: true, ..replicated(2) });
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h0");
    cluster.set_availability(0, Availability::Drain);
    cluster.settle();
    assert!(
        cluster.reasons(1)[0].contains("do not allow tasks that need host access"),
        "{:?}",
        cluster.reasons(1)
    );
}

#[test]
fn older_privileged_spec_keeps_its_tasks_and_gets_no_new_ones() {
    let mut cluster = Cluster::new();
    let template = r#"{"Networks": [{"Target": "host"}]}"#;
    let older =
        |name: &str| StoredSpec { name: name.parse().unwrap(), template: template.into(), ..replicated(2) };
    cluster.create(1, older("before"));
    cluster.settle();
    let hosts = cluster.hosts(1);
    for n in 0..NODES {
        let mut engine = cluster.state.node(&id(n)).unwrap().engine.clone().unwrap();
        engine.refuses_host_rights = true;
        cluster.ask(Command::NoteEngine(NoteEngine { node: id(n), session: id(n), engine: Some(engine) }));
    }
    cluster.create(2, older("after"));
    cluster.settle();
    assert_eq!((cluster.hosts(1), cluster.live(2).len()), (hosts, 0));
    assert!(
        cluster.reasons(2)[0].contains("the host network in Networks[].Target"),
        "{:?}",
        cluster.reasons(2)
    );
}

#[test]
fn a_task_that_keeps_failing_is_tried_on_each_node_once() {
    let mut cluster = Cluster::new();
    cluster.broken = "1";
    cluster.create(1, replicated(1));
    cluster.settle();
    let tried: alloc::collections::BTreeSet<NodeId> =
        cluster.state.tasks_of(&id(1)).map(|task| task.node).collect();
    assert_eq!(tried.len(), NODES as usize);
    assert_eq!(
        cluster.live(1)[0].earlier_failures,
        6 * (NODES as u32 - 1),
        "its restart delay keeps growing"
    );
}

#[test]
fn every_node_gets_its_task_of_a_global_service() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(spec("agent", ServiceMode::Global), "node.hostname != h1"));
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h2 h3 h4");
    cluster.set_availability(2, Availability::Drain);
    cluster.lose(3);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h3 h4", "a lost node keeps its task for its return");
    cluster.set_availability(2, Availability::Active);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h2 h3 h4");
}

#[test]
fn a_job_runs_until_enough_tasks_have_succeeded() {
    let mut cluster = Cluster::new();
    cluster.set_task_history(0);
    let mode = ServiceMode::ReplicatedJob { concurrent: 2, completions: 5 };
    cluster.create(1, spec("job", mode));
    for _ in 0..10 {
        cluster.settle();
        assert!(cluster.live(1).len() <= 2);
        cluster.live(1).into_iter().for_each(|task| cluster.report(task.id, TaskState::Complete));
    }
    assert_eq!(cluster.state.tasks_of(&id(1)).count(), 5);
    cluster.update(1, |_| ());
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 0, "sending the same again does not run it again");
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 2);
}

#[test]
fn a_task_that_ended_permanently_is_not_replaced() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(3));
    cluster.settle();
    let ended = cluster.live(1).remove(0);
    cluster.report(ended.id, TaskState::Failed);
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 2);
    cluster.update(1, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 2, "the place of the ended task goes first");
}

#[test]
fn full_network_is_a_reason_and_causes_no_writes() {
    let mut cluster = Cluster::new();
    let ipam = vec![IpamConfig { subnet: Some("10.77.0.0/29".parse().unwrap()), ..IpamConfig::default() }];
    let spec = NetworkSpec { ipam, ..NetworkSpec::new("tiny".parse().unwrap(), Driver::Overlay) };
    cluster.create_network(7, spec);
    let networks = vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }];
    let update = UpdateRules { order: UpdateOrder::StartFirst, ..UpdateRules::default() };
    cluster.create(1, StoredSpec { networks, update, ..replicated(6) });
    cluster.settle();
    // Five addresses, one of which is the virtual IP.
    assert_eq!(
        (cluster.live(1).len(), cluster.reasons(1)),
        (4, vec!["network tiny has no free address".to_string(); 2])
    );
    cluster.scale(1, 4);
    cluster.update(1, |spec| spec.template = "2".into());
    for _ in 0..100 {
        cluster.advance();
        cluster.now_ms += 1_000;
        assert!(cluster.live(1).iter().filter(|task| task.is_running()).count() >= 3);
    }
    assert_eq!(
        cluster.service(1).update.unwrap().phase,
        UpdatePhase::Completed,
        "each task takes the address of its predecessor"
    );
}

/// It grows until the pool has no further subnet.
#[test]
fn full_ingress_network_is_a_reason_and_causes_no_writes() {
    let mut cluster = Cluster::with_pool(FEATURE_LEVEL, "10.77.0.0/24");
    cluster.ask(Command::RemoveNetwork { network: id(99) });
    let ipam = vec![IpamConfig { subnet: Some("10.77.0.0/29".parse().unwrap()), ..IpamConfig::default() }];
    let spec = NetworkSpec { ipam, ..NetworkSpec::new("mesh".parse().unwrap(), Driver::Overlay) };
    cluster.ask(Command::CreateNetwork(CreateNetwork {
        id: id(7),
        spec,
        avoid: Vec::new(),
        is_ingress: true,
    }));
    let (protocol, mode) = (Protocol::Tcp, PublishMode::Ingress);
    let ports = vec![ServicePort { protocol, target: 80, published: Some(80), mode, ip: None }];
    cluster.create(1, StoredSpec { ports, ..replicated(5) });
    cluster.settle();
    assert_eq!(
        (cluster.live(1).len(), cluster.reasons(1)),
        (4, vec!["network mesh has no free address".into()])
    );
}

#[test]
fn paused_scheduling_places_nothing_and_says_so() {
    let mut cluster = Cluster::new();
    let pause = |is_paused| {
        Command::UpdateSettings(SettingsChange {
            is_scheduling_paused: Some(is_paused),
            ..SettingsChange::default()
        })
    };
    cluster.ask(pause(true));
    cluster.create(1, replicated(1));
    assert!(!cluster.lead());
    assert!(cluster.reasons(1)[0].contains("swarmctl update --scheduling resume"));
    cluster.ask(pause(false));
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0");
}
