//! The daemon's end of the control socket.

use super::channel::Frame;
use super::message::{Listeners, ProxySetup, Request, Response};
use crate::ResponseCount;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_http::RouteTable;
use swarm_model::{KeyText, SiteName};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::timeout;

/// A proxy that takes longer counts as hung.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(10);
/// The limit includes draining proxies. The sockets are named by number, so their paths are shorter than that of the daemon's socket.
const MAX_PROXIES: u32 = 100;

#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The connection remains usable.
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    Broken(#[from] io::Error),
}

/// A connection to one proxy. It is unusable after a request was cancelled.
#[derive(Debug)]
pub struct ProxyClient {
    stream: UnixStream,
    path: PathBuf,
}

impl ProxyClient {
    pub async fn connect(path: &Path) -> io::Result<Self> {
        Ok(Self { stream: UnixStream::connect(path).await?, path: path.to_owned() })
    }

    /// Connects to every running proxy that has its socket in `dir`.
    pub async fn connect_all(dir: &Path) -> Vec<Self> {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        let mut clients = Vec::new();
        for path in paths {
            clients.extend(Self::connect(&path).await.ok());
        }
        clients
    }

    /// Creates the socket for a new proxy, and the first connection to it. The proxy exits if that connection ends before
    /// [`Self::start`], so a daemon that is killed leaves no idle proxy.
    pub async fn create(dir: &Path) -> io::Result<(Self, UnixListener)> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        for number in 0..MAX_PROXIES {
            let path = dir.join(number.to_string());
            match Self::connect(&path).await.map_err(|error| error.kind()) {
                Err(io::ErrorKind::NotFound) => {}
                Err(io::ErrorKind::ConnectionRefused) => std::fs::remove_file(&path)?,
                Ok(_) | Err(_) => continue,
            }
            let socket = UnixListener::bind(&path)?;
            return Ok((Self::connect(&path).await?, socket));
        }
        Err(io::Error::other(format!("all {MAX_PROXIES} sockets in {} are in use", dir.display())))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The proxy's process id according to the kernel. `None` if the connection is older than the proxy's call of `listen`: the
    /// credentials are then those of the daemon that created the socket.
    pub fn pid(&self) -> Option<i32> {
        let peer = self.stream.peer_cred().ok()?;
        peer.pid().filter(|_| peer.uid() != nix::unistd::geteuid().as_raw())
    }

    /// Returns the unusable certificates, each with the reason. Without `certificates`, the proxy keeps those that it has.
    pub async fn configure(
        &mut self,
        table: RouteTable,
        certificates: Option<BTreeMap<SiteName, KeyText>>,
    ) -> Result<Vec<(SiteName, String)>, ControlError> {
        match self.call(Request::Configure { table, certificates }, Vec::new()).await? {
            (Response::Configured { unusable }, _) => Ok(unusable),
            _ => Err(unexpected_response()),
        }
    }

    /// Makes the proxy accept connections.
    pub async fn start(&mut self, setup: ProxySetup, listeners: &Listeners) -> Result<(), ControlError> {
        self.call(Request::Start(setup), listeners.to_descriptors()?).await.map(drop)
    }

    /// `None` if the proxy has not started, or drains.
    pub async fn listeners(&mut self) -> Result<Option<(ProxySetup, Listeners)>, ControlError> {
        match self.call(Request::GetListeners, Vec::new()).await? {
            (Response::Listeners(Some(setup)), passed) => {
                Ok(Some((setup, Listeners::from_descriptors(passed)?)))
            }
            (Response::Listeners(None), _) => Ok(None),
            _ => Err(unexpected_response()),
        }
    }

    pub async fn responses(&mut self) -> Result<Vec<ResponseCount>, ControlError> {
        match self.call(Request::CountResponses, Vec::new()).await? {
            (Response::Counts(counts), _) => Ok(counts),
            _ => Err(unexpected_response()),
        }
    }

    pub async fn ping(&mut self) -> Result<(), ControlError> {
        self.call(Request::Ping, Vec::new()).await.map(drop)
    }

    /// Returns when the drain has begun.
    pub async fn drain(&mut self) -> Result<(), ControlError> {
        self.call(Request::Drain, Vec::new()).await.map(drop)
    }

    /// Waits until the proxy has exited. This is safe to cancel, because a proxy sends nothing between requests.
    pub async fn closed(&mut self) {
        let _ = self.stream.read_u8().await;
    }

    async fn call(
        &mut self,
        request: Request,
        descriptors: Vec<OwnedFd>,
    ) -> Result<(Response, Vec<OwnedFd>), ControlError> {
        let exchange = self.exchange(Frame::new(&request, descriptors)?);
        let late = |_| io::Error::other(format!("no response within {} s", RESPONSE_DEADLINE.as_secs()));
        let frame = timeout(RESPONSE_DEADLINE, exchange).await.map_err(late)??;
        match frame.decode::<Response>()? {
            Response::Failed(reason) => Err(ControlError::Rejected(reason)),
            response => Ok((response, frame.descriptors)),
        }
    }

    async fn exchange(&mut self, request: Frame) -> io::Result<Frame> {
        request.send(&mut self.stream).await?;
        Frame::receive(&mut self.stream).await
    }
}

fn unexpected_response() -> ControlError {
    ControlError::Rejected("the response does not match the request".into())
}
