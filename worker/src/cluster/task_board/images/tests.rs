use super::*;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_engine_mock::{Answer, DEADLINE, MockEngine, whole};
use tempfile::TempDir;

impl NeededImages for &str {
    fn needed_images(&self) -> Option<BTreeSet<String>> {
        Some(self.split_whitespace().map(str::to_owned).collect())
    }

    fn is_history(&self, container: &str) -> bool {
        container == "replaced"
    }
}

/// `record` has a line `NAME ID` for each pulled image.
pub(super) fn images_with(record: &str) -> (Images, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("pulled-images"), record).unwrap();
    (Images::load(directory.path().join("pulled-images")), directory)
}

pub(super) fn ok(body: &Value) -> Answer {
    whole("200 OK", &format!("{body}\n"))
}

pub(super) fn image(id: &str, tags: &[&str]) -> Answer {
    ok(&json!({ "Id": id, "RepoTags": tags }))
}

/// The responses to the requests before an engine's first pull: its description, which names no disk, and its images.
fn before_pull() -> [Answer; 2] {
    [ok(&json!({})), ok(&json!([]))]
}

fn request(force_update: u64) -> ImageRequest<'static> {
    let service = ServiceId::from_random([1; 16]);
    ImageRequest { name: "app:1", login: None, service, force_update, is_first_fetch: true }
}

pub(super) fn removals(engine: &MockEngine) -> Vec<String> {
    let requests = engine.requests.lock();
    let paths = requests.iter().filter_map(|request| request.strip_prefix("DELETE /v1.41/images/"));
    paths.map(|path| path.split(' ').next().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn unreachable_registry_is_asked_once_and_all_replicas_show_a_warning() {
    let (images, _directory) = images_with("other:1 other\n");
    let [info, list] = before_pull();
    let refused = whole("500 Internal Server Error", r#"{"message":"connection refused"}"#);
    // A user has pulled it, so only the first request of a forced update may refresh it.
    let local = || ok(&json!({ "Id": "old", "RepoTags": ["app:1"], "RepoDigests": ["app@sha256:d"] }));
    let engine = MockEngine::start(vec![local(), info, list, refused, local()]);
    let docker = engine.client(DEADLINE).await;
    for _replica in 0..2 {
        let warning = images.fetch(&docker, &request(1), &"app:1").await.unwrap().unwrap();
        assert!(warning.ends_with("\"app:1\", which may be outdated: connection refused"), "{warning}");
    }
}

#[tokio::test]
async fn full_disk_removes_the_containers_of_replaced_tasks_but_no_others() {
    let anonymous = "0a".repeat(32);
    for (user, volume, removed) in
        [("replaced", "data", 1), ("replaced", anonymous.as_str(), 0), ("of-a-user", "data", 0)]
    {
        let containers = ok(&json!([{ "Id": user, "Mounts": [{ "Name": volume }] }]));
        let (images, _directory) = images_with("old:1 old\n");
        let (in_use, done) = (whole("409 Conflict", "{}"), ok(&json!([])));
        let mut responses = vec![image("old", &["old:1"]), in_use.clone(), containers];
        responses.extend(if removed == 1 { vec![done.clone(), done] } else { vec![in_use] });
        let engine = MockEngine::start(responses);
        let docker = engine.client(DEADLINE).await;
        assert_eq!(images.clean_up(&docker, &"", cleanup::Urgency::DiskIsFull).await, removed);
        let requests = engine.requests.lock();
        assert_eq!(
            requests.iter().filter(|sent| sent.starts_with("DELETE /v1.41/containers")).count(),
            removed
        );
    }
}

#[tokio::test]
async fn pull_that_runs_out_of_space_removes_unneeded_images_and_is_repeated() {
    let (images, directory) = images_with("unused:1 unused\n");
    let [info, list] = before_pull();
    let missing = || whole("404 Not Found", "{}");
    let full = ok(&json!({ "errorDetail": { "message": "write /data: no space left on device" } }));
    let first_pull = [missing(), info, list.clone(), full];
    let cleanup = [missing(), image("unused", &["unused:1"]), missing(), ok(&json!([]))];
    let second_pull = [list, ok(&json!({})), image("new", &["app:1"])];
    let engine = MockEngine::start(first_pull.into_iter().chain(cleanup).chain(second_pull).collect());
    assert_eq!(images.fetch(&engine.client(DEADLINE).await, &request(0), &"app:1").await.unwrap(), None);
    assert_eq!(removals(&engine), ["unused"]);
    let restarted = Images::load(directory.path().join("pulled-images"));
    assert_eq!(restarted.record.read(|pulled| pulled.unneeded(&BTreeSet::new())), ["new"]);
}

#[tokio::test]
async fn image_that_a_task_needs_under_another_name_stays() {
    let (images, _directory) = images_with("app:1 one\nother:1 two\n");
    let engine =
        MockEngine::start(vec![image("one", &["app:1"]), image("two", &["other:1"]), ok(&json!([]))]);
    images.clean_up(&engine.client(DEADLINE).await, &"app@sha256:d", Urgency::DiskIsFull).await;
    assert_eq!(removals(&engine), ["two"]);
}

#[tokio::test]
async fn image_with_two_own_tags_is_removed_by_its_names() {
    let (images, _directory) = images_with("a:1 one\nb:1 one\n");
    let (found, done) = (|| image("one", &["a:1", "b:1"]), || ok(&json!([])));
    let (conflict, no_containers) = (whole("409 Conflict", "{}"), ok(&json!([])));
    let engine = MockEngine::start(vec![found(), conflict, no_containers, found(), done(), found(), done()]);
    images.clean_up(&engine.client(DEADLINE).await, &"", Urgency::DiskIsFull).await;
    assert_eq!(removals(&engine), ["one", "a%3A1", "b%3A1"]);
}

#[tokio::test]
async fn image_that_a_container_uses_keeps_all_its_names() {
    let (images, _directory) = images_with("a:1 one\nb:1 one\n");
    let (found, containers) = (|| image("one", &["a:1", "b:1"]), ok(&json!([{ "Id": "of-a-user" }])));
    let engine = MockEngine::start(vec![found(), whole("409 Conflict", "{}"), containers, found()]);
    let docker = engine.client(DEADLINE).await;
    for _cleanup in 0..2 {
        assert_eq!(images.clean_up(&docker, &"", Urgency::Regular).await, 0);
    }
    let last = engine.last_request();
    assert!(last.starts_with("GET /v1.41/containers/json"), "{last}");
}

#[tokio::test]
async fn image_that_is_pulled_during_a_cleanup_stays() {
    let (images, _directory) = images_with("app:1 new\n");
    let engine = MockEngine::start(["old", "new", "new"].map(|id| image(id, &["app:1"])).into());
    assert_eq!(images.clean_up(&engine.client(DEADLINE).await, &"app:1", Urgency::DiskIsFull).await, 0);
    assert!(removals(&engine).is_empty());
}

#[test]
fn only_events_during_a_pull_are_counted_for_it() {
    let pulls = OwnPulls::default();
    let pull = pulls.begin("docker.io/library/app", 10);
    let events = [("app:latest", 9), ("app:1", 11), ("app:latest", 11)];
    assert_eq!(events.map(|(image, at_ms)| pulls.count_event(image, at_ms)), [false, false, true]);
    assert_eq!(pull.end(), 1);
    assert!(!pulls.count_event("app:latest", 12));
}

#[test]
fn new_task_asks_the_registry_again_after_a_restart_has_given_up() {
    use ImageUse::{ForcedUpdate, NewTask, Restart};
    for (image_use, warning, expected) in [
        (Restart, Some("slow"), [true, false, false]),
        (Restart, None, [true, true, false]),
        (NewTask, Some("slow"), [true, true, false]),
    ] {
        let check = Check { at: Instant::now(), warning: warning.map(str::to_owned), image_use };
        assert_eq!(
            [Restart, NewTask, ForcedUpdate].map(|next| check.covers(next)),
            expected,
            "{image_use:?} {warning:?}"
        );
    }
}

#[tokio::test]
async fn loaded_image_is_missing_under_any_name_but_its_reference() {
    let (images, _directory) = images_with("");
    let responses = vec![image("sha256:3fa2b1", &["cluster.invalid/shop/web:1"]); 3];
    let engine = MockEngine::start(responses);
    let docker = engine.client(DEADLINE).await;
    let by_id = ImageRequest { name: "3fa2", ..request(0) };
    assert!(images.fetch(&docker, &by_id, &"").await.unwrap_err().is_pull_failure());
    let _other_task = images.lock_of(&canonical_image(by_id.name)).lock_owned().await;
    let restart = ImageRequest { is_first_fetch: false, ..by_id };
    assert!(images.fetch(&docker, &restart, &"").await.unwrap_err().is_pull_failure());
    assert!(engine.requests.lock().iter().all(|sent| sent.starts_with("GET ")));
}
