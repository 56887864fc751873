//! A new version of a backend has to keep the sites in front of it working. Service 1 is the backend, and 2 the site.

use super::hooks::MINUTE_MS;
use super::side_by_side::{bind_mount, site};
use super::*;
use serde_json::{Value, json};

type Changes<'a> = &'a [(&'a str, Value)];

fn on_network(spec: StoredSpec) -> StoredSpec {
    StoredSpec {
        networks: vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }],
        ..spec
    }
}

fn backend(image: &str, changes: Changes<'_>) -> StoredSpec {
    on_network(site(image, &[&[("/EndpointSpec", json!({}))], changes].concat()))
}

fn one_with_data() -> [(&'static str, Value); 2] {
    [bind_mount(), ("/Mode/Replicated/Replicas", json!(1))]
}

impl Cluster {
    /// The update to v2 has begun, and the site has not been asked yet.
    fn updating_backend(changes: Changes<'_>) -> Self {
        let mut cluster = Self::new();
        cluster.create_network(7, NetworkSpec::new("back".parse().unwrap(), Driver::Overlay));
        cluster.create(1, backend("v1", changes));
        cluster.create(2, on_network(site("p1", &[("/Name", json!("proxy"))])));
        cluster.run_for(MINUTE_MS);
        for task in cluster.live(1) {
            cluster.report_serving(task.id, &Serving { listens: true, ..Serving::default() });
        }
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

    /// The site reports twice a second. `is_broken` also gets the time. Returns how long visitors got errors.
    fn visit_for(&mut self, ms: u64, is_broken: impl Fn(&Self, u64) -> bool) -> u64 {
        let mut broken_ms = 0;
        for at_ms in (0..ms).step_by(500) {
            let failure =
                is_broken(self, at_ms).then(|| SiteFailure { page: "port 80".into(), status: Some(500) });
            broken_ms += if failure.is_some() { 500 } else { 0 };
            let recheck = Some(Recheck { failures: Vec::from_iter(failure), ..Recheck::default() });
            for task in self.rechecked() {
                let start = StartStatus { recheck: recheck.clone(), ..task.status.start };
                self.report_status(task.id, |status| TaskStatus { start, ..status });
            }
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
