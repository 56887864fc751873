use super::*;
use crate::Stack;
use crate::plan::{Action, Comparison, Deployed, DeployedSecretOrConfig, DeployedService, Plan, Step, plan};
use crate::tests::one;
use swarm_model::{Digest, FEATURE_LEVEL, ImageRef, STACK_LABEL, Until};
use swarm_spec::{BindCopy, FilesKey, ProjectFiles};

const OLD: &str = "services: {web: {image: 'web:1', environment: [A=1], deploy: {replicas: 2}}}";
const NEW: &str = "services: {web: {image: 'web:2', environment: [A=2], deploy: {replicas: 5}}}";
const KEY: &str = "shop_key";

pub fn release(text: &str) -> RecordedRelease {
    let stack = one(text);
    RecordedRelease {
        stack: "shop".into(),
        number: 1,
        services: stack.services.into_iter().map(|service| (service.name, service.spec)).collect(),
        networks: stack
            .networks
            .into_iter()
            .filter_map(|network| Some((network.name, network.spec?)))
            .collect(),
        ..RecordedRelease::default()
    }
}

fn cluster(text: &str) -> Deployed {
    let RecordedRelease { services, networks, .. } = release(text);
    let known = |(name, spec): (String, ServiceSpec)| {
        (name.clone(), DeployedService { id: name, spec, ..DeployedService::default() })
    };
    let services = services.into_iter().map(known).collect();
    Deployed { feature_level: FEATURE_LEVEL, services, networks, ..Deployed::default() }
}

fn rollback(release: &RecordedRelease, deployed: &Deployed) -> Plan {
    plan("shop", &restore(release, deployed).stack, deployed, true).unwrap()
}

fn web(deployed: &mut Deployed) -> &mut DeployedService {
    deployed.services.get_mut("shop_web").unwrap()
}

#[test]
fn rollback_keeps_replicas_and_creates_removed_objects() {
    assert_eq!(
        rollback(&release(OLD), &cluster(NEW)).lines(),
        ["~ service shop_web: image 2 → 1, environment A"]
    );
    assert_eq!(
        rollback(&release(OLD), &Deployed::default()).lines(),
        ["+ network shop_default", "+ service shop_web"]
    );
}

#[test]
fn removed_service_returns_before_the_others_are_updated() {
    let release = release("services: {web: {image: 'web:1'}, zoo: {image: z}}");
    let steps = rollback(&release, &cluster(NEW)).steps;
    let waits = |step: &Step| step.after.iter().map(|wait| wait.service.clone()).collect::<Vec<_>>();
    let order: Vec<_> = steps.iter().map(|step| (step.name.as_str(), waits(step))).collect();
    assert_eq!(order, [("shop_zoo", vec![]), ("shop_web", vec!["shop_zoo".to_owned()])]);
}

#[test]
fn zero_replicas_are_undone_if_a_release_set_them_or_else_noted() {
    let deployed = cluster(&OLD.replace("replicas: 2", "replicas: 0"));
    let mut release = release(OLD);
    release.rescales.insert("shop_web".into(), Rescale { from: 5, to: 2 });
    assert!(restore(&release, &deployed).notes[0].contains("scale shop_web=2"));
    release.rescales.insert("shop_web".into(), Rescale { from: 0, to: 2 });
    assert_eq!(rollback(&release, &deployed).lines(), ["~ service shop_web: replicas 0 → 2"]);
}

#[test]
fn dependencies_hold_through_unchanged_and_left_out_services() {
    let text = "services: {app: {image: old}, cache: {image: c}, db: {image: old}, \
                job: {image: old, deploy: {mode: replicated-job}}}";
    let mut release = release(text);
    for (dependent, needed) in
        [("shop_app", "shop_cache"), ("shop_cache", "shop_job"), ("shop_job", "shop_db")]
    {
        let wait = StepWait { service: needed.into(), until: Until::Converged, is_required: true };
        release.dependencies.insert(dependent.into(), vec![wait]);
    }
    let services = restore(&release, &cluster(&text.replace("old", "new"))).stack.services;
    let names: Vec<_> = services.iter().map(|service| service.name.as_str()).collect();
    assert_eq!(names, ["shop_db", "shop_cache", "shop_app"]);
    assert!(matches!(&services[2].depends_on[..], [only] if only.service == "shop_db" && only.is_required));
}

#[test]
fn restart_counter_is_that_of_the_stable_tasks() {
    let mut deployed = cluster(OLD);
    web(&mut deployed).spec.task.force_update = 3;
    assert_eq!(rollback(&release(OLD), &deployed).lines(), [""; 0]);

    let known = web(&mut deployed);
    (known.previous, known.has_unfinished_update) = (Some(known.spec.clone()), true);
    known.spec.task.force_update = 4;
    let steps = rollback(&release(OLD), &deployed).steps;
    assert!(matches!(&steps[0].action, Action::UpdateService { spec, .. } if spec.task.force_update == 3));
}

#[test]
fn unpinned_image_does_not_keep_a_later_digest() {
    let mut deployed = cluster(OLD);
    web(&mut deployed).spec.task.container.image = format!("web:1@sha256:{:064}", 1);
    let steps = rollback(&release(OLD), &deployed).steps;
    assert!(
        matches!(&steps[0].action, Action::UpdateService { spec, .. } if spec.task.container.image == "web:1")
    );
}

#[test]
fn restored_secret_warns_and_reruns_no_failed_job() {
    let text = "services: {web: {image: w, secrets: [key]}, migrate: {image: m, secrets: [key], deploy: {mode: replicated-job}}}\n\
                secrets: {key: {content: x}}";
    let (mut release, mut deployed) = (release(text), cluster(text));
    let key = (SecretOrConfigKind::Secret, KEY.to_owned());
    let labels = BTreeMap::from([(STACK_LABEL.to_owned(), "shop".to_owned())]);
    release.files.insert(key.clone(), vec![RecordedFile::default(); 2]);
    let known =
        DeployedSecretOrConfig { id: KEY.into(), labels, data: Comparison::Different, is_template: false };
    deployed.files.insert(key, known);
    for service in deployed.services.values_mut() {
        service.spec.task.container.secrets[0].id = KEY.into();
        service.has_given_up = true;
    }
    let plan = rollback(&release, &deployed);
    assert_eq!(plan.lines(), ["~ secret shop_key: data", "~ service shop_web: secret shop_key"]);
    assert!(matches!(&plan.steps[0].action, Action::UpdateFile { deferred, .. } if deferred.len() == 2));
    let Restored { notes, warnings, .. } = restore(&release, &deployed);
    assert!(notes[0].contains("shop_migrate") && notes[1].contains("several versions"), "{notes:?}");
    assert!(warnings[0].contains("password"), "{warnings:?}");
}

#[test]
fn conflict_of_a_rollback_has_no_position() {
    let deployed = cluster("services: {web: {image: w, deploy: {mode: global}}}");
    let stack = restore(&release(OLD), &deployed).stack;
    let conflicts = plan("shop", &stack, &deployed, false).unwrap_err();
    assert!(
        Stack::show(&stack.sources, &conflicts[0]).starts_with("service \"shop_web\" cannot change its mode")
    );
}

#[test]
fn diff_has_old_and_new_values() {
    let lines = diff(&release(OLD), &release(NEW));
    assert_eq!(lines[0], "~ service shop_web: image 1 → 2, replicas 2 → 5, environment A");
    assert!(lines.contains(&"    environment A: \"1\" → \"2\"".to_owned()), "{lines:?}");
    let mut with_secret = release(OLD);
    with_secret.files.insert((SecretOrConfigKind::Secret, KEY.to_owned()), vec![RecordedFile::default()]);
    assert_eq!(diff(&with_secret, &release(OLD)), [""; 0]);
}

#[test]
fn rollback_over_a_rename_starts_no_second_writer_on_a_volume() {
    let file = |name: &str, replicas: u32| {
        let service = format!("{{image: d, volumes: ['data:/data'], deploy: {{replicas: {replicas}}}}}");
        format!("services: {{{name}: {service}}}\nvolumes: {{data: {{}}}}")
    };
    for (replicas, prune, is_allowed) in [(1, false, false), (1, true, true), (0, false, true)] {
        let deployed = cluster(&file("postgres", replicas));
        let stack = restore(&release(&file("db", 1)), &deployed).stack;
        assert_eq!(plan("shop", &stack, &deployed, prune).is_ok(), is_allowed, "{replicas} {prune}");
    }
}

#[test]
fn rollback_updates_the_holder_before_it_creates_the_next_writer() {
    let old = release("services: {web: {image: w}, db: {image: d, volumes: ['/srv/d:/d']}}");
    let deployed = cluster("services: {web: {image: w, volumes: ['/srv/d:/d']}}");
    assert_eq!(rollback(&old, &deployed).lines(), ["~ service shop_web: volumes", "+ service shop_db"]);
}

#[test]
fn recreated_htpasswd_file_warns_of_revoked_passwords() {
    let mut release = release(
        "services: {web: {image: w, x-ports: [{host: a.test, target: 1, basic_auth: key}]}}\nsecrets: {key: {content: x}}",
    );
    release.files.insert((SecretOrConfigKind::Secret, KEY.to_owned()), vec![RecordedFile::default()]);
    assert!(restore(&release, &cluster(NEW)).warnings[0].contains("revoked"));
}

#[test]
fn rollback_keeps_the_backups_of_a_volume() {
    let file = |tag, keys| {
        format!(
            "services: {{db: {{image: 'db:{tag}', volumes: ['data:/d']}}}}\nvolumes: {{data: {{{keys}}}}}"
        )
    };
    let plan = rollback(&release(&file(1, "")), &cluster(&file(2, "x-backup: '@daily'")));
    assert_eq!(plan.lines(), ["~ service shop_db: image 2 → 1"]);
}

#[test]
fn copy_of_a_bind_mount_survives_a_rollback_and_shows_no_key() {
    let with_copy = |byte| {
        let mut release = release("services: {web: {image: web, volumes: ['./a:/a:ro']}}");
        let image = ImageRef::new(None, "a", Digest([byte; 32]));
        let files = ProjectFiles { image, key: FilesKey([byte; 32]), path: "./a".into() };
        let copy = BindCopy { source: "/srv/a".into(), target: "/a".into(), files };
        release.services.get_mut("shop_web").unwrap().set_bind_copies(vec![copy]);
        release
    };
    let [old, new] = [1, 2].map(with_copy);
    assert_eq!(diff(&old, &new), ["~ service shop_web: backup copy of ./a"]);
    let mut deployed = cluster(NEW);
    web(&mut deployed).spec = new.services["shop_web"].clone();
    assert!(!rollback(&old, &deployed).has_changes());
}
