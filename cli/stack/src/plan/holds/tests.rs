use crate::plan::tests::{cluster_with, execute, service};
use crate::plan::{Action, Deployed, Plan, plan};
use crate::tests::one;
use proptest::prelude::*;
use swarm_model::{GroupRollback, ReleaseStep, StepKind, Until};

const HOOK: &str = "pre_start: [{command: m}],";
const CANARY: &str = "deploy: {replicas: 2, update_config: {x-canary: 1}},";
const DATA: &str = "volumes: ['/srv/d:/d'],";

/// Each service has a name and further keys.
fn file(version: u8, services: &[(&str, &str)]) -> String {
    let lines = services.iter().map(|(name, keys)| format!("  {name}: {{image: 'app:{version}', {keys}}}\n"));
    format!("services:\n{}", lines.collect::<String>())
}

fn pruning(text: &str, deployed: &Deployed) -> Plan {
    plan("shop", &one(text), deployed, true).unwrap()
}

fn upgrade(services: &[(&str, &str)]) -> Plan {
    pruning(&file(2, services), &cluster_with(&file(1, services)))
}

fn outlines(plan: &Plan) -> Vec<ReleaseStep> {
    let all = plan.release_steps().into_iter().map(|planned| planned.outline);
    all.filter(|step| step.kind != StepKind::Provide).collect()
}

/// A star marks the members of groups.
fn show(plan: &Plan) -> String {
    fn line(step: &ReleaseStep) -> String {
        let waits =
            String::from_iter(step.after.iter().map(|wait| format!(" {}:{:?}", wait.service, wait.until)));
        format!("{:?} {}{}{waits}", step.kind, step.name, step.group.map_or("", |_| "*"))
    }
    Vec::from_iter(outlines(plan).iter().map(line)).join(", ").replace("shop_", "")
}

#[test]
fn hook_holds_back_the_services_with_its_image_or_build() {
    for (a, b, is_held) in [
        ("image: i", "image: 'i:latest'", true),
        ("image: 'a@sha256:aa'", "image: 'b@sha256:aa'", true),
        ("build: .", "build: .", true),
        ("image: tool", "image: i", true),
        ("image: tool, volumes: [/d]", "image: i", false),
        ("build: ./a", "build: .", false),
        ("image: 'i:1'", "image: 'i:2'", false),
    ] {
        let text = format!("services: {{a: {{{a}}}, b: {{{b}, pre_start: [{{command: m, image: tool}}]}}}}");
        let plan = pruning(&text, &Deployed::default());
        let expected = if is_held { "Deploy b*, Deploy a* b:Migrated" } else { "Deploy a, Deploy b" };
        assert_eq!(show(&plan), expected, "{a}");
        assert_eq!(plan.gate_notes(&Deployed::default()).concat().contains("depends_on"), is_held);
    }
}

#[test]
fn hook_that_is_still_due_holds_back_all_but_scaling() {
    let mut deployed = cluster_with(&file(1, &[("a", HOOK), ("b", ""), ("c", "")]));
    service(&mut deployed, "shop_a").is_gated = true;
    let plan = pruning(&file(1, &[("a", HOOK), ("b", "user: u"), ("c", "deploy: {replicas: 2}")]), &deployed);
    assert_eq!(show(&plan), "Keep a*, Deploy b* a:Migrated, Deploy c");
}

#[test]
fn hook_runs_before_the_canaries_and_its_service_starts_after_them() {
    let services = [("a", HOOK), ("b", CANARY)];
    assert_eq!(show(&upgrade(&services)), "Prepare a*, Deploy b* a:Migrated, Deploy a* b:Promoted");
    let older = Deployed { feature_level: 11, ..cluster_with(&file(1, &services)) };
    assert_eq!(show(&pruning(&file(2, &services), &older)), "Deploy a*, Deploy b* a:Migrated");
}

#[test]
fn group_outlasts_its_hook() {
    let text = file(1, &[("a", HOOK), ("b", "")]);
    let mut deployed = cluster_with(&text);
    deployed.services.values_mut().for_each(|known| known.has_unfinished_update = true);
    assert_eq!(show(&pruning(&text, &deployed)), "Keep a*, Keep b*");
}

#[test]
fn older_cluster_holds_nothing_until_a_promotion() {
    let services = [("a", &*format!("{HOOK}{CANARY}")), ("b", "")];
    let older = Deployed { feature_level: 11, ..cluster_with(&file(1, &services)) };
    assert_eq!(show(&pruning(&file(2, &services), &older)), "Deploy a*, Deploy b* a:Migrated");
}

#[test]
fn moved_port_is_not_closed_for_a_hook_a_promotion_or_a_rollback() {
    let gated = format!("{HOOK}{CANARY}");
    let before = file(1, &[("a", &gated), ("b", "")]) + "  proxy: {image: p, ports: ['80:80']}";
    let after = file(2, &[("a", &gated), ("b", "ports: ['80:80']")]) + "  proxy: {image: p}";
    let plan = pruning(&after, &cluster_with(&before));
    assert_eq!(
        show(&plan),
        "Deploy a*, Prepare b*, Deploy proxy b:Converged a:Migrated, Deploy b* proxy:Converged a:Migrated"
    );
    assert_eq!(outlines(&plan)[3].takes_from, ["shop_proxy"]);
}

#[test]
fn taker_is_prepared_first_unless_its_hook_needs_the_holder() {
    const PORT: &str = "ports: ['80:80'],";
    let deployed =
        Deployed { proxy_ports: vec![80], ..cluster_with("services: {a: {image: p, ports: ['80:80']}}") };
    for (keys, is_prepared) in [
        (format!("{PORT}{HOOK}"), true),
        (format!("{PORT} depends_on: [a]"), true),
        ("x-ports: ['a.test:80']".into(), true),
        (format!("{PORT}{HOOK} depends_on: [a]"), false),
    ] {
        let plan = pruning(&(file(2, &[("b", &keys)]) + "  a: {image: p}"), &deployed);
        assert_eq!(show(&plan).starts_with("Prepare b, Deploy a b:Converged,"), is_prepared, "{keys}");
        assert_eq!(outlines(&plan).last().unwrap().takes_from, ["shop_a"]);
    }
}

#[test]
fn port_of_a_service_with_canaries_moves_after_their_promotion() {
    let deployed = cluster_with(&file(1, &[("a", &format!("{CANARY} ports: ['80:80']"))]));
    let plan = pruning(&file(2, &[("a", CANARY), ("b", "ports: ['80:80']")]), &deployed);
    assert_eq!(show(&plan), "Prepare b, Deploy a b:Converged, Deploy b a:Converged a:Promoted");
}

#[test]
fn route_stays_with_its_holder_until_the_taker_is_stable() {
    const ROUTE: &str = "x-ports: ['a.test:80'],";
    let mut deployed = cluster_with(&file(1, &[("a", ROUTE)]));
    let dependent = format!("{ROUTE} depends_on: [a]");
    for (services, expected, gaps) in [
        (&[("b", ROUTE)][..], "Deploy b, Prune a", 0),
        (&[("a", ""), ("b", ROUTE)], "Deploy b, Deploy a b:Finished", 0),
        (&[("a", HOOK), ("b", ROUTE)], "Prepare a*, Deploy b* a:Migrated, Deploy a* b:Finished", 0),
        (&[("a", ""), ("b", &dependent)], "Prepare b, Deploy a b:Converged, Deploy b a:Started", 1),
    ] {
        let plan = pruning(&file(2, services), &deployed);
        assert_eq!((show(&plan).as_str(), plan.warnings.len()), (expected, gaps));
        assert!(plan.route_takers.contains("shop_b"));
    }
    let renamed = file(2, &[("b", ROUTE)]);
    let first = pruning(&renamed, &deployed);
    execute(&mut deployed, &first.steps[0]);
    service(&mut deployed, "shop_b").queued_routes.insert("a.test".into());
    assert!(plan("shop", &one(&renamed), &deployed, false).unwrap_err()[0].text.contains("`--prune`"));
    assert!(plan("shop", &one(&file(1, &[("a", ROUTE)])), &deployed, false).is_ok());
    let elsewhere = plan("shop", &one(&file(2, &[("a", ""), ("c", ROUTE)])), &deployed, true);
    assert!(elsewhere.unwrap_err()[0].text.contains("\"shop_b\" still waits"));
}

#[test]
fn new_image_that_cannot_wait_for_the_hook_gets_a_warning() {
    for (keys, words) in [("depends_on: [b]", "`depends_on`"), ("deploy: {replicas: 0}", "0 replicas")] {
        let plan = upgrade(&[("a", &format!("{HOOK}{keys}")), ("b", "")]);
        assert!(plan.warnings[0].text.contains(words) && !show(&plan).contains("Migrated"), "{keys}");
    }
}

#[test]
fn data_rolls_back_only_on_request_and_a_job_never_does() {
    let asks = format!("{DATA} deploy: {{update_config: {{failure_action: rollback}}}}");
    for (keys, expected) in [
        ("volumes: ['/srv/d:/d:ro']", GroupRollback::Follows),
        ("volumes: [/d]", GroupRollback::Never),
        ("deploy: {mode: replicated-job}", GroupRollback::Never),
        (&asks, GroupRollback::Asks),
    ] {
        assert_eq!(outlines(&upgrade(&[("a", keys)]))[0].rollback, expected, "{keys}");
    }
}

#[test]
fn successor_is_prepared_without_what_its_predecessor_holds() {
    let keys = "ports: ['80:80'], networks: {default: {aliases: [x]}}, deploy: {resources: {reservations: {memory: 1G}}}";
    let deployed = cluster_with(&file(1, &[("old", keys)]));
    let plan = pruning(&file(2, &[("a", HOOK), ("new", keys)]), &deployed);
    let expected =
        "Deploy a*, Prepare new*, Remove old* new:Converged a:Migrated, Deploy new* old:Finished a:Migrated";
    assert_eq!(show(&plan), expected);
    let Action::CreateService(spec) = &plan.steps[1].action else { panic!("{plan:?}") };
    assert!(spec.endpoint.ports.is_empty() && spec.task.resources.reservations.memory_bytes == 0);
    assert_eq!(spec.task.networks[0].aliases, ["new"]);
}

#[test]
fn successor_is_not_prepared_if_that_would_start_it_or_run_a_hook() {
    let port = "ports: ['80:80'],";
    let deployed = cluster_with(&file(1, &[("a", ""), ("old", port)]));
    let expected = "Remove old, Deploy a old:Finished";
    assert_eq!(show(&pruning(&file(1, &[("a", port)]), &deployed)), expected);
    let mut stack = one(&file(2, &[("a", &format!("{port}{HOOK}"))]));
    stack.restores = Some(1);
    assert_eq!(show(&plan("shop", &stack, &deployed, true).unwrap()), expected);
}

#[test]
fn successor_is_prepared_only_if_it_fits_next_to_its_predecessor() {
    let with = |name, keys| file(1, &[(name, &format!("volumes: ['v:/d'], {keys}"))]) + "volumes: {v: }";
    let deployed = cluster_with(&with("old", ""));
    for (keys, fits) in [("", true), ("devices: [/dev/fuse]", false), ("deploy: {replicas: 2}", false)] {
        assert_eq!(show(&pruning(&with("new", keys), &deployed)).contains("Prepare"), fits, "{keys}");
    }
}

#[test]
fn service_of_a_failed_rename_has_not_written_yet() {
    let old = file(1, &[("old", DATA)]);
    let new = file(2, &[("new", DATA)]);
    let mut deployed = cluster_with(&old);
    let first = pruning(&new, &deployed);
    execute(&mut deployed, &first.steps[0]);
    let held = service(&mut deployed, "shop_new");
    held.is_start_held = true;
    held.previous = Some(held.spec.clone());
    let steps = outlines(&pruning(&new, &deployed));
    assert_eq!(steps, outlines(&first));
    let awaited = steps.iter().filter_map(|step| Some(step.takeover.as_ref()?.predecessors.concat()));
    assert_eq!(Vec::from_iter(awaited), ["", "shop_old"]);
    assert!(plan("shop", &one(&new), &deployed, false).is_err());
    deployed.services.remove("shop_old");
    assert!(plan("shop", &one(&old), &deployed, false).is_ok());
    assert_eq!(show(&pruning(&new, &deployed)), "Deploy new");
}

/// The low bits of a mask choose dependencies, and the high ones a hook, canaries and a new name.
fn random_file(version: u8, masks: [u8; 4], ports: [usize; 3]) -> String {
    let name = |n: usize| format!("s{n}v{}", if masks[n] & 32 == 0 { 1 } else { version });
    let mut services = Vec::new();
    for (n, mask) in masks.into_iter().enumerate() {
        let earlier = Vec::from_iter((0..n).filter(|other| mask >> other & 1 == 1).map(name));
        let own =
            Vec::from_iter((0..3).filter(|port| ports[*port] == n).map(|port| format!("800{port}:8{port}")));
        let gates = [(8, HOOK), (16, CANARY)].map(|(bit, keys)| if mask & bit == 0 { "" } else { keys });
        services.push((name(n), format!("{} depends_on: {earlier:?}, ports: {own:?}", gates.concat())));
    }
    file(version, &Vec::from_iter(services.iter().map(|(name, keys)| (name.as_str(), keys.as_str()))))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(41), ..ProptestConfig::default() })]

    #[test]
    fn updated_service_waits_for_each_hook_or_gets_a_warning(
        masks in prop::array::uniform4(0..64u8),
        old in prop::array::uniform3(0..5usize),
        new in prop::array::uniform3(0..5usize),
        feature_level in 11..13u32,
    ) {
        let mut deployed = Deployed { feature_level, ..cluster_with(&random_file(1, masks, old)) };
        let text = random_file(2, masks, new);
        let plan = pruning(&text, &deployed);
        for (index, step) in plan.all_steps().enumerate() {
            for wait in &step.after {
                prop_assert!(plan.all_steps().take(index).any(|other| other.name == wait.service), "{}", show(&plan));
            }
            execute(&mut deployed, step);
            let mut ports = Vec::from_iter(deployed.services.values().flat_map(|known| &known.spec.endpoint.ports));
            ports.sort_by_key(|port| port.published);
            prop_assert!(ports.is_sorted_by(|a, b| a.published < b.published), "{}", show(&plan));
        }
        prop_assert!(!pruning(&text, &deployed).has_changes());
        for n in (0..4).filter(|n| masks[*n] & 32 == 0) {
            let last = plan.steps.iter().rfind(|step| step.name == format!("shop_s{n}v1")).unwrap();
            let waits = last.after.iter().filter(|wait| wait.until == Until::Migrated).count();
            let warnings = plan.warnings.iter().filter(|warning| Some(warning.at) == last.at).count();
            prop_assert_eq!(waits + warnings, (0..4).filter(|other| *other != n && masks[*other] & 8 != 0).count());
            prop_assert_eq!(last.depends_on.len(), (0..n).filter(|other| masks[n] >> other & 1 == 1).count());
        }
    }
}
