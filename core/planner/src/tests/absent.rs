//! Tests replacements while a node is in its grace.

use super::drains::on_h1;
use super::*;

impl Cluster {
    fn begin_grace(&mut self, n: u64) {
        self.ask(Command::AnnounceStop(AnnounceStop { node: id(n), session: id(n) }));
        self.lose(n);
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
fn update_keeps_the_targets_of_a_node_until_its_grace_ends() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut cluster = Cluster::new();
        let mut spec = replicated(1);
        spec.update.order = order;
        spec.ports = vec![ServicePort {
            protocol: Protocol::Tcp,
            target: 80,
            published: Some(8080),
            mode: PublishMode::Ingress,
            ip: None,
        }];
        cluster.create(1, spec);
        cluster.settle();
        let old = cluster.live(1)[0].id;
        cluster.begin_grace(4);
        cluster.update(1, |spec| spec.template = "new".into());
        cluster.assert_awaits_daemon(4, old);
        assert!(cluster.service(1).is_in_update());
        cluster.assert_replaces(old);
    }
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
        let mut cluster = Cluster::new();
        let spec = NetworkSpec::new("back".parse().unwrap(), Driver::Overlay);
        cluster.ask(Command::CreateNetwork(CreateNetwork {
            id: id(7),
            spec,
            avoid: Vec::new(),
            is_ingress: false,
        }));
        let networks = vec![ServiceNetwork { network: id(7), aliases: Vec::new(), macvlan: None }];
        let mut web = StoredSpec { networks, ..replicated(1) };
        let mut database = StoredSpec { name: "db".parse().unwrap(), ..web.clone() };
        web.update.order = UpdateOrder::StartFirst;
        database.local_volumes.extend(["data".into()]);
        cluster.create(1, web);
        cluster.settle();
        cluster.create(2, database);
        cluster.settle();
        let old = cluster.live(1)[0].id;
        let away = cluster.node_of(2);
        assert_ne!(away, cluster.node_of(1));

        cluster.begin_grace(away);
        cluster.update(1, |spec| spec.template = "new".into());
        for _minute in 0..12 {
            cluster.assert_awaits_daemon(away, old);
            assert_eq!(cluster.live(1).len(), 1);
        }
        if returns {
            cluster.connect(away);
        } else {
            cluster.ask(Command::EndGrace { node: id(away), session: id(away) });
        }
        cluster.assert_replaces(old);
    }
}
