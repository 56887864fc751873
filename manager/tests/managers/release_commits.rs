//! Commits of whole releases: their size, their repetition, and the rights with which the leader takes their steps.

use crate::harness::{Host, request_id};
use crate::poll::until;
use crate::releases::{Control, PASSWORD, connect, list, secret};
use serde_json::{Value, json};
use swarm_model::{ReleaseStep, STACK_LABEL, SecretOrConfigKind, StepKind, StepWait, Until};
use swarm_proto::v1::{self, planned_change::Request};
use swarm_state::State;
use tonic::{Code, Status};

type Message = v1::CommitReleaseRequest;

fn step(name: &str, kind: StepKind, request: Request) -> Message {
    let step = ReleaseStep::new(name.into(), kind);
    let change = v1::PlannedChange { request: Some(request), file_id: request_id(), ..Default::default() };
    Message { step: Some((&step).into()), change: Some(change), ..Default::default() }
}

fn provide(name: &str, data: Vec<u8>) -> Message {
    step(name, StepKind::Provide, Request::CreateFile(v1::CreateFileRequest { data, ..secret("shop", name) }))
}

/// No node has an engine, so a service converges only without replicas.
fn service(stack: &str, key: &str, replicas: u32) -> Value {
    json!({
        "Name": format!("{stack}_{key}"),
        "Labels": { STACK_LABEL: stack },
        "Mode": { "Replicated": { "Replicas": replicas } },
        "TaskTemplate": { "ContainerSpec": { "Image": "busybox" }, "Networks": [{ "Target": "none" }] },
    })
}

fn deploy(service: &Value) -> Message {
    let create = v1::CreateServiceRequest { document: service.to_string(), ..Default::default() };
    step(service["Name"].as_str().unwrap(), StepKind::Deploy, Request::CreateService(create))
}

/// The second step stays pending, because `shop_db` cannot run.
fn db_then_web() -> Vec<Message> {
    let wait = StepWait { service: "shop_db".into(), until: Until::Converged, is_required: true };
    let mut web = deploy(&service("shop", "web", 0));
    web.step.as_mut().unwrap().after.push((&wait).into());
    vec![deploy(&service("shop", "db", 1)), web]
}

/// Each secret needs an entry of its own. As numbers, their bytes would take twice the space.
fn large_secrets() -> Vec<Message> {
    (0..3).map(|number| provide(&format!("shop_key{number}"), vec![0xff; 500_000])).collect()
}

fn release(stack: &str, mut steps: Vec<Message>) -> Vec<Message> {
    let header = v1::ReleaseHeader {
        stack: stack.into(),
        steps: steps.len().try_into().unwrap(),
        request_id: request_id(),
        ..Default::default()
    };
    steps.insert(0, Message { header: Some(header), ..Default::default() });
    steps
}

async fn commit(control: &mut Control, messages: Vec<Message>) -> Result<u32, Status> {
    Ok(control.commit_release(tokio_stream::iter(messages)).await?.into_inner().number)
}

async fn progress(control: &Control, stack: &str) -> Result<v1::ReleaseProgress, Status> {
    let request = v1::GetReleaseProgressRequest { stack: stack.into(), number: 0 };
    Ok(control.clone().get_release_progress(request).await?.into_inner())
}

async fn wait_for_result(control: &Control, expected: v1::ReleaseState) -> v1::ReleaseProgress {
    let state = |progress: &v1::ReleaseProgress| progress.release.as_ref().unwrap().state();
    let ended = until("the release ends", async || {
        progress(control, "shop").await.ok().filter(|found| state(found) != v1::ReleaseState::Deploying)
    })
    .await;
    assert_eq!(state(&ended), expected, "{ended:?}");
    ended
}

async fn wait_for_services(host: &Host, count: usize) {
    let has_all = |state: &State| (state.services().count() == count).then_some(());
    until("the services exist", async || host.manager.read(has_all)).await;
}

fn is_empty(state: &State) -> bool {
    state.services().count() + state.files().count() + state.stages().count() + state.histories().len() == 0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_larger_than_an_entry_is_carried_out_whole() {
    let leader = Host::first().await;
    let follower = Host::joined(&leader, "m2").await;
    let mut deployer = connect(&follower, "ci", v1::UserRole::Deployer).await;
    let largest = SecretOrConfigKind::Config.size_limit() - 1;
    let labels = json!({ STACK_LABEL: "shop", "note": "x".repeat(8_000) });
    let config = v1::CreateFileRequest {
        kind: v1::SecretOrConfigKind::Config.into(),
        document: json!({ "Name": "shop_config", "Labels": labels }).to_string(),
        data: vec![0xff; largest],
        ..Default::default()
    };
    let mut steps = large_secrets();
    steps.push(step("shop_config", StepKind::Provide, Request::CreateFile(config)));
    assert_eq!(commit(&mut deployer, release("shop", steps)).await.unwrap(), 1);
    wait_for_result(&deployer, v1::ReleaseState::Succeeded).await;
    let stored: usize = follower.manager.read(|state| state.files().map(|file| file.data.0.len()).sum());
    assert_eq!(stored, 1_500_000 + largest);
    assert_eq!(follower.manager.read(|state| state.stages().count()), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn staged_steps_fit_their_estimate_and_survive_a_snapshot() {
    let host = Host::first().await;
    let steps = [large_secrets(), db_then_web()].concat();
    commit(&mut host.control().await, release("shop", steps)).await.unwrap();
    let stage = host.manager.read(|state| state.stages().next().cloned()).unwrap();
    for staged in &stage.steps {
        let encoded = rmp_serde::to_vec_named(staged).unwrap().len();
        assert!(encoded <= staged.bytes(), "{encoded} > {} for {staged:?}", staged.bytes());
    }
    let snapshot = rmp_serde::to_vec_named(&host.manager.read(State::snapshot)).unwrap();
    let restored = State::from_snapshot(rmp_serde::from_slice(&snapshot).unwrap()).unwrap();
    assert_eq!(restored.stage(&stage.id).unwrap().steps, stage.steps);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_and_stage_print_no_secret_or_registry_login() {
    let host = Host::first().await;
    let create = v1::CreateServiceRequest {
        document: service("shop", "db", 1).to_string(),
        registry_login: PASSWORD.into(),
        ..Default::default()
    };
    let db = step("shop_db", StepKind::Deploy, Request::CreateService(create));
    let messages = release("shop", vec![provide("shop_key", PASSWORD.into()), db]);
    commit(&mut host.control().await, messages.clone()).await.unwrap();
    let printed = host.manager.read(|state| format!("{messages:?} {:?}", state.stages().next().unwrap()));
    let as_bytes = format!("{:?}", PASSWORD.as_bytes());
    assert!(!printed.contains(PASSWORD) && !printed.contains(&as_bytes), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_repeated_through_another_manager_makes_one_release() {
    let leader = Host::first().await;
    let follower = Host::joined(&leader, "m2").await;
    let messages = release("shop", db_then_web());
    assert_eq!(commit(&mut leader.control().await, messages.clone()).await.unwrap(), 1);
    // From here on, the same plan in a new request would be outdated.
    wait_for_services(&leader, 1).await;
    let mut control = follower.control().await;
    assert_eq!(commit(&mut control, messages).await.unwrap(), 1);
    assert_eq!(list(&mut control, "shop").await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_commit_changes_nothing() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let messages = release("shop", large_secrets());
    for sent in 0..messages.len() {
        let error = commit(&mut control, messages[..sent].to_vec()).await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument, "{error}");
        assert!(host.manager.read(is_empty));
    }
    assert_eq!(commit(&mut control, messages).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployer_commits_and_follows_only_within_its_grants() {
    let host = Host::first().await;
    let mut deployer = connect(&host, "ci", v1::UserRole::Deployer).await;
    let foreign = deploy(&service("bank", "web", 0));
    let mut with_bind = service("shop", "web", 0);
    with_bind["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{ "Type": "bind", "Source": "/srv", "Target": "/srv" }]);
    for (stack, last, code) in [
        ("bank", foreign.clone(), Code::PermissionDenied),
        ("shop", foreign.clone(), Code::InvalidArgument),
        ("shop", provide("bank_key", vec![1]), Code::PermissionDenied),
        ("shop", deploy(&with_bind), Code::PermissionDenied),
    ] {
        let messages = release(stack, vec![provide("shop_key", vec![1]), last]);
        let error = commit(&mut deployer, messages).await.unwrap_err();
        assert_eq!(error.code(), code, "{error}");
        assert!(host.manager.read(is_empty));
    }
    commit(&mut host.control().await, release("bank", vec![foreign])).await.unwrap();
    for stack in ["bank", "unknown"] {
        assert_eq!(progress(&deployer, stack).await.unwrap_err().code(), Code::PermissionDenied);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_of_a_removed_deployer_fails_and_viewers_get_no_details() {
    let host = Host::first().await;
    let mut admin = host.control().await;
    let mut deployer = connect(&host, "ci", v1::UserRole::Deployer).await;
    // The release only keeps the database, so scaling that to 0 lets it continue.
    let document = service("shop", "db", 1).to_string();
    deployer.create_service(v1::CreateServiceRequest { document, ..Default::default() }).await.unwrap();
    let db = host.manager.read(|state| state.services().next().cloned()).unwrap();
    let mut messages = release("shop", db_then_web());
    messages[0].header.as_mut().unwrap().services.insert(db.id.to_string(), db.revision);
    let kept = ReleaseStep::new("shop_db".into(), StepKind::Keep);
    messages[1] = Message { step: Some((&kept).into()), ..Default::default() };
    commit(&mut deployer, messages).await.unwrap();
    admin.remove_user(v1::RemoveUserRequest { reference: "ci".into(), ..Default::default() }).await.unwrap();
    let document = service("shop", "db", 0).to_string();
    let scale = v1::UpdateServiceRequest { reference: "shop_db".into(), document, ..Default::default() };
    admin.update_service(scale).await.unwrap();

    let whole = wait_for_result(&admin, v1::ReleaseState::Failed).await;
    assert!(whole.services[1].details.contains("was removed"), "{whole:?}");
    assert_eq!(host.manager.read(|state| state.services().count()), 1);
    let seen = progress(&connect(&host, "eve", v1::UserRole::Viewer).await, "shop").await.unwrap();
    assert_eq!(seen.services[1].cause(), v1::FailureCause::Rejected);
    assert!(!format!("{seen:?}").contains("was removed"), "{seen:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_log_names_the_user_for_the_commit_and_each_step() {
    let host = Host::first().await;
    let mut deployer = connect(&host, "ci", v1::UserRole::Deployer).await;
    let steps = vec![provide("shop_key", PASSWORD.into()), deploy(&service("shop", "web", 0))];
    commit(&mut deployer, release("shop", steps)).await.unwrap();
    for (method, object) in
        [("CommitRelease", "shop"), ("CreateFile", "shop_key"), ("CreateService", "shop_web")]
    {
        let line = until(method, async || {
            let text = std::fs::read_to_string(host.dir().join("audit/audit.log")).ok()?;
            text.lines().find(|line| line.contains(method)).map(str::to_owned)
        })
        .await;
        assert!(line.contains("\"user ci ") && line.contains(object) && !line.contains(PASSWORD), "{line}");
    }
}
