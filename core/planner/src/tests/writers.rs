//! Tests the guard against a second writer from another stack.

use super::backend_waits::create;
use super::linked::{on, service, service_with};
use super::*;
use serde_json::json;
use swarm_services::Harm;

const VOLUME: &str = "db:/var/lib/mysql";
const PATH: &str = "/srv/db:/var/lib/mysql";

fn harm(cluster: &Cluster, after: &StoredSpec, before: Option<&StoredSpec>) -> Option<Harm> {
    new_clashes(&cluster.state, after, before).first().map(|clash| clash.harm)
}

#[test]
fn only_a_second_server_on_the_files_of_a_database_is_rejected() {
    let backed_up = [("/Labels/swarm.backup.wiki", json!("@daily"))];
    let cluster = Cluster::with_services([
        service("shop_db", &[VOLUME, "data/db:/data/db", "files:/files"]),
        on("h1", service("blog_db", &[PATH])),
        service_with("docs_wiki", &["wiki:/wiki"], &backed_up),
    ]);
    let job = [("/Mode", json!({ "ReplicatedJob": {} }))];
    let labeled = [("/Labels/swarm.share-volumes", json!("true"))];
    for (spec, expected) in [
        (service("test_db", &[VOLUME]), Some(Harm::Corruption)),
        (service("test_db", &[PATH]), Some(Harm::Corruption)),
        (service("test_wiki", &["wiki:/wiki"]), Some(Harm::Corruption)),
        (service("test_web", &["files:/files"]), Some(Harm::MixedFiles)),
        (service("test_backup", &["db:/source"]), Some(Harm::MixedFiles)),
        (service_with("test_db", &[VOLUME], &job), Some(Harm::MixedFiles)),
        (service_with("test_db", &[VOLUME], &labeled), Some(Harm::MixedFiles)),
        (service("test_db", &["db:/var/lib/mysql:ro"]), None),
        (service("test_db", &["data/other:/data/db"]), None),
        (on("h2", service("test_db", &[PATH])), None),
        (service("shop_renamed", &[VOLUME]), None),
    ] {
        assert_eq!(harm(&cluster, &spec, None), expected, "{} {}", spec.name, spec.template);
    }
}

#[test]
fn running_writer_stays_updatable_but_no_change_makes_a_new_one() {
    let mut cluster = Cluster::with_services([on("h1", service("shop_db", &[VOLUME, "/srv/db:/data/db"]))]);
    let running = service("test_db", &[VOLUME]);
    assert_eq!(harm(&cluster, &service("test_db", &[VOLUME, "new:/new"]), Some(&running)), None);
    let stopped = StoredSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..running.clone() };
    assert_eq!(harm(&cluster, &running, Some(&stopped)), Some(Harm::Corruption));
    let apart = on("h2", service("test_db", &[PATH]));
    assert_eq!(harm(&cluster, &service("test_db", &[PATH]), Some(&apart)), Some(Harm::Corruption));
    cluster.mount_share(&[1, 2], "/srv");
    assert_eq!(harm(&cluster, &apart, None), Some(Harm::Corruption));
    cluster.scale(1, 0);
    assert_eq!(harm(&cluster, &running, None), Some(Harm::Corruption));
    assert_eq!(harm(&cluster, &running, Some(&stopped)), None);
}

#[test]
fn sidecar_in_another_stack_does_not_keep_the_database_from_starting() {
    let database = service("shop_db", &[VOLUME]);
    let stopped = StoredSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..database.clone() };
    let labeled =
        service_with("tools_archiver", &[VOLUME], &[("/Labels/swarm.share-volumes", json!("true"))]);
    for (sidecar, before) in [(labeled, None), (service("tools_archiver", &[VOLUME]), Some(&stopped))] {
        assert_eq!(harm(&Cluster::with_services([sidecar]), &database, before), Some(Harm::MixedFiles));
    }
}

#[test]
fn database_that_an_open_release_will_create_counts() {
    let mut cluster = Cluster::new();
    cluster.commit(vec![create(1, service("shop_db", &[VOLUME]))]);
    let clashes = new_clashes(&cluster.state, &service("test_db", &[VOLUME]), None);
    assert_eq!(
        [None, Some("test")].map(|viewer| clashes[0].describe(viewer).contains("shop")),
        [true, false]
    );
}

#[test]
fn same_server_twice_in_one_stack_gets_a_warning_but_a_sidecar_does_not() {
    let cluster = Cluster::with_services([service("shop_db", &[VOLUME])]);
    let warns = |name| twin_warning(&cluster.state, &service(name, &[VOLUME])).is_some();
    assert_eq!(["shop_second_db", "shop_backup", "shop_db"].map(warns), [true, false, false]);
}

#[test]
fn later_of_two_simultaneous_servers_gets_no_task() {
    let mut cluster = Cluster::new();
    cluster.create(2, service("shop_db", &[VOLUME]));
    cluster.create(1, service("test_db", &[VOLUME]));
    cluster.settle();
    assert_eq!([1, 2].map(|n| cluster.live(n).len()), [0, 1]);
    assert_eq!(shared_databases(&cluster.state), [""; 0]);
}

#[test]
fn servers_that_run_on_one_database_are_reported() {
    let cluster =
        Cluster::with_services([service("shop_db", &[VOLUME]), service("shop_second_db", &[VOLUME])]);
    assert!(shared_databases(&cluster.state).concat().contains(r#""shop_db" and "shop_second_db""#));
}
