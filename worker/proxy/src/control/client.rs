//! The daemon's end of the control socket.

use super::message::{Listeners, ProxySetup, Request, Response};
use crate::ResponseCount;
use crate::request_log::{LogPage, LogQuery, RecentResults};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::Path;
use swarm_channel::{Connection, Frame, SocketDirectory};
use swarm_http::{RequestHistory, RouteTable};
use swarm_model::{KeyText, ServiceId, SiteName};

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
pub struct ProxyClient(Connection);

impl ProxyClient {
    pub fn sockets(dir: &Path) -> SocketDirectory {
        SocketDirectory { dir: dir.to_owned(), prefix: "" }
    }

    pub async fn connect(path: &Path) -> io::Result<Self> {
        Connection::open(path).await.map(Self)
    }

    /// Connects to every running proxy that has its socket in `dir`.
    pub async fn connect_all(dir: &Path) -> Vec<Self> {
        Self::sockets(dir).connect_all().await.into_iter().map(Self).collect()
    }

    /// Creates the socket for a new proxy, and the first connection to it. The proxy exits if that connection ends before
    /// [`Self::start`], so a daemon that is killed leaves no idle proxy.
    pub async fn create(dir: &Path) -> io::Result<(Self, UnixListener)> {
        let (connection, socket) = Self::sockets(dir).create().await?;
        Ok((Self(connection), socket))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// The proxy's process id according to the kernel. `None` if the connection is older than the proxy's call of `listen`: the
    /// credentials are then those of the daemon that created the socket.
    pub fn pid(&self) -> Option<i32> {
        let peer = self.0.peer()?;
        peer.pid().filter(|_| peer.uid() != nix::unistd::geteuid().as_raw())
    }

    /// Returns the unusable certificates, each with the reason. Without `certificates`, the proxy keeps those that it has.
    pub async fn configure(
        &mut self,
        table: RouteTable,
        certificates: Option<BTreeMap<SiteName, KeyText>>,
    ) -> Result<Vec<(SiteName, String)>, ControlError> {
        if !table.has_logins() {
            return self.send_table(Request::Configure { table, certificates }).await;
        }
        let request =
            Request::ConfigureWithLogins { table: table.clone(), certificates: certificates.clone() };
        match self.send_table(request).await {
            // The last table of an older proxy may have these routes without a login.
            Err(ControlError::Rejected(_)) => {
                self.send_table(Request::Configure { table: table.with_logins_closed(), certificates }).await
            }
            result => result,
        }
    }

    async fn send_table(&mut self, request: Request) -> Result<Vec<(SiteName, String)>, ControlError> {
        match self.call(request, Vec::new()).await? {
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

    pub async fn read_log(&mut self, query: LogQuery) -> Result<LogPage, ControlError> {
        match self.call(Request::ReadLog(query), Vec::new()).await? {
            (Response::Log(page), _) => Ok(page),
            _ => Err(unexpected_response()),
        }
    }

    /// See [`crate::Proxy::histories`].
    pub async fn read_histories(
        &mut self,
        wanted: BTreeMap<String, ServiceId>,
    ) -> Result<BTreeMap<String, RequestHistory>, ControlError> {
        match self.call(Request::ReadHistories(wanted), Vec::new()).await? {
            (Response::Histories(histories), _) => Ok(histories),
            _ => Err(unexpected_response()),
        }
    }

    pub async fn recent_results(&mut self) -> Result<BTreeMap<String, RecentResults>, ControlError> {
        match self.call(Request::GetRecentResults, Vec::new()).await? {
            (Response::RecentResults(results), _) => Ok(results),
            _ => Err(unexpected_response()),
        }
    }

    pub async fn ping(&mut self) -> Result<(), ControlError> {
        self.call(Request::Ping, Vec::new()).await.map(drop)
    }

    /// See [`crate::Proxy::busy_tasks`]. A proxy before feature level 12 rejects this.
    pub async fn busy_tasks(
        &mut self,
        readable: &BTreeSet<Ipv4Addr>,
    ) -> Result<BTreeSet<SocketAddrV4>, ControlError> {
        match self.call(Request::ListBusyTasks { readable: readable.clone() }, Vec::new()).await? {
            (Response::BusyTasks(tasks), _) => Ok(tasks),
            _ => Err(unexpected_response()),
        }
    }

    /// Returns when the drain has begun.
    pub async fn drain(&mut self) -> Result<(), ControlError> {
        self.call(Request::Drain, Vec::new()).await.map(drop)
    }

    /// Waits until the proxy has exited. This is safe to cancel, because a proxy sends nothing between requests.
    pub async fn closed(&mut self) {
        self.0.closed().await;
    }

    async fn call(
        &mut self,
        request: Request,
        descriptors: Vec<OwnedFd>,
    ) -> Result<(Response, Vec<OwnedFd>), ControlError> {
        let frame = self.0.call(Frame::new(&request, descriptors)?).await?;
        match frame.decode::<Response>()? {
            Response::Failed(reason) => Err(ControlError::Rejected(reason)),
            response => Ok((response, frame.descriptors)),
        }
    }
}

fn unexpected_response() -> ControlError {
    ControlError::Rejected("the response does not match the request".into())
}
