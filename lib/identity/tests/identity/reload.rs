//! Credentials that are replaced while connections are open.

use crate::support::{Cluster, DAY_MS, Manager, who_am_i};
use std::net::SocketAddr;
use swarm_identity::{Credentials, CredentialsError, DialError, Dialler, Subject, Validity};
use swarm_model::Role;
use swarm_os::now_ms;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

#[tokio::test]
async fn listener_uses_replaced_certificate_for_new_connections() {
    let cluster = Cluster::new();
    let subject = cluster.subject(Role::Manager);
    // The first certificate has expired, so the client's result shows which of the two certificates the
    // server uses.
    let past = Validity { from_ms: now_ms() - 2 * DAY_MS, until_ms: now_ms() - DAY_MS };
    let expired = Credentials::new(cluster.certify(&subject, past)).expect("credentials");
    let manager = Manager::start(expired, Default::default()).await;
    let dialler = cluster.dialler(Role::Worker);
    let error = dialler.to_manager(&manager.at()).await.expect_err("expired");
    assert!(matches!(error, DialError::Expired { .. }), "{error}");

    let renewed = || cluster.certify(&subject, Validity::starting(now_ms(), DAY_MS));
    manager.credentials.replace(renewed()).expect("replaced");
    let channel = dialler.to_manager(&manager.at()).await.expect("connected");
    who_am_i(&channel).await.expect("answered");

    manager.credentials.replace(renewed()).expect("replaced again");
    who_am_i(&channel).await.expect("the old connection still works");
    assert_eq!(manager.connections.counts().members, 1);
}

/// A worker becomes a manager.
#[tokio::test]
async fn channel_reconnects_with_the_current_credentials() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let worker = cluster.subject(Role::Worker);
    let valid = Validity::starting(now_ms(), DAY_MS);
    let credentials = Credentials::new(cluster.certify(&worker, valid)).expect("credentials");
    let channel = Dialler::new(credentials.clone()).to_manager(&manager.at()).await.expect("connected");
    assert_eq!(who_am_i(&channel).await.expect("answered"), format!("worker {}", worker.node));

    let promoted = Subject { role: Role::Manager, ..worker.clone() };
    credentials.replace(cluster.certify(&promoted, valid)).expect("replaced");
    manager.connections.close_node(worker.node);
    let expected = format!("manager {}", worker.node);
    let mut said = String::new();
    for _ in 0..10 {
        // The first calls may still use the closed connection.
        if let Ok(answer) = who_am_i(&channel).await {
            said = answer;
            break;
        }
    }
    assert_eq!(said, expected);
}

/// Another cluster takes over the address of a channel.
#[tokio::test]
async fn failed_reconnect_has_its_reason_in_the_status() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (manager, foreign) = (Manager::of(&cluster).await, Manager::of(&other).await);
    let (addr, target) = moving_address(manager.addr).await;
    let channel = cluster.dialler(Role::Worker).to_manager(&addr).await.expect("connected");
    who_am_i(&channel).await.expect("answered");

    target.send_replace(foreign.addr);
    manager.connections.close_all();
    let mut found = None;
    for _ in 0..10 {
        // The first calls may still use the closed connection.
        let status = who_am_i(&channel).await.expect_err("a manager of another cluster is there");
        found = DialError::find(&status).cloned();
        if found.is_some() {
            break;
        }
    }
    assert_eq!(found, Some(DialError::ForeignCa { addr }));
}

/// Returns an address that forwards connections to the address last sent through the sender.
async fn moving_address(first: SocketAddr) -> (String, watch::Sender<SocketAddr>) {
    let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = socket.local_addr().expect("bound").to_string();
    let (sender, target) = watch::channel(first);
    tokio::spawn(async move {
        while let Ok((mut near, _)) = socket.accept().await {
            let target = *target.borrow();
            tokio::spawn(async move {
                let mut far = TcpStream::connect(target).await.expect("connected");
                // The connection ends when copying ends, with or without an error.
                let _ = copy_bidirectional(&mut near, &mut far).await;
            });
        }
    });
    (addr, sender)
}

#[test]
fn credentials_of_another_node_or_cluster_are_rejected() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let credentials = cluster.credentials(Role::Worker);
    let before = credentials.peer();
    let error = credentials.replace(cluster.node(Role::Worker)).expect_err("another node");
    assert!(matches!(error, CredentialsError::OtherNode { .. }), "{error}");
    let same_node = Subject { node: before.node, ..other.subject(Role::Worker) };
    let identity = other.certify(&same_node, Validity::starting(now_ms(), DAY_MS));
    let error = credentials.replace(identity).expect_err("another cluster");
    assert!(matches!(error, CredentialsError::OtherCluster { .. }), "{error}");
    assert_eq!(credentials.peer(), before);
}
