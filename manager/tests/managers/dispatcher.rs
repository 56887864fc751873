//! Sessions of unauthenticated clients, of nodes that do not register first or register too often, and of nodes that pose as others.

use crate::harness::{Host, WorkerHost, control_of};
use crate::sessions::Session;
use swarm_identity::admission;
use swarm_model::FEATURE_LEVEL;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::manager_message::Message;
use swarm_proto::v1::{self, question, worker_message};
use tokio_stream::iter;
use tonic::Code;

fn heartbeat() -> v1::WorkerMessage {
    v1::WorkerMessage { message: Some(worker_message::Message::Heartbeat(v1::Heartbeat::default())) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeat_before_registration_is_an_error() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let mut dispatcher = worker.dispatcher(&host).await;
    let status = dispatcher.session(iter([heartbeat()])).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("must begin with a Register"), "{}", status.message());
    let session = Session::open(&worker, &host, &[]).await.unwrap();
    assert!(session.held.revision > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_registers_too_often_has_to_wait() {
    let host = Host::first().await;
    let (worker, other) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    for _ in 0..3 {
        Session::open(&worker, &host, &[]).await.unwrap();
    }
    let status = Session::open(&worker, &host, &[]).await.map(drop).unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("another manager"), "{}", status.message());
    Session::open(&other, &host, &[]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_control_api_is_closed_to_workers_and_unauthenticated_clients() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let mut control = control_of(&worker.credentials, host.addr).await;
    let listed = control.list_nodes(v1::ListNodesRequest {}).await.unwrap_err();
    assert_eq!(listed.code(), Code::PermissionDenied);
    let made = control.create_network(v1::CreateNetworkRequest::default()).await.unwrap_err();
    assert_eq!(made.code(), Code::PermissionDenied);
    let (addr, digest) = (host.addr.to_string(), host.credentials.ca_digest());
    let unauthenticated = || admission::channel(&addr, &digest);
    let asked =
        ControlClient::new(unauthenticated().await.unwrap()).list_nodes(v1::ListNodesRequest {}).await;
    assert_eq!(asked.unwrap_err().code(), Code::Unauthenticated);
    let opened = DispatcherClient::new(unauthenticated().await.unwrap()).session(iter([heartbeat()])).await;
    assert_eq!(opened.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(host.networks().await, ["ingress"]);
}

/// A session is a stream. There is no ID with which another node could take part in it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_belongs_to_the_node_in_the_certificate() {
    let host = Host::first_with_lasting_sessions().await;
    let (one, two) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    let mut first = Session::open(&one, &host, &[]).await.unwrap();
    // A node that claims another's hostname keeps its own identity.
    let posing = WorkerHost { credentials: two.credentials.clone(), hostname: "w1".to_owned() };
    let second = Session::open(&posing, &host, &[]).await.unwrap();
    assert_ne!(first.id, second.id);
    host.create_network("web").await.unwrap();
    let (endpoint, revision) = one.attach(&host, "web", "a").await.unwrap();
    first.reach(revision).await;
    assert_eq!(endpoint.node, one.node().to_string());
    assert!(second.networks().is_empty());
    assert_eq!(two.detach(&host, &endpoint.id).await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_assignment_is_complete() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    host.create_network("web").await.unwrap();
    let (endpoint, revision) = worker.attach(&host, "web", "a").await.unwrap();
    let (session, _to_manager) =
        Session::open_silent(&worker, &host, std::slice::from_ref(&endpoint.id)).await.unwrap();
    assert!(session.held.revision >= revision && session.steps == 0);
    assert_eq!((session.networks(), session.held.endpoints.len()), (vec!["web".to_owned()], 1));
}

/// Without this, the failure of a manager would make the others send thousands of complete assignments at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_session_continues_from_the_last_assignment() {
    let host = Host::first_with_lasting_sessions().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    host.create_network("web").await.unwrap();
    let (first, revision) = worker.attach(&host, "web", "a").await.unwrap();
    let mut session = Session::open(&worker, &host, std::slice::from_ref(&first.id)).await.unwrap();
    session.reach(revision).await;
    let known = session.held.clone();
    drop(session);
    let (second, revision) = worker.attach(&host, "web", "b").await.unwrap();
    WorkerHost::joined(&host, "w2").await;
    let held = [first.id, second.id];
    // Only a manager of the same feature level continues with an incremental assignment. Another sends a complete one.
    for (level, steps) in [(FEATURE_LEVEL, 1), (FEATURE_LEVEL - 1, 0)] {
        let known = Some((known.clone(), level));
        let (session, _to_manager) = Session::open_with(&worker, &host, &held, known).await.unwrap();
        assert_eq!(session.steps, steps, "the last manager had level {level}");
        assert!(session.held.revision >= revision);
        assert_eq!((session.held.endpoints.len(), session.held.members.len()), (2, 3));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_session_learns_of_new_managers() {
    let host = Host::first_with_heartbeat(3_000).await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let mut session = Session::open(&worker, &host, &[]).await.unwrap();
    assert_eq!(session.held.managers.len(), 1);
    let second = Host::joined(&host, "n2").await;
    while session.held.managers.len() < 2 {
        session.step().await.unwrap();
    }
    second.manager.leave(true).await.unwrap();
    while session.held.managers.len() > 1 {
        session.step().await.unwrap();
    }
    // The same session still gets heartbeats.
    while !matches!(session.next().await.unwrap(), Some(Message::Heartbeat(_))) {}
}

/// `swarmctl trace` asks the host of the target endpoint which packets it has seen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_hosts_answer_only_about_packets_on_networks_of_the_caller() {
    let host = Host::first().await;
    let (one, two) = (WorkerHost::joined(&host, "w1").await, WorkerHost::joined(&host, "w2").await);
    host.create_network("web").await.unwrap();
    host.create_network("db").await.unwrap();
    one.attach(&host, "web", "a").await.unwrap();
    let (near, _) = two.attach(&host, "web", "b").await.unwrap();
    let (far, _) = two.attach(&host, "db", "c").await.unwrap();
    let packets = question::Kind::ReportPackets(v1::ReportPackets::default());
    let log = question::Kind::Describe(v1::Describe {});
    for (endpoint, kind, code) in [
        (&far, packets.clone(), Code::FailedPrecondition),
        (&near, log, Code::PermissionDenied),
        // Allowed, but the other node has no session.
        (&near, packets, Code::Unavailable),
    ] {
        let question = Some(v1::Question { kind: Some(kind), ..v1::Question::default() });
        let request = v1::FollowPacketsRequest { endpoint: endpoint.id.clone(), question };
        let refused = one.attachments(&host).await.follow_packets(request).await.unwrap_err();
        assert_eq!(refused.code(), code, "{refused}");
    }
}
