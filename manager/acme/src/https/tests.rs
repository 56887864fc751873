use super::*;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

const DIRECTORY: &str = "200 OK\r\n\r\n{\"newNonce\": \"https://ca.test/nonce\"}";

#[derive(PartialEq)]
enum Setup {
    Direct,
    Untrusted,
    Proxied,
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

/// Fetches the directory from a server that sends `response` after the HTTP version.
async fn fetch(setup: Setup, response: &str) -> Result<serde_json::Value, CaError> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".into(), "ca.test".into()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(swarm_tls_provider::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let acceptor =
        TlsAcceptor::from(Arc::new(config.with_single_cert(vec![made.cert.der().clone()], key).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (url, proxies) = match setup {
        Setup::Proxied => {
            ("https://ca.test/dir".into(), Matcher::builder().https(format!("http://u:p@{address}")))
        }
        _ => (format!("https://{address}/dir"), Matcher::builder()),
    };
    let root = if setup == Setup::Untrusted { String::new() } else { made.cert.pem() };
    let https = Https::new(url.parse().unwrap(), &root, proxies.build_strict().unwrap()).unwrap();
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        if setup == Setup::Proxied {
            let head = read_head(&mut stream).await;
            assert!(head.starts_with("CONNECT ca.test:443 ") && head.contains("Basic dTpw"), "{head}");
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        }
        let Ok(mut stream) = acceptor.accept(stream).await else { return };
        let head = read_head(&mut stream).await;
        assert!(head.starts_with("GET /dir ") && head.contains("user-agent: swarmd/"), "{head}");
        let _ = stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await;
        let _ = stream.shutdown().await;
    };
    tokio::join!(https.fetch_directory(), serve).0
}

#[tokio::test]
async fn ca_is_reached_through_a_proxy() {
    fetch(Setup::Proxied, DIRECTORY).await.unwrap();
}

#[tokio::test]
async fn ca_is_trusted_only_with_its_root() {
    fetch(Setup::Direct, DIRECTORY).await.unwrap();
    assert_eq!(fetch(Setup::Untrusted, DIRECTORY).await.unwrap_err().kind, CaErrorKind::Unavailable);
}

#[tokio::test]
async fn oversized_or_invalid_directory_is_an_error() {
    let oversized = DIRECTORY.to_owned() + &" ".repeat(MAX_BODY_BYTES);
    for response in [&oversized, &DIRECTORY.replace("ca.test", "c a"), "404 No\r\n\r\n<html>"] {
        assert_eq!(fetch(Setup::Direct, response).await.unwrap_err().kind, CaErrorKind::Unavailable);
    }
}

#[tokio::test]
async fn retry_after_is_reported_and_bounded() {
    for (status, value, kind, wait) in [
        (429, "120", CaErrorKind::RateLimited, Duration::from_secs(120)),
        (503, "18446744073709551615", CaErrorKind::Unavailable, MAX_RETRY_AFTER),
        (429, "Fri, 31 Dec 1999 23:59:59 GMT", CaErrorKind::Unavailable, Duration::ZERO),
    ] {
        let error =
            fetch(Setup::Direct, &format!("{status} No\r\nRetry-After: {value}\r\n\r\n")).await.unwrap_err();
        assert_eq!((error.kind, error.retry_after), (kind, Some(wait)));
    }
}

#[tokio::test]
async fn rate_limit_with_status_503_means_a_busy_ca() {
    for (status, kind) in [(503, CaErrorKind::Unavailable), (403, CaErrorKind::RateLimited)] {
        let response = format!("{status} No\r\n\r\n{{\"type\": \"urn:ietf:params:acme:error:rateLimited\"}}");
        assert_eq!(fetch(Setup::Direct, &response).await.unwrap_err().kind, kind);
    }
}
