//! Limits, counts and closing of open connections.

use crate::support::{Cluster, DAY_MS, Manager, eventually, who_am_i};
use std::time::Duration;
use swarm_identity::{
    Cap, Credentials, DialError, Dialler, Limits, ListenError, Listener, OpenCounts, Served, Validity,
    admission, serve,
};
use swarm_model::Role;
use swarm_os::now_ms;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

#[tokio::test]
async fn closing_a_node_ends_only_its_connections() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let (removed, stays) = (cluster.credentials(Role::Worker), cluster.credentials(Role::Worker));
    let gone = Dialler::new(removed.clone());
    let channels = [
        gone.to_manager(&manager.at()).await.expect("connected"),
        gone.to_manager(&manager.at()).await.expect("connected"),
    ];
    let other = Dialler::new(stays).to_manager(&manager.at()).await.expect("connected");
    assert_eq!(manager.connections.counts().members, 3);

    manager.connections.close_node(removed.peer().node);
    eventually("the node's connections are gone", || manager.connections.counts().members == 1).await;
    who_am_i(&other).await.expect("untouched");
    drop(channels);

    // The node can connect again while its certificate is valid, and can be disconnected again.
    let again = gone.to_manager(&manager.at()).await.expect("connected");
    who_am_i(&again).await.expect("answered");
    manager.connections.close_node(removed.peer().node);
    eventually("the node's new connection is closed", || manager.connections.counts().members == 1).await;
}

#[tokio::test]
async fn counts_return_to_zero_when_connections_end() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let member = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    let unauthenticated = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect("connected");
    eventually("all handshakes are finished", || manager.connections.counts().handshakes == 0).await;
    let open = |counts: OpenCounts| (counts.handshakes, counts.unauthenticated, counts.members);
    assert_eq!(open(manager.connections.counts()), (0, 1, 1));
    drop((member, unauthenticated));
    eventually("all connections are closed", || open(manager.connections.counts()) == (0, 0, 0)).await;
    let counts = manager.connections.counts();
    assert_eq!((counts.accepted, counts.refused), (2, 0), "the totals must include closed connections");
    let mut noise = tokio::net::TcpStream::connect(manager.at()).await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut noise, b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    eventually("the caller without TLS is refused", || manager.connections.counts().refused == 1).await;
    // Nodes test the port like this.
    drop(tokio::net::TcpStream::connect(manager.at()).await.unwrap());
    let noise = tokio::net::TcpStream::connect(manager.at()).await.unwrap();
    eventually("both are accepted", || manager.connections.counts().handshakes == 1).await;
    drop(noise);
    eventually("both are gone", || manager.connections.counts().handshakes == 0).await;
    assert_eq!(manager.connections.counts().refused, 1, "a test of the port counts as a refused handshake");
}

#[tokio::test]
async fn full_unauthenticated_client_cap_does_not_block_members() {
    let cluster = Cluster::new();
    let limits = Limits { unauthenticated: Cap { total: 9, per_address: 1 }, ..Limits::default() };
    let manager = Manager::start(cluster.credentials(Role::Manager), limits).await;
    let digest = cluster.ca.digest();
    let first = admission::channel(&manager.at(), &digest).await.expect("connected");
    let error = admission::channel(&manager.at(), &digest).await.expect_err("above the cap");
    assert_eq!(error, DialError::Closed { addr: manager.at() });
    let member = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    who_am_i(&member).await.expect("answered");
    drop(first);
    eventually("the first client is no longer counted", || manager.connections.counts().unauthenticated == 0)
        .await;
    admission::channel(&manager.at(), &digest).await.expect("connected");
}

#[tokio::test]
async fn unauthenticated_client_is_disconnected_after_its_lifetime() {
    let cluster = Cluster::new();
    let limits = Limits { unauthenticated_lifetime: Duration::from_millis(50), ..Limits::default() };
    let manager = Manager::start(cluster.credentials(Role::Manager), limits).await;
    let _kept = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect("connected");
    eventually("the client is disconnected", || manager.connections.counts().unauthenticated == 0).await;
}

#[tokio::test]
async fn member_is_disconnected_when_its_certificate_expires() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let short = Validity { from_ms: now_ms() - DAY_MS, until_ms: now_ms() + 2_500 };
    let identity = cluster.certify(&cluster.subject(Role::Worker), short);
    let dialler = Dialler::new(Credentials::new(identity).expect("credentials"));
    let channel = dialler.to_manager(&manager.at()).await.expect("connected");
    who_am_i(&channel).await.expect("answered");
    assert_eq!(manager.connections.counts().members, 1);
    eventually("the member is disconnected when its certificate expires", || {
        manager.connections.counts().members == 0
    })
    .await;
    let error = dialler.to_manager(&manager.at()).await.expect_err("expired");
    assert!(matches!(error, DialError::OwnExpired { .. }), "{error}");
}

#[tokio::test]
async fn used_port_and_foreign_address_have_different_errors() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let bind = |addr| Listener::bind(addr, cluster.credentials(Role::Manager), Limits::default());
    let error = bind(manager.addr).await.err().expect("in use");
    assert!(matches!(error, ListenError::InUse { .. }), "{error}");
    let error = bind(([192, 0, 2, 1], 0).into()).await.err().expect("not ours");
    assert!(matches!(error, ListenError::NotLocal { .. }), "{error}");
}

#[tokio::test]
async fn port_is_closed_when_serving_ends() {
    let cluster = Cluster::new();
    let any = ([127, 0, 0, 1], 0).into();
    let credentials = cluster.credentials(Role::Manager);
    let listener = Listener::bind(any, credentials.clone(), Limits::default()).await.expect("a port");
    let addr = listener.local_addr();
    let served = Served { members: Routes::default(), unauthenticated: Routes::default() };
    let serving = tokio::spawn(serve(listener, served, CancellationToken::new()));
    drop(tokio::net::TcpStream::connect(addr).await.expect("listening"));
    serving.abort();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    while tokio::net::TcpStream::connect(addr).await.is_ok() {
        assert!(tokio::time::Instant::now() < deadline, "the port still accepts connections");
        tokio::task::yield_now().await;
    }
}
