//! Tests that a task stays with the data in its bind mounts and anonymous volumes.

use super::*;
use serde_json::{Value, json};
use swarm_model::LocalBind;

/// One replica that has had a container with this data. It mounts `/srv` if `bind` has options.
fn with_data(bind: Option<Value>, data: DataStatus, labels: &[(&str, &str)]) -> Cluster {
    let mount =
        |options| json!({ "Type": "bind", "Source": "/srv", "Target": "/data", "BindOptions": options });
    let changes = [
        ("/Mode/Replicated/Replicas", json!(1)),
        ("/TaskTemplate/ContainerSpec/Mounts", bind.into_iter().map(mount).collect()),
        ("/Labels", labels.iter().copied().collect()),
    ];
    let mut cluster = Cluster::with_slow_starts(side_by_side::site("v1", &changes));
    cluster.report_status(cluster.live(1)[0].id, |status| TaskStatus {
        data,
        container: "c".into(),
        ..status
    });
    cluster
}

fn created() -> Option<Value> {
    Some(json!({ "CreateMountpoint": true }))
}

fn bound() -> DataStatus {
    bound_at("/data", None)
}

fn bound_at(target: &str, fingerprint: Option<u64>) -> DataStatus {
    DataStatus {
        local_binds: vec![LocalBind { target: target.into(), fingerprint }],
        ..DataStatus::default()
    }
}

fn written(target: &str) -> DataStatus {
    let volume = AnonymousVolume { name: "0a".into(), target: target.into() };
    DataStatus { anonymous_volumes: vec![volume], ..DataStatus::default() }
}

/// Lets the node respond to the current search with this fingerprint of `/srv`.
fn find_copy(cluster: &mut Cluster, node: u64, fingerprint: u64) {
    let search = cluster.plan(&cluster.service(1)).copy_search;
    assert!(search.nodes.contains(&id(node)) && search.paths.iter().eq(["/srv"]), "{search:?}");
    cluster.timers.get_mut(&id(1)).unwrap().copies.note(id(node), [("/srv".into(), fingerprint)].into());
    cluster.settle_for_now();
}

/// Returns the other two nodes.
fn lose_its_node(cluster: &mut Cluster) -> [u64; 2] {
    let node = cluster.node_of(1);
    cluster.lose(node);
    cluster.settle_for_now();
    [node % 3 + 1, (node + 1) % 3 + 1]
}

fn use_next_image(spec: &mut StoredSpec) {
    spec.template = spec.template.replace("v1", "v2").into();
}

#[test]
fn data_decides_how_long_a_task_waits_for_its_host() {
    for (mut cluster, wait_ms) in [
        (with_data(created(), DataStatus::default(), &[]), 0),
        (with_data(None, written("/var/cache/nginx"), &[]), 0),
        (with_data(None, DataStatus { unchanged_paths: vec!["/www".into()], ..written("/www") }, &[]), 0),
        (with_data(created(), bound(), &[("swarm.leave-volumes", "true")]), 0),
        (with_data(created(), bound(), &[(RESCHEDULE_AFTER_LABEL, "1m")]), 60_000),
        (with_data(Some(json!({})), bound(), &[]), 300_000),
        (with_data(None, anonymous::with_files(), &[]), 300_000),
    ] {
        cluster.lose(cluster.node_of(1));
        let lost_ms = cluster.now_ms;
        cluster.settle();
        let placed_ms = cluster.live(1).iter().map(|task| task.created_ms).max().unwrap();
        assert_eq!(placed_ms.checked_sub(lost_ms), Some(wait_ms + 1));
    }
}

#[test]
fn task_stays_with_its_directory_until_the_node_is_drained() {
    let mut cluster = with_data(created(), bound(), &[]);
    let before = cluster.live_ids();
    let node = cluster.node_of(1);
    assert!(crate::would_wait_for_local_data(&cluster.service(1), &cluster.live(1)[0]));
    cluster.lose(node);
    cluster.wait(7 * 86_400_000);
    assert_eq!(cluster.live_ids(), before);
    let reason =
        format!("waiting for h{node}, which has its data in /srv; to start without it, drain h{node}");
    assert_eq!(cluster.reasons(1), [reason]);
    cluster.set_availability(node, Availability::Drain);
    cluster.settle();
    assert_ne!(cluster.node_of(1), node);
}

#[test]
fn database_in_an_anonymous_volume_waits_until_it_gets_other_storage() {
    let mut cluster = with_data(None, written("/var/lib/mysql"), &[]);
    let before = cluster.live_ids();
    let node = cluster.node_of(1);
    cluster.lose(node);
    cluster.wait(86_400_000);
    assert_eq!(cluster.live_ids(), before);
    let mounts = r#""Mounts":[{"Type":"bind","Source":"/mnt/share","Target":"/var/lib/mysql/"}]"#;
    cluster.update(1, |spec| spec.template = spec.template.replace(r#""Mounts":[]"#, mounts).into());
    cluster.settle_for_now();
    assert_ne!(cluster.node_of(1), node);
}

#[test]
fn database_waits_although_other_nodes_would_not_create_its_directory() {
    let mut cluster = with_data(Some(json!({})), bound(), &[]);
    cluster.update(1, |spec| spec.template = spec.template.replace("/data", "/data/db").into());
    cluster.settle();
    let data = bound_at("/data/db", None);
    let before = cluster.live_ids();
    cluster.report_status(before[0], |status| TaskStatus { data, container: "d".into(), ..status });
    cluster.lose(cluster.node_of(1));
    cluster.wait(86_400_000);
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn task_with_data_outlasts_a_reboot_that_stops_its_engine_first() {
    let mut cluster = with_data(None, anonymous::with_files(), &[]);
    let before = cluster.live_ids();
    let node = cluster.node_of(1);
    cluster.wait(3_600_000);
    cluster.report_status(before[0], |status| TaskStatus { state: TaskState::Starting, ..status });
    cluster.lose_engine(node);
    cluster.wait(60_000);
    cluster.lose(node);
    cluster.wait(180_000);
    cluster.connect(node);
    cluster.settle();
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn update_waits_for_the_host_with_the_directory_of_its_predecessor() {
    let mut cluster = with_data(created(), bound(), &[]);
    let old = cluster.live_ids();
    let node = cluster.node_of(1);
    cluster.update(1, use_next_image);
    cluster.settle_for_now();
    assert!(!cluster.live_ids().contains(&old[0]));
    cluster.lose(node);
    cluster.wait(3_600_000);
    assert_eq!(cluster.hosts(1), format!("h{node}"));
}

#[test]
fn update_during_a_hiccup_does_not_leave_the_directory() {
    let mut cluster = with_data(created(), bound(), &[]);
    let node = cluster.node_of(1);
    cluster.miss(node);
    cluster.update(1, use_next_image);
    cluster.settle_for_now();
    cluster.lose(node);
    cluster.wait(60_000);
    assert_eq!(cluster.hosts(1), format!("h{node}"));
}

#[test]
fn update_of_either_order_skips_a_paused_node_with_the_directory() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut cluster = with_data(created(), bound(), &[]);
        let before = cluster.live_ids();
        cluster.set_availability(cluster.node_of(1), Availability::Pause);
        cluster.update(1, |spec| {
            use_next_image(spec);
            spec.update.order = order;
        });
        cluster.settle_for_now();
        assert_eq!(cluster.live_ids(), before, "{order:?}");
    }
}

#[test]
fn version_without_the_directory_does_not_wait_for_it() {
    let mut cluster = with_data(created(), bound(), &[]);
    let node = cluster.node_of(1);
    cluster.lose(node);
    cluster.update(1, |spec| spec.template = spec.template.replace("/srv", "/mnt/share").into());
    cluster.settle_for_now();
    assert_ne!(cluster.node_of(1), node);
}

#[test]
fn failing_task_does_not_leave_its_directory() {
    let mut cluster = with_data(created(), bound(), &[]);
    let before = cluster.live_ids();
    cluster.report_status(before[0], |status| TaskStatus {
        state: TaskState::Starting,
        failures: 9,
        ..status
    });
    cluster.settle();
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn task_fails_over_at_once_to_a_node_with_the_same_files() {
    for (bind, with_copy) in [(created(), 0), (created(), 1), (Some(json!({})), 1)] {
        let mut cluster = with_data(bind, bound_at("/data", Some(7)), &[]);
        let before = cluster.live_ids();
        let others = lose_its_node(&mut cluster);
        find_copy(&mut cluster, others[1 - with_copy], 8);
        assert_eq!(cluster.live_ids(), before);
        find_copy(&mut cluster, others[with_copy], 7);
        assert_eq!(cluster.hosts(1), format!("h{}", others[with_copy]));
        assert_eq!(cluster.plan(&cluster.service(1)).copy_search, CopySearch::default());
    }
}

#[test]
fn copy_does_not_stand_in_for_an_anonymous_volume() {
    let data = DataStatus { local_binds: bound_at("/data", Some(7)).local_binds, ..written("/uploads") };
    let mut cluster = with_data(created(), data, &[]);
    let before = cluster.live_ids();
    let [_, with_copy] = lose_its_node(&mut cluster);
    find_copy(&mut cluster, with_copy, 7);
    assert_eq!(cluster.live_ids(), before);
    cluster.wait(301_000);
    assert_eq!(cluster.hosts(1), format!("h{with_copy}"));
}

#[test]
fn copy_from_an_earlier_outage_is_looked_for_again() {
    let data = DataStatus { local_binds: bound_at("/data", Some(7)).local_binds, ..written("/uploads") };
    let mut cluster = with_data(created(), data, &[]);
    let before = cluster.live_ids();
    let node = cluster.node_of(1);
    let [other, _] = lose_its_node(&mut cluster);
    find_copy(&mut cluster, other, 7);
    cluster.connect(node);
    cluster.settle();
    lose_its_node(&mut cluster);
    cluster.wait(3_600_000);
    assert_eq!(cluster.live_ids(), before);
}

#[test]
fn loss_of_the_node_with_the_copy_does_not_lead_to_an_empty_one() {
    let mut cluster = with_data(created(), bound_at("/data", Some(7)), &[]);
    let [with_copy, empty] = lose_its_node(&mut cluster);
    cluster.timers.get_mut(&id(1)).unwrap().copies.note(id(with_copy), [("/srv".into(), 7)].into());
    cluster.lead();
    assert_eq!(cluster.hosts(1), format!("h{with_copy}"));
    cluster.lose(with_copy);
    cluster.wait(3_600_000);
    assert!(!cluster.hosts(1).contains(&format!("h{empty}")));
}

#[test]
fn report_that_leaves_out_a_bind_mount_has_no_fingerprints() {
    for (count, fingerprint) in [(8, Some(7)), (9, None)] {
        let local_binds = vec![LocalBind { target: "/data".into(), fingerprint: Some(7) }; count];
        let report =
            DataStatus { local_binds, ..DataStatus::default() }.bounded(swarm_model::RESCHEDULE_LEVEL);
        assert_eq!(report.local_binds[0].fingerprint, fingerprint);
    }
}

#[test]
fn redis_without_storage_does_not_wait() {
    let mut cluster = with_data(None, DataStatus::default(), &[]);
    cluster.update(1, |spec| spec.template = spec.template.replace("v1", "redis").into());
    cluster.settle();
    let data = written("/data");
    cluster.report_status(cluster.live_ids()[0], |status| TaskStatus {
        data,
        container: "d".into(),
        ..status
    });
    let node = cluster.node_of(1);
    lose_its_node(&mut cluster);
    assert!(cluster.live(1).iter().any(|task| task.node != id(node)));
}

#[test]
fn new_fingerprint_does_not_restart_the_waits_for_a_task() {
    let mut cluster = with_data(created(), bound(), &[]);
    let before = cluster.live(1).remove(0);
    cluster.wait(60_000);
    cluster.report_status(before.id, |status| TaskStatus { data: bound_at("/data", Some(7)), ..status });
    let after = cluster.live(1).remove(0);
    assert!(after.status != before.status && after.reported_ms == before.reported_ms);
}

#[test]
fn replacement_that_cannot_start_on_the_copy_only_goes_back() {
    let mut cluster = with_data(created(), bound_at("/data", Some(7)), &[]);
    let node = cluster.node_of(1);
    let [with_copy, _] = lose_its_node(&mut cluster);
    cluster.timers.get_mut(&id(1)).unwrap().copies.note(id(with_copy), [("/srv".into(), 7)].into());
    cluster.lead();
    let failing = TaskStatus { state: TaskState::Starting, failures: 9, ..TaskStatus::default() };
    cluster.report_status(cluster.live_ids()[0], |_| failing);
    cluster.settle_for_now();
    assert_eq!(cluster.node_of(1), with_copy);
    cluster.connect(node);
    cluster.settle_for_now();
    assert_eq!(cluster.node_of(1), node);
}

#[test]
fn task_with_files_outwaits_a_slow_reboot_that_was_announced() {
    let mut cluster = with_data(created(), bound(), &[(RESCHEDULE_AFTER_LABEL, "1m")]);
    let node = cluster.node_of(1);
    cluster.prepare_reboot(node);
    lose_its_node(&mut cluster);
    for (minutes, has_moved) in [(20, false), (11, true)] {
        cluster.now_ms += minutes * 60_000;
        cluster.settle_for_now();
        assert_eq!(cluster.live(1).iter().any(|task| task.node != id(node)), has_moved);
    }
}
