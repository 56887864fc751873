use super::*;
use alloc::string::ToString;
use swarm_model::{TaskState, TaskStatus};

const APP: &str = "docker.io/library/app:1";
const PINNED: &str = "app:1@sha256:d";
const PULLED_MS: u64 = 100;

fn strings<T: FromIterator<String>>(texts: &[&str]) -> T {
    texts.iter().map(ToString::to_string).collect()
}

fn local(id: &str, tags: &[&str]) -> LocalImage {
    LocalImage { id: id.into(), tags: strings(tags), ..LocalImage::default() }
}

/// The record after the node has pulled `name` as the image `sha256:1`.
fn pulled(name: &str) -> PulledImages {
    let mut pulled = PulledImages::default();
    pulled.note_pull(CompletedPull { name, replaced: None, id: "sha256:1", is_new: true }, PULLED_MS);
    pulled
}

fn refresh(pulled: &mut PulledImages, replaced: &LocalImage, id: &str) {
    let pull = CompletedPull { name: APP, replaced: Some(replaced), id, is_new: replaced.id != id };
    pulled.note_pull(pull, PULLED_MS * 2);
}

#[test]
fn tag_is_refreshed_only_if_no_image_of_a_user_is_overwritten() {
    for (situation, id, digests, sources, expected) in [
        ("built here", "sha256:2", &[][..], &[][..], [false, false]),
        ("built here, with containerd's store", "sha256:2", &["app@sha256:2"], &[], [false, false]),
        ("tagged here", "sha256:2", &["base@sha256:d"], &["docker.io/library/base"], [false, false]),
        ("pulled or pushed by a user", "sha256:2", &["app@sha256:d"], &[], [false, true]),
        ("the same, with containerd's store", "sha256:2", &[], &["docker.io/library/app"], [false, true]),
        ("pulled by the node", "sha256:1", &["app@sha256:1"], &[], [true, true]),
    ] {
        let image = LocalImage { digests: strings(digests), sources: strings(sources), ..local(id, &[]) };
        let may_refresh = |image_use| pulled(APP).may_refresh("app:1", &image, image_use);
        assert_eq!([ImageUse::NewTask, ImageUse::ForcedUpdate].map(may_refresh), expected, "{situation}");
    }
}

#[test]
fn digest_or_id_is_never_refreshed() {
    let names = ["nginx", "nginx:1.27", "nginx:1.27@sha256:0a1b", "sha256:0a1b"];
    let may_refresh = |name| pulled(name).may_refresh(name, &local("sha256:1", &[]), ImageUse::ForcedUpdate);
    assert_eq!(names.map(may_refresh), [true, true, false, false]);
}

#[test]
fn image_is_removed_only_if_no_user_has_touched_it() {
    for (situation, name, id, tags, tagged_ms, expected) in [
        ("untouched", APP, "sha256:1", &["app:1"][..], PULLED_MS, true),
        ("pinned", PINNED, "sha256:1", &[], 0, true),
        ("pinned, with containerd's store", PINNED, "sha256:1", &[PINNED], PULLED_MS, true),
        ("pinned, and a user pulled the tag", PINNED, "sha256:1", &["app:1"], 0, false),
        (
            "a user pulled it again, with containerd's store",
            APP,
            "sha256:1",
            &["app:1"],
            PULLED_MS + 1,
            false,
        ),
        ("a user pulled another tag", APP, "sha256:1", &["app:1", "app:latest"], 0, false),
        ("a user built over its name", APP, "sha256:2", &["app:1"], 0, false),
        ("left behind by that build", APP, "sha256:1", &[], PULLED_MS + 1, true),
    ] {
        let image = LocalImage { tagged_ms, ..local(id, tags) };
        assert_eq!(pulled(name).may_remove(&image), expected, "{situation}");
    }
}

#[test]
fn only_a_pull_after_the_nodes_own_claims_the_image() {
    let (mut pulled, image) = (pulled(APP), local("sha256:1", &["app:1"]));
    assert!(!pulled.claim("sha256:1", PULLED_MS) && pulled.may_remove(&image));
    assert!(pulled.claim("sha256:1", PULLED_MS + 1) && !pulled.may_remove(&image));
}

#[test]
fn image_that_the_host_had_before_is_kept() {
    let mut pulled = PulledImages::default();
    pulled.note_pull(CompletedPull { name: APP, replaced: None, id: "sha256:1", is_new: false }, PULLED_MS);
    assert!(!pulled.may_remove(&local("sha256:1", &["app:1"])));
}

#[test]
fn refresh_does_not_hide_a_users_pull() {
    let mut pulled = pulled(APP);
    let image = LocalImage { tagged_ms: PULLED_MS + 1, ..local("sha256:1", &["app:1"]) };
    refresh(&mut pulled, &image, "sha256:1");
    assert!(!pulled.may_remove(&image));
}

#[test]
fn old_image_of_a_refreshed_tag_is_removed() {
    let mut pulled = pulled(APP);
    refresh(&mut pulled, &local("sha256:1", &["app:1"]), "sha256:2");
    assert_eq!(pulled.unneeded(&strings(&["sha256:2"])), ["sha256:1"]);
    assert!(pulled.may_remove(&local("sha256:1", &[])));
    let tagged_again = local("sha256:1", &["app:1"]);
    assert!(!pulled.may_remove(&tagged_again) && !pulled.may_refresh(APP, &tagged_again, ImageUse::NewTask));
}

#[test]
fn users_tag_stays_when_it_is_refreshed() {
    let mut pulled = PulledImages::default();
    refresh(&mut pulled, &local("sha256:1", &["app:1"]), "sha256:1");
    assert!(pulled.is_empty());
    refresh(&mut pulled, &local("sha256:1", &["app:1"]), "sha256:2");
    refresh(&mut pulled, &local("sha256:2", &["app:1"]), "sha256:3");
    let images = [local("sha256:1", &[]), local("sha256:2", &[]), local("sha256:3", &["app:1"])];
    assert_eq!(images.map(|image| pulled.may_remove(&image)), [false, true, false]);
}

#[test]
fn image_is_removed_once_no_task_has_needed_it_for_a_while() {
    let mut pulled = PulledImages::parse("a:1 a\nb:1 b\n", 0).unwrap();
    assert!(pulled.still_unneeded(&strings(&["a"])).is_empty());
    assert_eq!(pulled.still_unneeded(&strings(&["a"])), ["b"]);
    assert!(pulled.still_unneeded(&strings(&["b"])).is_empty(), "b is needed again, a only just not");
    assert_eq!(pulled.still_unneeded(&strings(&[])), ["a"]);
}

#[test]
fn file_of_an_older_release_is_read() {
    let text = "redis:7\nnginx:1 \napp:1 sha256:1\n";
    assert_eq!(PulledImages::parse(text, PULLED_MS).unwrap(), pulled(APP));
}

#[test]
fn each_forced_update_waits_for_the_registry_once_also_across_restarts() {
    let update = |service, counter| ForcedUpdate {
        service: ServiceId::from_random([service; 16]),
        counter,
        image: APP.into(),
    };
    let mut before = pulled(APP);
    before.note_forced_update(update(1, 1));
    let pulled = PulledImages::parse(&serde_json::to_string(&before).unwrap(), 0).unwrap();
    assert_eq!(pulled, before);
    for (service, counter, is_first_fetch, expected) in [
        (1, 1, true, ImageUse::NewTask),
        (1, 2, true, ImageUse::ForcedUpdate),
        (1, 2, false, ImageUse::Restart),
        (2, 0, true, ImageUse::NewTask),
        (2, 1, true, ImageUse::ForcedUpdate),
    ] {
        assert_eq!(
            pulled.image_use(&update(service, counter), is_first_fetch),
            expected,
            "{service} {counter}"
        );
    }
}

#[test]
fn forced_update_after_a_rollback_asks_the_registry_again() {
    let stable = crate::testing::task("{}");
    let forced = crate::testing::task(r#"{ "ForceUpdate": 1 }"#);
    let update = ForcedUpdate { service: forced.service, counter: 1, image: APP.into() };
    let mut pulled = pulled(APP);
    pulled.note_forced_update(update.clone());
    pulled.forget_ended_updates([&stable, &forced].into_iter());
    assert_eq!(pulled.image_use(&update, true), ImageUse::NewTask);

    let rolled_back = AssignedTask { wanted: false, ..forced };
    pulled.forget_ended_updates([&stable, &rolled_back].into_iter());
    assert_eq!(pulled.image_use(&update, true), ImageUse::ForcedUpdate);
}

#[test]
fn only_the_last_run_of_a_job_needs_its_image() {
    let run = |state, since_ms| AssignedTask {
        status: TaskStatus { state, since_ms, ..TaskStatus::default() },
        ..crate::testing::task("{}")
    };
    let runs = [run(TaskState::Complete, 1), run(TaskState::Failed, 2), run(TaskState::Complete, 3)];
    assert_eq!(runs.each_ref().map(|task| is_replaced(task, &runs)), [true, true, false]);
    assert!(!is_replaced(&run(TaskState::Running, 1), &runs));

    let stopped = AssignedTask { wanted: false, ..run(TaskState::Shutdown, 4) };
    let other_slot = AssignedTask { slot: 9, ..run(TaskState::Complete, 4) };
    assert!(is_replaced(&stopped, &runs));
    assert!(!is_replaced(&run(TaskState::Complete, 3), [&stopped, &other_slot]));
}

#[test]
fn last_run_of_a_job_needs_its_image_even_if_it_was_stopped() {
    let stopped_run = |state, since_ms| AssignedTask {
        is_job: true,
        wanted: false,
        status: TaskStatus { state, since_ms, ..TaskStatus::default() },
        ..crate::testing::task("{}")
    };
    let runs = [stopped_run(TaskState::Failed, 1), stopped_run(TaskState::Shutdown, 2)];
    assert_eq!(runs.each_ref().map(|task| is_replaced(task, &runs)), [true, false]);
}

#[test]
fn untagged_image_is_referenced_by_the_digests_of_own_pulls() {
    let record = PulledImages::parse("a:1 old\nb:1 old\na:1 new\nb:1 new\n", 0).unwrap();
    let digests = ["a@sha256:d", "b@sha256:d", "of-a-user@sha256:d"].map(String::from).into();
    let old = LocalImage { id: "old".into(), digests, ..LocalImage::default() };
    assert_eq!(record.references(&old), ["a@sha256:d", "b@sha256:d"]);
}

#[test]
fn image_with_another_name_or_none_is_not_only_the_clusters() {
    let loaded = local("id", &["cluster.invalid/shop/web:1"]);
    assert!(loaded.has_only_cluster_names());
    let also_pulled = LocalImage { digests: strings(&["app@sha256:d"]), ..loaded };
    for image in [also_pulled, local("id", &["cluster.invalid/shop/web:1", "app:1"]), local("id", &[])] {
        assert!(!image.has_only_cluster_names(), "{image:?}");
    }
}
