//! A new version of a backend has to keep the sites in front of it working. Service 1 is the backend, and 2 the site.

use super::hooks::MINUTE_MS;
use super::side_by_side::{bind_mount, site};
use super::*;
use serde_json::{Value, json};

type Changes<'a> = &'a [(&'a str, Value)];

pub(super) fn on_network(spec: StoredSpec) -> StoredSpec {
    StoredSpec {
        networks: vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }],
        ..spec
    }
}

pub(super) fn backend(image: &str, changes: Changes<'_>) -> StoredSpec {
    on_network(site(image, &[&[("/EndpointSpec", json!({}))], changes].concat()))
}

pub(super) fn proxy(image: &str, changes: Changes<'_>) -> StoredSpec {
    on_network(site(image, &[&[("/Name", json!("proxy"))], changes].concat()))
}

pub(super) fn one_with_data() -> [(&'static str, Value); 2] {
    [bind_mount(), ("/Mode/Replicated/Replicas", json!(1))]
}

impl Cluster {
    /// The backend runs v1.
    pub(super) fn with_backend(changes: Changes<'_>, proxy: StoredSpec) -> Self {
        let mut cluster = Self::new();
        cluster.create_network(7, NetworkSpec::new("back".parse().unwrap(), Driver::Overlay));
        cluster.create(1, backend("v1", changes));
        cluster.create(2, proxy);
        cluster.run_for(MINUTE_MS);
        for task in cluster.live(1) {
            cluster.report_serving(task.id, &Serving { listens: true, ..Serving::default() });
        }
        cluster
    }

    /// The update to v2 has begun, and the site has not been asked yet.
    fn updating_backend(changes: Changes<'_>) -> Self {
        let mut cluster = Self::with_backend(changes, proxy("p1", &[]));
        for task in cluster.live(2) {
            cluster.report_serving(task.id, &Serving { http_ports: [80].into(), ..Serving::default() });
        }
        cluster.update_safely(1, backend("v2", changes));
        cluster
    }

    fn rechecked(&self) -> Vec<Task> {
        self.live(2).into_iter().filter(|task| task.is_rechecked).collect()
    }

    fn reaches_only_v2(&self) -> bool {
        let is_reached = |image| self.tasks_with(image).iter().any(|task| !task.is_fallback);
        is_reached("v2") && !is_reached("v1")
    }

    pub(super) fn report_page(&mut self, task: &Task, fails: bool) {
        let failure = fails.then(|| SiteFailure { page: "port 80".into(), status: Some(500) });
        let recheck = Some(Recheck { pages: vec!["port 80".into()], failures: Vec::from_iter(failure) });
        let start = StartStatus { recheck, ..task.status.start.clone() };
        self.report_status(task.id, |status| TaskStatus { start, ..status });
    }

    /// The site reports twice a second. `is_broken` also gets the time. Returns how long visitors got errors.
    fn visit_for(&mut self, ms: u64, is_broken: impl Fn(&Self, u64) -> bool) -> u64 {
        let mut broken_ms = 0;
        for at_ms in (0..ms).step_by(500) {
            let fails = is_broken(self, at_ms);
            broken_ms += if fails { 500 } else { 0 };
            self.rechecked().iter().for_each(|task| self.report_page(task, fails));
            self.run_for(500);
        }
        broken_ms
    }

    fn lose_sessions(&mut self) {
        for node in (0..NODES).map(id) {
            self.ask(Command::SetNodeStatus {
                node,
                state: NodeState::Unknown,
                message: String::new(),
                session: None,
            });
        }
    }

    fn outcome(&self) -> (String, UpdatePhase) {
        (self.images(), self.phase().unwrap())
    }
}

#[test]
fn one_task_of_the_site_is_rechecked_from_before_the_start_until_the_end() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.run_for(2_000);
    assert_eq!((cluster.images().as_str(), cluster.rechecked().len()), ("v1 v1 v1", 1));
    cluster.visit_for(12_000, |_, _| false);
    assert_eq!(
        (cluster.outcome(), cluster.rechecked().len()),
        (("v2 v2 v2".into(), UpdatePhase::Completed), 0)
    );
}

#[test]
fn new_version_gets_no_traffic_and_no_credit_while_its_site_is_silent() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.visit_for(1_000, |_, _| false);
    assert!(cluster.reaches_only_v2());
    cluster.lose_sessions();
    cluster.run_for(20_000);
    assert_eq!((cluster.phase(), cluster.reaches_only_v2()), (Some(UpdatePhase::Updating), false));
    (0..NODES).for_each(|n| cluster.connect(n));
    cluster.visit_for(4_000, |_, _| false);
    assert_eq!((cluster.phase(), cluster.reaches_only_v2()), (Some(UpdatePhase::Updating), true));
    cluster.visit_for(2_000, |_, _| false);
    assert_eq!(cluster.images(), "v2 v2 v2");
}

#[test]
fn version_that_breaks_its_site_gets_three_short_tries() {
    let mut cluster = Cluster::updating_backend(&[]);
    let old = cluster.ids_with("v1");
    assert_eq!(cluster.visit_for(MINUTE_MS, |cluster, _| cluster.reaches_only_v2()), 1_500);
    assert_eq!(
        (cluster.outcome(), cluster.ids_with("v1")),
        (("v1 v1 v1".into(), UpdatePhase::RolledBack), old)
    );
    assert!(cluster.message().contains("proxy (port 80 responds with status 500"), "{}", cluster.message());
    assert!(cluster.state.tasks().all(|task| !task.is_live() || !(task.is_fallback || task.is_rechecked)));
}

#[test]
fn unchecked_version_is_also_watched_after_the_old_tasks_have_exited() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.visit_for(MINUTE_MS, |cluster, _| cluster.tasks_with("v1").is_empty());
    assert_eq!(cluster.outcome(), ("v1 v1 v1".into(), UpdatePhase::RolledBack));
}

#[test]
fn version_with_a_health_check_is_watched_once() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.visit_for(1_000, |_, _| false);
    for task in cluster.tasks_with("v2") {
        let start = StartStatus { has_health_check: true, ..task.status.start };
        cluster.report_status(task.id, |status| TaskStatus { start, ..status });
    }
    cluster.visit_for(6_000, |_, _| false);
    assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
}

#[test]
fn new_leader_does_not_accept_a_withdrawn_version() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.visit_for(20_000, |cluster, _| cluster.reaches_only_v2());
    cluster.timers.clear();
    cluster.visit_for(MINUTE_MS, |cluster, _| cluster.reaches_only_v2());
    assert_eq!(cluster.phase(), Some(UpdatePhase::RolledBack));
}

#[test]
fn version_that_warms_up_gets_its_time() {
    for warm_ms in [3_000, 40_000] {
        let mut cluster = Cluster::updating_backend(&[]);
        let broken_ms =
            cluster.visit_for(MINUTE_MS, |cluster, at_ms| cluster.reaches_only_v2() && at_ms < warm_ms);
        assert_eq!((cluster.phase(), broken_ms <= 1_000), (Some(UpdatePhase::Completed), true));
    }
}

#[test]
fn new_version_gets_the_traffic_back_if_the_old_one_is_no_better() {
    let mut cluster = Cluster::updating_backend(&[]);
    cluster
        .visit_for(20_000, |cluster, at_ms| at_ms >= 1_000 && (at_ms < 3_000 || !cluster.reaches_only_v2()));
    assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
}

#[test]
fn late_recovery_of_the_site_does_not_prevent_the_next_withdrawal() {
    let mut cluster = Cluster::updating_backend(&[]);
    let is_broken = |cluster: &Cluster, at_ms| cluster.reaches_only_v2() || (1_000..7_000).contains(&at_ms);
    assert_eq!(cluster.visit_for(MINUTE_MS, is_broken), 10_500);
    assert_eq!(cluster.phase(), Some(UpdatePhase::RolledBack));
}

#[test]
fn version_with_data_that_breaks_its_site_pauses_until_that_works() {
    let mut cluster = Cluster::updating_backend(&one_with_data());
    cluster.visit_for(44_000, |cluster, _| cluster.reaches_only_v2());
    assert_eq!(cluster.phase(), Some(UpdatePhase::Updating));
    cluster.visit_for(3_000, |cluster, _| cluster.reaches_only_v2());
    assert_eq!(cluster.outcome(), ("v2".into(), UpdatePhase::Paused));
    cluster.visit_for(15 * MINUTE_MS, |_, _| true);
    assert!(!cluster.service(1).is_good);
    cluster.visit_for(10_000, |_, _| false);
    assert!(cluster.service(1).is_good && cluster.rechecked().is_empty());
}

#[test]
fn site_whose_tasks_go_down_still_counts() {
    let mut cluster = Cluster::updating_backend(&one_with_data());
    cluster.visit_for(1_000, |_, _| false);
    cluster.broken = "p1";
    cluster.live(2).iter().for_each(|task| cluster.fail(task.id));
    cluster.run_for(MINUTE_MS);
    assert_eq!(cluster.phase(), Some(UpdatePhase::Updating));
}

#[test]
fn site_that_keeps_crashing_anyway_is_no_witness() {
    let mut cluster = Cluster::updating_backend(&[]);
    for task in cluster.live(2) {
        cluster.report_status(task.id, |status| TaskStatus { failures: 5, ..status });
    }
    cluster.run_for(6_000);
    assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
}

#[test]
fn failure_stands_while_the_node_of_the_site_has_no_session() {
    let mut cluster = Cluster::updating_backend(&one_with_data());
    cluster.visit_for(10_000, |cluster, _| cluster.reaches_only_v2());
    cluster.lose_sessions();
    cluster.run_for(10_000);
    assert_eq!(cluster.phase(), Some(UpdatePhase::Updating));
}

#[test]
fn explicit_order_is_watched_after_the_old_task_has_stopped() {
    let config = ("/UpdateConfig", json!({ "Order": "start-first", "FailureAction": "rollback" }));
    let mut cluster = Cluster::updating_backend(&[config]);
    cluster.visit_for(2 * MINUTE_MS, |cluster, _| cluster.reaches_only_v2());
    assert_eq!(cluster.outcome(), ("v1 v1 v1".into(), UpdatePhase::RolledBack));
}

#[test]
fn gap_of_another_backend_is_not_held_against_the_update() {
    let database = |image| backend(image, &[&one_with_data()[..], &[("/Name", json!("db"))]].concat());
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.create(3, database("d1"));
    cluster.visit_for(1_000, |_, _| false);
    cluster.update_safely(3, database("d2"));
    let lacks_database = |cluster: &Cluster| !cluster.live(3).iter().any(Task::is_running);
    while !cluster.live(3).iter().any(|task| !task.is_held && !task.is_running()) {
        assert!(cluster.lead() || cluster.work());
    }
    let starting = cluster.live(3)[0].id;
    let missing = DataStatus { missing: Some(MissingData::Path("/srv".into())), ..DataStatus::default() };
    cluster.report_status(starting, |status| TaskStatus { data: missing, ..status });
    assert_eq!(cluster.visit_for(2 * MINUTE_MS, |cluster, _| lacks_database(cluster)), 2 * MINUTE_MS);
    cluster.report_status(starting, |status| TaskStatus { data: DataStatus::default(), ..status });
    cluster.visit_for(20_000, |cluster, _| lacks_database(cluster));
    assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
}

#[test]
fn page_that_another_stack_has_broken_holds_up_nobody() {
    let other =
        |image| backend(image, &[("/Name", json!("blog_php")), ("/Labels", json!({ STACK_LABEL: "blog" }))]);
    let mut cluster = Cluster::updating_backend(&one_with_data());
    cluster.create(3, other("b1"));
    cluster.visit_for(MINUTE_MS, |cluster, _| cluster.reaches_only_v2());
    for task in cluster.live(3) {
        cluster.report_serving(task.id, &Serving { listens: true, ..Serving::default() });
    }
    cluster.update_safely(3, other("b2"));
    cluster.visit_for(12_000, |_, _| true);
    assert_eq!([1, 3].map(|n| cluster.service(n).is_good), [false, true]);
    assert_eq!(cluster.service(3).update.unwrap().phase, UpdatePhase::Completed);
}

#[test]
fn label_turns_the_rechecks_off() {
    let mut cluster = Cluster::updating_backend(&[("/Labels/swarm.regression-check", json!("false"))]);
    cluster.run_for(1_000);
    assert_eq!((cluster.images().as_str(), cluster.rechecked().len()), ("v1 v1 v1 v2 v2 v2", 0));
}

impl Cluster {
    /// The proxy's update to p2 has begun too, and all new tasks run.
    fn updating_both() -> Self {
        let mut cluster = Self::updating_backend(&[]);
        cluster.update_safely(2, proxy("p2", &[]));
        cluster.visit_for(1_000, |_, _| false);
        for task in cluster.live(2) {
            let serves = Serving { http_ports: [80].into(), ..Serving::default() };
            let start = StartStatus { serves, ..task.status.start };
            cluster.report_status(task.id, |status| TaskStatus { start, ..status });
        }
        cluster
    }

    /// Only the proxy with this image fails. Returns the images that then get visitors.
    fn fail_proxy_for(&mut self, ms: u64, broken: &str) -> Vec<&'static str> {
        for _ in 0..ms / 500 {
            for task in self.rechecked() {
                self.report_page(&task, self.has_template(&task, broken));
            }
            self.run_for(500);
        }
        let reached = Vec::from_iter(self.live(2).into_iter().filter(|task| !task.is_fallback));
        ["p1", "p2"]
            .into_iter()
            .filter(|image| reached.iter().any(|task| self.has_template(task, image)))
            .collect()
    }

    fn proxy_phase(&self) -> UpdatePhase {
        self.service(2).update.unwrap().phase
    }
}

#[test]
fn site_keeps_its_old_tasks_while_its_backend_is_on_trial() {
    let mut cluster = Cluster::updating_both();
    cluster.visit_for(4_000, |_, _| false);
    cluster.leaves_starts_to_test = true;
    cluster.report(cluster.ids_with("v2")[0], TaskState::Starting);
    cluster.visit_for(20_000, |_, _| false);
    assert_eq!((cluster.live(2).len(), cluster.proxy_phase()), (6, UpdatePhase::Updating));
    cluster.leaves_starts_to_test = false;
    cluster.visit_for(6_000, |_, _| false);
    assert_eq!(cluster.proxy_phase(), UpdatePhase::Completed);
}

#[test]
fn backend_waits_for_the_first_report_of_a_new_site_version() {
    let mut cluster = Cluster::updating_both();
    cluster.run_for(20_000);
    assert_eq!((cluster.images().as_str(), cluster.reaches_only_v2()), ("v1 v1 v1 v2 v2 v2", true));
}

#[test]
fn site_is_watched_again_after_its_backend_has_rolled_back() {
    for (broken, reached, phase) in
        [("p2", "p1", UpdatePhase::RolledBack), ("p1", "p2", UpdatePhase::Completed)]
    {
        let mut cluster = Cluster::updating_both();
        cluster.visit_for(4_500, |_, _| false);
        cluster.fail(cluster.ids_with("v2")[0]);
        cluster.visit_for(3_000, |_, _| false);
        assert_eq!(cluster.fail_proxy_for(500, broken), [reached]);
        assert_eq!(cluster.fail_proxy_for(50_000, broken), [reached]);
        assert_eq!(cluster.proxy_phase(), phase);
    }
}

#[test]
fn backend_is_watched_again_when_its_site_rolls_back() {
    let mut cluster = Cluster::updating_both();
    cluster.visit_for(4_000, |_, _| false);
    let new = cluster.live(2).into_iter().find(|task| cluster.has_template(task, "p2"));
    cluster.fail(new.unwrap().id);
    cluster.visit_for(3_000, |_, _| false);
    assert_eq!(cluster.images(), "v1 v1 v1 v2 v2 v2");
}

#[test]
fn sites_behind_each_other_do_not_wait_forever() {
    let other = |image| on_network(site(image, &[("/EndpointSpec/Ports", json!([{ "TargetPort": 81 }]))]));
    let mut cluster = Cluster::updating_backend(&[]);
    cluster.visit_for(12_000, |_, _| false);
    cluster.update_safely(1, other("v3"));
    cluster.visit_for(12_000, |_, _| false);
    cluster.update_safely(1, other("v4"));
    cluster.update_safely(2, proxy("p2", &[]));
    for _ in 0..10 {
        for task in cluster.state.tasks().filter(|task| task.is_live()).cloned().collect::<Vec<_>>() {
            let serves = Serving { http_ports: [80].into(), ..Serving::default() };
            let start = StartStatus { serves, recheck: Some(Recheck::default()), ..task.status.start };
            cluster.report_status(task.id, |status| TaskStatus { start, ..status });
        }
        cluster.run_for(1_000);
    }
    assert_eq!(
        (cluster.phase(), cluster.proxy_phase()),
        (Some(UpdatePhase::Completed), UpdatePhase::Completed)
    );
}
