//! The steps of a `pre_start` hook run once for each new container, before any of its tasks.

use super::*;
use swarm_services::{is_same_container, may_skip_hook, read_service};

pub(super) const MINUTE_MS: u64 = 60_000;
pub(super) const THREE: &str = r#"{"Replicated": {"Replicas": 3}}"#;
const TWO_STEPS: &str = r#""swarm.pre-start": "[{\"command\": [\"migrate\"]}, {\"command\": [\"seed\"], \"x-timeout\": \"1m\"}]""#;
const VOLUME: &str = r#""Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}],"#;

/// The scheduler derives a step's job from the documents, so these specs need real ones. `labels` are members of a JSON object, and
/// `container` are further members of `ContainerSpec`, each with a comma after it.
pub(super) fn read(image: &str, labels: &str, mode: &str, container: &str) -> StoredSpec {
    let template = format!(r#"{{"ContainerSpec": {{{container} "Image": "{image}"}}}}"#);
    let document = format!(
        r#"{{"Name": "web", "Labels": {{{labels}}}, "Mode": {mode}, "TaskTemplate": {template},
            "UpdateConfig": {{"Parallelism": 1, "Order": "stop-first", "Monitor": 5000000000}}}}"#
    );
    read_service(&document, None, &"web".parse().unwrap(), None, &|_: &str| None).unwrap().spec
}

fn hooked(image: &str) -> StoredSpec {
    read(image, TWO_STEPS, THREE, "")
}

impl Cluster {
    /// Service 1 is stable with this spec.
    pub(super) fn serving(spec: StoredSpec) -> Self {
        let mut cluster = Self::new();
        cluster.create(1, spec);
        cluster.pass_hook();
        assert!(cluster.service(1).is_good);
        cluster
    }

    /// Sends the spec as `stack deploy` does, and lets a second pass.
    pub(super) fn deploy(&mut self, spec: StoredSpec) {
        self.deploy_as(spec, ReleasePart::default());
    }

    pub(super) fn deploy_as(&mut self, spec: StoredSpec, release: ReleasePart) {
        let service = self.service(1);
        let same = service.versions().filter(|(_, known)| is_same_container(known, &spec));
        let same_container = same.map(|(version, _)| version).collect();
        let change = ServiceChange::To(Box::new(spec));
        let update = UpdateService {
            service: id(1),
            change,
            if_revision: None,
            same_container,
            is_redeploy: true,
            release,
        };
        let reply = self.ask(Command::UpdateService(Box::new(update)));
        assert!(matches!(reply, Reply::Service { .. }), "{reply:?}");
        self.run_for(1_000);
    }

    /// Carries out each plan that is due in this time.
    pub(super) fn run_for(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        self.let_pass(0);
        while self.now_ms < end_ms {
            self.let_pass(self.due_ms.unwrap_or(end_ms).min(end_ms).saturating_sub(self.now_ms));
        }
    }

    /// The images of the tasks of service 1 that may start a container, sorted.
    pub(super) fn images(&self) -> String {
        let (service, tasks) = (self.service(1), self.live(1));
        let started = tasks.iter().filter(|task| !task.is_held);
        let mut images: Vec<String> =
            started.map(|task| image(service.spec_of(task.version).unwrap())).collect();
        images.sort();
        images.join(" ")
    }

    /// The running tasks of service 1 with this image.
    pub(super) fn tasks_with(&self, image: &str) -> Vec<Task> {
        self.live(1).into_iter().filter(|task| task.is_running() && self.has_template(task, image)).collect()
    }

    pub(super) fn ids_with(&self, image: &str) -> Vec<TaskId> {
        self.tasks_with(image).iter().map(|task| task.id).collect()
    }

    pub(super) fn node_number(&self, task: &Task) -> u64 {
        (0..NODES).find(|node| id(*node) == task.node).unwrap()
    }

    pub(super) fn step(&self) -> Option<Task> {
        let mut steps =
            self.state.tasks().filter(|task| ![id(1), id(2)].contains(&task.service) && task.is_live());
        let step = steps.next().cloned();
        assert!(steps.next().is_none(), "two steps run at once");
        step
    }

    pub(super) fn end_step(&mut self, exit_code: i32) {
        let state = if exit_code == 0 { TaskState::Complete } else { TaskState::Failed };
        let message =
            if exit_code == 0 { String::new() } else { format!("task: non-zero exit ({exit_code})") };
        let (exit_code, failures, output) =
            (Some(exit_code), u32::from(exit_code != 0), "no such table".into());
        let step = self.step().unwrap().id;
        self.report_status(step, |status| TaskStatus {
            state,
            message,
            exit_code,
            failures,
            output,
            ..status
        });
        self.run_for(1_000);
    }

    /// Lets all steps succeed and the rollout follow. Returns the number of steps that ran.
    pub(super) fn pass_hook(&mut self) -> usize {
        self.run_for(1_000);
        let mut steps = 0;
        while self.step().is_some() && steps < MAX_HOOK_STEPS {
            self.end_step(0);
            steps += 1;
        }
        self.run_for(MINUTE_MS);
        steps
    }

    fn stop_job(&mut self, service: swarm_model::ServiceId) -> Reply {
        let stop = swarm_state::ChangeRun { service, change: swarm_state::RunChange::Stop };
        let reply = self.ask(Command::ChangeRun(stop));
        self.run_for(5_000);
        reply
    }

    fn hook_error(&self) -> String {
        self.service(1).hook_failure().unwrap().error.clone()
    }
}

/// Three tasks of `v1` serve, and the first step of `v2` runs.
fn migrating() -> Cluster {
    let mut cluster = Cluster::serving(hooked("v1"));
    cluster.deploy(hooked("v2"));
    assert!(cluster.step().unwrap().is_running());
    cluster
}

#[test]
fn steps_run_once_and_in_order_for_three_replicas() {
    let mut cluster = migrating();
    for command in ["migrate", "seed"] {
        let job = cluster.state.service(&cluster.step().unwrap().service).unwrap();
        assert!(job.spec.template.contains(command), "{}", job.spec.template);
        assert_eq!(cluster.images(), "v1 v1 v1");
        cluster.end_step(0);
    }
    assert_eq!(cluster.pass_hook(), 0);
    assert_eq!((cluster.images().as_str(), cluster.phase()), ("v2 v2 v2", Some(UpdatePhase::Completed)));
    cluster.deploy(hooked("v2"));
    cluster.scale(1, 4);
    cluster.set_availability(cluster.node_of(1), Availability::Drain);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (0, "v2 v2 v2 v2"));
}

#[test]
fn new_service_waits_for_its_hook_and_shows_a_failure() {
    let mut cluster = Cluster::new();
    cluster.create(1, hooked("v1"));
    cluster.run_for(1_000);
    let waiting = waiting(&cluster.state, &cluster.service(1), cluster.now_ms);
    assert!(!waiting.is_empty() && waiting.iter().all(|slot| slot.cause == WaitCause::Gate));
    cluster.end_step(3);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str(), cluster.phase()), (0, "", None));
    assert!(cluster.hook_error().starts_with("pre_start step 1 of 2 failed"));
    cluster.deploy(hooked("v1"));
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v1 v1 v1"));
}

#[test]
fn failed_step_skips_the_next_and_stops_no_task() {
    use {FailureAction::*, UpdatePhase::*};
    for (action, phase) in [(Pause, Paused), (Continue, Paused), (Rollback, RolledBack)] {
        let mut cluster = Cluster::serving(hooked("v1"));
        let (old, mut spec) = (cluster.ids(), hooked("v2"));
        spec.update.on_failure = action;
        cluster.deploy(spec);
        cluster.end_step(3);
        assert_eq!((cluster.pass_hook(), cluster.phase()), (0, Some(phase)), "{action}");
        assert_eq!((cluster.ids_with("v1"), cluster.images().as_str()), (old, "v1 v1 v1"));
        let service = cluster.service(1);
        assert_eq!(service.rollout_cause(), Some(RolloutCause::HookFailed));
        let HookState::Failed(failure) = service.gates.hook.unwrap().state else { panic!("{action}") };
        assert!(failure.details.contains("no such table") && !cluster.message().contains("no such table"));
        cluster.deploy(hooked("v2"));
        assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v2 v2 v2"), "{action}");
        assert_eq!(cluster.state.services().count(), 3, "the failed job is gone");
    }
}

#[test]
fn only_a_redeploy_repeats_a_failed_hook() {
    let mut cluster = migrating();
    cluster.end_step(3);
    cluster.scale(1, 4);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (0, "v1 v1 v1 v1"));
    cluster.update(1, |spec| spec.update.delay_ms = 1);
    cluster.timers.clear();
    assert_eq!((cluster.pass_hook(), cluster.phase()), (0, Some(UpdatePhase::Paused)));
    cluster.deploy(hooked("v2"));
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v2 v2 v2"));
}

#[test]
fn step_sees_a_secret_that_changes_with_the_image() {
    let data = |byte| alloc::sync::Arc::new(SecretOrConfigData(vec![byte]));
    let (kind, file, name) = (SecretOrConfigKind::Secret, id(5), "key".to_string());
    let with_secret = |image: &str| {
        let secret = format!(
            r#"{{"SecretID": "{file}", "SecretName": "key", "File": {{"Name": "key", "UID": "0", "GID": "0", "Mode": 256}}}}"#
        );
        read(image, TWO_STEPS, THREE, &format!(r#""Secrets": [{secret}],"#))
    };
    let mut cluster = Cluster::new();
    let create =
        CreateFile { id: file, kind, name, document: "{}".into(), data: data(1), is_template: false };
    cluster.ask(Command::CreateFile(create));
    cluster.create(1, with_secret("v1"));
    cluster.pass_hook();
    let (document, deferred) = ("{}".into(), vec![id(1)]);
    cluster.ask(Command::UpdateFile(UpdateFile {
        file,
        document,
        data: Some(data(2)),
        if_revision: None,
        deferred,
    }));
    let version = cluster.state.revision();
    cluster.deploy(with_secret("v2"));
    let job = cluster.state.service(&cluster.step().unwrap().service).unwrap();
    assert_eq!(job.spec.files[0].version, version);
    assert_eq!(cluster.pass_hook(), 2);
}

#[test]
fn step_of_twenty_minutes_does_not_stall_the_rollout() {
    let mut cluster = migrating();
    cluster.run_for(20 * MINUTE_MS);
    assert_eq!(cluster.phase(), Some(UpdatePhase::Updating));
    assert_eq!((cluster.pass_hook(), cluster.phase()), (2, Some(UpdatePhase::Completed)));
}

#[test]
fn hanging_step_is_stopped_at_its_timeout() {
    for (earlier_steps, timeout_ms) in [(0, 30 * MINUTE_MS), (1, MINUTE_MS)] {
        let mut cluster = migrating();
        (0..earlier_steps).for_each(|_| cluster.end_step(0));
        cluster.run_for(timeout_ms - 5_000);
        assert!(cluster.step().is_some());
        cluster.run_for(10_000);
        assert_eq!((cluster.step(), cluster.phase()), (None, Some(UpdatePhase::Paused)));
        assert!(cluster.hook_error().starts_with(&step_name(earlier_steps + 1, 2)));
        assert_eq!(cluster.images(), "v1 v1 v1");
    }
}

#[test]
fn stopped_step_fails_its_hook_and_keeps_the_old_tasks() {
    for names_job in [false, true] {
        let mut cluster = migrating();
        let named = if names_job { cluster.step().unwrap().service } else { id(1) };
        assert_eq!(cluster.stop_job(named), Reply::Done);
        assert_eq!((cluster.step(), cluster.phase()), (None, Some(UpdatePhase::Paused)));
        assert!(cluster.hook_error().contains("step 1 of 2 was stopped by an operator"));
        assert_eq!(cluster.images(), "v1 v1 v1");
    }
}

#[test]
fn stopping_a_superseded_step_lets_the_next_hook_run() {
    let mut cluster = migrating();
    cluster.deploy(hooked("v3"));
    assert_eq!(cluster.stop_job(id(1)), Reply::Done);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v3 v3 v3"));
}

#[test]
fn only_a_restart_of_migrated_code_may_skip_the_hook() {
    fn restarted(image: &str, count: u32) -> StoredSpec {
        let template = format!(r#"{{"ContainerSpec": {{"Image": "{image}"}}, "ForceUpdate": {count}}}"#);
        StoredSpec { template: template.into(), ..hooked(image) }
    }
    for (image, may_skip) in [("v1", true), ("v2", false)] {
        let mut cluster = Cluster::serving(restarted("v1", 0));
        assert_eq!(may_skip_hook(&cluster.service(1), &restarted(image, 1)), may_skip);
        cluster.deploy(restarted(image, 1));
        cluster.end_step(3);
        assert_eq!(may_skip_hook(&cluster.service(1), &restarted(image, 2)), may_skip);
    }
}

#[test]
fn new_leaders_neither_repeat_nor_skip_a_step() {
    let mut cluster = Cluster::serving(hooked("v1"));
    cluster.change(1, ServiceChange::To(Box::new(hooked("v2"))));
    let mut steps = 0;
    for _ in 0..100 {
        // The former leader's plan is committed after that of the new one.
        let late = cluster.plan(&cluster.service(1)).commands;
        cluster.timers.clear();
        cluster.lead();
        late.into_iter().for_each(|command| drop(cluster.ask(command)));
        if let Some(step) = cluster.step().filter(Task::is_running) {
            cluster.report(step.id, TaskState::Complete);
            steps += 1;
        }
        cluster.work();
    }
    assert_eq!((steps, cluster.pass_hook(), cluster.images().as_str()), (2, 0, "v2 v2 v2"));
}

#[test]
fn step_on_a_lost_node_fails_with_an_unknown_result() {
    for lose in [Cluster::lose, Cluster::lose_engine, Cluster::remove_node] {
        // The manager cannot be removed, so the step must run elsewhere.
        let off_manager = |image| constrained(hooked(image), "node.hostname != h0");
        let mut cluster = Cluster::serving(off_manager("v1"));
        cluster.deploy(off_manager("v2"));
        let step = cluster.step().unwrap();
        let node = cluster.node_number(&step);
        lose(&mut cluster, node);
        cluster.run_for(MINUTE_MS);
        assert!(cluster.hook_error().contains("result unknown"), "{}", cluster.hook_error());
        assert_eq!(cluster.phase(), Some(UpdatePhase::Paused));
        assert!(cluster.step().is_none_or(|live| live.id == step.id), "the step is not repeated");
    }
}

#[test]
fn drain_or_newer_version_does_not_stop_a_step() {
    let mut cluster = migrating();
    let step = cluster.step().unwrap();
    cluster.set_availability(cluster.node_number(&step), Availability::Drain);
    cluster.deploy(hooked("v3"));
    cluster.run_for(15 * MINUTE_MS);
    assert_eq!(cluster.step().unwrap().id, step.id);
    cluster.end_step(0);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v3 v3 v3"));
}

#[test]
fn version_that_cannot_run_starts_no_step() {
    for spec in [hooked("tpyo"), constrained(hooked("v2"), "node.hostname == tpyo")] {
        let mut cluster = Cluster::serving(hooked("v1"));
        cluster.missing = "tpyo";
        cluster.deploy(spec);
        cluster.run_for(11 * MINUTE_MS);
        assert!(cluster.service(1).current_hook().is_none());
        assert_eq!((cluster.images().as_str(), cluster.phase()), ("v1 v1 v1", Some(UpdatePhase::Paused)));
    }
}

#[test]
fn hook_runs_although_reservations_fill_the_cluster() {
    let reserved = Resources { nano_cpus: 0, memory_bytes: 8 << 30 };
    let filling =
        |image| StoredSpec { reserved, mode: ServiceMode::Replicated { replicas: 5 }, ..hooked(image) };
    let mut cluster = Cluster::serving(filling("v1"));
    cluster.deploy(filling("v2"));
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v2 v2 v2 v2 v2"));
}

#[test]
fn step_runs_beside_the_old_task_on_the_node_of_its_volume() {
    let database = |image| read(image, TWO_STEPS, r#"{"Replicated": {"Replicas": 1}}"#, VOLUME);
    let mut cluster = Cluster::serving(constrained(database("v1"), "node.hostname == h2"));
    cluster.deploy(database("v2"));
    let step = cluster.step().unwrap();
    assert!(step.is_running() && step.volumes == ["data"]);
    assert_eq!((step.node, cluster.tasks_with("v1").len()), (id(2), 1));
    assert_eq!((cluster.pass_hook(), cluster.images().as_str(), cluster.hosts(1).as_str()), (2, "v2", "h2"));
}

#[test]
fn step_reserves_a_new_volume_that_the_held_task_has_given_up() {
    let mut cluster = Cluster::new();
    cluster.create(1, read("v1", TWO_STEPS, r#"{"Replicated": {"Replicas": 1}}"#, VOLUME));
    cluster.lead();
    cluster.work();
    cluster.lead();
    let held = cluster.live(1).remove(0);
    cluster.ask(Command::StopTasks(vec![held.id]));
    cluster.work();
    assert_eq!(cluster.state.volumes().len(), 0);
    let job = cluster.state.services().find(|service| service.id != id(1)).unwrap().clone();
    for command in cluster.plan(&job).commands {
        cluster.ask(command);
    }
    assert_eq!(Vec::from_iter(cluster.state.volumes().map(|volume| volume.node)), [held.node]);
}

#[test]
fn slot_whose_volume_is_away_does_not_hold_up_the_hook() {
    let volume = VOLUME.replace(r#""data""#, r#""data-{{.Task.Slot}}""#);
    let database = |image| read(image, TWO_STEPS, THREE, &volume);
    let mut cluster = Cluster::serving(database("v1"));
    let first = cluster.live(1).into_iter().find(|task| task.slot == 1).unwrap();
    assert_eq!(cluster.ask(Command::RemoveService { service: id(1) }), Reply::Done);
    cluster.run_for(1_000);
    cluster.set_availability(cluster.node_number(&first), Availability::Drain);
    cluster.create(1, database("v2"));
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v2 v2"));
}

#[test]
fn stable_task_keeps_a_published_port_whose_target_changes() {
    let port = |target| ServicePort {
        protocol: Protocol::Tcp,
        target,
        published: Some(80),
        mode: PublishMode::Ingress,
        ip: None,
    };
    let listening = |image, target| StoredSpec { ports: vec![port(target)], ..hooked(image) };
    let mut cluster = Cluster::serving(listening("v1", 3000));
    cluster.deploy(listening("v2", 8080));
    cluster.scale(1, 4);
    cluster.run_for(1_000);
    let endpoints = cluster.tasks_with("v1").into_iter().flat_map(|task| task.endpoints);
    let targets: Vec<u16> = endpoints
        .flat_map(|id| cluster.state.endpoint(&id).unwrap().ports.clone())
        .map(|port| port.target)
        .collect();
    assert_eq!(targets, [3000; 4]);
}

#[test]
fn rollback_runs_no_hook() {
    let mut cluster = migrating();
    cluster.pass_hook();
    cluster.change(1, ServiceChange::Back);
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (0, "v1 v1 v1"));
    cluster.deploy_as(hooked("v0"), ReleasePart { is_rollback: true, ..ReleasePart::default() });
    assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (0, "v0 v0 v0"));
}

#[test]
fn removal_during_a_step_leaves_nothing() {
    let mut cluster = migrating();
    assert_eq!(cluster.ask(Command::RemoveService { service: id(1) }), Reply::Done);
    cluster.run_for(1_000);
    assert_eq!((cluster.state.services().count(), cluster.state.tasks().count()), (0, 0));
}

#[test]
fn old_task_lost_during_a_step_returns_with_the_stable_version() {
    for victim in 0..3 {
        let mut cluster = migrating();
        let (step, old) = (cluster.step().unwrap(), cluster.tasks_with("v1").remove(victim));
        if old.node != step.node {
            cluster.lose(cluster.node_number(&old));
            cluster.run_for(MINUTE_MS);
            assert_eq!(cluster.images(), "v1 v1 v1", "slot {}", old.slot);
            assert!(!cluster.ids().contains(&old.id));
            assert_eq!((cluster.pass_hook(), cluster.images().as_str()), (2, "v2 v2 v2"));
        }
    }
}
