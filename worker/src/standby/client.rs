//! Starts, finds, updates and stops standby processes.

use super::message::{Description, NextHops, Request, Update};
use super::server::StandbyServer;
use crate::WorkerConfig;
use crate::config::{netns_dir, proxy_dir};
use crate::dns::NameService;
use crate::dns::engine::hand_over_at;
use crate::helper_process::{kill, own_executable, spawn};
use crate::served::{Descriptors, SocketRole, SocketTable, copies};
use serde::de::DeserializeOwned;
use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use swarm_channel::{Connection, Frame, SocketDirectory};
use swarm_netns::Process;
use swarm_overlay::dns::HostNames;

/// The name of the process. It differs from the daemon's, so that `pgrep -x swarmd` does not report a stopped daemon as running.
pub const STANDBY_NAME: &CStr = c"swarmd-standby";

/// Dropping this leaves the standby running.
pub(crate) struct RunningStandby {
    connection: Connection,
    process: Option<Process>,
    pub(super) has_own_binary: bool,
    /// The sockets that it serves.
    pub(super) sockets: Arc<SocketTable>,
    next_hops: Option<Arc<NextHops>>,
}

impl RunningStandby {
    fn new(connection: Connection, process: Option<Process>) -> Self {
        Self { connection, process, has_own_binary: true, sockets: Arc::default(), next_hops: None }
    }

    /// The new standby serves nothing until its first update.
    pub(super) async fn start(config: &WorkerConfig) -> io::Result<Self> {
        let (connection, socket) = control_sockets(&config.run_dir).create().await?;
        if cfg!(test) {
            // The binary of this crate's tests is not swarmd.
            let resolv_conf = config.resolv_conf.clone();
            std::thread::spawn(move || StandbyServer::new(socket)?.run(resolv_conf));
            return Ok(Self::new(connection, None));
        }
        Ok(Self::new(connection, spawn(STANDBY_NAME, "--daemon-standby", socket)?))
    }

    /// Returns the standbys of earlier daemons that serve. Those that drain exit by themselves.
    pub(super) async fn find_all(run_dir: &Path) -> Vec<Self> {
        let mut serving = Vec::new();
        for connection in control_sockets(run_dir).connect_all().await {
            let process = process_of(&connection);
            let mut standby = Self::new(connection, process);
            match standby.fetch_sockets().await {
                Ok(true) => serving.push(standby),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, "killing a standby that does not respond");
                    standby.kill().await;
                }
            }
        }
        serving
    }

    /// Returns false if the standby does not serve.
    async fn fetch_sockets(&mut self) -> io::Result<bool> {
        let Some(Description { executable, sockets }) = self.call(Request::Describe).await? else {
            return Ok(false);
        };
        self.has_own_binary = executable == own_executable()?;
        for role in sockets {
            let ((), descriptors) = self.exchange(Request::GetSockets(role), Vec::new()).await?;
            Arc::make_mut(&mut self.sockets).insert(role, descriptors.into());
        }
        Ok(true)
    }

    pub(super) async fn host_names(&mut self) -> io::Result<HostNames> {
        self.call(Request::GetHostNames).await
    }

    pub(super) async fn replace_plugin(&mut self, listener: &Descriptors) -> io::Result<()> {
        Arc::make_mut(&mut self.sockets).insert(SocketRole::Plugin, listener.clone());
        self.exchange::<()>(Request::ReplacePlugin, copies(listener)?).await.map(drop)
    }

    /// Sends the changes of names, and the sockets and next hops that differ from the standby's. Adds its counters to the daemon's.
    pub(super) async fn update(
        &mut self,
        sockets: Arc<SocketTable>,
        names: &NameService,
        next_hops: &Arc<NextHops>,
    ) -> io::Result<()> {
        let has_hops = self.next_hops.replace(next_hops.clone()).as_ref() == Some(next_hops);
        let update = Update {
            names: names.directory.take_unsent(),
            resolv_conf: names.resolv_conf(),
            next_hops: (!has_hops).then(|| NextHops::clone(next_hops)),
            closed: self.stage(sockets).await?,
        };
        names.add_activity(&self.call(Request::Commit(update)).await?);
        Ok(())
    }

    /// Sends the new sockets, and returns the roles of those that are gone.
    async fn stage(&mut self, wanted: Arc<SocketTable>) -> io::Result<Vec<SocketRole>> {
        let held = std::mem::replace(&mut self.sockets, wanted.clone());
        if Arc::ptr_eq(&held, &wanted) {
            return Ok(Vec::new());
        }
        for (role, descriptors) in wanted.iter() {
            if !held.get(role).is_some_and(|held| Arc::ptr_eq(held, descriptors)) {
                self.exchange::<()>(Request::Stage(*role), copies(descriptors)?).await?;
            }
        }
        Ok(held.keys().filter(|role| !wanted.contains_key(role)).copied().collect())
    }

    /// Waits until the standby has exited. This is safe to cancel.
    pub(super) async fn exited(&mut self) {
        self.connection.closed().await;
    }

    pub(super) async fn drain(mut self) {
        let Err(error) = self.call::<()>(Request::Drain).await else { return };
        // An idle standby may exit before its response is sent. If it has died earlier, its successor has its socket's path.
        let has_exited = matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
        );
        if !has_exited {
            tracing::debug!(%error, "the standby has not confirmed its drain");
            self.kill().await;
        }
    }

    pub(super) async fn kill(self) {
        // This also ends a standby that the daemon may not signal.
        let _ = std::fs::remove_file(self.connection.path());
        kill(self.process).await;
    }

    async fn call<T: DeserializeOwned>(&mut self, request: Request) -> io::Result<T> {
        self.exchange(request, Vec::new()).await.map(|(value, _)| value)
    }

    async fn exchange<T: DeserializeOwned>(
        &mut self,
        request: Request,
        descriptors: Vec<OwnedFd>,
    ) -> io::Result<(T, Vec<OwnedFd>)> {
        let response = self.connection.call(Frame::new(&request, descriptors)?).await?;
        let value = response.decode::<Result<T, String>>()?.map_err(io::Error::other)?;
        Ok((value, response.descriptors))
    }
}

/// Kills all standbys of the stopped daemon with this run directory. Its containers ask their engine's name server from then on.
pub async fn stop_standbys(run_dir: &Path) {
    for namespace in std::fs::read_dir(netns_dir(run_dir)).into_iter().flatten().flatten() {
        hand_over_at(&namespace.path()).await;
    }
    let sockets = control_sockets(run_dir);
    for connection in sockets.connect_all().await {
        kill(process_of(&connection)).await;
    }
    sockets.remove();
}

/// The sockets are next to those of the proxies. After a downgrade, a daemon that serves names itself takes the standby for a broken
/// proxy and kills it, which frees its ports.
fn control_sockets(run_dir: &Path) -> SocketDirectory {
    SocketDirectory { dir: proxy_dir(run_dir), prefix: "s" }
}

fn process_of(connection: &Connection) -> Option<Process> {
    let pid = connection.peer()?.pid().filter(|pid| pid.cast_unsigned() != std::process::id())?;
    Process::open(pid).ok()
}

#[cfg(test)]
#[tokio::test]
async fn drain_of_a_dead_standby_leaves_the_socket_of_its_successor() {
    let run_dir = tempfile::tempdir().unwrap();
    let sockets = control_sockets(run_dir.path());
    let (dead, _) = sockets.create().await.unwrap();
    let (successor, _listener) = sockets.create().await.unwrap();
    RunningStandby::new(dead, None).drain().await;
    assert!(successor.path().exists());
}
