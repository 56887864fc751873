//! Tests replacements while a node is without its daemon.

use super::cut_off::published;
use super::drains::on_h1;
use super::hooks::read;
use super::volumes::with_volume;
use super::*;
use crate::admission::is_likely_dependency;
use crate::callers::{has_absent_caller, paused_hand_overs};
use alloc::sync::Arc;
use swarm_model::{STACK_LABEL, SecretOrConfigKind, SecretOrConfigRef};

fn on_network(spec: StoredSpec) -> StoredSpec {
    StoredSpec {
        networks: vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }],
        ..spec
    }
}

impl Cluster {
    /// The nodes that the task would wait for after this time, and whether they can acknowledge.
    fn awaited(&self, task: &Task, after_ms: u64) -> Vec<(NodeId, bool)> {
        let awaited = crate::awaited_dependencies(&self.state, task, self.now_ms + after_ms);
        awaited.iter().map(|one| (one.node.id, one.manager.is_some())).collect()
    }

    /// `web` is service 1. It shares a network with service 2, which has a volume on another node.
    fn with_database(web: StoredSpec) -> Self {
        let mut cluster = Self::new();
        let spec = NetworkSpec::new("back".parse().unwrap(), Driver::Overlay);
        cluster.create_network(7, spec);
        cluster.create(1, on_network(web));
        cluster.settle();
        cluster.create(2, on_network(with_volume("db", 1, "data")));
        cluster.settle();
        assert_ne!(cluster.node_of(1), cluster.node_of(2));
        cluster
    }

    pub(super) fn begin_grace(&mut self, n: u64) {
        self.ask(Command::AnnounceStop(AnnounceStop { node: id(n), session: id(n) }));
        self.lose(n);
    }

    /// As when the host fails.
    pub(super) fn end_grace(&mut self, n: u64) {
        self.ask(Command::EndGrace { node: id(n), session: id(n) });
    }

    /// Asserts that service 1 keeps `old` for a minute, and names node `n` as the reason.
    fn assert_awaits_daemon(&mut self, n: u64, old: TaskId) {
        for _ in 0..6 {
            self.now_ms += 10_000;
            self.settle_for_now();
        }
        assert!(self.state.task(&old).unwrap().wanted);
        let reasons = self.reasons(1).concat();
        assert!(reasons.contains(&format!("swarmd on h{n} to return")), "{reasons}");
    }

    fn assert_replaces(&mut self, old: TaskId) {
        self.settle();
        assert!(matches!(self.live(1).as_slice(), [new] if new.id != old && new.is_running()));
        assert!(self.service(1).is_good);
    }
}

#[test]
fn stop_first_drain_waits_for_the_daemon_of_the_old_task() {
    for has_successor in [false, true] {
        let mut cluster = on_h1(1, r#"{"UpdateConfig":{"Order":"stop-first"}}"#);
        let old = cluster.live(1)[0].id;
        cluster.set_availability(1, Availability::Drain);
        if has_successor {
            cluster.lead();
        }
        cluster.begin_grace(1);
        cluster.assert_awaits_daemon(1, old);
        cluster.connect(1);
        cluster.assert_replaces(old);
    }
}

#[test]
fn update_keeps_the_targets_of_a_live_host_unless_it_is_drained() {
    let endings: [fn(&mut Cluster); 3] = [
        |cluster| cluster.connect(4),
        |cluster| cluster.end_grace(4),
        |cluster| cluster.set_availability(4, Availability::Drain),
    ];
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        for end in endings {
            let mut cluster = Cluster::new();
            let mut spec = published(replicated(1));
            spec.update.order = order;
            cluster.create(1, spec);
            cluster.settle();
            let old = cluster.live(1)[0].id;
            cluster.begin_grace(4);
            cluster.update(1, |spec| spec.template = "new".into());
            for _minute in 0..12 {
                cluster.assert_awaits_daemon(4, old);
            }
            assert!(cluster.service(1).is_in_update());
            end(&mut cluster);
            cluster.assert_replaces(old);
        }
    }
}

#[test]
fn drain_is_not_suggested_for_the_node_of_a_database() {
    for has_database in [true, false] {
        let mut cluster = Cluster::new();
        cluster.create(1, published(replicated(1)));
        cluster.settle();
        cluster.create(2, with_volume("db", 1, "data"));
        cluster.settle();
        let old = cluster.live(1)[0].id;
        let away = if has_database { cluster.node_of(2) } else { 4 };
        cluster.begin_grace(away);
        cluster.update(1, |spec| spec.template = "new".into());
        for _minute in 0..3 {
            cluster.assert_awaits_daemon(away, old);
            assert_eq!(cluster.reasons(1).concat().contains("drain"), !has_database);
        }
    }
}

#[test]
fn only_nodes_that_left_after_a_task_was_created_call_it() {
    for (earlier, later) in [(3, 4), (4, 3)] {
        let mut cluster = Cluster::new();
        cluster.begin_grace(earlier);
        cluster.now_ms += 1_000;
        cluster.create(1, published(replicated(1)));
        cluster.settle_for_now();
        let tasks = [cluster.live(1)[0].id];
        assert!(!has_absent_caller(&cluster.state, &tasks, cluster.now_ms));
        cluster.begin_grace(later);
        assert!(has_absent_caller(&cluster.state, &tasks, cluster.now_ms));
    }
}

#[test]
fn hand_over_pauses_for_a_live_host_while_another_task_serves() {
    let endings: [fn(&mut Cluster); 4] = [
        |cluster| cluster.connect(4),
        |cluster| cluster.end_grace(4),
        |cluster| cluster.set_availability(4, Availability::Drain),
        |cluster| drop(cluster.ask(Command::StopTasks(vec![cluster.live(1)[0].id]))),
    ];
    for end in endings {
        let mut cluster = Cluster::new();
        cluster.create(1, published(replicated(2)));
        cluster.settle();
        let tasks = [cluster.live(1)[0].id];
        let is_paused =
            |cluster: &Cluster| !paused_hand_overs(&cluster.state, &tasks, cluster.now_ms).is_empty();
        cluster.ask(Command::StopTasks(tasks.to_vec()));
        assert!(!is_paused(&cluster));
        cluster.begin_grace(4);
        cluster.now_ms += 600_000;
        assert!(is_paused(&cluster));
        assert!(cluster.reasons(1).concat().contains("swarmd on h4 to return"));
        end(&mut cluster);
        assert!(!is_paused(&cluster));
    }
}

#[test]
fn hand_over_does_not_pause_on_a_node_that_ends_it_anyway() {
    for (level, features, paused) in [(12, 12, 1), (11, 12, 0), (12, 11, 0)] {
        let mut cluster = Cluster::at_level(level);
        cluster.create(1, constrained(published(replicated(2)), "node.hostname==h1"));
        cluster.settle();
        cluster.connect_at_level(1, features);
        let tasks = [cluster.live(1)[0].id];
        cluster.ask(Command::StopTasks(tasks.to_vec()));
        cluster.begin_grace(4);
        assert_eq!(paused_hand_overs(&cluster.state, &tasks, cluster.now_ms).len(), paused);
    }
}

#[test]
fn stopping_task_waits_for_a_down_node_only_in_its_grace() {
    let mut cluster = Cluster::new();
    cluster.create(1, published(replicated(1)));
    cluster.settle();
    let tasks = [cluster.live(1)[0].id];
    cluster.ask(Command::StopTasks(tasks.to_vec()));
    cluster.lose(3);
    assert!(!has_absent_caller(&cluster.state, &tasks, cluster.now_ms));
    cluster.begin_grace(4);
    assert!(has_absent_caller(&cluster.state, &tasks, cluster.now_ms));
    assert!(!has_absent_caller(&cluster.state, &tasks, cluster.now_ms + 180_000));
}

#[test]
fn held_successor_leaves_a_node_in_its_grace_unless_it_has_data() {
    for has_volume in [false, true] {
        let mut cluster = Cluster::new();
        let mut spec = replicated(1);
        spec.local_volumes.extend(has_volume.then(|| "data".into()));
        cluster.create(1, spec);
        cluster.settle();
        cluster.update(1, |spec| spec.template = "new".into());
        while cluster.started() > 0 {
            cluster.lead();
            cluster.work();
        }
        cluster.begin_grace(cluster.node_of(1));
        cluster.settle_for_now();
        assert_eq!(cluster.live(1).iter().map(Task::is_running).collect::<Vec<_>>(), [!has_volume]);
    }
}

#[test]
fn update_starts_no_task_that_could_not_reach_its_database() {
    for returns in [true, false] {
        let mut web = replicated(1);
        web.update.order = UpdateOrder::StartFirst;
        let mut cluster = Cluster::with_database(web);
        let old = cluster.live(1)[0].id;
        let away = cluster.node_of(2);
        cluster.begin_grace(away);
        cluster.update(1, |spec| spec.template = "new".into());
        for _minute in 0..12 {
            cluster.assert_awaits_daemon(away, old);
            assert_eq!(cluster.live(1).len(), 1);
        }
        if returns {
            cluster.connect(away);
        } else {
            cluster.end_grace(away);
        }
        cluster.assert_replaces(old);
    }
}

#[test]
fn held_task_waits_as_soon_as_its_database_loses_its_daemon() {
    for has_crashed in [true, false] {
        let mut cluster = Cluster::with_database(replicated(2));
        let away = cluster.node_of(2);
        cluster.update(1, |spec| spec.template = "new".into());
        cluster.lead();
        let held = cluster.live(1).into_iter().find(|task| task.is_held).unwrap();
        cluster.report_status(held.id, |status| TaskStatus { is_prepared: true, ..status });
        cluster.lead();
        assert_eq!(cluster.live(1).len(), 2, "the slot's old task has been told to stop");
        cluster.ask(match has_crashed {
            true => Command::SetNodeStatus {
                node: id(away),
                state: NodeState::Unknown,
                message: String::new(),
                session: None,
            },
            false => Command::AnnounceStop(AnnounceStop { node: id(away), session: id(away) }),
        });
        cluster.run_for(5_000);
        assert!(cluster.state.task(&held.id).unwrap().is_held);
        cluster.connect(away);
        cluster.settle();
        assert!(cluster.service(1).is_good);
    }
}

#[test]
fn hook_does_not_begin_while_it_could_not_reach_the_database() {
    let one = r#"{"Replicated": {"Replicas": 1}}"#;
    let mut cluster = Cluster::with_database(read("v1", "", one, ""));
    let old = cluster.live(1)[0].id;
    let hooked = read("v2", r#""swarm.pre-start": "[{\"command\": [\"migrate\"]}]""#, one, "");
    cluster.update(1, |spec| *spec = StoredSpec { networks: spec.networks.clone(), ..hooked });
    cluster.lead();
    assert!(cluster.live(1).iter().any(|task| task.is_held));
    let away = cluster.node_of(2);
    cluster.begin_grace(away);
    cluster.assert_awaits_daemon(away, old);
    assert!(cluster.service(1).current_hook().is_none());
    cluster.connect(away);
    cluster.lead();
    assert!(cluster.service(1).current_hook().is_some());
}

#[test]
fn scaling_down_waits_for_a_node_in_its_grace_unless_no_task_remains() {
    for (replicas, kept) in [(1, 2), (0, 0)] {
        let mut cluster = Cluster::new();
        cluster.create(1, published(replicated(2)));
        cluster.settle();
        cluster.begin_grace(4);
        cluster.scale(1, replicas);
        cluster.settle_for_now();
        assert_eq!(cluster.live(1).len(), kept);
        cluster.end_grace(4);
        cluster.settle();
        assert_eq!(cluster.live(1).len(), replicas as usize);
    }
}

#[test]
fn drain_keeps_a_global_task_for_a_node_in_its_grace() {
    let mut cluster = Cluster::new();
    cluster.create(1, published(spec("web", ServiceMode::Global)));
    cluster.settle();
    let old = cluster.state.tasks_on(&id(1)).next().unwrap().id;
    cluster.begin_grace(4);
    cluster.set_availability(1, Availability::Drain);
    cluster.assert_awaits_daemon(4, old);
    cluster.connect(4);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h2 h3 h4");
}

#[test]
fn volume_move_waits_for_the_daemon_of_a_client() {
    let mut cluster = Cluster::with_database(replicated(1));
    let client = cluster.node_of(1);
    let old = cluster.live(2)[0].id;
    assert_eq!(cluster.begin_move(1, cluster.node_of(2), 4), Reply::Done);
    cluster.settle_for_now();
    cluster.begin_grace(client);
    let action = |cluster: &Cluster| {
        next_move_action(&cluster.state, cluster.state.unfinished_moves().next().unwrap(), cluster.now_ms)
    };
    assert!(matches!(action(&cluster), Some(MoveAction::Wait { .. })));
    assert!(cluster.state.task(&old).unwrap().wanted);
    cluster.connect(client);
    assert_eq!(action(&cluster), Some(MoveAction::StopTasks));
}

#[test]
fn lost_replica_waits_only_for_a_likely_dependency() {
    for (url, stack, is_replaced) in
        [("pg://db/x", "a", false), ("pg://db2/x", "b", false), ("pg://db2/x", "a", true)]
    {
        let template = format!(r#"{{"ContainerSpec":{{"Env":["URL={url}"]}}}}"#).into();
        let mut cluster = Cluster::with_database(StoredSpec { template, ..replicated(2) });
        for (service, stack) in [(1, stack), (2, "b")] {
            let labels = Arc::new([(STACK_LABEL.into(), stack.into())].into());
            cluster.update(service, |spec| spec.labels = labels);
        }
        cluster.settle();
        let lost = cluster.live(1)[0].id;
        let away = cluster.node_of(2);
        cluster.begin_grace(away);
        cluster.lose(cluster.node_of(1));
        if !is_replaced {
            cluster.assert_awaits_daemon(away, lost);
        }
        cluster.settle();
        assert_eq!(cluster.live(1).iter().all(|task| task.id != lost), is_replaced, "{url} {stack}");
    }
}

#[test]
fn dependency_is_assumed_with_a_secret_or_without_stacks() {
    let db = with_volume("db", 1, "data");
    assert!(is_likely_dependency(&replicated(1), &db));
    let web = StoredSpec { labels: Arc::new([(STACK_LABEL.into(), "shop".into())].into()), ..replicated(1) };
    assert!(!is_likely_dependency(&web, &db));
    let secret = SecretOrConfigRef {
        kind: SecretOrConfigKind::Secret,
        file: id(5),
        version: 0,
        target: "/run/secrets/url".into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        is_template: false,
    };
    assert!(is_likely_dependency(&StoredSpec { files: [secret].into(), ..web }, &db));
}

#[test]
fn new_task_waits_for_the_node_of_its_database_while_that_may_live() {
    let mut cluster = Cluster::with_database(constrained(replicated(1), "node.hostname == h1"));
    let database = cluster.node_of(2);
    cluster.update(1, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    cluster.lead();
    let [old, new] = [1, 2].map(|slot| cluster.live(1).into_iter().find(|task| task.slot == slot).unwrap());
    assert_eq!(cluster.awaited(&old, 0), []);
    assert_eq!(cluster.awaited(&new, 0), [(id(database), true)]);
    assert_eq!(cluster.awaited(&new, 10_000), [], "a slow node must not stop all deploys");
    let message = String::new();
    cluster.ask(Command::SetNodeStatus {
        node: id(database),
        state: NodeState::Unknown,
        message,
        session: None,
    });
    assert_eq!(cluster.awaited(&new, 10_000), [(id(database), false)]);
    cluster.lose(database);
    assert_eq!(cluster.awaited(&new, 0), []);
}

#[test]
fn new_task_waits_for_the_node_of_a_replica_until_callers_avoid_it() {
    let mut cluster = Cluster::with_database(constrained(replicated(1), "node.hostname == h1"));
    cluster.create(3, on_network(spec("api", ServiceMode::Global)));
    cluster.settle();
    let silent = if cluster.node_of(2) == 2 { 3 } else { 2 };
    cluster.update(1, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    cluster.lead();
    let new = cluster.live(1).into_iter().find(|task| task.slot == 2).unwrap();
    assert!(cluster.awaited(&new, 0).contains(&(id(silent), true)));
    cluster.ask(Command::AnnounceStop(AnnounceStop { node: id(silent), session: id(silent) }));
    assert!(cluster.awaited(&new, 0).iter().all(|(node, _)| *node != id(silent)));
}
