//! Orders certificates from pebble, Let's Encrypt's test CA, on loopback. Needs Debian's package `pebble`.
#![cfg(test)]

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};
use swarm_acme::{Ca, CaErrorKind, CaSession, read_certificate};
use swarm_model::{AcmeAccount, CertificateOrder, IssuedCertificate, KeyText, SiteName};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

struct Pebble {
    ca: Ca,
    /// pebble fetches challenges here.
    site: TcpListener,
    _processes: [Child; 2],
    _dir: TempDir,
}

impl Pebble {
    async fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let site = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let [api, dns, management] = free_addresses();
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
        let config = serde_json::json!({"pebble": {
            "listenAddress": api.to_string(),
            "certificate": "tls.pem",
            "privateKey": "tls.pem",
            "httpPort": site.local_addr().unwrap().port(),
            "certificateValidityPeriod": 120,
            "profiles": {"default": {"description": "", "validityPeriod": 120}},
            "retryAfter": {"authz": 1, "order": 1},
        }});
        std::fs::write(dir.path().join("tls.pem"), made.cert.pem() + &made.signing_key.serialize_pem())
            .unwrap();
        std::fs::write(dir.path().join("config.json"), config.to_string()).unwrap();
        let only_dns = "-http01= -https01= -tlsalpn01= -defaultIPv6=";
        let processes = [
            spawn(&dir, "pebble-challtestsrv", &format!("{only_dns} -dns01={dns} -management={management}")),
            spawn(&dir, "pebble", &format!("-config=config.json -dnsserver={dns}")),
        ];
        let deadline = Instant::now() + Duration::from_secs(60);
        while TcpStream::connect(api).await.is_err() || TcpStream::connect(management).await.is_err() {
            assert!(Instant::now() < deadline, "pebble has not started");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let ca = Ca::new(&format!("https://{api}/dir"), &made.cert.pem()).await.unwrap();
        Self { ca, site, _processes: processes, _dir: dir }
    }

    async fn serve(&self, body: &str) {
        loop {
            let (mut stream, _) = self.site.accept().await.unwrap();
            let _ = stream.read(&mut [0; 4_096]).await;
            let _ = stream.write_all(format!("HTTP/1.0 200 OK\r\n\r\n{body}").as_bytes()).await;
        }
    }

    async fn finish(
        &self,
        session: &CaSession,
        order: &CertificateOrder,
    ) -> Result<IssuedCertificate, swarm_acme::CaError> {
        let (host, body) = (host(), order.challenge.as_ref().map_or("", |challenge| &challenge.response));
        tokio::select! {
            result = session.finish(&host, order) => result,
            () = self.serve(body) => panic!("the site has stopped"),
        }
    }
}

fn free_addresses() -> [SocketAddr; 3] {
    let listeners = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    listeners.map(|listener| listener.local_addr().unwrap())
}

fn spawn(dir: &TempDir, binary: &str, arguments: &str) -> Child {
    let mut command = Command::new(binary);
    command
        .args(arguments.split(' '))
        .current_dir(dir)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "100")]);
    command.spawn().expect("install the package pebble")
}

fn host() -> SiteName {
    "shop.example.test".parse().unwrap()
}

#[tokio::test]
async fn order_gives_one_certificate_however_often_it_is_continued() {
    let pebble = Pebble::start().await;
    let account = pebble.ca.register("ops@example.test").await.unwrap();
    assert!(!account.terms.is_empty());
    let session = pebble.ca.sign_in(&account).await.unwrap();
    let order = session.order(&host(), None).await.unwrap();
    let issued = pebble.finish(&session, &order).await.unwrap();
    assert!(read_certificate(issued.pem.0.as_bytes()).unwrap().covers(&host()));
    assert!((79_000..=81_000).contains(&(issued.renew_at_ms - issued.not_before_ms)));

    let successor = pebble.ca.sign_in(&account).await.unwrap();
    assert_eq!(pebble.finish(&successor, &order).await.unwrap(), issued);
    successor.set_email("new@example.test").await.unwrap();
    successor.set_email("").await.unwrap();
}

/// Only newer versions of pebble support ARI. They reject the second order that replaces the same certificate.
#[tokio::test]
async fn certificate_is_renewed_whether_or_not_the_ca_accepts_replaces() {
    let pebble = Pebble::start().await;
    let session = pebble.ca.sign_in(&pebble.ca.register("").await.unwrap()).await.unwrap();
    let first = pebble.finish(&session, &session.order(&host(), None).await.unwrap()).await.unwrap();
    let window = session.renewal_window(&first).await.unwrap();
    println!("renewal window: {window:?}, expiry: {}", first.not_after_ms);
    assert!(
        window.is_none_or(|window| window.start < first.not_after_ms && window.end > first.not_before_ms)
    );
    for _ in 0..2 {
        let order = session.order(&host(), Some(&first)).await.unwrap();
        assert_ne!(pebble.finish(&session, &order).await.unwrap().pem, first.pem);
    }
}

#[tokio::test]
async fn wrong_response_fails_validation_with_the_reason_of_the_ca() {
    let pebble = Pebble::start().await;
    let session = pebble.ca.sign_in(&pebble.ca.register("").await.unwrap()).await.unwrap();
    let mut order = session.order(&host(), None).await.unwrap();
    order.challenge.as_mut().unwrap().response = "another site".into();
    for _ in 0..2 {
        let error = pebble.finish(&session, &order).await.unwrap_err();
        assert_eq!(error.kind, CaErrorKind::ValidationFailed, "{error}");
        assert!(error.reason.contains("another site"), "{error}");
    }
}

#[tokio::test]
async fn account_that_the_ca_has_lost_is_recognized() {
    let pebble = Pebble::start().await;
    let account = pebble.ca.register("").await.unwrap();
    let credentials = KeyText(account.credentials.0.replace("/my-account/", "/my-account/ff"));
    let session = pebble.ca.sign_in(&AcmeAccount { credentials, ..account }).await.unwrap();
    assert_eq!(session.order(&host(), None).await.unwrap_err().kind, CaErrorKind::UnknownAccount);
}

#[tokio::test]
async fn deactivated_account_is_told_apart_from_an_unauthorized_request() {
    let pebble = Pebble::start().await;
    let account = pebble.ca.register("").await.unwrap();
    let session = pebble.ca.sign_in(&account).await.unwrap();
    let order = session.order(&host(), None).await.unwrap();
    let other = pebble.ca.sign_in(&pebble.ca.register("").await.unwrap()).await.unwrap();
    assert_eq!(pebble.finish(&other, &order).await.unwrap_err().kind, CaErrorKind::Unauthorized);

    pebble.ca.sign_in(&account).await.unwrap().deactivate().await.unwrap();
    assert_eq!(session.order(&host(), None).await.unwrap_err().kind, CaErrorKind::UnknownAccount);
    assert_eq!(pebble.finish(&session, &order).await.unwrap_err().kind, CaErrorKind::UnknownAccount);
}
