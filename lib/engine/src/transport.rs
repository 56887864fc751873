//! HTTP/1 over the engine's Unix socket, with one connection for each request.

use crate::process::EngineProcess;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::http::response::Parts;
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};
use tokio_util::bytes::BytesMut;
use tokio_util::codec::{AnyDelimiterCodec, Decoder};
use tokio_util::task::AbortOnDropHandle;

/// The size limit of a response, in bytes. In a list of containers, each takes 1 to 4 KiB.
pub const MAX_ANSWER: usize = 64 << 20;
/// The size limit of one line of a stream, in bytes. An event repeats all labels of its container.
pub const MAX_LINE: usize = 1 << 20;
/// The length limit of an error message shown to operators, in characters.
const MAX_MESSAGE: usize = 2000;
/// How often the engine is pinged during a slow request, in relation to the deadline.
const PINGS_PER_DEADLINE: u32 = 3;

/// Why a request to the engine failed.
#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    #[error("the engine has stopped")]
    Stopped,
    #[error("cannot connect to the engine's socket: {0}")]
    Connect(io::Error),
    #[error("the connection to the engine failed: {0}")]
    Http(#[from] hyper::Error),
    #[error("the engine did not respond within {0:?}")]
    Timeout(Duration),
    /// A pull or a load has made no progress.
    #[error("{cause} for {silence:?}")]
    Stalled { cause: &'static str, silence: Duration },
    /// The engine's own message.
    #[error("the engine returned status {status}: {message}")]
    Refused { status: u16, message: String },
    #[error("the engine's response is longer than {0} bytes")]
    TooLong(usize),
    #[error("the engine's response to {path} is not the expected JSON: {error}")]
    Unreadable { path: String, error: String },
    #[error("the engine reported an invalid API version: {0:?}")]
    Version(String),
    #[error("{0:?} cannot be part of a request to the engine")]
    Invalid(String),
}

impl DockerError {
    pub fn refused(status: StatusCode, body: &[u8]) -> Self {
        Self::Refused { status: status.as_u16(), message: message_in(body) }
    }
}

/// A connection that carries the input and output of a process. Shutting it down ends only the input.
pub type RawConnection = TokioIo<hyper::upgrade::Upgraded>;

/// Where requests go.
#[derive(Debug, Clone)]
pub enum Target {
    /// A running engine. If it has stopped, requests fail without connecting, because a connection would make systemd start it again.
    Running(Arc<EngineProcess>),
    /// The engine behind this socket. systemd may start an engine for it, as for Docker's own client.
    Socket(Arc<Path>),
}

impl Target {
    pub async fn connect(&self) -> Result<UnixStream, DockerError> {
        let socket: &Path = match self {
            Self::Running(engine) if !engine.listens() => return Err(DockerError::Stopped),
            Self::Running(engine) => &engine.socket,
            Self::Socket(socket) => socket,
        };
        UnixStream::connect(socket).await.map_err(DockerError::Connect)
    }
}

#[derive(Debug, Clone)]
pub struct Transport {
    pub target: Target,
    /// The timeout for a whole response, or for the start of a stream.
    pub deadline: Duration,
}

impl Transport {
    /// Returns the whole body of the response. `body` is JSON, or empty.
    pub async fn request(&self, method: Method, path: &str, body: String) -> Result<Bytes, DockerError> {
        let response = async { self.send(method, path, body).await?.read().await };
        timeout(self.deadline, response).await.map_err(|_| DockerError::Timeout(self.deadline))?
    }

    /// Like [`Self::request`], but waits for as long as the engine responds to pings.
    pub(crate) async fn slow_request(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Bytes, DockerError> {
        self.while_alive(async { self.send(method, path, body).await?.read().await }).await
    }

    /// Runs `work` until it finishes, or until the engine hangs or stops.
    pub(crate) async fn while_alive<T>(
        &self,
        work: impl Future<Output = Result<T, DockerError>>,
    ) -> Result<T, DockerError> {
        tokio::select! {
            result = work => result,
            error = self.ping_until_lost() => Err(error),
        }
    }

    async fn ping_until_lost(&self) -> DockerError {
        loop {
            sleep(self.deadline / PINGS_PER_DEADLINE).await;
            // Other errors, such as a lack of file descriptors, do not mean that the engine is gone.
            let pinged = self.request(Method::GET, "/_ping", String::new()).await;
            if let Err(error @ (DockerError::Timeout(_) | DockerError::Stopped)) = pinged {
                return error;
            }
        }
    }

    /// Returns the response line by line, for as long as the engine sends.
    pub async fn stream(&self, path: &str) -> Result<Lines, DockerError> {
        Ok(Lines::new(self.open(path).await?))
    }

    /// Returns the response in pieces of any length, for as long as the engine sends.
    pub async fn pieces(&self, path: &str) -> Result<Pieces, DockerError> {
        Ok(Pieces(self.open(path).await?))
    }

    async fn open(&self, path: &str) -> Result<OpenResponse, DockerError> {
        let response = timeout(self.deadline, self.send(Method::GET, path, String::new())).await;
        response.map_err(|_| DockerError::Timeout(self.deadline))?
    }

    /// Sends a request and returns the whole response, whatever its status. The engine may take as long as it needs.
    pub async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, DockerError> {
        let (head, response) = self.begin(request).await?;
        Ok(Response::from_parts(head, response.read().await?))
    }

    /// Sends a request and returns its response line by line, for as long as the engine sends.
    pub async fn exchange_lines<B>(&self, request: Request<B>) -> Result<Lines, DockerError>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
    {
        let (head, response) = self.begin(request).await?;
        if !head.status.is_success() {
            return Err(DockerError::refused(head.status, &response.read().await?));
        }
        Ok(Lines::new(response))
    }

    /// Sends a request and returns its response in pieces, whatever its status.
    pub(crate) async fn exchange_pieces(
        &self,
        request: Request<UnsyncBoxBody<Bytes, io::Error>>,
    ) -> Result<(Parts, Pieces), DockerError> {
        let (head, response) = self.begin(request).await?;
        Ok((head, Pieces(response)))
    }

    /// Posts a request after which the engine stops speaking HTTP. `body` is JSON, or empty.
    pub(crate) async fn upgrade(&self, path: &str, body: String) -> Result<RawConnection, DockerError> {
        let request = Request::post(path)
            .header(header::HOST, "docker")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "tcp")
            .body(Full::<Bytes>::from(body))
            .map_err(|_| DockerError::Invalid(path.to_owned()))?;
        self.while_alive(async {
            let (head, response) = self.begin(request).await?;
            if head.status != StatusCode::SWITCHING_PROTOCOLS {
                return Err(DockerError::refused(head.status, &response.read().await?));
            }
            Ok(TokioIo::new(hyper::upgrade::on(Response::from_parts(head, ())).await?))
        })
        .await
    }

    /// Builds a request and sends it. An error status becomes [`DockerError::Refused`].
    async fn send(&self, method: Method, path: &str, body: String) -> Result<OpenResponse, DockerError> {
        // HTTP/1.1 requires a host. The engine ignores it.
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, "docker");
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::<Bytes>::from(body));
        let request = request.map_err(|_| DockerError::Invalid(path.to_owned()))?;
        let (head, response) = self.begin(request).await?;
        // The engine responds with 304 if it is asked to start a running container, or to stop a stopped one.
        if head.status.is_success() || head.status == StatusCode::NOT_MODIFIED {
            return Ok(response);
        }
        Err(match response.read().await {
            Ok(body) => DockerError::refused(head.status, &body),
            Err(e) => DockerError::Refused { status: head.status.as_u16(), message: e.to_string() },
        })
    }

    /// Connects, sends the request and waits for the head of the response, whatever its status.
    async fn begin<B>(&self, request: Request<B>) -> Result<(Parts, OpenResponse), DockerError>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
    {
        let stream = self.target.connect().await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head, OpenResponse { body, _connection: connection }))
    }
}

/// A response whose body is still to be read. Dropping it closes the connection.
struct OpenResponse {
    body: Incoming,
    _connection: AbortOnDropHandle<hyper::Result<()>>,
}

impl OpenResponse {
    async fn read(self) -> Result<Bytes, DockerError> {
        let body = Limited::new(self.body, MAX_ANSWER).collect().await;
        // `Limited` boxes both errors: its own, and hyper's.
        let body = body.map_err(|e| match e.downcast::<hyper::Error>() {
            Ok(e) => DockerError::Http(*e),
            Err(_) => DockerError::TooLong(MAX_ANSWER),
        });
        Ok(body?.to_bytes())
    }

    /// The next data of the body; `None` at its end.
    async fn next(&mut self) -> Result<Option<Bytes>, DockerError> {
        while let Some(frame) = self.body.frame().await {
            if let Ok(data) = frame?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}

pub struct Lines {
    response: OpenResponse,
    unread: BytesMut,
    codec: AnyDelimiterCodec,
}

impl Lines {
    fn new(response: OpenResponse) -> Self {
        let codec = AnyDelimiterCodec::new_with_max_length(b"\n".to_vec(), Vec::new(), MAX_LINE);
        Self { response, unread: BytesMut::new(), codec }
    }

    /// `None` when the engine has ended the stream. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DockerError> {
        loop {
            let line = self.codec.decode(&mut self.unread).map_err(|_| DockerError::TooLong(MAX_LINE))?;
            if line.is_some() {
                return Ok(line);
            }
            let Some(data) = self.response.next().await? else { return Ok(None) };
            self.unread.extend_from_slice(&data);
        }
    }
}

pub struct Pieces(OpenResponse);

impl Pieces {
    /// `None` when the engine has ended the stream. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DockerError> {
        self.0.next().await
    }
}

/// Engines explain errors in JSON. A proxy in front of one may answer in plain text.
fn message_in(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Explained {
        message: String,
    }
    let message = serde_json::from_slice::<Explained>(body).map(|explained| explained.message);
    let message = message.unwrap_or_else(|_| String::from_utf8_lossy(body).into_owned());
    message.trim().chars().take(MAX_MESSAGE).collect()
}

pub(crate) fn parse<T: DeserializeOwned>(path: &str, body: &[u8]) -> Result<T, DockerError> {
    let unreadable =
        |e: serde_json::Error| DockerError::Unreadable { path: path.into(), error: e.to_string() };
    serde_json::from_slice(body).map_err(unreadable)
}

/// `login`: the value of `X-Registry-Auth`, for a request that reaches a registry.
pub(crate) fn request_without_body(
    method: Method,
    path: &str,
    login: Option<&str>,
) -> Result<Request<Full<Bytes>>, DockerError> {
    let request = Request::builder().method(method).uri(path).header(header::HOST, "docker");
    let request = match login {
        Some(login) => request.header("X-Registry-Auth", login),
        None => request,
    };
    request.body(Full::default()).map_err(|_| DockerError::Invalid(path.to_owned()))
}
