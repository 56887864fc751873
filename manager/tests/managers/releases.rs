//! The history of a stack: who may change it, and what each role sees of it.

use crate::access::user;
use crate::harness::Host;
use serde_json::json;
use std::cell::Cell;
use swarm_model::{PRE_START_LABEL, STACK_LABEL};
use swarm_proto::all_pages;
use swarm_proto::v1::{self, control_client::ControlClient};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

pub type Control = ControlClient<Channel>;

pub const PASSWORD: &str = "correct-horse";

/// A deployer has the stack `shop`.
pub async fn connect(host: &Host, name: &str, role: v1::UserRole) -> Control {
    let identity = user(&mut host.control().await, name, role).await;
    ControlClient::new(identity.channel(&host.addr.to_string()).await.unwrap())
}

async fn begin(control: &mut Control, stack: &str) -> Result<u32, Status> {
    let request = v1::BeginReleaseRequest { stack: stack.into(), ..Default::default() };
    Ok(control.begin_release(request).await?.into_inner().number)
}

pub async fn list(control: &mut Control, stack: &str) -> Result<Vec<v1::Release>, Status> {
    Ok(control.list_releases(v1::ListReleasesRequest { stack: stack.into() }).await?.into_inner().releases)
}

async fn get(control: &mut Control, stack: &str) -> Result<v1::GetReleaseResponse, Status> {
    let request = v1::GetReleaseRequest { stack: stack.into(), number: 1, page: None };
    control.get_release(request).await.map(Response::into_inner)
}

pub fn secret(stack: &str, name: &str) -> v1::CreateFileRequest {
    let document = json!({ "Name": name, "Labels": { STACK_LABEL: stack } }).to_string();
    v1::CreateFileRequest { kind: v1::SecretOrConfigKind::Secret.into(), document, ..Default::default() }
}

fn update_key(stack: &str) -> v1::UpdateFileRequest {
    let reference = format!("{stack}_key");
    let v1::CreateFileRequest { kind, document, .. } = secret(stack, &reference);
    v1::UpdateFileRequest { kind, reference, document, ..Default::default() }
}

fn first_release(stack: &str) -> v1::ReleasedData {
    v1::ReleasedData { stack: stack.into(), number: 1 }
}

/// Makes release 1 of the secret `STACK_key` and of services that have `value` in their environments and hooks.
async fn deploy(admin: &mut Control, stack: &str, services: usize, value: &str) {
    let key = format!("{stack}_key");
    let request = v1::CreateFileRequest { data: b"first".into(), ..secret(stack, &key) };
    let id = admin.create_file(request).await.unwrap().into_inner().id;
    let file = json!({ "Name": "key", "UID": "0", "GID": "0" });
    let secrets = json!([{ "SecretID": id, "SecretName": key, "File": file }]);
    let container = json!({ "Image": "busybox", "Env": [format!("A={value}")], "Secrets": secrets });
    let steps = json!([{ "command": ["migrate", PASSWORD] }]).to_string();
    for number in 0..services {
        let document = json!({
            "Name": format!("{stack}_web{number}"),
            "Labels": { STACK_LABEL: stack, PRE_START_LABEL: steps },
            "TaskTemplate": { "ContainerSpec": container, "Networks": [{ "Target": "none" }] },
        });
        let request = v1::CreateServiceRequest { document: document.to_string(), ..Default::default() };
        admin.create_service(request).await.unwrap();
    }
    assert_eq!(begin(admin, stack).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_through_a_follower_names_the_calling_user() {
    let leader = Host::first().await;
    let follower = Host::joined(&leader, "m2").await;
    deploy(&mut leader.control().await, "shop", 1, "").await;
    let mut deployer = connect(&follower, "ci", v1::UserRole::Deployer).await;
    assert_eq!(list(&mut deployer, "shop").await.unwrap().len(), 1);
    assert_eq!(begin(&mut deployer, "shop").await.unwrap(), 2);
    let releases = list(&mut deployer, "shop").await.unwrap();
    assert_eq!(releases[1].user, "ci");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployer_reaches_no_history_of_another_stack() {
    let host = Host::first().await;
    deploy(&mut host.control().await, "bank", 1, "").await;
    let mut deployer = connect(&host, "ci", v1::UserRole::Deployer).await;
    for stack in ["bank", "unknown"] {
        let fail = v1::FailReleaseRequest { stack: stack.into(), number: 1, ..Default::default() };
        let remove = v1::RemoveReleaseRequest { stack: stack.into(), number: 1, ..Default::default() };
        let copy =
            v1::CreateFileRequest { released_data: Some(first_release(stack)), ..secret("shop", "bank_key") };
        let errors = [
            begin(&mut deployer, stack).await.unwrap_err(),
            list(&mut deployer, stack).await.unwrap_err(),
            get(&mut deployer, stack).await.unwrap_err(),
            deployer.fail_release(fail).await.unwrap_err(),
            deployer.remove_release(remove).await.unwrap_err(),
            deployer.create_file(copy).await.unwrap_err(),
        ];
        for error in errors {
            assert_eq!(error.code(), Code::PermissionDenied, "{error}");
            assert_eq!(error.message(), format!("{stack:?} is not your stack"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewer_sees_no_environment_hook_or_secret_of_a_release() {
    let host = Host::first().await;
    let mut admin = host.control().await;
    deploy(&mut admin, "shop", 1, PASSWORD).await;
    let whole = get(&mut admin, "shop").await.unwrap();
    assert_eq!((whole.services[0].document.matches(PASSWORD).count(), whole.files.len()), (2, 1));
    let seen = get(&mut connect(&host, "eve", v1::UserRole::Viewer).await, "shop").await.unwrap();
    assert!(seen.services[0].is_redacted && seen.files.is_empty());
    assert!(!format!("{seen:?}").contains(PASSWORD), "{seen:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_data_returns_only_to_the_secret_that_had_it() {
    let host = Host::first().await;
    deploy(&mut host.control().await, "shop", 1, "").await;
    let mut deployer = connect(&host, "ci", v1::UserRole::Deployer).await;
    let change = v1::UpdateFileRequest { data: b"second".into(), ..update_key("shop") };
    deployer.update_file(change.clone()).await.unwrap();
    assert!(!get(&mut deployer, "shop").await.unwrap().files[0].is_current);

    let released_data = Some(first_release("shop"));
    let both = v1::UpdateFileRequest { released_data: released_data.clone(), ..change };
    assert_eq!(deployer.update_file(both).await.unwrap_err().code(), Code::InvalidArgument);
    for (stack, name, code) in
        [("shop", "shop_copy", Code::InvalidArgument), ("bank", "shop_key", Code::PermissionDenied)]
    {
        let copy = v1::CreateFileRequest { released_data: released_data.clone(), ..secret(stack, name) };
        assert_eq!(deployer.create_file(copy).await.unwrap_err().code(), code);
    }

    let restore = v1::UpdateFileRequest { released_data, ..update_key("shop") };
    let request = Some(v1::planned_change::Request::UpdateFile(restore.clone()));
    let changes = futures::stream::iter([v1::PlannedChange { request, ..Default::default() }]);
    assert!(deployer.check_changes(changes).await.unwrap().into_inner().results[0].has_new_data);
    assert!(!get(&mut deployer, "shop").await.unwrap().files[0].is_current);
    deployer.update_file(restore).await.unwrap();
    assert!(get(&mut deployer, "shop").await.unwrap().files[0].is_current);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_of_a_large_release_have_each_object_once() {
    let host = Host::first().await;
    let (mut admin, pages) = (host.control().await, Cell::new(0));
    deploy(&mut admin, "shop", 7, &"x".repeat(200_000)).await;
    let whole = get(&mut admin, "shop").await.unwrap();
    let request = v1::GetReleaseRequest { stack: "shop".into(), number: 1, page: Some("x".into()) };
    assert_eq!(admin.get_release(request.clone()).await.unwrap_err().code(), Code::InvalidArgument);
    let paged = all_pages(request, async |page| {
        pages.set(pages.get() + 1);
        admin.clone().get_release(page).await.map(Response::into_inner)
    });
    let paged = paged.await.unwrap();
    assert_eq!((pages.get(), paged.services.len()), (2, 7));
    assert!(paged.release.is_some() && paged.services == whole.services && paged.files == whole.files);
}
