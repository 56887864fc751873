//! Replacing the root CA of a running cluster, and renewing expired certificates.

use crate::harness::{Host, WorkerHost, admit};
use crate::poll::until;
use swarm_identity::{
    CaDigest, Credentials, Dialler, NodeIdentity, RootCa, Subject, UserIdentity, Validity, new_key_and_csr,
    random,
};
use swarm_model::{Cluster, Role};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::worker_message::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

const HOUR_MS: u64 = 3_600_000;

fn cluster(host: &Host) -> Cluster {
    host.manager.read(|state| state.cluster().cloned()).unwrap()
}

/// Begins a rotation of the root CA. If `cert` and `key` are empty, the manager generates the new root.
async fn rotate(host: &Host, cert: &str, key: &str) -> Result<(), Status> {
    let request = v1::RotateRootRequest { ca_cert: cert.into(), ca_key: key.into(), ..Default::default() };
    host.control().await.rotate_root(request).await.map(drop)
}

async fn progress(host: &Host) -> Option<v1::RootRotation> {
    let answer = host.control().await.get_cluster(v1::GetClusterRequest {}).await.unwrap();
    answer.into_inner().rotation
}

/// Renews as a daemon does: first it trusts the new roots, then it gets a certificate.
async fn renew(credentials: &Credentials, host: &Host) {
    let roots = cluster(host).roots();
    credentials.replace(credentials.with_roots(&roots).unwrap()).unwrap();
    let channel = Dialler::new(credentials.clone()).to_manager(&host.addr.to_string()).await.unwrap();
    let (key, csr_der) = new_key_and_csr().unwrap();
    let answer = CaClient::new(channel).renew(v1::RenewRequest { csr_der }).await.unwrap().into_inner();
    credentials.replace(NodeIdentity::new(key, &answer.certificate_chain, &roots).unwrap()).unwrap();
}

/// Opens a session and reports the trusted root. The session lasts until the returned sender is dropped.
async fn session(credentials: &Credentials, host: &Host, hostname: &str) -> mpsc::Sender<v1::WorkerMessage> {
    let channel = Dialler::new(credentials.clone()).to_manager(&host.addr.to_string()).await.unwrap();
    let (send, messages) = mpsc::channel(8);
    let say = |message| v1::WorkerMessage { message: Some(message) };
    let register = v1::Register {
        hostname: hostname.into(),
        features: swarm_model::FEATURE_LEVEL,
        last_session: Some(String::new()),
        ..Default::default()
    };
    send.try_send(say(Message::Register(register))).unwrap();
    let root_digest = credentials.issuing_root().unwrap().as_bytes().to_vec();
    let mut client = v1::dispatcher_client::DispatcherClient::new(channel);
    let mut told = client.session(ReceiverStream::new(messages)).await.unwrap().into_inner();
    let first = told.message().await.unwrap().unwrap();
    let Some(v1::manager_message::Message::Welcome(welcome)) = first.message else { panic!("{first:?}") };
    assert!(now_ms().abs_diff(welcome.now_ms) < 60_000, "the welcome must contain the manager's time");
    send.try_send(say(Message::Trust(v1::Trust { root_digest }))).unwrap();
    tokio::spawn(async move { while let Ok(Some(_)) = told.message().await {} });
    send
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_roots_are_valid_until_all_nodes_have_renewed() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let (old_token, before) = (host.token(Role::Worker).await, worker.credentials.ca_digest());
    rotate(&host, "", "").await.unwrap();
    let rotating = progress(&host).await.unwrap();
    assert_eq!((rotating.nodes, rotating.renewed), (2, 0));
    // Tokens still name the old root. A joining node that knows only the old root is admitted, and gets a
    // certificate that the new root has signed.
    assert_eq!(host.token(Role::Worker).await.to_string(), old_token.to_string());
    let joined = admit(host.addr, &old_token, "w2").await.unwrap();
    assert_eq!(
        joined.issuing_root(),
        None,
        "the node does not know the new root yet, only the old one that cross-signed it"
    );
    let joined = Credentials::new(joined).unwrap();
    // Nodes with old and new certificates can connect to each other.
    renew(&worker.credentials, &host).await;
    assert_ne!(worker.credentials.issuing_root(), Some(before));
    let _w1 = session(&worker.credentials, &host, "w1").await;
    renew(&joined, &host).await;
    let _w2 = session(&joined, &host, "w2").await;
    until("both workers are recorded as renewed", async || {
        (progress(&host).await?.renewed == 2).then_some(())
    })
    .await;
    assert!(cluster(&host).rotation.is_some(), "the manager itself has not renewed yet");
    renew(&host.credentials, &host).await;
    let _m = session(&host.credentials, &host, "m1").await;
    until("the rotation ends", async || progress(&host).await.is_none().then_some(())).await;
    let after = cluster(&host);
    assert_ne!(CaDigest::of_pem(&after.root_ca_cert), Some(before));
    // Tokens now name the new root. Older ones are rejected.
    let token = host.token(Role::Worker).await;
    assert_eq!(Some(token.digest()), CaDigest::of_pem(&after.root_ca_cert));
    assert!(admit(host.addr, &token, "w3").await.is_ok());
    let refused = admit(host.addr, &old_token, "w4").await.unwrap_err();
    assert!(refused.message().contains("predates a root CA rotation"), "{}", refused.message());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_created_during_a_rotation_outlives_the_old_root() {
    let host = Host::first().await;
    rotate(&host, "", "").await.unwrap();
    let (key, csr_der) = new_key_and_csr().unwrap();
    let request = v1::CreateUserRequest {
        name: "anna".into(),
        role: v1::UserRole::Viewer.into(),
        csr_der,
        ..Default::default()
    };
    let made = host.control().await.create_user(request).await.unwrap().into_inner();
    let user = UserIdentity::new(key, &made.certificate_chain).unwrap();
    // This manager still has a certificate of the old root and trusts both.
    let roots = cluster(&host).roots();
    host.credentials.replace(host.credentials.with_roots(&roots).unwrap()).unwrap();
    let list_nodes = async || {
        let channel = user.channel(&host.addr.to_string()).await.map_err(|e| e.to_string())?;
        let mut control = v1::control_client::ControlClient::new(channel);
        control.list_nodes(v1::ListNodesRequest {}).await.map(drop).map_err(|e| e.to_string())
    };
    assert_eq!(list_nodes().await, Ok(()));
    renew(&host.credentials, &host).await;
    let _m = session(&host.credentials, &host, "m1").await;
    until("the rotation ends", async || progress(&host).await.is_none().then_some(())).await;
    let new = cluster(&host).roots();
    host.credentials.replace(host.credentials.with_roots(&new).unwrap()).unwrap();
    assert_eq!(list_nodes().await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_of_an_abandoned_root_can_be_renewed() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    rotate(&host, "", "").await.unwrap();
    renew(&worker.credentials, &host).await;
    let first = worker.credentials.issuing_root();
    rotate(&host, "", "").await.unwrap();
    // The worker's certificate is accepted because of its cross certificate, although its root is no longer
    // trusted.
    renew(&worker.credentials, &host).await;
    assert!(worker.credentials.issuing_root() != first && worker.credentials.issuing_root().is_some());
    assert_eq!(progress(&host).await.unwrap().renewed, 0);
}

/// An external root CA as an operator may provide it: certificate and key.
fn external() -> (String, String) {
    let ca = RootCa::generate(random::new_id(), now_ms()).unwrap();
    (ca.cert_pem().to_owned(), ca.key_pem().unwrap().to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_external_roots_are_rejected_a_valid_one_issues() {
    let host = Host::first().await;
    let ((good, key), (other, other_key)) = (external(), external());
    let cases = [
        (format!("{good}{other}"), key.as_str(), "2 certificates"),
        (good.clone(), other_key.as_str(), "does not belong to its certificate"),
        ("nothing".into(), &key, "PEM"),
        (good.clone(), "nothing", "-----BEGIN PRIVATE KEY-----"),
        (key.clone(), &good, "swapped"),
    ];
    for (cert, key, said) in &cases {
        let refused = rotate(&host, cert, key).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().contains(said), "{said}: {}", refused.message());
        assert!(progress(&host).await.is_none());
    }
    // A client may send one file that has both the certificate and the key.
    let both = format!("{good}{key}");
    rotate(&host, &both, &both).await.unwrap();
    assert_eq!(progress(&host).await.unwrap().root_ca_cert, good);
    assert!(!cluster(&host).is_root_key_exposed());
    let worker = WorkerHost::joined(&host, "w1").await;
    renew(&worker.credentials, &host).await;
    assert_eq!(
        worker.credentials.issuing_root(),
        CaDigest::of_pem(&good),
        "new certificates must come from the external root"
    );
}

/// An expired certificate of the worker, issued by `ca`.
fn expired(worker: &WorkerHost, ca: &RootCa, trusted: &str) -> Credentials {
    let (key, csr) = new_key_and_csr().unwrap();
    let peer = worker.credentials.peer();
    let subject = Subject { node: peer.node, role: peer.role, cluster: peer.cluster };
    let validity = Validity { from_ms: now_ms() - 3 * HOUR_MS, until_ms: now_ms() - HOUR_MS };
    let chain = ca.sign(&csr, &subject, validity).unwrap();
    Credentials::new(NodeIdentity::new(key, &chain, trusted).unwrap()).unwrap()
}

/// Renews an expired certificate by its key. The key signs `signed`, or the certificate request if `signed` is empty.
async fn renew_by_key(
    credentials: &Credentials,
    host: &Host,
    signed: &[u8],
) -> Result<v1::IssueResponse, Status> {
    let (_, csr_der) = new_key_and_csr().unwrap();
    let (certificate_chain, proof) =
        credentials.prove(if signed.is_empty() { &csr_der } else { signed }).unwrap();
    let channel = Dialler::new(credentials.clone())
        .to_manager_without_certificate(&host.addr.to_string())
        .await
        .unwrap();
    let request = v1::RenewExpiredRequest { csr_der, certificate_chain, proof };
    CaClient::new(channel).renew_expired(request).await.map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_certificate_renews_by_its_key_within_the_grace_period() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let ours = cluster(&host);
    let ca = RootCa::from_pem(&ours.root_ca_cert, &ours.root_ca_key).unwrap();
    let old = expired(&worker, &ca, &ours.root_ca_cert);
    assert!(
        Dialler::new(old.clone()).to_manager(&host.addr.to_string()).await.is_err(),
        "TLS must reject an expired certificate"
    );
    let answer = renew_by_key(&old, &host, &[]).await.unwrap();
    assert_eq!(answer.node, worker.node().to_string());
    // A signature of another request is rejected.
    let refused = renew_by_key(&old, &host, b"another request").await.unwrap_err();
    assert!(refused.message().contains("not signed by the key"), "{}", refused.message());
    let update = v1::UpdateClusterRequest { cert_grace_ms: Some(60_000), ..Default::default() };
    host.control().await.update_cluster(update).await.unwrap();
    let late = renew_by_key(&old, &host, &[]).await.unwrap_err();
    assert_eq!(late.code(), Code::PermissionDenied);
    assert!(late.message().contains("join again"), "{}", late.message());
    let update = v1::UpdateClusterRequest { cert_grace_ms: Some(2 * HOUR_MS), ..Default::default() };
    host.control().await.update_cluster(update).await.unwrap();
    let remove =
        v1::RemoveNodeRequest { reference: worker.node().to_string(), force: true, ..Default::default() };
    host.control().await.remove_node(remove).await.unwrap();
    let removed = renew_by_key(&old, &host, &[]).await.unwrap_err();
    assert!(removed.message().contains("removed"), "{}", removed.message());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_another_cluster_or_ca_renews_nothing() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let ours = cluster(&host);
    let foreign = RootCa::generate(random::new_id(), now_ms()).unwrap();
    let both = format!("{}{}", ours.root_ca_cert, foreign.cert_pem());
    let from_other_ca = expired(&worker, &foreign, &both);
    let refused = renew_by_key(&from_other_ca, &host, &[]).await.unwrap_err();
    assert!(refused.message().contains("not issued by this cluster's CA"), "{}", refused.message());
    // A certificate that this CA issued for another cluster is rejected by TLS.
    let ca = RootCa::from_pem(&ours.root_ca_cert, &ours.root_ca_key).unwrap();
    let (key, csr) = new_key_and_csr().unwrap();
    let subject = Subject { node: worker.node(), role: Role::Worker, cluster: random::new_id() };
    let chain = ca.sign(&csr, &subject, Validity::starting(now_ms(), HOUR_MS)).unwrap();
    let other = Credentials::new(NodeIdentity::new(key, &chain, &ours.root_ca_cert).unwrap()).unwrap();
    assert!(Dialler::new(other).to_manager(&host.addr.to_string()).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_certificates_use_the_latest_expiry_setting() {
    let host = Host::first().await;
    let worker = WorkerHost::joined(&host, "w1").await;
    let update = v1::UpdateClusterRequest { cert_expiry_ms: Some(2 * HOUR_MS), ..Default::default() };
    host.control().await.update_cluster(update).await.unwrap();
    renew(&worker.credentials, &host).await;
    let left = worker.credentials.validity().until_ms - now_ms();
    assert!((HOUR_MS..=2 * HOUR_MS).contains(&left), "{left}");
    let update = v1::UpdateClusterRequest { cert_expiry_ms: Some(1), ..Default::default() };
    let refused = host.control().await.update_cluster(update).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
}
