//! The routes of the deployer of `shop`, who has the hosts below `shop.test`.

use super::cluster::*;
use alloc::format;
use alloc::string::ToString;
use serde_json::{Value, json};
use swarm_state::{Command, Refusal};

fn routed(route: &str) -> Value {
    json!({ "Labels": { "swarm.route.0": route } })
}

#[test]
fn route_needs_a_granted_host_and_a_secret_of_the_stack() {
    let cluster = TestCluster::new();
    let with_certificate =
        |name: &str| cluster.update_web(&routed(&format!("host=www.shop.test,target=80,certificate={name}")));
    cluster.scope().admit(&cluster.state, with_certificate("shop_key")).unwrap();
    cluster.assert_denied(with_certificate("shop_a_key"), "not in your stack");
    cluster.assert_denied(with_certificate("shop_a_missing"), "not in your stack");
    cluster.assert_denied(cluster.update_web(&routed("myshop.test:80")), "--allow-host 'myshop.test'");
    cluster
        .assert_denied(Command::RenewCertificate { host: "www.shop.test".parse().unwrap() }, "ask an admin");
}

#[test]
fn route_conflict_does_not_name_the_service_of_another_stack() {
    let cluster = TestCluster::new();
    let (host, service) = ("www.shop.test".parse().unwrap(), "shop_a_web".parse().unwrap());
    let redacted = cluster.scope().redact(&cluster.state, Refusal::HostOfOtherStack { host, service });
    assert_eq!(redacted.to_string(), "host \"www.shop.test\" is in use");
}

#[test]
fn login_needs_a_secret_of_the_stack() {
    let cluster = TestCluster::new();
    let with_login =
        |name: &str| cluster.update_web(&routed(&format!("host=www.shop.test,target=80,basic_auth={name}")));
    cluster.scope().admit(&cluster.state, with_login("shop_key")).unwrap();
    cluster.assert_denied(with_login("shop_a_key"), "not in your stack");
    cluster.assert_denied(with_login("shop_a_missing"), "not in your stack");
}
