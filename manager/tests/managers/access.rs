//! Calls every method of every service as every kind of caller.

use crate::harness::{Host, WorkerHost, request_id};
use crate::poll::until;
use crate::sessions::Session;
use std::path::Path;
use swarm_identity::{Credentials, Dialler, NodeIdentity, RootCa, Subject, UserIdentity, Validity};
use swarm_identity::{admission, new_key_and_csr};
use swarm_model::Role;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// Calls a method with an empty message. If the method is permitted, its service gets a request in which all fields are
/// missing.
async fn call(channel: &Channel, method: &str) -> Result<(), Status> {
    let mut client = Grpc::new(channel.clone());
    client.ready().await.map_err(|e| Status::unavailable(e.to_string()))?;
    let path = format!("/swarm.v1.{method}").parse().unwrap();
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    client.server_streaming(Request::new(()), path, codec).await.map(drop)
}

const VIEWER_METHODS: [&str; 27] = [
    "Streams/OpenStream",
    "Control/GetCluster",
    "Control/ListNodes",
    "Control/GetNode",
    "Control/ListNetworks",
    "Control/GetNetwork",
    "Control/ListEndpoints",
    "Control/ListPolicies",
    "Control/TestPolicy",
    "Control/ListJoinTokens",
    "Control/ListUsers",
    "Control/ListVolumes",
    "Control/ListServices",
    "Control/ListTasks",
    "Control/WatchEvents",
    "Control/ReadStats",
    "Control/GetDrain",
    "Control/Examine",
    "Control/AskNode",
    "Control/ListRoutes",
    "Control/CheckRoutes",
    "Control/ReadRouteTraffic",
    "Control/ListCertificates",
    "Control/ListImages",
    "Control/ListReleases",
    "Control/GetRelease",
    "Control/GetReleaseProgress",
];
const DEPLOYER_METHODS: [&str; 42] = [
    "Ca/GetRootCa",
    "Streams/OpenStream",
    "Control/GetCluster",
    "Control/ListNodes",
    "Control/ListNetworks",
    "Control/GetNetwork",
    "Control/CreateNetwork",
    "Control/RemoveNetwork",
    "Control/ListServices",
    "Control/ListTasks",
    "Control/CreateService",
    "Control/UpdateService",
    "Control/PromoteService",
    "Control/RemoveService",
    "Control/ListFiles",
    "Control/CreateFile",
    "Control/UpdateFile",
    "Control/RemoveFile",
    "Control/CheckChanges",
    "Control/ResolveImage",
    "Control/ListVolumes",
    "Control/ReadStats",
    "Control/RunJob",
    "Control/StopJob",
    "Control/RebalanceService",
    "Control/ReadRouteLogs",
    "Control/ListRoutes",
    "Control/CheckRoutes",
    "Control/ReadRouteTraffic",
    "Control/ListCertificates",
    "Control/ListImages",
    "Control/ReuseImage",
    "Control/RemoveImage",
    "Control/CommitRelease",
    "Control/BeginRelease",
    "Control/FailRelease",
    "Control/RemoveRelease",
    "Control/ListReleases",
    "Control/GetRelease",
    "Control/GetReleaseProgress",
    "Control/BackUpStack",
    "Control/RestoreStack",
];
const OPERATOR_METHODS: [&str; 8] = [
    "Control/UpdateNode",
    "Control/CreateNetwork",
    "Control/RemoveNetwork",
    "Control/PruneNetworks",
    "Control/UpdateNetwork",
    "Control/RenewCertificate",
    "Control/ReadRouteLogs",
    "Control/ListFiles",
];

#[derive(Debug, Clone, Copy, PartialEq)]
enum CallerKind {
    Nobody,
    Worker,
    Removed,
    Viewer,
    Operator,
    Deployer,
    Admin,
    RemovedUser,
    Manager,
}

/// The expected permissions, written independently of the table in `control_rpcs.rs`.
fn may(who: CallerKind, method: &str) -> bool {
    let starts_with_any = |services: &[&str]| services.iter().any(|service| method.starts_with(service));
    let is_for_joining = ["Ca/GetRootCa", "Ca/Issue", "Ca/RenewExpired"].contains(&method);
    let is_for_all_users = method == "Ca/GetRootCa" || VIEWER_METHODS.contains(&method);
    match who {
        CallerKind::Nobody => is_for_joining,
        CallerKind::Worker => starts_with_any(&[
            "Ca/",
            "Dispatcher/",
            "Attachments/",
            "Blobs/DescribeImage",
            "Blobs/FetchBlob",
            "Recovery/Survey",
            "Streams/AttachStream",
            "Streams/AwaitStreamEnd",
        ]),
        // A removed node may join again.
        CallerKind::Removed => is_for_joining,
        CallerKind::Viewer => is_for_all_users,
        CallerKind::Operator => is_for_all_users || OPERATOR_METHODS.contains(&method),
        CallerKind::Admin => is_for_all_users || starts_with_any(&["Control/"]),
        CallerKind::Deployer => DEPLOYER_METHODS.contains(&method),
        CallerKind::RemovedUser => false,
        CallerKind::Manager => true,
    }
}

/// Whether a permitted call with an empty message leaves the calling node in the cluster, and Raft as it is.
fn is_harmless(method: &str) -> bool {
    ["Ca/", "Control/", "Streams/"].iter().any(|service| method.starts_with(service))
}

async fn check_all_methods(channel: &Channel, who: CallerKind) {
    for method in swarm_proto::methods_on_2377() {
        let may = may(who, method);
        if may && !is_harmless(method) {
            continue;
        }
        let answer = call(channel, method).await;
        let code = answer.as_ref().err().map(Status::code);
        let denied = matches!(code, Some(Code::PermissionDenied | Code::Unauthenticated));
        let said = answer.err().map(|status| status.message().to_owned()).unwrap_or_default();
        // An invalid token or certificate is rejected with these codes too.
        let is_about_request = ["token", "presented certificate"].iter().any(|what| said.contains(what));
        let denied =
            denied && !(method.starts_with("Ca/") && is_about_request) && !said.contains("not in your stack");
        assert_eq!(denied, !may, "{who:?} calls {method}: {code:?} {said}");
    }
}

pub async fn user(control: &mut ControlClient<Channel>, name: &str, role: v1::UserRole) -> UserIdentity {
    let (key, csr_der) = new_key_and_csr().unwrap();
    let grants =
        (role == v1::UserRole::Deployer).then(|| v1::Grants { stack: "shop".into(), ..Default::default() });
    let (name, role) = (name.to_owned(), role.into());
    let request = v1::CreateUserRequest { name, role, csr_der, grants, ..Default::default() };
    let made = control.create_user(request).await.unwrap().into_inner();
    UserIdentity::new(key, &made.certificate_chain).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_caller_reaches_exactly_its_methods() {
    let host = Host::first().await;
    let (mut control, addr) = (host.control().await, host.addr.to_string());
    let nobody = admission::channel(&addr, &host.credentials.ca_digest()).await.unwrap();
    check_all_methods(&nobody, CallerKind::Nobody).await;
    let (worker, removed) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    check_all_methods(
        &Dialler::new(worker.credentials.clone()).to_manager(&addr).await.unwrap(),
        CallerKind::Worker,
    )
    .await;
    let remove = v1::RemoveNodeRequest { reference: "w2".to_owned(), force: true, ..Default::default() };
    control.remove_node(remove).await.unwrap();
    check_all_methods(
        &Dialler::new(removed.credentials.clone()).to_manager(&addr).await.unwrap(),
        CallerKind::Removed,
    )
    .await;
    // All users are created first, because the admin's calls replace the root CA.
    let mut users = Vec::new();
    for (who, name, role) in [
        (CallerKind::Viewer, "vera", v1::UserRole::Viewer),
        (CallerKind::Operator, "otto", v1::UserRole::Operator),
        (CallerKind::Deployer, "ci", v1::UserRole::Deployer),
        (CallerKind::RemovedUser, "greta", v1::UserRole::Admin),
        (CallerKind::Admin, "anna", v1::UserRole::Admin),
    ] {
        users.push((who, user(&mut control, name, role).await.channel(&addr).await.unwrap()));
    }
    let remove = v1::RemoveUserRequest { reference: "greta".to_owned(), ..Default::default() };
    control.remove_user(remove).await.unwrap();
    for (who, channel) in users {
        check_all_methods(&channel, who).await;
    }
    check_all_methods(
        &Dialler::new(host.credentials.clone()).to_manager(&addr).await.unwrap(),
        CallerKind::Manager,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_of_another_ca_is_refused() {
    let host = Host::first().await;
    let ours = host.credentials.peer();
    let foreign = RootCa::generate(ours.cluster, 1_000).unwrap();
    let (key, csr) = new_key_and_csr().unwrap();
    let subject = Subject { node: ours.node, role: Role::Manager, cluster: ours.cluster };
    let chain =
        foreign.sign(&csr, &subject, Validity { from_ms: 1_000, until_ms: 4_000_000_000_000 }).unwrap();
    let roots = format!("{}{}", foreign.cert_pem(), host.credentials.root_ca_pem());
    let identity = Credentials::new(NodeIdentity::new(key, &chain, &roots).unwrap()).unwrap();
    assert!(Dialler::new(identity).to_manager(&host.addr.to_string()).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_token_request_shows_no_second_secret() {
    let host = Host::first().await;
    let request = v1::CreateJoinTokenRequest {
        role: v1::Role::Worker.into(),
        request_id: request_id(),
        ..Default::default()
    };
    let mut control = host.control().await;
    let made = control.create_join_token(request.clone()).await.unwrap().into_inner();
    let again = control.create_join_token(request).await.unwrap_err();
    assert!(again.message().contains("shown only once"), "{again}");
    assert!(made.token.starts_with("SWMTKN-1-"));
    assert_eq!(host.manager.read(|state| state.tokens().len()), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shown_secrets_are_not_in_the_audit_log() {
    let host = Host::first().await;
    let mut control = host.control().await;
    let create = v1::CreateJoinTokenRequest { role: v1::Role::Worker.into(), uses: 1, ..Default::default() };
    let made = control.create_join_token(create).await.unwrap().into_inner().token;
    let token = made.parse().unwrap();
    crate::harness::admit(host.addr, &token, "w1").await.unwrap();
    let refused = crate::harness::admit(host.addr, &token, "w2").await.unwrap_err();
    assert!(refused.message().contains("used up"), "{refused}");
    let text = until("both attempts to join are in the audit log", async || {
        let read = |name| std::fs::read_to_string(host.dir().join("audit").join(name)).ok();
        let text = read("audit.log")? + &read("others.log")?;
        (text.contains("node w1") && text.contains("node w2")).then_some(text)
    })
    .await;
    assert!(!text.contains(token.secret()) && !text.contains("SWMTKN"), "{text}");
    let line = text.lines().find(|line| line.contains("node w2")).unwrap();
    assert!(line.contains("\"refused\"") && line.contains("used up") && line.contains("127.0.0.1"), "{line}");
    assert!(Path::new(&host.dir().join("audit")).is_dir());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_check_and_denied_read_are_in_the_audit_log() {
    let host = Host::first().await;
    let deployer = user(&mut host.control().await, "ci", v1::UserRole::Deployer).await;
    let mut control = ControlClient::new(deployer.channel(&host.addr.to_string()).await.unwrap());
    let remove = v1::RemoveServiceRequest { reference: "wiki_db".to_owned(), ..Default::default() };
    let request = Some(v1::planned_change::Request::RemoveService(remove));
    let change = v1::PlannedChange { request, ..Default::default() };
    control.check_changes(tokio_stream::iter([change])).await.unwrap();
    control.list_users(v1::ListUsersRequest::default()).await.unwrap_err();
    let text = until("the denied read is in the audit log", async || {
        let text = std::fs::read_to_string(host.dir().join("audit/others.log")).ok()?;
        text.contains("may not list users").then_some(text)
    })
    .await;
    let line = text.lines().find(|line| line.contains("remove service wiki_db")).unwrap();
    assert!(line.contains("\"user ci ") && line.contains("\"refused\""), "{line}");
}

/// Checks every message that a worker receives while another node attaches endpoints to a network that the worker is
/// not on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_receives_only_what_its_endpoints_need() {
    let host = Host::first_with_lasting_sessions().await;
    let (mine, other) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    let (shared, foreign) =
        (host.create_network("shared").await.unwrap(), host.create_network("foreign").await.unwrap());
    let mut control = host.control().await;
    let role = v1::Role::Worker.into();
    control.create_join_token(v1::CreateJoinTokenRequest { role, ..Default::default() }).await.unwrap();
    user(&mut control, "anna", v1::UserRole::Admin).await;
    other.attach(&host, "foreign", "hidden-before").await.unwrap();
    let mut session = Session::open(&mine, &host, &[]).await.unwrap();
    mine.attach(&host, "shared", "own").await.unwrap();
    other.attach(&host, "foreign", "hidden-after").await.unwrap();
    let (_, revision) = other.attach(&host, "shared", "neighbour").await.unwrap();
    session.reach(revision).await;
    let heard = session.heard;
    assert!(["own", "neighbour", &shared.id].iter().all(|needed| heard.contains(needed)), "{heard}");
    let (worker, manager, key) = host.manager.read(|state| {
        let cluster = state.cluster().unwrap();
        let secrets = &cluster.join_secrets;
        (secrets.worker.clone(), secrets.manager.clone(), cluster.root_ca_key.clone())
    });
    let key = key.lines().nth(1).unwrap_or_default();
    for kept_back in ["hidden", "foreign", &foreign.id, "anna", &worker, &manager, key, "PRIVATE KEY"] {
        assert!(!heard.contains(kept_back), "a worker was told {kept_back}: {heard}");
    }
}
