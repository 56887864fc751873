//! Unless the client is on the server, no node has a path of the project.

use super::*;
use crate::tests::{errors, one};
use swarm_services::PROJECT_VOLUME_LABEL;
use swarm_spec::Mount;

#[derive(Default)]
struct World<'w> {
    /// The client's directories with files. It lacks all other paths.
    with_files: &'w [&'w str],
    recorded: &'w [&'w str],
    deployed: Option<&'w Stack>,
    has_old_engines: bool,
    is_on_server: bool,
}

impl World<'_> {
    /// Service `s0` gets the first list of mounts, and so on.
    fn deploy(&self, mounts: &[&str], rest: &str) -> (Stack, MountPlan) {
        let service = |(index, mounts)| format!("s{index}: {{image: a, volumes: [{mounts}]}}");
        let services: Vec<String> = mounts.iter().enumerate().map(service).collect();
        let mut stack = one(&format!("services: {{{}}}\n{rest}", services.join(", ")));
        let deployed =
            self.deployed.into_iter().flat_map(|stack| &stack.services).map(|service| &service.spec);
        let subpaths =
            Subpaths::of_engines([if self.has_old_engines { "20.10.24" } else { "28.5.2" }].into_iter());
        let volumes = ProjectVolumes::existing("shop", self.recorded.iter().copied(), deployed, subpaths);
        let mounts = stack.project_mounts().into_iter().map(|mount| (mount, self.circumstances(&mount)));
        let mut plan = MountPlan::new(mounts.collect(), volumes, &|_, volume| format!("import {volume}"));
        plan.mount_volumes(&mut stack);
        (stack, plan)
    }

    fn circumstances(&self, mount: &ProjectMount<'_>) -> Circumstances<'_> {
        let has_files = self.with_files.contains(&mount.path.name.as_str());
        let mut services = self.deployed.into_iter().flat_map(|stack| &stack.services);
        let present = usize::from(has_files && self.is_on_server);
        Circumstances {
            on_client: if has_files { OnClient::Directory } else { OnClient::Missing },
            on_nodes: OnNodes { present, absent: 1 - present, unknown: 0 },
            deployed: services
                .find(|service| service.name == mount.service.name)
                .map(|service| &service.spec),
            is_remote: !self.is_on_server,
        }
    }

    fn mounts(&self, mounts: &[&str]) -> Vec<String> {
        let (stack, plan) = self.deploy(mounts, "");
        assert_eq!(plan.problems, []);
        stack.services.iter().flat_map(|service| &service.spec.task.container.mounts).map(describe).collect()
    }
}

fn describe(Mount { source, volume, target, read_only, .. }: &Mount) -> String {
    format!("{source}/{}:{target}{}", volume.subpath, if *read_only { ":ro" } else { "" })
}

const NESTED: [&str; 2] = ["'./data:/d'", "'./data/photos:/p:ro'"];
const AS_SUBPATH: [&str; 2] = ["shop_dir.data/:/d", "shop_dir.data/photos:/p:ro"];
const WRITTEN: [&str; 2] = ["'./data:/d'", "'./data/photos:/p'"];
const AS_TWO: [&str; 3] =
    ["shop_dir.data/:/d", "shop_dir.data.photos/:/d/photos", "shop_dir.data.photos/:/p"];

#[test]
fn nested_paths_share_one_volume_with_one_note() {
    assert_eq!(World::default().mounts(&NESTED), AS_SUBPATH);
    assert_eq!(World::default().deploy(&NESTED, "").1.notes.len(), 1);
    let reader_above = World::default().mounts(&["'./data:/d:ro'", "'./data/db:/db'"]);
    assert_eq!(reader_above, ["shop_dir.data/:/d:ro", "shop_dir.data/db:/db"]);
}

#[test]
fn inner_volume_is_mounted_into_the_outer_one() {
    assert_eq!(World { has_old_engines: true, ..World::default() }.mounts(&WRITTEN), AS_TWO);
    assert_eq!(World { recorded: &["shop_dir.data.photos"], ..World::default() }.mounts(&WRITTEN), AS_TWO);
}

#[test]
fn old_engines_give_a_reader_of_an_inner_path_a_volume_too() {
    let mounts = World { has_old_engines: true, ..World::default() }.mounts(&NESTED);
    assert_eq!(mounts, [AS_TWO[0], AS_TWO[1], "shop_dir.data.photos/:/p:ro"]);
}

#[test]
fn shipped_directory_shows_the_volumes_below_it() {
    let mounts =
        World { with_files: &["./all"], ..World::default() }.mounts(&["'./all:/b:ro'", "'./all/db:/db'"]);
    assert_eq!(mounts, ["/srv/all/:/b:ro", "shop_dir.all.db/:/b/db:ro", "shop_dir.all.db/:/db"]);
}

#[test]
fn volume_stays_whatever_the_client_has_later() {
    let with_files = &["./data", "./data/photos"];
    let (mut first, _) = World::default().deploy(&NESTED, "");
    for service in &mut first.services {
        service.spec.task.container.mounts[0].volume.labels.insert(PROJECT_VOLUME_LABEL.into(), "[ ]".into());
    }
    let (second, plan) = World { with_files, deployed: Some(&first), ..World::default() }.deploy(&NESTED, "");
    assert_eq!(second.services, first.services);
    assert!(plan.notes[0].text.contains("not deployed"));
    let removed = World { with_files, recorded: &["shop_dir.data"], ..World::default() };
    assert_eq!(removed.mounts(&NESTED), AS_SUBPATH);
    assert_eq!(removed.mounts(&NESTED[1..]), AS_SUBPATH[1..]);
}

#[test]
fn directory_with_files_is_rejected_once() {
    let world = World { with_files: &["./data", "./data/photos"], ..World::default() };
    let (_, plan) = world.deploy(&["'./data:/d'", "'./data:/e'", "'./data/photos:/p'"], "");
    let [problem] = plan.problems.as_slice() else { panic!("{:?}", plan.problems) };
    assert!(problem.text.contains(r#"./data of services "s0", "s1""#), "{}", problem.text);
    assert!(problem.text.contains("`:ro`") && problem.text.ends_with("import shop_dir.data"));
}

#[test]
fn part_of_a_volume_is_rejected_if_no_engine_can_mount_it() {
    let world = World { recorded: &["shop_dir.data"], has_old_engines: true, ..World::default() };
    assert!(world.deploy(&WRITTEN, "").1.problems[0].text.contains("requires Docker 26"));
}

#[test]
fn path_that_must_exist_gets_no_volume() {
    let mount = "{type: bind, source: ./data, target: /d, bind: {create_host_path: false}}";
    assert!(World::default().deploy(&[mount], "").1.problems[0].text.contains("does not exist"));
}

#[test]
fn declared_backup_reaches_the_services_or_gets_a_note() {
    let declared = "volumes: {dir.data: {x-backup: '@daily'}, dir.data.photos: {x-backup: '@hourly'}}";
    let (stack, plan) = World::default().deploy(&NESTED, declared);
    assert_eq!(stack.services[1].spec.labels["swarm.backup.shop_dir.data"], "@daily");
    assert_eq!(stack.notes, []);
    assert!(plan.notes[1].text.contains("./data/photos is backed up with the rest of ./data"));
    assert!(errors("services: {a: {image: a}}\nvolumes: {dir.data: {name: b}}").contains("only `x-backup`"));
}

#[test]
fn backup_covers_its_path_however_that_is_divided() {
    for (has_old_engines, key, expected) in [
        (true, "dir.data", &["shop_dir.data", "shop_dir.data.photos"][..]),
        (true, "dir.data.photos", &["shop_dir.data.photos"]),
        (false, "dir.data.photos", &["shop_dir.data"]),
    ] {
        let declared = format!("volumes: {{{key}: {{x-backup: '@daily'}}}}");
        let (stack, _) = World { has_old_engines, ..World::default() }.deploy(&WRITTEN, &declared);
        let labels = stack.services[0].spec.labels.keys();
        assert_eq!(Vec::from_iter(labels.filter_map(|key| key.strip_prefix("swarm.backup."))), expected);
    }
}

fn backed_up(stack: &Stack) -> Vec<&str> {
    let labels = stack.services.iter().flat_map(|service| service.spec.labels.keys());
    labels.filter_map(|key| key.strip_prefix("swarm.backup.")).collect()
}

#[test]
fn backup_of_the_stack_covers_the_directories_that_do_not_opt_out() {
    let rest = "x-backup: '@daily'\nvolumes: {dir.b: {x-backup: false}}";
    for is_on_server in [false, true] {
        let (stack, plan) =
            World { is_on_server, ..World::default() }.deploy(&["'./a:/a'", "'./b/c:/b'"], rest);
        assert_eq!(backed_up(&stack), ["shop_dir.a"]);
        assert_eq!([plan.problems, plan.warnings], [[], []]);
    }
}

#[test]
fn directory_that_the_server_may_need_stays_bound_with_a_warning() {
    let server = World { is_on_server: true, ..World::default() };
    let (running, _) = server.deploy(&["'./data:/d'"], "");
    for (world, mounts) in [
        (World { with_files: &["./data"], ..server }, &["'./data:/d'"][..]),
        (World { deployed: Some(&running), ..server }, &["'./data:/d'"]),
        (World { with_files: &["."], ..server }, &["'./data:/d'", "'./:/all:ro'"]),
    ] {
        let (stack, plan) = world.deploy(mounts, "x-backup: '@daily'");
        assert_eq!(stack.services[0].spec, running.services[0].spec);
        assert_eq!(plan.problems, []);
        let [warning] = plan.warnings.as_slice() else { panic!("{:?}", plan.warnings) };
        assert!(
            warning.text.contains("no backup has ./data") && warning.text.contains("import shop_dir.data")
        );
        assert_eq!(world.deploy(mounts, "").1.warnings, []);
    }
}

#[test]
fn imported_directory_of_the_server_becomes_its_volume() {
    let server = World { is_on_server: true, with_files: &["./data"], ..World::default() };
    let (running, _) = server.deploy(&["'./data:/d'"], "");
    let imported = World { deployed: Some(&running), recorded: &["shop_dir.data"], ..server };
    assert_eq!(backed_up(&imported.deploy(&["'./data:/d'"], "x-backup: '@daily'").0), ["shop_dir.data"]);
}
