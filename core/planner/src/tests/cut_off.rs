//! New tasks avoid nodes that are cut off or have a full disk, but no task stops or waits for that reason.

use super::*;

pub(super) fn published(spec: StoredSpec) -> StoredSpec {
    let port = ServicePort {
        protocol: Protocol::Tcp,
        target: 80,
        published: Some(80),
        mode: PublishMode::Ingress,
        ip: None,
    };
    StoredSpec { ports: vec![port], ..spec }
}

fn set_cut_off(cluster: &mut Cluster, n: u64, is_cut_off: bool) {
    assert_eq!(cluster.ask(Command::SetCutOff { node: id(n), is_cut_off }), Reply::Done);
    cluster.settle();
}

fn fill_disk(cluster: &mut Cluster, node: NodeId) {
    let engine = cluster.state.node(&node).unwrap().engine.clone().unwrap();
    let session = cluster.state.session(&node).unwrap().id;
    let engine = Some(Engine { is_disk_full: true, ..engine });
    cluster.ask(Command::NoteEngine(NoteEngine { node, session, engine }));
}

fn tasks_on_h1(cluster: &Cluster) -> usize {
    cluster.live(1).iter().filter(|task| task.node == id(1)).count()
}

#[test]
fn only_movable_tasks_on_overlays_avoid_a_cut_off_node() {
    for (spec, expected) in [
        (published(replicated(5)), 0),
        (replicated(5), 1),
        (published(spec("agent", ServiceMode::Global)), 1),
        (published(constrained(replicated(2), "node.hostname == h1")), 2),
    ] {
        let mut cluster = Cluster::new();
        set_cut_off(&mut cluster, 1, true);
        cluster.create(1, spec);
        cluster.settle();
        assert_eq!(tasks_on_h1(&cluster), expected);
    }
}

#[test]
fn task_leaves_a_cut_off_node_only_with_an_update() {
    let mut cluster = Cluster::new();
    cluster.create(1, published(replicated(5)));
    cluster.settle();
    let before = cluster.live(1);
    for is_cut_off in [true, false, true] {
        set_cut_off(&mut cluster, 1, is_cut_off);
        assert_eq!(cluster.live(1), before);
    }
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.settle();
    assert_eq!((cluster.live(1).len(), tasks_on_h1(&cluster)), (5, 0));
    assert_eq!(rebalance(&cluster.state, &cluster.service(1), cluster.now_ms), Ok(Vec::new()));
}

#[test]
fn update_stays_with_its_volume_on_a_cut_off_node() {
    let mut cluster = Cluster::new();
    cluster.create(1, published(StoredSpec { local_volumes: vec!["data".into()], ..replicated(1) }));
    cluster.settle();
    let home = cluster.node_of(1);
    set_cut_off(&mut cluster, home, true);
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.settle();
    assert_eq!(cluster.node_of(1), home);
    assert_eq!(cluster.live(1)[0].version, cluster.service(1).version);
}

#[test]
fn only_movable_tasks_avoid_a_full_disk() {
    for (spec, expected) in [(replicated(5), 0), (constrained(replicated(2), "node.hostname == h1"), 2)] {
        let mut cluster = Cluster::new();
        fill_disk(&mut cluster, id(1));
        cluster.create(1, spec);
        cluster.settle();
        assert_eq!(tasks_on_h1(&cluster), expected);
    }
}

#[test]
fn update_leaves_a_full_disk_unless_the_task_has_data_there() {
    let bind = r#"{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":"/srv","Target":"/srv"}]}}"#;
    for (template, stays) in [(bind, true), ("{}", false)] {
        let mut cluster = Cluster::new();
        cluster.create(1, StoredSpec { template: template.into(), ..replicated(1) });
        cluster.settle();
        let node = cluster.live(1)[0].node;
        fill_disk(&mut cluster, node);
        cluster.update(1, |spec| spec.template = "new".into());
        cluster.settle();
        assert_eq!(cluster.live(1)[0].node == node, stays);
    }
}
