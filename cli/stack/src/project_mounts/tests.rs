//! The project is in `/srv`.

use super::OnClient::{Directory, File, Missing};
use super::decide::Decision;
use super::*;
use crate::tests::one;
use swarm_model::{Digest, ImageRef};
use swarm_spec::{FilesKey, ProjectFiles};

const NOWHERE: OnNodes = OnNodes { present: 0, absent: 2, unknown: 0 };
const ON_SOME: OnNodes = OnNodes { present: 1, absent: 1, unknown: 0 };
const ON_ALL: OnNodes = OnNodes { present: 2, absent: 0, unknown: 0 };
const ONE_DOWN: OnNodes = OnNodes { present: 0, absent: 1, unknown: 1 };

fn stack(mount: &str) -> Stack {
    one(&format!("services: {{web: {{image: a, volumes: ['{mount}']}}}}"))
}

/// The decisions for a remote client and for one on a manager.
fn decide(mount: &str, on_client: OnClient, on_nodes: OnNodes, deployed: Option<&ServiceSpec>) -> String {
    let stack = stack(mount);
    let circumstances = [true, false].map(|is_remote| Circumstances {
        on_client: on_client.clone(),
        on_nodes,
        deployed,
        is_remote,
    });
    circumstances.map(|circumstances| word(&stack.project_mounts()[0].decide(&circumstances))).join(" ")
}

fn word(decision: &Decision) -> &'static str {
    match decision {
        Decision::Ship => "ship",
        Decision::Bind => "bind",
        Decision::Volume => "volume",
        Decision::Import => "import",
        Decision::Displace(_) | Decision::Reject(_) => "reject",
    }
}

#[test]
fn new_mount_is_shipped_unless_the_nodes_have_it_or_it_is_writable() {
    for (mount, on_client, on_nodes, expected) in [
        ("./a:/a", File, NOWHERE, "ship ship"),
        ("./a:/a:ro", Directory, ON_SOME, "ship ship"),
        ("./a:/a:ro", Directory, OnNodes::default(), "ship ship"),
        ("./a:/a:ro", Directory, ON_ALL, "bind bind"),
        ("./a:/a", Directory, NOWHERE, "import import"),
        ("./a:/a", Directory, ON_SOME, "bind bind"),
        ("./a:/a", Missing, NOWHERE, "volume bind"),
        ("./a:/a", Missing, ON_SOME, "bind bind"),
        ("./a:/a", OnClient::Empty(Vec::new()), NOWHERE, "volume volume"),
        ("./a:/a:ro", OnClient::Empty(Vec::new()), NOWHERE, "ship ship"),
        ("./a:/a:ro", Missing, NOWHERE, "reject bind"),
        ("./a.yml:/a", Missing, NOWHERE, "reject bind"),
        ("./conf.d:/a", Missing, NOWHERE, "volume bind"),
        ("/srv/a:/a", File, NOWHERE, "ship ship"),
        ("/srv/a:/a", Directory, NOWHERE, "import bind"),
        ("/srv/a:/a", Missing, NOWHERE, "bind bind"),
        ("~/.ssh:/a:ro", Directory, NOWHERE, "reject bind"),
    ] {
        assert_eq!(
            decide(mount, on_client.clone(), on_nodes, None),
            expected,
            "{mount} {on_client:?} {on_nodes:?}"
        );
    }
}

#[test]
fn deployed_bind_mount_stays_while_a_node_may_have_it() {
    let deployed = stack("./a:/a").services.remove(0).spec;
    let decisions =
        [ON_SOME, ONE_DOWN, NOWHERE].map(|on_nodes| decide("./a:/a", File, on_nodes, Some(&deployed)));
    assert_eq!(decisions, ["bind bind", "bind bind", "ship bind"]);
}

#[test]
fn shipped_mount_never_becomes_a_bind_mount() {
    let image = ImageRef::new(None, "a", Digest([1; 32]));
    let files = ProjectFiles { image, key: FilesKey([2; 32]), path: "./a".into() };
    let mut deployed = ServiceSpec::default();
    deployed.task.container.mounts.push(files.mounted_at("/a"));
    assert_eq!(decide("./a:/a", File, ON_ALL, Some(&deployed)), "ship ship");
    assert_eq!(decide("./a:/a", Missing, NOWHERE, Some(&deployed)), "reject reject");
}

#[test]
fn directory_that_another_service_writes_to_is_not_copied() {
    let stack =
        one("services: {web: {image: a, volumes: ['./a:/a:ro']}, bot: {image: a, volumes: ['./a:/b']}}");
    let circumstances =
        Circumstances { on_client: Directory, on_nodes: ON_SOME, deployed: None, is_remote: false };
    assert_eq!(stack.project_mounts()[0].decide(&circumstances), Decision::Bind);
}

#[test]
fn rejection_names_the_path_that_the_service_has_now() {
    let deployed = stack("/opt/shop/a:/a").services.remove(0).spec;
    let circumstances =
        Circumstances { on_client: Missing, on_nodes: NOWHERE, deployed: Some(&deployed), is_remote: true };
    let decision = stack("./a:/a").project_mounts()[0].decide(&circumstances);
    assert!(matches!(decision, Decision::Reject(text) if text.contains("/opt/shop/a")));
}

#[test]
fn writable_file_of_a_node_is_replaced_only_by_a_read_only_mount() {
    let deployed = stack("/opt/shop/db:/db").services.remove(0).spec;
    assert_eq!(decide("./db:/db", File, NOWHERE, Some(&deployed)), "reject reject");
    assert_eq!(decide("./db:/db:ro", File, NOWHERE, Some(&deployed)), "ship ship");
}

#[test]
fn deployed_data_is_not_replaced_by_a_new_volume() {
    let named = one("services: {web: {image: a, volumes: ['db:/a']}}\nvolumes: {db: }");
    for mut deployed in [named, stack("./a:/a"), stack("/opt/a:/a")] {
        let decisions = decide("./a:/a", Missing, NOWHERE, Some(&deployed.services.remove(0).spec));
        assert_eq!(decisions, "reject bind");
    }
}

#[test]
fn paths_of_the_nodes_are_no_project_mounts() {
    for mount in ["/etc/a:/a", "/srv-2/a:/a", "/srv/../a:/a", "./{{.Task.Slot}}:/a"] {
        assert!(stack(mount).project_mounts().is_empty(), "{mount}");
    }
}

#[test]
fn services_share_data_through_a_third_one() {
    let stack =
        one("services: {a: {image: a, volumes: ['v:/v']}, b: {image: a, volumes: ['v:/v', './x:/x']}, \
         c: {image: a, volumes: ['./x/y:/y:ro']}, d: {image: a, volumes: ['./z:/z']}}\nvolumes: {v: }");
    let sharing = stack.sharing_with(&stack.services[2]);
    assert_eq!(Vec::from_iter(sharing.iter().map(|service| &service.key)), ["c", "b", "a"]);
}
