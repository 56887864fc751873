use crate::plan::tests::{cluster_with, service, waits};
use crate::plan::{Deployed, DeployedTask, Plan, plan, services_to_inspect};
use crate::tests::one;
use swarm_model::{AnonymousVolume, Until};

const VOLUMES: &str = "volumes: {a: , b: , slot: {name: 'd-{{.Task.Slot}}'}, first: {name: d-1}, other: {name: d-x}, \
    own: {name: '{{.Service.Name}}'}, label: {name: '{{index .Service.Labels \"com.docker.stack.namespace\"}}_a'}, \
    nfs: &nfs {driver_opts: {type: nfs, o: addr=nas, device: ':/x'}}, nfs2: *nfs, dir: {driver_opts: {o: bind, device: /srv/a}}}";
const SUBPATH: &str = "{type: volume, source: a, target: /d, volume: {subpath: x}}";

/// Each service has a name, mounts and further keys.
fn file(services: &[(&str, &str, &str)]) -> String {
    let lines = services
        .iter()
        .map(|(name, mounts, more)| format!("  {name}: {{image: i, volumes: [{mounts}], {more}}}\n"));
    format!("services:\n{}{VOLUMES}", lines.collect::<String>())
}

/// A cluster whose service `db` runs on h2.
fn with_db(mounts: &str) -> Deployed {
    let mut deployed = cluster_with(&file(&[("db", mounts, "")]));
    service(&mut deployed, "shop_db")
        .tasks
        .push(DeployedTask { hostname: "h2".into(), ..Default::default() });
    deployed
}

fn deploy(deployed: &Deployed, services: &[(&str, &str, &str)], prune: bool) -> Result<Plan, String> {
    plan("shop", &one(&file(services)), deployed, prune).map_err(|conflicts| conflicts[0].text.clone())
}

fn warnings(deployed: &Deployed, services: &[(&str, &str, &str)]) -> String {
    deploy(deployed, services, true).unwrap().warnings.into_iter().map(|warning| warning.text).collect()
}

#[test]
fn renamed_service_needs_prune_if_it_writes_to_the_same_files() {
    for (old, new, is_same) in [
        ("a:/d", "a:/e", true),
        ("a:/d", SUBPATH, true),
        ("a:/d", "label:/d", true),
        ("slot:/d", "first:/d", true),
        ("nfs:/d", "nfs2:/d", true),
        ("dir:/d", "/srv/a/x/:/d", true),
        ("a:/d", "a:/d:ro", false),
        ("slot:/d", "other:/d", false),
        ("own:/d", "own:/d", false),
        ("/srv/a:/d", "/srv/ab:/d", false),
    ] {
        let rename = |prune| deploy(&with_db(old), &[("pg", new, "")], prune);
        assert_eq!(rename(false).is_err_and(|text| text.contains("`--prune`")), is_same, "{old} {new}");
        assert_eq!(rename(true).unwrap().cleanup.is_empty(), is_same, "{old} {new}");
    }
}

#[test]
fn sharing_that_existed_or_that_the_file_asks_for_is_allowed() {
    let both = [("db", "a:/d", ""), ("backup", "a:/d", "")];
    assert_eq!(warnings(&with_db("a:/d"), &both), "");
    assert_eq!(deploy(&cluster_with(&file(&both)), &both[..1], false).unwrap().warnings, []);
    let inactive = warnings(&with_db("a:/d"), &[("db", "a:/d", "profiles: [x]"), both[1]]);
    assert!(inactive.contains("service rm shop_db"), "{inactive}");
}

#[test]
fn moved_mount_waits_for_its_holder_even_after_an_interrupted_deploy() {
    let mut interrupted = with_db("");
    service(&mut interrupted, "shop_db").running_specs.push(with_db("a:/d").services["shop_db"].spec.clone());
    for deployed in [with_db("a:/d"), interrupted] {
        let plan = deploy(&deployed, &[("app", "a:/d", ""), ("db", "", "")], false).unwrap();
        assert_eq!(waits(&plan.steps[1]), [("shop_db", Until::Finished)]);
    }
}

#[test]
fn swap_is_rejected_until_the_named_service_has_stopped() {
    let before = |more| cluster_with(&file(&[("x", "a:/d", ""), ("y", "b:/d", more)]));
    let swapped = [("x", "b:/d", ""), ("y", "a:/d", "")];
    assert!(deploy(&before(""), &swapped, true).unwrap_err().contains("scale shop_y=0"));
    assert!(deploy(&before("deploy: {replicas: 0}"), &swapped, true).is_ok());
}

#[test]
fn shared_storage_is_not_taken_from_a_task_on_a_down_node() {
    for (mount, is_rejected) in [("nfs:/d", true), ("/srv/a:/d", true), ("a:/d", false)] {
        let mut deployed = with_db(mount);
        service(&mut deployed, "shop_db").tasks[0].is_unreachable = true;
        let result = deploy(&deployed, &[("pg", mount, "")], true);
        assert_eq!(result.is_err_and(|text| text.contains("h2, which is down")), is_rejected, "{mount}");
    }
}

#[test]
fn other_storage_gets_a_warning_with_both_names_the_node_and_the_remedy() {
    for (name, new, words) in [
        ("db", "b:/d", ["\"shop_b\"", "`name: \"shop_a\"`"]),
        ("pg", "b:/d", ["\"shop_b\"", "`name: \"shop_a\"`"]),
        ("db", "/srv/a:/d", ["\"/srv/a\"", "at /d again"]),
        ("db", "a:/e", ["at /e instead", "at /d again"]),
        ("db", SUBPATH, ["subpath \"x\"", "at /d again"]),
        ("db", "", ["stays behind", "at /d again"]),
    ] {
        let text = warnings(&with_db("a:/d"), &[(name, new, "")]);
        assert!(text.contains("\"shop_a\" on h2") && words.iter().all(|word| text.contains(word)), "{text}");
    }
    for (old, new) in [("a:/d", "label:/d/"), ("nfs:/d", "nfs2:/d"), ("/srv/a:/d", "dir:/d:ro")] {
        assert_eq!(warnings(&with_db(old), &[("db", new, "")]), "");
    }
}

#[test]
fn anonymous_volume_is_left_behind_unless_service_and_target_stay() {
    for (old, name, new, is_left) in [
        ("", "db", "", false),
        ("", "db", "/d", false),
        ("", "db", "a:/d", true),
        ("", "pg", "", true),
        ("/d", "db", "/e", true),
    ] {
        let mut deployed = with_db(old);
        let volume = AnonymousVolume { name: "0a".into(), target: "/d".into() };
        service(&mut deployed, "shop_db").tasks[0].anonymous_volumes.push(volume);
        let services = [(name, new, "")];
        assert_eq!(warnings(&deployed, &services).contains("\"0a\" on h2"), is_left, "{old} {name} {new}");
        let inspected = services_to_inspect("shop", &one(&file(&services)), &deployed);
        assert_eq!(inspected.is_empty(), name == "db" && old == new);
    }
}

#[test]
fn rename_is_rejected_while_the_data_only_seems_to_be_in_the_named_volume() {
    for (old, new, is_rejected) in [
        ("a:/d", "a:/d", true),
        ("a:/d", "a:/d, b:/d/data", false),
        ("a:/d, /d/data", "a:/d, /d/data", false),
    ] {
        let mut deployed = with_db(old);
        let volume = AnonymousVolume { name: "0a".into(), target: "/d/data".into() };
        service(&mut deployed, "shop_db").tasks[0].anonymous_volumes.push(volume);
        for prune in [false, true] {
            let result = deploy(&deployed, &[("pg", new, "")], prune);
            assert_eq!(result.is_err_and(|text| text.contains("\"0a\" on h2")), is_rejected, "{old} {new}");
        }
    }
}
