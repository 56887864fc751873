//! Tests which servers a client accepts, and its errors for the others.

use crate::support::{Cluster, DAY_MS, Manager, who_am_i};
use swarm_identity::{
    Credentials, DialError, DialErrorKind, Dialler, Limits, NodeIdentity, Subject, Validity, admission,
    new_key_and_csr, random,
};
use swarm_model::Role;
use swarm_os::now_ms;

#[tokio::test]
async fn members_are_identified_by_their_certificates() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    for role in [Role::Worker, Role::Manager] {
        let credentials = cluster.credentials(role);
        let node = credentials.peer().node;
        let dialler = Dialler::new(credentials);
        let channel = dialler.to_manager(&manager.at()).await.expect("connected");
        assert_eq!(who_am_i(&channel).await.expect("answered"), format!("{role} {node}"));
        let channel = dialler.to_node(manager.addr, manager.node).await.expect("connected");
        assert_eq!(who_am_i(&channel).await.expect("answered"), format!("{role} {node}"));
    }
}

#[tokio::test]
async fn joiner_with_the_right_digest_is_answered() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let channel = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect("connected");
    assert_eq!(who_am_i(&channel).await.expect("answered"), "unauthenticated");
}

#[tokio::test]
async fn joiner_with_another_digest_sends_nothing() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let manager = Manager::of(&cluster).await;
    let error = admission::channel(&manager.at(), &other.ca.digest()).await.expect_err("refused");
    let expected = DialError::DigestMismatch {
        addr: manager.at(),
        expected: other.ca.digest(),
        presented: Some(cluster.ca.digest()),
    };
    assert_eq!(error, expected);
    assert_eq!(error.kind(), DialErrorKind::Untrusted);
    assert_eq!(manager.connections.counts().unauthenticated, 0);
}

/// The manager of another cluster appends our public root certificate to its chain.
#[tokio::test]
async fn foreign_certificate_with_our_root_appended_is_refused() {
    let (cluster, thief) = (Cluster::new(), Cluster::new());
    let (key, csr) = new_key_and_csr().expect("a key");
    let subject = thief.subject(Role::Manager);
    let chain = thief.ca.sign(&csr, &subject, Validity::starting(now_ms(), DAY_MS)).expect("signed");
    let chain = chain + cluster.ca.cert_pem();
    let identity = NodeIdentity::new(key, &chain, thief.ca.cert_pem()).expect("consistent");
    let manager = Manager::start(Credentials::new(identity).expect("credentials"), Limits::default()).await;
    let error = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect_err("refused");
    assert_eq!(error, DialError::ForeignCa { addr: manager.at() });
}

#[tokio::test]
async fn worker_is_refused_as_a_manager() {
    let cluster = Cluster::new();
    let worker = Manager::start(cluster.credentials(Role::Worker), Limits::default()).await;
    let dialler = cluster.dialler(Role::Worker);
    for error in [
        dialler.to_manager(&worker.at()).await.expect_err("refused"),
        dialler.to_node(worker.addr, worker.node).await.expect_err("refused"),
        admission::channel(&worker.at(), &cluster.ca.digest()).await.expect_err("refused"),
    ] {
        assert!(matches!(error, DialError::NotAManager { .. }), "{error}");
    }
}

#[tokio::test]
async fn manager_with_another_node_id_is_refused() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let expected = random::new_id();
    let error = cluster.dialler(Role::Manager).to_node(manager.addr, expected).await.expect_err("refused");
    let found = matches!(&error, DialError::WrongNode { expected: e, presented, .. }
        if *e == expected && presented.contains(manager.node.as_str()));
    assert!(found, "{error}");
    assert!(!error.to_string().contains("DnsName"), "the error contains webpki's notation: {error}");
}

#[tokio::test]
async fn manager_of_another_cluster_is_refused() {
    let (one, other) = (Cluster::new(), Cluster::new());
    let manager = Manager::of(&one).await;
    let error = other.dialler(Role::Worker).to_manager(&manager.at()).await.expect_err("refused");
    assert_eq!(error, DialError::ForeignCa { addr: manager.at() });
}

/// Two clusters share a CA. They differ in the certificate's field O, which contains the cluster ID.
#[tokio::test]
async fn other_cluster_with_the_same_ca_is_rejected() {
    let cluster = Cluster::new();
    let foreign = Subject { cluster: random::new_id(), ..cluster.subject(Role::Manager) };
    let identity = cluster.certify(&foreign, Validity::starting(now_ms(), DAY_MS));
    let foreigner = Credentials::new(identity).expect("credentials");

    let manager = Manager::start(foreigner, Limits::default()).await;
    let error = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect_err("refused");
    assert_eq!(error, DialError::OtherCluster { addr: manager.at(), cluster: foreign.cluster });
}

#[tokio::test]
async fn expired_manager_is_rejected_with_its_age() {
    let cluster = Cluster::new();
    let past = Validity { from_ms: now_ms() - 2 * DAY_MS, until_ms: now_ms() - DAY_MS };
    let identity = cluster.certify(&cluster.subject(Role::Manager), past);
    let manager = Manager::start(Credentials::new(identity).expect("credentials"), Limits::default()).await;
    let error = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect_err("refused");
    let about_a_day = |s: u64| (86_400..86_460).contains(&s);
    assert!(matches!(&error, DialError::Expired { since_s, .. } if about_a_day(*since_s)), "{error}");
    let error = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect_err("refused");
    assert!(matches!(error, DialError::Expired { .. }), "{error}");
}

#[tokio::test]
async fn clock_behind_is_reported_in_seconds() {
    let cluster = Cluster::new();
    let future = Validity { from_ms: now_ms() + DAY_MS, until_ms: now_ms() + 2 * DAY_MS };
    let identity = cluster.certify(&cluster.subject(Role::Manager), future);
    let manager = Manager::start(Credentials::new(identity).expect("credentials"), Limits::default()).await;
    let error = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect_err("refused");
    let about_a_day = |s: u64| (86_340..=86_401).contains(&s);
    assert!(matches!(&error, DialError::NotYetValid { behind_s, .. } if about_a_day(*behind_s)), "{error}");
}

/// The error comes before anything is sent, because a manager's rejection would say less.
#[tokio::test]
async fn expired_node_is_rejected_before_dialing() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let past = Validity { from_ms: now_ms() - 2 * DAY_MS, until_ms: now_ms() - DAY_MS };
    let identity = cluster.certify(&cluster.subject(Role::Worker), past);
    let dialler = Dialler::new(Credentials::new(identity).expect("credentials"));
    let error = dialler.to_manager(&manager.at()).await.expect_err("refused");
    assert!(matches!(error, DialError::OwnExpired { since_s } if since_s >= 86_400), "{error}");
    assert_eq!(manager.connections.counts().members, 0);
}

/// With TLS 1.3 the client finishes the handshake before the server has checked the client's certificate.
/// Nevertheless the dial must fail, and not only a later RPC.
#[tokio::test]
async fn rejected_client_certificate_fails_the_dial() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    // Trusts our CA, but its own certificate is not valid yet.
    let future = Validity { from_ms: now_ms() + DAY_MS, until_ms: now_ms() + 2 * DAY_MS };
    let identity = cluster.certify(&cluster.subject(Role::Worker), future);
    let dialler = Dialler::new(Credentials::new(identity).expect("credentials"));
    let error = dialler.to_manager(&manager.at()).await.expect_err("refused");
    assert!(matches!(error, DialError::ExpiredThere { .. }), "{error}");
    assert_eq!(error.kind(), DialErrorKind::Refused);
}

#[tokio::test]
async fn each_connection_failure_has_its_own_error() {
    let cluster = Cluster::new();
    let dialler = cluster.dialler(Role::Worker);
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = socket.local_addr().expect("bound").to_string();

    let answers_http = tokio::spawn(async move {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let (mut stream, _) = socket.accept().await.expect("a caller");
        stream.read_u8().await.expect("a hello");
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.expect("written");
        let _ = stream.read_to_end(&mut Vec::new()).await;
    });
    let error = dialler.to_manager(&addr).await.expect_err("not TLS");
    assert_eq!(error, DialError::NotTls { addr: addr.clone() });
    answers_http.await.expect("done");

    let error = dialler.to_manager(&addr).await.expect_err("nobody there");
    assert!(matches!(&error, DialError::Unreachable { addr: a, .. } if *a == addr), "{error}");
    let error = dialler.to_manager("no-such-host.invalid:2377").await.expect_err("no such name");
    assert!(matches!(error, DialError::NotResolvable { .. }), "{error}");
    let error = dialler.to_manager("::1:2377").await.expect_err("no brackets");
    assert_eq!(error.kind(), DialErrorKind::Usage);
}

#[tokio::test]
async fn manager_is_dialed_by_host_name() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let dialler = cluster.dialler(Role::Worker);
    let by_name = format!("localhost:{}", manager.addr.port());
    dialler.to_manager(&by_name).await.expect("connected");
}
