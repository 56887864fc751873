//! Tests the plans of stacks with HTTP routes.

use super::tests::{cluster_with, plan_for};
use super::*;
use crate::tests::one;
use swarm_model::ROUTES_LEVEL;

fn web(routes: &str) -> String {
    format!("services: {{web: {{image: w, x-ports: [{routes}]}}}}\nsecrets: {{tls: {{file: ./s1}}}}")
}

#[test]
fn plan_says_whether_a_route_change_replaces_tasks() {
    let deployed = cluster_with(&web("'a.test:80', 'b.test:80'"));
    for (routes, expected) in [
        ("'a.test:80', 'c.test:80'", "remove route b.test, add route c.test (keeps the tasks)"),
        ("'a.test:80', 'b.test:80/http'", "route b.test protocol (keeps the tasks)"),
        ("'a.test:80', 'b.test:90'", "route b.test target, target ports 80 → 80 90 (replaces the tasks)"),
    ] {
        assert_eq!(plan_for(&web(routes), &deployed).lines(), [format!("~ service shop_web: {expected}")]);
    }
    assert_eq!(plan_for(&web("'b.test:80', 'a.test:80'"), &deployed).lines(), [""; 0]);
}

#[test]
fn route_labels_without_effect_are_deployed_again() {
    let file = web("'a.test:80'");
    let mut deployed = cluster_with(&file);
    deployed.services.values_mut().for_each(|service| service.is_unrouted = true);
    let expected = "~ service shop_web: add route a.test, target ports none → 80 (replaces the tasks)";
    assert_eq!(plan_for(&file, &deployed).lines(), [expected]);
}

#[test]
fn new_certificate_data_updates_only_the_secret() {
    let file = web("{host: a.test, target: 80, certificate: tls}");
    let mut deployed = cluster_with(&file);
    deployed.files.values_mut().for_each(|secret| secret.data = Comparison::Different);
    assert_eq!(plan_for(&file, &deployed).lines(), ["~ secret shop_tls: data"]);
}

#[test]
fn prune_does_not_name_the_certificate_of_an_inactive_service() {
    let file = |more: &str| {
        format!(
            "services: {{db: {{image: d}}, web: {{image: w, x-ports: [{{host: a.test, target: 80, certificate: tls}}], {more}}}}}\n\
             secrets: {{tls: {{file: ./s1}}}}"
        )
    };
    let deployed = cluster_with(&file(""));
    let unused = |text: &str| plan("shop", &one(text), &deployed, true).unwrap().unused.len();
    assert_eq!((unused(&file("profiles: [web]")), unused("services: {db: {image: d}}")), (0, 1));
}

#[test]
fn older_cluster_gives_a_route_up_before_it_is_taken() {
    let cluster_with = |text: &str| Deployed { feature_level: ROUTES_LEVEL, ..cluster_with(text) };
    let file = |a: &str, b: &str| {
        format!("services: {{a: {{image: a, x-ports: [{a}]}}, b: {{image: b, x-ports: [{b}]}}}}")
    };
    let (x, y) = ("'x.test:80'", "'y.test:80'");
    let moved = plan_for(&file(x, ""), &cluster_with(&file("", x)));
    assert_eq!(moved.steps.iter().map(|step| step.name.as_str()).collect::<Vec<_>>(), ["shop_b", "shop_a"]);
    let swapped = plan_for(&file(x, y), &cluster_with(&file(y, x))).lines();
    let expected = [
        "~ service shop_b: release route x.test for another service, target ports 80 → none (replaces the tasks)",
        "~ service shop_a: remove route y.test, add route x.test (keeps the tasks)",
        "~ service shop_b: add route y.test, target ports none → 80 (replaces the tasks)",
    ];
    assert_eq!(swapped, expected);
}

#[test]
fn shared_host_changes_its_protocol_without_a_release() {
    let file = |protocol: &str| {
        format!(
            "services: {{a: {{image: a, x-ports: ['x.test:80/{protocol}']}}, \
             b: {{image: b, x-ports: [{{host: x.test, path: /b, target: 80, protocol: {protocol}}}]}}}}"
        )
    };
    let steps = plan_for(&file("https"), &cluster_with(&file("http"))).steps;
    let order: Vec<_> = steps.iter().map(|step| (step.name.as_str(), step.is_release())).collect();
    assert_eq!(order, [("shop_a", false), ("shop_b", false)]);
}

#[test]
fn shared_host_changes_its_secret_without_a_release() {
    let file = |secret: &str| {
        format!(
            "services: {{a: {{image: a, x-ports: [{{host: x.test, target: 80, certificate: {secret}}}]}}, \
             b: {{image: b, x-ports: [{{host: x.test, path: /b, target: 80}}]}}}}\n\
             secrets: {{{secret}: {{file: ./s1}}}}"
        )
    };
    assert!(!plan_for(&file("v2"), &cluster_with(&file("v1"))).steps.iter().any(Step::is_release));
}

#[test]
fn pruned_service_goes_first_only_if_it_blocks_a_route() {
    for (keys, goes_first) in
        [("x-ports: ['a.test:80']", true), ("ports: ['443:443']", true), ("x-ports: ['b.test:80']", false)]
    {
        let mut deployed = cluster_with(&format!("services: {{old: {{image: o, {keys}}}}}"));
        deployed.feature_level = ROUTES_LEVEL;
        deployed.proxy_ports = vec![80, 443];
        let pruned = plan("shop", &one(&web("'a.test:80'")), &deployed, true).unwrap();
        assert_eq!(pruned.lines()[0].starts_with("- service shop_old"), goes_first, "{keys}");
        let kept = plan("shop", &one(&web("'a.test:80'")), &deployed, false).unwrap();
        assert_eq!(kept.blocking_orphans.contains_key("shop_web"), goes_first, "{keys}");
    }
}

#[test]
fn routes_go_before_a_service_gets_the_port_of_the_proxy() {
    let routed =
        "services: {old: {image: o, x-ports: ['a.test:80']}, web: {image: w, x-ports: ['b.test:80']}}";
    let deployed = Deployed { proxy_ports: vec![80, 443], ..cluster_with(routed) };
    let own_proxy = one("services: {caddy: {image: c, ports: ['80:80']}, web: {image: w}}");
    let planned = plan("shop", &own_proxy, &deployed, true).unwrap();
    let last = planned.all_steps().last().unwrap();
    assert_eq!(last.name, "shop_caddy");
    assert_eq!(last.takes_from, ["shop_old", "shop_web"]);
}

#[test]
fn routes_are_rejected_below_their_feature_level() {
    let deployed = Deployed { feature_level: ROUTES_LEVEL - 1, ..Deployed::default() };
    let conflicts = plan("shop", &one(&web("'a.test:80'")), &deployed, false).unwrap_err();
    assert!(conflicts[0].text.contains("has HTTP routes, which require feature level"), "{conflicts:?}");
}

const WITH_LOGIN: &str = "{host: a.test, target: 80, basic_auth: tls}";

#[test]
fn plan_names_a_changed_login() {
    for (before, now, expected) in [
        ("'a.test:80'", WITH_LOGIN, "add login to a.test"),
        (WITH_LOGIN, "'a.test:80'", "remove login from a.test"),
        ("'b.test:80'", WITH_LOGIN, "remove route b.test, add route a.test, add login to a.test"),
    ] {
        let plan = plan_for(&web(now), &cluster_with(&web(before)));
        assert_eq!(plan.lines().pop().unwrap(), format!("~ service shop_web: {expected} (keeps the tasks)"));
    }
}

#[test]
fn new_users_update_only_the_secret() {
    let file = web(WITH_LOGIN);
    let mut deployed = cluster_with(&file);
    deployed.files.values_mut().for_each(|secret| secret.data = Comparison::Different);
    let plan = plan_for(&file, &deployed);
    assert_eq!(plan.lines(), ["~ secret shop_tls: data"]);
}

#[test]
fn login_is_rejected_below_its_feature_level() {
    let deployed = Deployed { feature_level: ROUTES_LEVEL, ..Deployed::default() };
    let conflicts = plan("shop", &one(&web(WITH_LOGIN)), &deployed, false).unwrap_err();
    assert!(conflicts[0].text.contains("uses basic_auth, which requires"), "{conflicts:?}");
}

#[test]
fn move_with_a_gap_is_rejected_if_a_shorter_path_would_skip_the_login() {
    let admin = "{host: a.test, path: /admin, target: 80, basic_auth: tls}";
    let deployed = cluster_with(&web(&format!("'a.test:80', {admin}")));
    let file = |more: &str| {
        format!(
            "services: {{web: {{image: w, x-ports: ['a.test:80']}}, admin: {{image: a, x-ports: [{admin}], {more}}}}}\n\
             secrets: {{tls: {{file: ./s1}}}}"
        )
    };
    assert!(plan_for(&file(""), &deployed).route_takers.contains("shop_admin"));
    let conflicts = plan("shop", &one(&file("depends_on: [web]")), &deployed, false).unwrap_err();
    assert!(conflicts[0].text.contains("without its login"), "{conflicts:?}");
}

#[test]
fn route_that_moves_without_its_login_gets_a_warning() {
    let renamed = one("services: {app: {image: w, x-ports: ['a.test:80']}}");
    let warnings = plan("shop", &renamed, &cluster_with(&web(WITH_LOGIN)), true).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.text.contains("loses its login")), "{warnings:?}");
}

#[test]
fn route_is_opened_only_if_it_is_still_served() {
    let deployed = cluster_with(&web(WITH_LOGIN));
    for (routes, opened) in [("'a.test:80'", Some("a.test")), ("'b.test:80'", None), (WITH_LOGIN, None)] {
        assert_eq!(opened_route("shop", &one(&web(routes)), &deployed).as_deref(), opened);
    }
}
