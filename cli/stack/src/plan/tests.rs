use super::*;
use crate::tests::one;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{FEATURE_LEVEL, Until};
use swarm_spec::Driver;

/// Does to `deployed` what the managers do for the step.
pub(super) fn execute(deployed: &mut Deployed, step: &Step) {
    let id = step.name.clone();
    match step.action.clone() {
        Action::CreateNetwork(spec) => drop(deployed.networks.insert(id, *spec)),
        Action::CreateFile { kind, contents } | Action::UpdateFile { kind, contents, .. } => {
            let file = DeployedSecretOrConfig {
                id: id.clone(),
                labels: contents.labels,
                ..DeployedSecretOrConfig::default()
            };
            deployed.files.insert((kind, id), file);
        }
        Action::RemoveService { .. } => drop(deployed.services.remove(&id)),
        Action::CreateService(spec) | Action::UpdateService { spec, .. } => {
            let mut spec = spec.with_required_fields();
            spec.task.container.secrets.iter_mut().for_each(|secret| secret.id.clone_from(&secret.name));
            deployed.services.insert(id.clone(), DeployedService { id, spec, ..DeployedService::default() });
        }
        Action::KeepService => {}
    }
}

pub(super) fn cluster_with(text: &str) -> Deployed {
    let mut deployed = Deployed { feature_level: FEATURE_LEVEL, ..Deployed::default() };
    plan_for(text, &deployed).steps.iter().for_each(|step| execute(&mut deployed, step));
    deployed
}

pub(super) fn plan_for(text: &str, deployed: &Deployed) -> Plan {
    plan("shop", &one(text), deployed, false).unwrap()
}

pub(super) fn service<'d>(deployed: &'d mut Deployed, name: &str) -> &'d mut DeployedService {
    deployed.services.get_mut(name).unwrap()
}

fn texts(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(|problem| format!("{}: {}", problem.at.line, problem.text)).collect()
}

pub(super) fn waits(step: &Step) -> Vec<(&str, Until)> {
    step.after.iter().map(|wait| (wait.service.as_str(), wait.until)).collect()
}

#[test]
fn changes_are_named_as_in_the_file() {
    let old = "services: {web: {image: 'shop/web:1.4', deploy: {replicas: 2}, environment: [A=1, B=2]}, cache: {image: c}}";
    let new = "services: {web: {image: 'shop/web:1.5', deploy: {replicas: 3}, environment: [A=1, B=3, C=4], \
               command: run, networks: [back]}}\nnetworks: {back: }";
    let mut deployed = cluster_with(old);
    service(&mut deployed, "shop_web").spec.task.force_update = 3;
    assert_eq!(plan_for(old, &deployed).lines(), [""; 0]);
    let update = "~ service shop_web: image 1.4 → 1.5, replicas 2 → 3, environment B C, command, networks";
    let orphan = "- service shop_cache (no longer in the file; --prune removes it)";
    assert_eq!(plan_for(new, &deployed).lines(), ["+ network shop_back", update, orphan]);
    let pruned = plan("shop", &one(new), &deployed, true).unwrap().lines();
    assert_eq!(pruned, ["+ network shop_back", update, "- service shop_cache (no longer in the file)"]);
}

fn unused_after_prune(text: &str, deployed: &Deployed) -> Vec<String> {
    plan("shop", &one(text), deployed, true)
        .unwrap()
        .unused
        .iter()
        .map(|unused| unused.note("swarmctl"))
        .collect()
}

#[test]
fn prune_names_the_objects_that_no_remaining_service_uses() {
    let file = |more: &str| {
        format!(
            "services: {{web: {{image: w}}, db: {{image: d, networks: [back], secrets: [pw], configs: [ini], {more}}}}}\n\
             networks: {{back: }}\nsecrets: {{pw: {{file: ./s1}}}}\nconfigs: {{ini: {{file: ./s1}}}}"
        )
    };
    let (mut deployed, new) = (cluster_with(&file("")), "services: {web: {image: w}}");
    let expected = [
        "--prune leaves the unused network \"shop_back\"; `swarmctl network rm shop_back` removes it",
        "--prune leaves the unused secret \"shop_pw\"; `swarmctl secret rm shop_pw` removes it",
        "--prune leaves the unused config \"shop_ini\"; `swarmctl config rm shop_ini` removes it",
    ];
    assert_eq!(unused_after_prune(new, &deployed), expected);
    assert!(plan_for(new, &deployed).unused.is_empty());
    assert!(unused_after_prune(&file("profiles: [db]"), &deployed).is_empty());
    service(&mut deployed, "shop_db").spec.labels.clear();
    assert!(unused_after_prune(new, &deployed).is_empty(), "a service outside the stack uses them");
}

#[test]
fn prune_does_not_name_the_older_secret_that_a_rollback_needs() {
    let file = |name: &str| {
        format!(
            "services: {{web: {{image: w, secrets: [pw]}}}}\nsecrets: {{pw: {{file: ./s1, name: {name}}}}}"
        )
    };
    let deployed = cluster_with(&file("pw1"));
    assert!(unused_after_prune(&file("pw2"), &deployed).is_empty());
    let dropped = unused_after_prune("services: {web: {image: w}}", &deployed);
    assert!(dropped[0].ends_with("but a rollback of service \"shop_web\" needs it"), "{dropped:?}");
}

#[test]
fn service_of_an_inactive_profile_is_neither_pruned_nor_updated() {
    let file = |more: &str| {
        format!(
            "services:\n  migrate: {{image: m, secrets: [pw]}}\n  \
             app.1: {{image: a, secrets: [pw], depends_on: {{migrate: {{condition: service_completed_successfully}}}}, {more}}}\n\
             secrets: {{pw: {{file: ./s1}}}}"
        )
    };
    let mut deployed = cluster_with(&file(""));
    deployed.files.values_mut().for_each(|file| file.data = Comparison::Different);
    let plan = plan("shop", &one(&file("profiles: [web]")), &deployed, true).unwrap();
    assert_eq!(plan.lines(), ["~ secret shop_pw: data", "~ service shop_migrate: secret shop_pw"]);
    assert!(matches!(&plan.steps[0].action, Action::UpdateFile { deferred, .. } if deferred.len() == 2));
    assert_eq!(plan.inactive, ["shop_app_1"]);
}

#[test]
fn tag_keeps_its_digest_unless_it_was_resolved_again() {
    let file = |image: &str, user: &str| format!("services: {{web: {{image: '{image}', user: {user}}}}}");
    let deployed = cluster_with(&file("web:1@sha256:aa", "a"));
    let image_after = |text: &str| match &plan_for(text, &deployed).steps[0].action {
        Action::UpdateService { spec, .. } => spec.task.container.image.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(image_after(&file("web:1", "b")), "web:1@sha256:aa");
    assert_eq!(image_after(&file("web:2", "a")), "web:2");
    let lines = plan_for(&file("web:1@sha256:bb", "a"), &deployed).lines();
    assert_eq!(lines, ["~ service shop_web: image web:1 has a new digest"]);
}

fn with_migration(release: u8) -> String {
    format!(
        "services:\n  migrate: {{image: 'm:{release}', secrets: [pw], depends_on: {{db: {{condition: service_healthy}}}}}}\n  \
         db: {{image: 'db:{release}'}}\nsecrets: {{pw: {{file: ./s1}}}}"
    )
}

#[test]
fn new_secret_and_new_spec_are_one_update_after_the_dependencies() {
    let mut deployed = cluster_with(&with_migration(1));
    deployed.files.values_mut().for_each(|file| file.data = Comparison::Different);
    let plan = plan_for(&with_migration(2), &deployed);
    let migrate = "~ service shop_migrate: image 1 → 2, secret shop_pw";
    assert_eq!(plan.lines(), ["~ secret shop_pw: data", "~ service shop_db: image 1 → 2", migrate]);
    assert!(
        matches!(&plan.steps[0].action, Action::UpdateFile { deferred, .. } if *deferred == ["shop_migrate"])
    );
    assert_eq!(waits(&plan.steps[2]), [("shop_db", Until::Converged)]);

    deployed.feature_level = 9;
    for step in plan_for(&with_migration(2), &deployed).steps {
        match step.action {
            Action::UpdateFile { deferred, .. } => assert!(deferred.is_empty(), "level 9 cannot defer"),
            other => assert!(matches!(other, Action::UpdateService { is_redeploy: false, .. })),
        }
    }
}

#[test]
fn same_file_finishes_or_retries_what_an_earlier_deploy_left() {
    let line = |change: fn(&mut DeployedService)| {
        let mut deployed = cluster_with(&with_migration(1));
        change(service(&mut deployed, "shop_migrate"));
        plan_for(&with_migration(1), &deployed).lines().concat().replace("~ service shop_migrate: ", "")
    };
    assert_eq!(line(|known| known.outdated_files = ["shop_pw".into()].into()), "secret shop_pw");
    assert_eq!(line(|known| known.has_given_up = true), "retry failed tasks");
    assert_eq!(line(|known| known.is_backing_off = true), "retry failed tasks");
    assert_eq!(line(|known| known.is_rollout_paused = true), "retry the paused update");
    assert_eq!(line(|known| known.registry_login = Comparison::Different), "registry login");
}

#[test]
fn deploy_does_not_resume_a_failed_renewal() {
    let file = "services: {db: {image: d}}";
    let mut deployed = cluster_with(file);
    let known = service(&mut deployed, "shop_db");
    known.previous = Some(known.spec.clone());
    known.spec.task.container.set_renewal(5);
    known.has_unfinished_update = true;
    known.is_rollout_paused = true;
    assert_eq!(plan_for(file, &deployed).lines(), ["~ service shop_db: stop renewing anonymous volumes"]);
}

#[test]
fn only_a_service_that_becomes_a_job_is_recreated() {
    let file = |mode: &str| format!("services:\n  a: {{image: a, deploy: {{mode: {mode}}}}}");
    let mut deployed = cluster_with(&file("global"));
    let lines = plan_for(&file("global-job"), &deployed).lines();
    assert_eq!(lines, ["- service shop_a (mode global → global-job)", "+ service shop_a"]);
    let conflicts = texts(&plan("shop", &one(&file("replicated")), &deployed, false).unwrap_err());
    assert!(
        conflicts[0].starts_with("2: service \"shop_a\" cannot change its mode from global to replicated"),
        "{conflicts:?}"
    );
    service(&mut deployed, "shop_a").has_irreplaceable_login = true;
    let conflicts = texts(&plan("shop", &one(&file("global-job")), &deployed, false).unwrap_err());
    assert!(conflicts[0].ends_with("add `--with-registry-auth`"), "{conflicts:?}");
}

#[test]
fn pruned_service_is_removed_early_only_for_its_successor() {
    let deployed = cluster_with(
        "services: {db: {image: a, volumes: ['/srv/db:/d']}, web: {image: a, ports: ['80:80']}, old: {image: a}}",
    );
    let stack = one(
        "services: {pg: {image: a, volumes: ['/srv/db:/d']}, front: {image: a, ports: ['80:80'], depends_on: [pg]}}",
    );
    let plan = plan("shop", &stack, &deployed, true).unwrap();
    let lines: Vec<String> = plan
        .lines()
        .iter()
        .map(|line| line.replace(" (no longer in the file)", "").replace("service shop_", ""))
        .collect();
    assert_eq!(lines, ["- db", "+ pg", "- web", "+ front", "- old"]);
    assert_eq!(waits(&plan.steps[4]), [("shop_pg", Until::Started), ("shop_front", Until::Converged)]);
    assert_eq!(waits(&plan.steps[5]), [("shop_pg", Until::Started), ("shop_web", Until::Finished)]);
}

#[test]
fn existing_bind_mount_does_not_begin_to_create_its_directory() {
    let deployed =
        cluster_with("services: {db: {image: a, volumes: [{type: bind, source: /srv/db, target: /d}]}}");
    assert_eq!(plan_for("services: {db: {image: a, volumes: ['/srv/db:/d']}}", &deployed).lines(), [""; 0]);
}

#[test]
fn bind_path_keeps_its_deployed_spelling_and_another_path_is_shown() {
    let file = |source: &str| format!("services: {{db: {{image: a, volumes: ['{source}:/d']}}}}");
    let lines = |deployed: &str| plan_for(&file("./deploy/../db"), &cluster_with(&file(deployed))).lines();
    for same in ["/srv/db", "/srv/db/", "/srv/deploy/../db"] {
        assert_eq!(lines(same), [""; 0], "{same}");
    }
    assert_eq!(lines("/dev/db"), ["~ service shop_db: bind mount /dev/db → /srv/db"]);
}

#[test]
fn writable_bind_mount_that_could_move_gets_a_warning() {
    for (nodes, more, expected) in [
        (2, "volumes: ['/srv/db:/d']", 1),
        (1, "volumes: ['/srv/db:/d']", 0),
        (2, "volumes: ['/srv/db:/d:ro']", 0),
        (2, "volumes: ['./db/.env:/d']", 0),
        (2, "volumes: ['/srv/db:/d'], deploy: {mode: global}", 0),
        (2, "volumes: ['/srv/db:/d'], deploy: {placement: {constraints: [node.hostname==h1]}}", 0),
    ] {
        let deployed = Deployed { nodes, ..Deployed::default() };
        let warnings = plan_for(&format!("services: {{db: {{image: a, {more}}}}}"), &deployed).warnings;
        assert_eq!(warnings.len(), expected, "{nodes} {more}");
    }
}

#[test]
fn moved_port_is_given_up_before_it_is_taken() {
    let file = |a: &str, b: &str| {
        format!("services: {{a: {{image: a, ports: [{a}]}}, b: {{image: b, ports: [{b}]}}}}")
    };
    let moved = plan_for(&file("'80:80'", ""), &cluster_with(&file("", "'80:80'")));
    assert_eq!(moved.lines(), ["~ service shop_b: ports", "~ service shop_a: ports"]);
    assert_eq!(waits(&moved.steps[1]), [("shop_b", Until::Converged)]);
    let swapped = plan_for(&file("'80:80'", "'81:80'"), &cluster_with(&file("'81:80'", "'80:80'")));
    let release = "~ service shop_b: release port 80 for another service";
    assert_eq!(swapped.lines(), [release, "~ service shop_a: ports", "~ service shop_b: ports"]);
}

#[test]
fn conflicts_with_the_cluster_are_reported_together() {
    let mut deployed = cluster_with("services: {a_b: {image: a}}");
    service(&mut deployed, "shop_a_b").spec.labels.insert(swarm_model::STACK_LABEL.into(), "shop_a".into());
    let text = "services:\n  a_b: {image: a, networks: [n], secrets: [s, big]}\n  c: {image: c, networks: [h]}\n\
                networks: {n: {external: true}, h: {external: true, name: host}}\n\
                secrets: {s: {external: true}, big: {file: ./s1}}";
    let mut stack = one(text);
    stack
        .files
        .iter_mut()
        .filter_map(|file| file.contents.as_mut())
        .for_each(|big| big.data = crate::ContentData::Bytes(vec![0; 1 << 20]));
    let conflicts = texts(&plan("shop", &stack, &deployed, false).unwrap_err());
    let causes: BTreeSet<&str> = conflicts.iter().filter_map(|text| text.split(';').next()).collect();
    let expected = [
        "2: service \"shop_a_b\" belongs to stack \"shop_a\"",
        "4: external network \"n\" does not exist in the cluster",
        "5: external secret \"s\" does not exist",
        "5: secret shop_big is too large: it must be less than 512000 bytes",
    ];
    assert_eq!(causes, expected.into());
}

#[test]
fn removed_policy_gets_a_warning() {
    let file = |labels: &str| format!("services: {{db: {{image: a, deploy: {{labels: {{{labels}}}}}}}}}");
    let deployed = cluster_with(&file("swarm.allow-from: db"));
    assert_eq!(plan_for(&file("swarm.allow-from: ''"), &deployed).warnings, []);
    let expected = "1: service \"shop_db\" loses its label swarm.allow-from, so everything on its networks can connect to it";
    assert_eq!(texts(&plan_for(&file(""), &deployed).warnings), [expected]);
}

#[test]
fn subnet_added_to_the_file_gets_a_warning_until_the_network_has_it() {
    let file = |config: &str| {
        format!("services: {{a: {{image: a}}}}\nnetworks: {{default: {{ipam: {{config: [{config}]}}}}}}")
    };
    let mut deployed = cluster_with(&file("{subnet: 10.5.0.0/24}"));
    deployed.subnets.insert("shop_default".into(), ["10.5.0.0/24".into()].into());
    let grown = file("{subnet: 10.5.0.0/24}, {subnet: 10.6.0.0/24}");
    let expected = "2: network \"shop_default\" already exists without the subnet 10.6.0.0/24; add it with \
                    `swarmctl network update --subnet-add 10.6.0.0/24 shop_default`";
    assert_eq!(texts(&plan_for(&grown, &deployed).warnings), [expected]);

    deployed.subnets.get_mut("shop_default").unwrap().push("10.6.0.0/24".into());
    assert_eq!(plan_for(&grown, &deployed).warnings, []);
}

#[test]
fn existing_network_is_encrypted_only_by_the_switch() {
    let plain = "services: {a: {image: a}}";
    let encrypted = format!("{plain}\nnetworks: {{default: {{driver_opts: {{encrypted: ''}}}}}}");
    let mut deployed = cluster_with(plain);
    let errors = texts(&plan("shop", &one(&encrypted), &deployed, false).unwrap_err());
    assert!(errors[0].ends_with("`swarmctl update --encryption on`"), "{errors:?}");
    deployed.is_encrypted = true;
    assert_eq!(plan_for(&encrypted, &deployed).warnings, []);
}

#[test]
fn settings_that_an_existing_volume_or_network_keeps_get_a_warning() {
    let file = |device: &str, internal: bool| {
        format!(
            "services: {{a: {{image: a, volumes: ['d:/d']}}}}\nnetworks: {{default: {{internal: {internal}}}}}\n\
             volumes: {{d: {{driver_opts: {{device: {device}}}}}}}"
        )
    };
    let mut deployed = cluster_with(&file("/old", false));
    assert_eq!(plan_for(&file("/old", false), &deployed).warnings, []);
    let warnings = texts(&plan_for(&file("/new", true), &deployed).warnings);
    assert!(
        warnings[0]
            .starts_with("2: network \"shop_default\" already exists with different settings (internal)"),
        "{warnings:?}"
    );
    assert!(
        warnings[1].starts_with("1: volume \"shop_d\" keeps its old `driver` and `driver_opts`"),
        "{warnings:?}"
    );

    // After `stack rm`, only the engine knows the old options.
    deployed.services.clear();
    let driver = Driver {
        name: "local".into(),
        options: [("device".into(), "/old".into())].into(),
        ..Driver::default()
    };
    deployed.volumes.push(DeployedVolume { name: "shop_d".into(), hostname: "h2".into(), driver });
    assert_eq!(plan_for(&file("/old", false), &deployed).warnings, []);
    assert!(plan_for(&file("/new", false), &deployed).warnings[0].text.contains("`driver_opts` on h2;"));
}

/// `owners[n]` is the service that publishes port 8000 + n. A service depends on an earlier one if that one's bit is set in its mask.
fn file_with_ports(owners: &[usize], masks: &[u8]) -> String {
    let service = |(index, mask): (usize, &u8)| {
        let ports = owners.iter().enumerate().filter(|(_, owner)| **owner == index);
        let ports: Vec<String> = ports.map(|(n, _)| format!("'800{n}:8{n}'")).collect();
        let earlier: Vec<String> =
            (0..index).filter(|other| mask >> other & 1 == 1).map(|other| format!("s{other}")).collect();
        format!(
            "  s{index}: {{image: a, ports: [{}], depends_on: [{}]}}\n",
            ports.join(", "),
            earlier.join(", ")
        )
    };
    format!("services:\n{}", masks.iter().enumerate().map(service).collect::<String>())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(41), ..ProptestConfig::default() })]

    #[test]
    fn no_port_has_two_holders_and_any_interrupted_plan_can_be_finished(
        old in prop::array::uniform6(0..6usize),
        new in prop::array::uniform6(0..6usize),
        masks in prop::array::uniform5(any::<u8>()),
        interrupted_after in 0..8usize,
    ) {
        let (mut deployed, text) = (cluster_with(&file_with_ports(&old, &masks)), file_with_ports(&new, &masks));
        for limit in [interrupted_after, usize::MAX] {
            let mut done = BTreeSet::new();
            for step in plan_for(&text, &deployed).steps.iter().take(limit) {
                prop_assert!(step.after.iter().all(|wait| done.contains(&wait.service)), "{step:?} waits for a later step");
                execute(&mut deployed, step);
                done.insert(step.name.to_string());
                let mut holders = BTreeMap::new();
                for (name, service) in &deployed.services {
                    for port in &service.spec.endpoint.ports {
                        prop_assert_eq!(holders.insert(port.published, name), None, "port {}", port.published);
                    }
                }
            }
        }
        prop_assert_eq!(plan_for(&text, &deployed).lines(), [""; 0]);
    }
}
