//! Handshakes and certificates.

use crate::fixture::*;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::version::{TLS12, TLS13};
use rustls::{Error, HandshakeKind};
use swarm_model::KeyText;
use tokio::net::TcpStream;

#[tokio::test]
async fn both_versions_serve_requests_and_resume_sessions() {
    let (edge, identity) = (Edge::with(limits(), &["a.test:80"]).await, Identity::new("a.test"));
    edge.certify(&[("a.test", &identity)]);
    for config in [identity.client(&TLS12), identity.client(&TLS13)] {
        let mut client = Wire::new(edge.tls("a.test", &config).await.unwrap());
        client.send(GET).await;
        let (mut task, request) = edge.task.request().await;
        assert!(request.contains("X-Forwarded-Proto: https\r\n"));
        task.send(&OK.replace("OK", "OK\r\nconnection: close")).await;
        assert_eq!(client.status().await, 200);
        let resumed = edge.tls("a.test", &config).await.unwrap();
        assert_eq!(resumed.get_ref().1.handshake_kind(), Some(HandshakeKind::Resumed));
    }
}

#[tokio::test]
async fn first_curve_of_a_client_is_accepted_in_one_round_trip() {
    let edge = Edge::new().await;
    let identity = Identity::new("a.test");
    edge.certify(&[("a.test", &identity)]);
    for kx_groups in [vec![X25519, SECP256R1, SECP384R1], vec![SECP256R1, SECP384R1], vec![SECP384R1]] {
        let first = kx_groups[0].name();
        let provider = CryptoProvider { kx_groups, ..(*swarm_tls_provider::provider()).clone() };
        let stream = edge.tls("a.test", &identity.client_with(provider.into(), &TLS13)).await.unwrap();
        let (_, session) = stream.get_ref();
        assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), first);
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[tokio::test]
async fn unknown_or_missing_server_name_gets_an_alert() {
    let (edge, identity) = (Edge::new().await, Identity::new("a.test"));
    edge.certify(&[("a.test", &identity)]);
    for name in ["b.test", "127.0.0.1"] {
        let error = edge.tls(name, &identity.client(&TLS13)).await.unwrap_err();
        assert!(matches!(error.downcast(), Ok(Error::AlertReceived(_))), "{name}");
    }
}

#[tokio::test]
async fn only_a_host_that_waits_for_its_order_gets_the_placeholder() {
    let edge =
        Edge::with(limits(), &["a.test:80", "b.test:80/http", "host=c.test,target=80,certificate=own"]).await;
    let identity = Identity::new("a.test");
    let config = identity.client(&TLS13);
    for name in ["a.test", "b.test", "c.test", "d.test"] {
        let error = edge.tls(name, &config).await.unwrap_err();
        assert_eq!(matches!(error.downcast(), Ok(Error::InvalidCertificate(_))), name == "a.test", "{name}");
    }
    edge.certify(&[("a.test", &identity)]);
    edge.tls("a.test", &config).await.unwrap();
}

#[tokio::test]
async fn host_with_another_certificate_gets_421() {
    let edge = Edge::with(limits(), &["host=*.a.test,redirect_to=b.test", "own.a.test:80", PLAIN]).await;
    let wildcard = Identity::new("*.a.test");
    edge.certify(&[("*.a.test", &wildcard), ("own.a.test", &Identity::new("own.a.test"))]);
    let mut client = Wire::new(edge.tls("x.a.test", &wildcard.client(&TLS13)).await.unwrap());
    for (host, status) in [("y.a.test", 308), ("own.a.test", 421), ("a.test", 404)] {
        client.send(&GET.replace("a.test", host)).await;
        assert_eq!(client.status().await, status, "{host}");
    }
}

#[tokio::test]
async fn new_certificate_is_served_and_old_connections_stay() {
    let edge = Edge::with(limits(), &["host=a.test,redirect_to=b.test"]).await;
    let (old, new) = (Identity::new("a.test"), Identity::new("a.test"));
    edge.certify(&[("a.test", &old)]);
    let mut client = Wire::new(edge.tls("a.test", &old.client(&TLS13)).await.unwrap());
    edge.certify(&[("a.test", &new)]);
    edge.tls("a.test", &new.client(&TLS13)).await.unwrap();
    client.send(GET).await;
    assert_eq!(client.status().await, 308);
}

#[test]
fn certificate_with_unusual_line_ends_is_usable() {
    let identity = Identity::new("a.test");
    let joined = format!("{}{}", identity.0.cert.pem().trim_end(), identity.0.signing_key.serialize_pem());
    for line_end in ["\n", "\r\n", "\\n", " ", "\n  "] {
        let pem = KeyText(format!("\u{feff}{joined}").replace('\n', line_end));
        let unusable = swarm_proxy::Proxy::new().set_certificates(&[("a.test".parse().unwrap(), pem)].into());
        assert!(unusable.is_empty(), "{line_end:?}: {unusable:?}");
    }
}

#[test]
fn unusable_certificate_is_returned_with_its_reason() {
    let (certificate, key) =
        (Identity::new("a.test").0.cert.pem(), Identity::new("a.test").0.signing_key.serialize_pem());
    for (pem, reason) in [
        (format!("{certificate}{key}"), "does not match"),
        (certificate, "private key"),
        (key, "no PEM certificate"),
    ] {
        let unusable =
            swarm_proxy::Proxy::new().set_certificates(&[("a.test".parse().unwrap(), KeyText(pem))].into());
        assert!(unusable[0].1.contains(reason), "{unusable:?}");
    }
}

#[tokio::test]
async fn drain_serves_a_connection_that_is_still_in_its_handshake() {
    let (edge, identity) = (Edge::new().await, Identity::new("a.test"));
    edge.certify(&[("a.test", &identity)]);
    let (early, config) = (TcpStream::connect(edge.https).await.unwrap(), identity.client(&TLS13));
    // Connections are accepted in order, so this proves that the first one has been.
    edge.tls("a.test", &config).await.unwrap();
    stays_pending(edge.proxy.drain()).await;
    let mut client = Wire::new(handshake(early, "a.test", &config).await.unwrap());
    client.send(GET).await;
    assert_eq!(client.status().await, 404);
}
