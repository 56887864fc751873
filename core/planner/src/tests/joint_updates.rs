//! A backend and its proxy change at the same time, with random delays. The proxy's tasks have the real `ProbeGate`, and a visitor calls
//! ten times a second. Service 1 is the backend, and 2 the proxy.

use super::backend_waits::deploy;
use super::site_trials::{backend, one_with_data, proxy};
use super::*;
use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};
use swarm_services::{GateCheck, Probe, ProbeFailure, ProbeGate};

const TICK_MS: u64 = 100;
const BAD_GATEWAY: ProbeFailure = ProbeFailure::ServerError(502);

#[derive(Debug, Clone, Copy)]
struct Scenario {
    /// Besides "p1 v1".
    working_pairs: &'static [&'static str],
    proxy_has_data: bool,
    /// The new backend exits within its first five seconds.
    crashes: bool,
    /// A probe of a pair that does not work takes until its timeout.
    hangs: bool,
    /// The response of the new backend through a proxy with which it does not work.
    error: ProbeFailure,
}

/// The state that a node keeps for one task of the proxy.
struct ProxyTask {
    assigned: AssignedTask,
    probes: Vec<Probe>,
    gate: ProbeGate,
    next_probe_ms: u64,
    next_recheck_ms: u64,
    /// The recheck under way will time out.
    is_hanging: bool,
}

struct World {
    cluster: Cluster,
    scenario: Scenario,
    rng: TestRng,
    /// News takes this long between a node and the leader.
    lag_ms: u64,
    /// When the containers of each service begin to run.
    starts_ms: [u64; 2],
    /// The backend's first slot starts this much later.
    straggle_ms: u64,
    crash_ms: Option<u64>,
    election_ms: Option<u64>,
    proxies: BTreeMap<TaskId, ProxyTask>,
    reports: VecDeque<(u64, TaskId, TaskState, Option<Recheck>)>,
    /// The images that get the connections of each service. The nodes know only the first entry.
    routing: VecDeque<[BTreeSet<String>; 2]>,
}

#[derive(Debug, Default)]
struct Outcome {
    /// As in "p1 v1".
    pair: String,
    longest_outage_ms: u64,
    total_outage_ms: u64,
}

fn web_server() -> Serving {
    let ports = [PublishedPort { protocol: Protocol::Tcp, published: 80, target: 80 }].into();
    Serving { ports, http_ports: [80].into(), http_targets: [80].into(), ..Serving::default() }
}

impl Scenario {
    fn proxy(self, image: &str) -> StoredSpec {
        if self.proxy_has_data { proxy(image, &one_with_data()) } else { proxy(image, &[]) }
    }
}

impl World {
    fn new(scenario: Scenario, seed: u8) -> Self {
        let mut cluster = Cluster::with_backend(&[], scenario.proxy("p1"));
        cluster.live(2).iter().for_each(|task| cluster.report_serving(task.id, &web_server()));
        cluster.leaves_starts_to_test = true;
        cluster.commit(vec![deploy(1, backend("v2", &[])), deploy(2, scenario.proxy("p2"))]);
        let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let backend_ms = cluster.now_ms + rng.random_range(1_000..4_000);
        // The proxy often starts just as the backend's first or second try ends.
        let proxy_ms = backend_ms + rng.random_range(0..8_000) - 1_000;
        let straggle_ms = if seed.is_multiple_of(2) { 0 } else { rng.random_range(0..3_000) };
        let crash_ms =
            scenario.crashes.then(|| backend_ms + straggle_ms + rng.random_range(1_000..5_000 - TICK_MS));
        Self {
            lag_ms: rng.random_range(0..500),
            starts_ms: [backend_ms, proxy_ms],
            election_ms: (seed % 3 == 2).then(|| backend_ms + rng.random_range(0..20_000)),
            straggle_ms,
            crash_ms,
            cluster,
            scenario,
            rng,
            proxies: BTreeMap::new(),
            reports: VecDeque::new(),
            routing: VecDeque::new(),
        }
    }

    /// Runs until a while after the backend's update. The gap of a proxy with data does not count as an outage.
    fn run(mut self) -> Outcome {
        let limit_ms = self.cluster.now_ms + 120_000;
        let mut end_ms = limit_ms;
        let mut outcome = Outcome::default();
        let mut outage_ms = 0;
        while self.cluster.now_ms < end_ms {
            self.tick();
            if !self.cluster.service(1).is_in_update() {
                end_ms = end_ms.min(self.cluster.now_ms + 8_000);
            }
            let is_down = !self.pairs().iter().all(|pair| self.works(pair));
            outage_ms = if is_down { outage_ms + TICK_MS } else { 0 };
            outcome.longest_outage_ms = outcome.longest_outage_ms.max(outage_ms);
            outcome.total_outage_ms += outage_ms.min(TICK_MS);
        }
        assert!(end_ms < limit_ms, "the backend's update does not end: {outcome:?}");
        Outcome { pair: self.pairs().join(", "), ..outcome }
    }

    fn tick(&mut self) {
        if self.election_ms.take_if(|at_ms| *at_ms <= self.cluster.now_ms).is_some() {
            self.cluster.timers.clear();
        }
        self.cluster.let_pass(TICK_MS);
        self.routing.push_back([1, 2].map(|n| self.reached(n)));
        if self.routing.len() as u64 > 1 + self.lag_ms / TICK_MS {
            self.routing.pop_front();
        }
        self.run_backend();
        for task in self.containers(2) {
            self.run_proxy(&task);
        }
        let arrived = self.reports.partition_point(|(due_ms, ..)| *due_ms <= self.cluster.now_ms);
        for (_, task, state, recheck) in Vec::from_iter(self.reports.drain(..arrived)) {
            self.deliver(task, state, recheck);
        }
    }

    fn containers(&self, n: u64) -> Vec<Task> {
        let delay_ms = |task: &Task| if n == 1 && task.slot == 1 { self.straggle_ms } else { 0 };
        let has_started =
            |task: &Task| self.cluster.now_ms >= self.starts_ms[n as usize - 1] + delay_ms(task);
        let runs = |task: &Task| task.is_running() || (has_started(task) && !task.is_held);
        self.cluster.live(n).into_iter().filter(runs).collect()
    }

    fn image_of(&self, task: &Task) -> String {
        image(self.cluster.state.service(&task.service).unwrap().spec_of(task.version).unwrap())
    }

    fn reached(&self, n: u64) -> BTreeSet<String> {
        let tasks = self.containers(n);
        let rank = |task: &Task| (!task.is_running(), task.is_running() && task.is_fallback);
        let best = tasks.iter().map(rank).min();
        tasks.iter().filter(|task| Some(rank(task)) == best).map(|task| self.image_of(task)).collect()
    }

    fn pairs(&self) -> Vec<String> {
        let [backends, proxies] = &self.routing[0];
        proxies.iter().flat_map(|proxy| backends.iter().map(move |to| format!("{proxy} {to}"))).collect()
    }

    fn works(&self, pair: &str) -> bool {
        pair == "p1 v1" || self.scenario.working_pairs.contains(&pair)
    }

    fn run_backend(&mut self) {
        for task in self.containers(1).iter().filter(|task| !task.is_running()) {
            self.cluster.report(task.id, TaskState::Running);
            self.cluster.report_serving(task.id, &Serving { listens: true, ..Serving::default() });
        }
        if self.crash_ms.take_if(|crash_ms| *crash_ms <= self.cluster.now_ms).is_some() {
            self.cluster.ids_with("v2").into_iter().for_each(|task| self.cluster.fail(task));
        }
    }

    fn run_proxy(&mut self, task: &Task) {
        let now_ms = self.cluster.now_ms;
        let proxy = self.image_of(task);
        let backends = Vec::from_iter(&self.routing[0][0]);
        let chosen = backends.get(self.rng.random_range(0..backends.len().max(1)));
        let works = chosen.is_some_and(|backend| self.works(&format!("{proxy} {backend}")));
        let known = self.proxies.entry(task.id).or_insert_with(|| ProxyTask::new(&self.cluster, task));
        let has_passed = known.probe(task, works, now_ms);
        let recheck = known.recheck(works, self.scenario, now_ms);
        let state = if has_passed { TaskState::Running } else { TaskState::Starting };
        self.reports.push_back((now_ms + self.lag_ms, task.id, state, recheck));
    }

    fn deliver(&mut self, task: TaskId, state: TaskState, recheck: Option<Recheck>) {
        let Some(before) = self.cluster.state.task(&task).filter(|task| task.is_live()) else { return };
        let serves =
            if state == TaskState::Running { web_server() } else { before.status.start.serves.clone() };
        let start = StartStatus { serves, recheck, ..StartStatus::default() };
        let status = TaskStatus { state, start, container: "c".into(), ..before.status.clone() };
        if status != before.status {
            self.cluster.report_status(task, |_| status);
        }
    }
}

impl ProxyTask {
    fn new(cluster: &Cluster, task: &Task) -> Self {
        let of_node = cluster.state.assigned(&task.node);
        let assigned = of_node.tasks[&task.id].clone();
        let probes = Probe::all_of(&of_node, &assigned);
        let gate = ProbeGate::default();
        Self { assigned, probes, gate, next_probe_ms: 0, next_recheck_ms: 0, is_hanging: false }
    }

    /// Returns true if the container is ready.
    fn probe(&mut self, task: &Task, works: bool, now_ms: u64) -> bool {
        let now = Duration::from_millis(now_ms);
        self.assigned.status = task.status.clone();
        self.assigned.is_rechecked = task.is_rechecked;
        self.gate.observe(&self.assigned, Some("c"), GateCheck::default(), now);
        if now_ms >= self.next_probe_ms {
            self.next_probe_ms = now_ms + 1_000;
            if works {
                self.probes.iter().for_each(|probe| self.gate.note_served(probe));
                self.gate.note_pass("c");
            } else if self.gate.has_passed("c") {
                self.gate.note_relapse(BAD_GATEWAY, now);
            }
        }
        self.gate.has_passed("c")
    }

    fn recheck(&mut self, works: bool, scenario: Scenario, now_ms: u64) -> Option<Recheck> {
        if !self.assigned.is_rechecked {
            self.gate.rechecks = None;
            return None;
        }
        let pages = Probe::to_recheck(&self.assigned, &self.probes);
        if self.gate.rechecks.is_none() {
            self.gate.begin_rechecks(&pages, None, Duration::from_millis(now_ms));
        }
        let rechecks = self.gate.rechecks.as_mut()?;
        if now_ms >= self.next_recheck_ms {
            let was_hanging = self.is_hanging;
            self.is_hanging = !was_hanging && !works && scenario.hangs;
            let pause = match works {
                _ if self.is_hanging => rechecks.timeout(&pages[0]),
                _ if was_hanging => rechecks.note(&pages[0], Err(ProbeFailure::TimedOut), Duration::ZERO),
                true => rechecks.note(&pages[0], Ok(()), Duration::ZERO),
                false => rechecks.note(&pages[0], Err(scenario.error), Duration::ZERO),
            };
            self.next_recheck_ms = now_ms + pause.as_millis() as u64;
        }
        rechecks.report()
    }
}

/// The scenario, the pairs with which it may end, and the limit for one outage in seconds.
type Case = (Scenario, &'static [&'static str], u64);

fn check(cases: &[Case], seeds: impl IntoIterator<Item = u8>) {
    for seed in seeds {
        for (scenario, pairs, limit_s) in cases {
            let outcome = World::new(*scenario, seed).run();
            let is_brief =
                outcome.longest_outage_ms <= limit_s * 1_000 && outcome.total_outage_ms <= limit_s * 3_000;
            assert!(
                is_brief && pairs.contains(&outcome.pair.as_str()),
                "seed {seed}: {scenario:?}: {outcome:?}"
            );
        }
    }
}

const fn with(working_pairs: &'static [&'static str]) -> Scenario {
    Scenario { working_pairs, proxy_has_data: false, crashes: false, hangs: false, error: BAD_GATEWAY }
}

/// Each new version needs the other, as after a change of port.
const NEW_PORT: Scenario = with(&["p2 v2"]);
const NEEDS_BACKEND: Scenario = with(&["p2 v2", "p1 v2"]);
const BROKEN_BACKEND: Scenario = with(&["p2 v1"]);
const ERROR: ProbeFailure = ProbeFailure::ServerError(500);

const GOOD: [Case; 6] = [
    (with(&["p2 v2", "p1 v2", "p2 v1"]), &["p2 v2"], 0),
    (with(&["p2 v2", "p2 v1"]), &["p2 v2"], 5),
    (NEEDS_BACKEND, &["p2 v2"], 3),
    // The proxy may miss all three tries of the backend.
    (NEW_PORT, &["p2 v2", "p1 v1"], 7),
    (Scenario { proxy_has_data: true, ..NEW_PORT }, &["p2 v2"], 9),
    (Scenario { proxy_has_data: true, ..NEEDS_BACKEND }, &["p2 v2"], 0),
];

const BAD: [Case; 10] = [
    (BROKEN_BACKEND, &["p2 v1"], 5),
    (Scenario { proxy_has_data: true, ..BROKEN_BACKEND }, &["p2 v1"], 6),
    (Scenario { hangs: true, ..BROKEN_BACKEND }, &["p2 v1"], 8),
    (Scenario { hangs: true, proxy_has_data: true, ..with(&[]) }, &["p1 v1"], 8),
    (Scenario { error: ERROR, proxy_has_data: true, ..with(&[]) }, &["p1 v1"], 5),
    (Scenario { crashes: true, proxy_has_data: true, ..NEW_PORT }, &["p1 v1"], 5),
    (Scenario { crashes: true, proxy_has_data: true, ..NEEDS_BACKEND }, &["p1 v1"], 3),
    (with(&["p2 v1", "p1 v2"]), &["p2 v1", "p1 v2"], 5),
    (Scenario { crashes: true, ..NEW_PORT }, &["p1 v1"], 5),
    (Scenario { crashes: true, ..NEEDS_BACKEND }, &["p1 v1"], 3),
];

#[test]
fn versions_that_work_together_cost_only_seconds() {
    check(&GOOD, [12]);
}

#[test]
fn failed_backend_leaves_a_pair_that_works() {
    check(&BAD, [0]);
}

mod slow {
    use super::*;

    #[test]
    fn versions_that_work_together_cost_only_seconds() {
        check(&GOOD, 0..24);
    }

    #[test]
    fn failed_backend_leaves_a_pair_that_works() {
        check(&BAD, 0..24);
    }
}
