//! A site that has to stop first is replaced after the services behind it. Service 1 is the backend, and 2 the site.

use super::hooks::MINUTE_MS;
use super::side_by_side::bind_mount;
use super::site_trials::{backend, one_with_data, proxy};
use super::*;
use serde_json::{Value, json};
use swarm_release::progress;

const STACK: &str = "shop";

fn site(image: &str) -> StoredSpec {
    proxy(image, &one_with_data())
}

fn named(name: &str, image: &str, changes: &[(&str, Value)]) -> StoredSpec {
    backend(image, &[&[("/Name", json!(name))], changes].concat())
}

pub(super) fn deploy(n: u64, spec: StoredSpec) -> StagedStep {
    let step = ReleaseStep::new(spec.name.to_string(), StepKind::Deploy);
    let update = UpdateService {
        service: id(n),
        change: ServiceChange::To(Box::new(spec)),
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: true,
        release: ReleasePart::default(),
    };
    StagedStep { step, command: Some(Command::UpdateService(Box::new(update))), depends_on: Vec::new() }
}

pub(super) fn create(n: u64, spec: StoredSpec) -> StagedStep {
    let create = CreateService { id: id(n), spec: spec.clone(), release: ReleasePart::default() };
    StagedStep { command: Some(Command::CreateService(Box::new(create))), ..deploy(n, spec) }
}

fn keep(name: &str) -> StagedStep {
    StagedStep { step: ReleaseStep::new(name.into(), StepKind::Keep), command: None, depends_on: Vec::new() }
}

pub(super) fn after(service: &str, until: Until, mut staged: StagedStep) -> StagedStep {
    staged.step.after.push(StepWait { service: service.into(), until, is_required: true });
    staged
}

fn in_group(mut staged: StagedStep) -> StagedStep {
    staged.step.group = Some(0);
    staged.step.rollback = GroupRollback::Asks;
    staged
}

impl Cluster {
    pub(super) fn commit(&mut self, steps: Vec<StagedStep>) {
        let release = NewRelease {
            user: "ann".into(),
            message: String::new(),
            restores: None,
            changes: Vec::new(),
            changed: Vec::new(),
            kept: Vec::new(),
            removed: Vec::new(),
            orphans: Vec::new(),
        };
        let services = self.state.services().map(|service| (service.id, service.revision)).collect();
        let commit = CommitRelease {
            release,
            last_steps: StageSteps { stage: id(self.now_ms), after: 0, steps },
            basis: PlanBasis { services, ..PlanBasis::default() },
            request: id(self.now_ms),
            user: None,
            requested_ms: self.now_ms,
        };
        let change = ChangeHistory { stack: STACK.into(), change: HistoryChange::Commit(Box::new(commit)) };
        let reply = self.ask(Command::ChangeHistory(Box::new(change)));
        assert!(matches!(reply, Reply::Release(_)), "{reply:?}");
        self.patience = Default::default();
    }

    /// Takes the next steps of the open release. False if there were none.
    pub(super) fn lead_release(&mut self) -> bool {
        let now = Now { wall_ms: self.now_ms, steady_ms: self.now_ms };
        let commands = plan_release(&self.state, STACK, now, &mut self.patience, &|_| true);
        let acted = !commands.is_empty();
        for command in commands {
            let reply = self.ask(Command::AdvanceRelease(Box::new(command)));
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        acted
    }

    fn with_site() -> Self {
        let mut cluster = Self::with_backend(&[], site("p1"));
        cluster.answer_http(2);
        cluster
    }

    fn answer_http(&mut self, n: u64) {
        for task in self.live(n) {
            self.report_serving(task.id, &Serving { http_ports: [80].into(), ..Serving::default() });
        }
    }

    /// Adds service 3, which is stable.
    fn add(&mut self, spec: StoredSpec, listens: bool) {
        self.create(3, spec);
        self.run_for(MINUTE_MS);
        for task in self.live(3) {
            self.report_serving(task.id, &Serving { listens, ..Serving::default() });
        }
    }

    fn running_images(&self, n: u64) -> String {
        let service = self.service(n);
        let running = self.live(n).into_iter().filter(Task::is_running);
        let mut images = Vec::from_iter(running.map(|task| image(service.spec_of(task.version).unwrap())));
        images.dedup();
        images.join(" ")
    }

    /// The sites work unless `is_broken`. Returns the images of the site and its backend.
    fn images_after(&mut self, ms: u64, is_broken: impl Fn(&Self) -> bool) -> String {
        for _ in 0..ms / 500 {
            let fails = is_broken(self);
            let rechecked = Vec::from_iter(self.state.tasks().filter(|task| task.is_rechecked).cloned());
            rechecked.iter().filter(|task| task.is_live()).for_each(|task| self.report_page(task, fails));
            self.run_for(500);
        }
        format!("{} {}", self.running_images(2), self.running_images(1))
    }

    fn images_at_end(&mut self) -> String {
        let images = self.images_after(MINUTE_MS, |_| false);
        assert!(self.state.history(STACK).unwrap().running().is_none(), "{:?}", self.line_of_site());
        images
    }

    fn line_of_site(&self) -> (ServicePhase, String) {
        let run = self.state.history(STACK).unwrap().releases.last().unwrap().run.as_ref().unwrap();
        let lines = progress(&run.steps, &stack_facts(&self.state, STACK, run, self.now_ms));
        let line = lines.into_iter().find(|line| line.name == "proxy").unwrap();
        (line.phase, line.text)
    }
}

#[test]
fn site_stops_once_its_backend_has_succeeded() {
    let mut cluster = Cluster::with_site();
    cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &[]))]);
    assert!(cluster.images_after(5_000, |_| false).starts_with("p1 "));
    let text = cluster.line_of_site().1;
    assert_eq!(text, "0 of 1 updated: waiting for shop_web, which its new version may need");
    assert_eq!(cluster.images_after(7_000, |_| false), "p2 v2");
}

#[test]
fn site_keeps_its_task_if_its_backend_fails() {
    let mut cluster = Cluster::with_site();
    let old = cluster.live(2)[0].id;
    cluster.broken = "v2";
    cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &[]))]);
    assert_eq!((cluster.images_at_end().as_str(), cluster.live(2)[0].id), ("p1 v1", old));
    assert_eq!(cluster.line_of_site(), (ServicePhase::RolledBack, "because shop_web failed".into()));
}

#[test]
fn data_of_a_paused_version_does_not_return_to_the_one_before() {
    let mut cluster = Cluster::with_site();
    cluster.update_safely(2, site("p2"));
    cluster.run_for(1_000);
    cluster.fail(cluster.live(2)[0].id);
    cluster.run_for(1_000);
    cluster.answer_http(2);
    cluster.broken = "v2";
    cluster.commit(vec![deploy(2, site("p3")), deploy(1, backend("v2", &[]))]);
    assert_eq!(cluster.images_at_end(), "p2 v1");
    assert_eq!(cluster.line_of_site(), (ServicePhase::Halted, "because shop_web failed".into()));
}

#[test]
fn site_waits_for_a_new_service_also_when_the_deploy_is_repeated() {
    let unplaced = constrained(named("api", "a1", &[]), "node.hostname==none");
    for (spec, broken) in [(named("api", "a1", &[]), "a1"), (unplaced, "none")] {
        let mut cluster = Cluster::with_site();
        cluster.broken = broken;
        for api in [create(3, spec), keep("api")] {
            cluster.commit(vec![api, deploy(2, site("p2"))]);
            cluster.run_for(11 * MINUTE_MS);
            assert_eq!(cluster.images_at_end(), "p1 v1");
            assert_eq!(cluster.line_of_site().1, "because api failed");
        }
    }
}

#[test]
fn service_that_was_broken_before_the_stable_site_holds_up_nothing() {
    let mut cluster = Cluster::with_site();
    cluster.broken = "a1";
    cluster.create(3, named("api", "a1", &[]));
    cluster.update_safely(2, site("p2"));
    cluster.run_for(MINUTE_MS);
    cluster.answer_http(2);
    cluster.commit(vec![keep("api"), deploy(2, site("p3"))]);
    assert_eq!(cluster.images_at_end(), "p3 v1");
}

#[test]
fn site_waits_for_a_step_that_has_not_been_taken() {
    let mut cluster = Cluster::with_site();
    cluster.add(named("worker", "w1", &[]), false);
    cluster.missing = "w2";
    let later = after("worker", Until::Converged, deploy(1, backend("v2", &[])));
    cluster.commit(vec![deploy(2, site("p2")), deploy(3, named("worker", "w2", &[])), later]);
    cluster.run_for(11 * MINUTE_MS);
    assert_eq!(cluster.images_at_end(), "p1 v1");
    assert_eq!(cluster.line_of_site().1, "because worker failed");
}

#[test]
fn worker_matters_only_if_it_can_take_the_backend_back() {
    for (group, images) in [(in_group as fn(_) -> _, "p1 v1"), (core::convert::identity, "p2 v2")] {
        let mut cluster = Cluster::with_site();
        cluster.add(named("worker", "w1", &[]), false);
        cluster.broken = "w2";
        let worker = after("shop_web", Until::Converged, deploy(3, named("worker", "w2", &[])));
        cluster.commit(vec![deploy(2, site("p2")), group(deploy(1, backend("v2", &[]))), group(worker)]);
        assert_eq!(cluster.images_at_end(), images);
    }
}

#[test]
fn site_does_not_wait_for_a_backend_that_waits_for_it() {
    for (until, images) in
        [(Until::Started, "p2 v1"), (Until::Converged, "p2 v1"), (Until::Migrated, "p1 v1")]
    {
        let mut cluster = Cluster::with_site();
        cluster.add(named("api", "a1", &[]), false);
        cluster.broken = "v2";
        let app = after("api", until, deploy(1, backend("v2", &[])));
        cluster.commit(vec![deploy(2, site("p2")), after("proxy", until, keep("api")), app]);
        assert_eq!(cluster.images_at_end(), images, "{until:?}");
    }
}

#[test]
fn sites_behind_each_other_wait_only_for_their_backend() {
    let ports = ("/EndpointSpec/Ports", json!([{ "TargetPort": 80, "PublishedPort": 81 }]));
    let other =
        |image| proxy(image, &[&one_with_data()[..], &[("/Name", json!("wiki")), ports.clone()]].concat());
    for (broken, images) in [("none", "p2 v2 w2"), ("v2", "p1 v1 w1")] {
        let mut cluster = Cluster::with_site();
        cluster.add(other("w1"), true);
        cluster.answer_http(3);
        cluster.broken = broken;
        cluster.commit(vec![deploy(2, site("p2")), deploy(3, other("w2")), deploy(1, backend("v2", &[]))]);
        assert_eq!(format!("{} {}", cluster.images_at_end(), cluster.running_images(3)), images);
    }
}

#[test]
fn site_shares_the_gap_of_a_backend_with_data() {
    for (missing, images) in [("none", "p2 v2"), ("v2", "p1 v1")] {
        let mut cluster = Cluster::with_backend(&one_with_data(), site("p1"));
        cluster.answer_http(2);
        cluster.missing = missing;
        cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &one_with_data()))]);
        assert_eq!(cluster.images_after(1_500, |_| false), images);
    }
}

#[test]
fn site_that_its_database_has_locked_out_is_replaced_despite_a_failure() {
    let database = |image| named("db", image, &[bind_mount(), ("/Mode/Replicated/Replicas", json!(1))]);
    let mut cluster = Cluster::with_site();
    cluster.add(database("d1"), true);
    cluster.broken = "v2";
    cluster.commit(vec![deploy(2, site("p2")), deploy(3, database("d2")), deploy(1, backend("v2", &[]))]);
    let is_locked_out =
        |cluster: &Cluster| cluster.running_images(3) == "d2" && cluster.running_images(2) == "p1";
    assert_eq!(cluster.images_after(8_000, is_locked_out), "p2 v1");
}

#[test]
fn failing_site_gets_its_new_version_despite_a_failure() {
    let mut cluster = Cluster::with_site();
    cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &[]))]);
    cluster.images_after(1_000, |_| false);
    cluster.images_after(500, |_| true);
    cluster.fail(cluster.ids_with("v2")[0]);
    assert_eq!(cluster.images_after(8_000, |cluster| cluster.running_images(2) == "p1"), "p2 v1");
}

#[test]
fn site_waits_through_the_gap_of_a_backend_that_can_roll_back() {
    let settings =
        [("/UpdateConfig", json!({ "FailureAction": "rollback" })), ("/Mode/Replicated/Replicas", json!(1))];
    for changes in [settings.to_vec(), [&settings[..], &[bind_mount()]].concat()] {
        for (broken, images) in [("v2", "p1 v1"), ("none", "p2 v2")] {
            let mut cluster = Cluster::with_backend(&changes, site("p1"));
            cluster.answer_http(2);
            cluster.leaves_starts_to_test = true;
            cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &changes))]);
            let is_mismatched =
                |cluster: &Cluster| cluster.running_images(1) != cluster.running_images(2).replace('p', "v");
            assert_eq!(cluster.images_after(20_000, is_mismatched), "p1 ");
            cluster.leaves_starts_to_test = false;
            cluster.broken = broken;
            assert_eq!(cluster.images_after(7_000, is_mismatched), images);
            assert_eq!(cluster.images_at_end(), images);
        }
    }
}

#[test]
fn version_that_has_opened_the_data_is_not_taken_back() {
    let replicated = |image| proxy(image, &[bind_mount()]);
    let mut cluster = Cluster::with_backend(&[], replicated("p1"));
    cluster.answer_http(2);
    cluster.update_safely(2, replicated("p2"));
    cluster.run_for(1_000);
    cluster.broken = "v2";
    cluster.commit(vec![keep("proxy"), deploy(1, backend("v2", &[]))]);
    assert_eq!(cluster.images_at_end(), "p2 v1");
}

#[test]
fn database_with_a_published_port_does_not_wait() {
    let mut cluster = Cluster::with_backend(&[], site("p1"));
    cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &[]))]);
    assert!(cluster.images_after(1_500, |_| false).starts_with("p2 "));
}

#[test]
fn site_that_gives_up_a_port_does_not_wait() {
    let mut cluster = Cluster::with_site();
    let mut taker = after("proxy", Until::Finished, create(3, named("edge", "e1", &[])));
    taker.step.takes_from.push("proxy".into());
    cluster.commit(vec![deploy(2, site("p2")), deploy(1, backend("v2", &[])), taker]);
    assert!(cluster.images_after(1_500, |_| false).starts_with("p2 "));
}

#[test]
fn canaries_settings_and_the_label_end_the_wait() {
    let label = ("/Labels", json!({ STACK_LABEL: STACK, REGRESSION_CHECK_LABEL: "false" }));
    let with = |change| proxy("p2", &[&one_with_data()[..], &[change]].concat());
    for (site, backend) in [
        (site("p2"), StoredSpec { canaries: 1, ..backend("v2", &[]) }),
        (site("p2"), backend("v2", core::slice::from_ref(&label))),
        (with(label), backend("v2", &[])),
        (with(("/UpdateConfig", json!({ "Parallelism": 2 }))), backend("v2", &[])),
    ] {
        let mut cluster = Cluster::with_site();
        cluster.commit(vec![deploy(2, site), deploy(1, backend)]);
        assert!(cluster.images_after(1_500, |_| false).starts_with("p2 "));
    }
}
