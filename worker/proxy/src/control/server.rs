//! The proxy's end of the control socket, and the main loop of its process.

use super::message::{Listeners, ProxySetup, Request, Response};
use crate::Proxy;
use parking_lot::Mutex;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_channel::{Frame, accept_next, accept_parent};
use swarm_model::Scheme;
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The process exits after this time even if connections are left.
const DRAIN_DEADLINE: Duration = Duration::from_secs(600);

/// Runs a proxy until it has drained. `socket` comes from [`super::ProxyClient::create`].
pub async fn serve(socket: std::os::unix::net::UnixListener) -> io::Result<()> {
    let (socket, first) = accept_parent(socket).await?;
    let server =
        Arc::new(Server { proxy: Proxy::new(), serving: Mutex::new(None), drain: CancellationToken::new() });
    tokio::spawn(server.clone().serve_parent(first));
    tokio::select! {
        () = server.clone().accept_daemons(socket) => {}
        () = server.drain_when_asked() => {}
    }
    Ok(())
}

/// Tells the daemon why this process cannot be a proxy.
pub async fn report_failure(socket: std::os::unix::net::UnixListener, reason: String) -> io::Result<()> {
    let (_, mut stream) = accept_parent(socket).await?;
    Frame::receive(&mut stream).await?;
    let response = Frame::new(&Response::Failed(reason), Vec::new())?;
    response.send(&mut stream).await
}

struct Server {
    proxy: Proxy,
    /// The copies of the listeners are for the next daemon.
    serving: Mutex<Option<(ProxySetup, Listeners)>>,
    /// Cancelled only while `serving` is locked.
    drain: CancellationToken,
}

impl Server {
    async fn drain_when_asked(&self) {
        self.drain.cancelled().await;
        if timeout(DRAIN_DEADLINE, self.proxy.drain()).await.is_err() {
            tracing::info!("closing the connections that have outlasted the drain");
        }
    }

    async fn accept_daemons(self: Arc<Self>, socket: UnixListener) {
        loop {
            tokio::spawn(self.clone().serve_daemon(accept_next(&socket).await));
        }
    }

    /// Only the daemon that has created this process starts the proxy, so the process exits if that daemon goes away first.
    async fn serve_parent(self: Arc<Self>, stream: UnixStream) {
        self.clone().serve_daemon(stream).await;
        let serving = self.serving.lock();
        if serving.is_none() {
            self.drain.cancel();
        }
    }

    async fn serve_daemon(self: Arc<Self>, mut stream: UnixStream) {
        while self.serve_request(&mut stream).await.is_ok() {}
    }

    async fn serve_request(&self, stream: &mut UnixStream) -> io::Result<()> {
        let request = Frame::receive(stream).await?;
        let failed = |error: io::Error| (Response::Failed(error.to_string()), Vec::new());
        let (response, descriptors) = self.respond(request).unwrap_or_else(failed);
        let frame = Frame::new(&response, descriptors)?;
        frame.send(stream).await
    }

    fn respond(&self, frame: Frame) -> io::Result<(Response, Vec<OwnedFd>)> {
        let response = match frame.decode::<Request>()? {
            Request::Configure { table, certificates }
            | Request::ConfigureWithLogins { table, certificates } => {
                if self.proxy.would_lose_login(&table) {
                    return Err(io::Error::other("it keeps its logins until a manager sends the routes"));
                }
                // The certificates come first, so that a new route has its own from the start.
                let unusable = certificates.map(|all| self.proxy.set_certificates(&all)).unwrap_or_default();
                self.proxy.set_table(table);
                Response::Configured { unusable }
            }
            Request::Start(setup) => self.start(setup, Listeners::from_descriptors(frame.descriptors)?)?,
            Request::GetListeners => return self.listeners(),
            Request::CountResponses => Response::Counts(self.proxy.responses()),
            Request::ListBusyTasks { readable } => Response::BusyTasks(self.proxy.busy_tasks(&readable)),
            Request::ReadLog(query) => Response::Log(self.proxy.read_log(&query)),
            Request::ReadHistories(wanted) => Response::Histories(self.proxy.histories(&wanted)),
            Request::GetRecentResults => Response::RecentResults(self.proxy.recent_results()),
            Request::Ping => Response::Done,
            Request::Drain => {
                let mut serving = self.serving.lock();
                *serving = None;
                self.drain.cancel();
                Response::Done
            }
        };
        Ok((response, Vec::new()))
    }

    fn start(&self, setup: ProxySetup, listeners: Listeners) -> io::Result<Response> {
        let mut serving = self.serving.lock();
        if serving.is_some() || self.drain.is_cancelled() {
            return Err(io::Error::other("the proxy cannot be started again"));
        }
        let http = TcpListener::from_std(listeners.http.try_clone()?)?;
        let https = TcpListener::from_std(listeners.https.try_clone()?)?;
        for (listener, scheme) in [(http, Scheme::Http), (https, Scheme::Https)] {
            let proxy = self.proxy.clone();
            tokio::spawn(async move { proxy.serve(listener, scheme).await });
        }
        *serving = Some((setup, listeners));
        Ok(Response::Done)
    }

    fn listeners(&self) -> io::Result<(Response, Vec<OwnedFd>)> {
        match &*self.serving.lock() {
            Some((setup, listeners)) => Ok((Response::Listeners(Some(*setup)), listeners.to_descriptors()?)),
            None => Ok((Response::Listeners(None), Vec::new())),
        }
    }
}
