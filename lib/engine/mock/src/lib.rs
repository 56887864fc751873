//! A mock engine for tests. It sends exact bytes.
#![allow(clippy::restriction, reason = "test code may panic")]

use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::process::EngineSearch;
use swarm_netns::NetNs;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

pub const DEADLINE: Duration = Duration::from_secs(60);
/// The pause between two writes, so that the client reads them one by one.
pub const PAUSE: Duration = Duration::from_millis(5);

/// The pieces that the mock engine writes to one connection.
pub type Answer = Vec<String>;

pub struct MockEngine {
    dir: TempDir,
    pub requests: Arc<Mutex<Vec<String>>>,
    is_frozen: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl MockEngine {
    /// Answers the first connection with the engine's version, and each later connection with the next of these responses. A connection is
    /// served only after the client has closed the one before. Pings get a response at once, and are not recorded.
    pub fn start(answers: Vec<Answer>) -> Self {
        Self::with_version("1.41", answers)
    }

    /// Like [`Self::start`], for an engine with another newest version of the API.
    pub fn with_version(newest: &str, answers: Vec<Answer>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("sock")).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let version = whole("200 OK", &format!(r#"{{"ApiVersion":"{newest}","MinAPIVersion":"1.12"}}"#));
        let is_frozen = Arc::new(AtomicBool::new(false));
        let (accepted, mut waiting) = mpsc::channel::<(UnixStream, String)>(1);
        let accepting = accept(listener, accepted, is_frozen.clone());
        let answering = async move {
            for answer in std::iter::once(version).chain(answers) {
                let (mut stream, request) = waiting.recv().await.unwrap();
                seen.lock().push(request);
                for piece in answer {
                    // A client that has read enough closes the connection.
                    let _ = stream.write_all(piece.as_bytes()).await;
                    tokio::time::sleep(PAUSE).await;
                }
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        };
        let serving = async move {
            tokio::select! {
                () = accepting => {}
                () = answering => {}
            }
        };
        Self { dir, requests, is_frozen, _task: AbortOnDropHandle::new(tokio::spawn(serving)) }
    }

    /// Stops responding to pings.
    pub fn freeze(&self) {
        self.is_frozen.store(true, Ordering::SeqCst);
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("sock")
    }

    pub async fn client(&self, deadline: Duration) -> DockerClient {
        let own = NetNs::current().unwrap().id();
        let engine = EngineSearch::default().find(&self.socket(), own).unwrap();
        DockerClient::connect(&engine, deadline).await.unwrap()
    }

    pub fn last_request(&self) -> String {
        self.requests.lock().last().cloned().unwrap()
    }
}

/// Answers pings, and passes on all other requests.
async fn accept(
    listener: UnixListener,
    accepted: mpsc::Sender<(UnixStream, String)>,
    is_frozen: Arc<AtomicBool>,
) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let Some(request) = read_request(&mut stream).await else { continue };
        if !request.starts_with("GET /_ping ") {
            let _ = accepted.send((stream, request)).await;
        } else if is_frozen.load(Ordering::SeqCst) {
            let _ = stream.read_to_end(&mut Vec::new()).await;
        } else {
            let _ = stream.write_all(whole("200 OK", "OK").concat().as_bytes()).await;
        }
    }
}

/// `None` if the client closes the connection first.
async fn read_request(stream: &mut UnixStream) -> Option<String> {
    let mut request = String::new();
    loop {
        if let Some((head, body)) = request.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let is_whole = match head.contains("transfer-encoding: chunked") {
                true => request.ends_with("\r\n0\r\n\r\n"),
                false => body.len() >= length.map_or(0, |length| length.parse().unwrap()),
            };
            if is_whole {
                return Some(request);
            }
        }
        let mut buffer = [0; 4096];
        let read = stream.read(&mut buffer).await.ok().filter(|read| *read > 0)?;
        request.push_str(&String::from_utf8_lossy(&buffer[..read]));
    }
}

pub fn whole(status: &str, body: &str) -> Answer {
    vec![format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len())]
}
