//! A cluster and a connection for tests.

use crate::calls::LocalCalls;
use crate::connection::Connections;
use crate::engine::HostEngine;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use prost::Message;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_proto::v1::{InfoResponse, MembershipState, Role};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tonic::Status;

const SOON: Duration = Duration::from_secs(60);

type Prepared = Result<Bytes, Status>;

/// Serves canned gRPC responses and records the requests. A method without a response fails as unavailable.
#[derive(Clone, Default)]
pub struct MockCluster {
    /// For each method, the responses in their order. The last one is repeated.
    answers: Arc<Mutex<BTreeMap<String, Vec<Prepared>>>>,
    requests: Arc<Mutex<Vec<(String, Bytes)>>>,
}

impl MockCluster {
    /// A cluster in which this host is a manager.
    pub fn manager() -> Self {
        let info = InfoResponse {
            state: MembershipState::Active.into(),
            role: Role::Manager.into(),
            node: "h1".into(),
            ..Default::default()
        };
        Self::default().with("Info", info)
    }

    pub fn with(self, method: &str, answer: impl Message) -> Self {
        self.and(method, Ok(answer.encode_to_vec().into()))
    }

    pub fn refusing(self, method: &str, status: Status) -> Self {
        self.and(method, Err(status))
    }

    fn and(self, method: &str, answer: Prepared) -> Self {
        self.answers.lock().unwrap().entry(method.to_owned()).or_default().push(answer);
        self
    }

    /// The last request of this kind.
    pub fn last<T: Message + Default>(&self, method: &str) -> T {
        let requests = self.requests.lock().unwrap();
        let (_, body) = requests.iter().rev().find(|(asked, _)| asked == method).unwrap();
        T::decode(body.clone()).unwrap()
    }

    fn answer(&self, method: &str) -> Prepared {
        let mut answers = self.answers.lock().unwrap();
        match answers.get_mut(method) {
            Some(answers) if answers.len() > 1 => answers.remove(0),
            Some(answers) => answers[0].clone(),
            None => Err(Status::unavailable(format!("the mock cluster has no response for {method}"))),
        }
    }

    pub fn calls(&self) -> LocalCalls {
        let cluster = self.clone();
        LocalCalls::new(tower::service_fn(move |request: http::Request<tonic::body::Body>| {
            let cluster = cluster.clone();
            async move {
                let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
                let frame = request.into_body().collect().await.unwrap().to_bytes();
                // A gRPC message follows a header of five bytes: a flag and the length.
                cluster.requests.lock().unwrap().push((method.clone(), frame.slice(5..)));
                Ok(match cluster.answer(&method) {
                    Ok(message) => whole(&message),
                    Err(status) => status.into_http(),
                })
            }
        }))
    }
}

fn whole(message: &[u8]) -> http::Response<tonic::body::Body> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let frame: Bytes = [&[0][..], &length, message].concat().into();
    let status = http::HeaderMap::from_iter([(http::HeaderName::from_static("grpc-status"), 0.into())]);
    let body = Full::new(frame).with_trailers(async move { Some(Ok(status)) });
    let answer = http::Response::builder().header("content-type", "application/grpc");
    answer.body(tonic::body::Body::new(body)).unwrap()
}

/// A Docker API socket.
pub struct Served {
    dir: TempDir,
    pub connections: Connections,
}

impl Served {
    /// `engine` chooses the path of the engine's socket in a new directory.
    pub fn new(cluster: &MockCluster, engine: impl Fn(&Path) -> PathBuf) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("docker.sock");
        std::fs::write(&own, "").unwrap();
        let engine = Arc::new(HostEngine::new(Some(engine(dir.path())), own));
        let plugin = dir.path().join("docker-plugin.sock");
        Self { dir, connections: Connections::new(cluster.calls(), engine, plugin, None) }
    }

    pub fn without_engine(cluster: &MockCluster) -> Self {
        Self::new(cluster, |dir| dir.join("nothing.sock"))
    }

    pub fn listen(&self, name: &str) -> UnixListener {
        UnixListener::bind(self.dir.path().join(name)).unwrap()
    }

    /// Sends a request, half-closes the connection if `ends`, and returns everything that comes back.
    pub async fn ask(&self, request: &str, ends: bool) -> String {
        let (mut client, server) = UnixStream::pair().unwrap();
        let asking = async {
            client.write_all(request.as_bytes()).await.unwrap();
            if ends {
                client.shutdown().await.unwrap();
            }
            let mut answer = Vec::new();
            client.read_to_end(&mut answer).await.unwrap();
            String::from_utf8_lossy(&answer).into_owned()
        };
        let serving = self.connections.serve(server, self.connections.arrivals.add());
        let both = async { tokio::join!(asking, serving).0 };
        tokio::time::timeout(SOON, both).await.unwrap()
    }

    /// Sends a request as in `GET /services`, and returns the status and the body.
    pub async fn call(&self, line: &str, body: &str) -> (u16, String) {
        let head = format!("{line} HTTP/1.1\r\nHost: docker\r\nX-Registry-Auth: e30=\r\n");
        let answer = self.ask(&format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()), false).await;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.trim_end().to_owned())
    }
}

pub fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: docker\r\n\r\n")
}
