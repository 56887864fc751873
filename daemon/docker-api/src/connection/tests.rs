//! Connections as clients open them, with an engine that sends exact bytes.

use crate::mock::{MockCluster, Served, get};
use swarm_proto::v1::ListFilesResponse;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const VERSION: &str = r#"{"Version":"20.10.24","ApiVersion":"1.41","MinAPIVersion":"1.12","Components":[]}"#;

#[tokio::test]
async fn attached_client_and_engine_exchange_raw_bytes() {
    let served = Served::new(&MockCluster::manager(), |dir| dir.join("engine.sock"));
    let engine = served.listen("engine.sock");
    let answering = async {
        let (mut stream, _) = engine.accept().await.unwrap();
        let mut received = String::new();
        stream.read_to_string(&mut received).await.unwrap();
        let typed = received.split_once("\r\n\r\n").unwrap().1;
        stream.write_all(format!("HTTP/1.1 101 UPGRADED\r\n\r\n\u{1}{typed}").as_bytes()).await.unwrap();
        received
    };
    let request = "POST /v1.41/containers/a/attach?stdin=1 HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello";
    let (answer, received) = tokio::join!(served.ask(request, true), answering);
    assert_eq!(answer, "HTTP/1.1 101 UPGRADED\r\n\r\n\u{1}hello");
    assert!(received.contains("\r\nUpgrade: tcp\r\n"), "{received}");
}

#[tokio::test]
async fn without_an_engine_only_the_swarms_calls_work() {
    let cluster = MockCluster::manager().with("ListFiles", ListFilesResponse::default());
    let served = Served::new(&cluster, |dir| dir.join("nothing.sock"));
    let refused = served.ask(&get("/v1.41/containers/a/top"), false).await;
    assert!(
        refused.starts_with("HTTP/1.1 503 ")
            && refused.contains("the Docker engine on this host is not responding"),
        "{refused}"
    );
    let ping = served.ask("HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n", false).await;
    assert!(ping.starts_with("HTTP/1.1 200 ") && ping.contains("swarm: active/manager\r\n"), "{ping}");
    assert!(served.ask(&get("/version"), false).await.contains(r#""ApiVersion":"#));
    assert!(served.ask(&get("/v1.41/secrets"), false).await.ends_with("\r\n\r\n[]\n"));
}

/// Until the engine reports its API versions, swarmd offers its own.
#[tokio::test]
async fn hanging_engine_does_not_hold_up_the_swarms_calls() {
    let served = Served::new(&MockCluster::manager(), |dir| dir.join("engine.sock"));
    let _silent = served.listen("engine.sock");
    let begun = std::time::Instant::now();
    for path in ["/_ping", "/v1.41/info"] {
        let answer = served.ask(&get(path), false).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
    assert!(begun.elapsed() < std::time::Duration::from_secs(10), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn our_own_socket_is_not_taken_for_an_engines() {
    let served = Served::new(&MockCluster::manager(), |dir| {
        let link = dir.join("link.sock");
        std::os::unix::fs::symlink(dir.join("docker.sock"), &link).unwrap();
        link
    });
    let refused = served.ask(&get("/images/json"), false).await;
    assert!(refused.starts_with("HTTP/1.1 503 ") && refused.contains("is swarmd's own socket"), "{refused}");
}

#[tokio::test]
async fn responses_offer_the_engines_api_versions() {
    let served = Served::new(&MockCluster::manager(), |dir| dir.join("engine.sock"));
    let engine = served.listen("engine.sock");
    let answering = async {
        loop {
            let (mut stream, _) = engine.accept().await.unwrap();
            let length = VERSION.len();
            let _ = stream.read(&mut [0; 4096]).await;
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{VERSION}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    };
    let asking = async {
        let version = served.ask(&get("/version"), false).await;
        assert!(
            version.contains("api-version: 1.41\r\n") && version.contains(r#""Name":"swarmd""#),
            "{version}"
        );
        let refused = served.ask(&get("/v1.99/nodes"), false).await;
        assert!(
            refused.contains("client version 1.99 is too new. Maximum supported API version is 1.41"),
            "{refused}"
        );
    };
    tokio::select! { () = asking => {}, () = answering => {} }
}

#[tokio::test]
async fn newer_client_reads_from_an_older_engine_but_its_changes_keep_their_version() {
    let cluster = MockCluster::manager().with("ListFiles", ListFilesResponse::default());
    let served = Served::new(&cluster, |dir| dir.join("engine.sock"));
    let engine = served.listen("engine.sock");
    // Each response names the request that the engine got.
    let answering = async {
        loop {
            let (mut stream, _) = engine.accept().await.unwrap();
            let mut request = [0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]);
            let line = request.lines().next().unwrap_or_default();
            let body = VERSION.replace("20.10.24", line);
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    };
    let asking = async {
        for (request, expected) in [
            ("GET /v1.56/secrets", "[]"),
            ("GET /v1.56/info", "GET /v1.41/info"),
            ("POST /v1.56/volumes/create", "POST /v1.56/volumes/create"),
        ] {
            let (status, body) = served.call(request, "").await;
            assert!(status == 200 && body.contains(expected), "{request}: {body}");
        }
    };
    tokio::select! { () = asking => {}, () = answering => {} }
}

#[tokio::test]
async fn half_sent_request_gets_an_error_when_its_connection_is_needed() {
    for sent in ["GET /_pi", "POST /services/create HTTP/1.1\r\nContent-Length: 9\r\n\r\n{"] {
        let served = Served::without_engine(&MockCluster::manager());
        let evicting = async {
            loop {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                if served.connections.arrivals.evict_oldest() {
                    break;
                }
            }
        };
        let (response, ()) = tokio::join!(served.ask(sent, false), evicting);
        assert!(response.starts_with("HTTP/1.1 503 ") && response.contains("4608 connections"), "{response}");
    }
}
