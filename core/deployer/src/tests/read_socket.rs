//! Whose labels the read-only socket shows. `shop` has a deployer, `shop_a` has none, and each has a `web` on the network `proxy`.

use super::cluster::{TestCluster, id};
use crate::SocketView;
use swarm_model::TENANT_LEVEL;
use swarm_state::Command;

/// Takes the networks of each task that may be the client.
fn view<'s>(cluster: &'s TestCluster, clients: &[&[&str]]) -> SocketView<'s> {
    let clients = clients.iter().map(|networks| networks.iter().map(|name| id(name)).collect());
    SocketView::of_clients(&cluster.state, clients.collect())
}

fn shows(cluster: &TestCluster, clients: &[&[&str]], service: &str) -> bool {
    let service = cluster.state.service(&id(service)).unwrap();
    view(cluster, clients).shows_service_labels(&service.id, service.version)
}

#[test]
fn each_reader_gets_deployer_labels_only_from_its_networks() {
    let cluster = TestCluster::new();
    assert!(shows(&cluster, &[&["shop_a_back", "proxy"]], "shop_web"));
    assert!(!shows(&cluster, &[&["shop_back"]], "shop_web"));
    assert!(!shows(&cluster, &[&[]], "shop_web"));
    assert!(view(&cluster, &[&["shop_back"]]).shows_network_labels(&id("shop_back")));
    assert!(!view(&cluster, &[&["proxy"]]).shows_network_labels(&id("shop_back")));
}

#[test]
fn labels_of_a_stack_without_a_deployer_need_no_shared_network() {
    let cluster = TestCluster::new();
    assert!(shows(&cluster, &[&[]], "shop_a_web"));
    assert!(view(&cluster, &[&[]]).shows_network_labels(&id("shop_a_back")));
}

#[test]
fn unidentified_client_gets_only_what_every_reader_may_see() {
    let cluster = TestCluster::new();
    assert!(shows(&cluster, &[&["proxy"], &["proxy", "shop_back"]], "shop_web"));
    assert!(!shows(&cluster, &[&["proxy"], &["shop_back"]], "shop_web"));
    assert!(SocketView::new(&cluster.state, id("h1"), None).is_none(), "the node has no reader");
}

#[test]
fn labels_stay_hidden_after_the_deployer_is_removed() {
    let mut cluster = TestCluster::new();
    cluster.admin(Command::SetFeatureLevel { level: TENANT_LEVEL, leader_records: None });
    cluster.admin(Command::RemoveUser { user: id("ci") });
    assert!(!shows(&cluster, &[&[]], "shop_web"));
    assert!(shows(&cluster, &[&["proxy"]], "shop_web") && shows(&cluster, &[&[]], "shop_a_web"));
}

#[test]
fn removing_a_deployer_below_the_tenant_level_changes_no_service() {
    let mut cluster = TestCluster::new();
    let before = cluster.web().clone();
    cluster.admin(Command::RemoveUser { user: id("ci") });
    assert_eq!(*cluster.web(), before);
}
