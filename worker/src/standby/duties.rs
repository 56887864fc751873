//! Starts and ends the standby's work on each of its sockets.

use super::message::Update;
use super::ports::Ports;
use crate::concurrency::background::BackgroundTasks;
use crate::dns::podman::AardvarkClient;
use crate::dns::{self, Answerer, EngineServer, NameService};
use crate::docker::stand_in;
use crate::served::{Descriptors, SandboxRole, SocketRole, SocketTable, WatchedProcess, copies};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::ExitReport;
use swarm_netns::has_process_exited;
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long a draining standby finishes lookups. It learns of no new names, so it must not serve a TCP client for long.
const LOOKUP_DEADLINE: Duration = Duration::from_secs(15);

pub(super) struct Duties {
    pub(super) names: Arc<NameService>,
    pub(super) draining: CancellationToken,
    ports: Arc<Ports>,
    running: Mutex<BTreeMap<SocketRole, Duty>>,
    /// Work that outlasts its socket.
    connections: TaskTracker,
}

struct Duty {
    /// These copies are for the next daemon.
    descriptors: Descriptors,
    tasks: BackgroundTasks,
}

impl Duties {
    pub(super) fn new(resolv_conf: PathBuf) -> Self {
        let connections = TaskTracker::new();
        Self {
            names: Arc::new(NameService::new(Arc::default(), resolv_conf)),
            draining: CancellationToken::new(),
            ports: Arc::new(Ports::new(connections.clone())),
            running: Mutex::default(),
            connections,
        }
    }

    pub(super) fn roles(&self) -> Vec<SocketRole> {
        self.running.lock().keys().copied().collect()
    }

    pub(super) fn descriptors(&self, role: SocketRole) -> io::Result<Vec<OwnedFd>> {
        copies(&self.running.lock().get(&role).ok_or(io::ErrorKind::NotFound)?.descriptors)
    }

    pub(super) fn exits(&self) -> ExitReport {
        let mut report = ExitReport::default();
        for (role, duty) in self.running.lock().iter() {
            match role {
                SocketRole::Process(_) if !duty.descriptors.iter().any(has_process_exited) => {}
                SocketRole::Process(WatchedProcess::Engine) => report.has_engine_exited = true,
                SocketRole::Process(WatchedProcess::Task(id)) => drop(report.tasks.insert(*id)),
                SocketRole::Plugin | SocketRole::Ipv6Port(_) | SocketRole::Sandbox(..) => {}
            }
        }
        report
    }

    /// The standby has one thread, so no query is answered between these steps. Returns when the closed ports are free.
    pub(super) async fn commit(
        &self,
        update: Update,
        staged: SocketTable,
        daemon_gone: &CancellationToken,
    ) -> io::Result<()> {
        let mut ending = Vec::new();
        for role in update.closed {
            ending.extend(self.end(role));
        }
        self.names.directory.change(update.names);
        self.names.set_resolv_conf_copy(update.resolv_conf);
        if let Some(next_hops) = update.next_hops {
            *self.ports.next_hops.lock() = next_hops;
        }
        for (role, descriptors) in staged {
            self.replace(role, descriptors, daemon_gone)?;
        }
        join_all(ending.iter().map(BackgroundTasks::idle)).await;
        Ok(())
    }

    pub(super) fn replace(
        &self,
        role: SocketRole,
        descriptors: Descriptors,
        daemon_gone: &CancellationToken,
    ) -> io::Result<()> {
        self.end(role);
        let duty = Duty { descriptors, tasks: BackgroundTasks::new() };
        self.start(role, &duty, daemon_gone)?;
        self.running.lock().insert(role, duty);
        Ok(())
    }

    fn start(&self, role: SocketRole, duty: &Duty, daemon_gone: &CancellationToken) -> io::Result<()> {
        match role {
            SocketRole::Plugin => {
                let [listener] = duty.sockets()?;
                self.connections.spawn(serve_plugin(listener, daemon_gone.clone(), duty.tasks.stop.clone()));
            }
            SocketRole::Ipv6Port(port) => {
                let [listener] = duty.sockets()?;
                let listener = TcpListener::from_std(listener.into())?;
                duty.tasks.spawn_until_stopped(self.ports.clone().accept(listener, port));
            }
            SocketRole::Sandbox(id, SandboxRole::NameServer(_)) => {
                dns::serve(
                    duty.sockets()?,
                    Answerer::new(self.names.clone(), id),
                    &self.draining,
                    &duty.tasks,
                )?;
            }
            SocketRole::Sandbox(id, SandboxRole::EngineClient) => {
                self.names.engines.lock().insert(id, Arc::new(EngineServer::new(duty.sockets()?)));
            }
            SocketRole::Sandbox(id, SandboxRole::AardvarkClient(ip)) => {
                self.names
                    .aardvarks
                    .lock()
                    .insert((id, ip), Arc::new(AardvarkClient::new(duty.sockets()?, ip)));
            }
            SocketRole::Sandbox(_, SandboxRole::PodmanRedirects) | SocketRole::Process(_) => {}
        }
        Ok(())
    }

    /// Returns the tasks, which hold the sockets until they have ended.
    fn end(&self, role: SocketRole) -> Option<BackgroundTasks> {
        match role {
            SocketRole::Sandbox(id, SandboxRole::EngineClient) => drop(self.names.engines.lock().remove(&id)),
            SocketRole::Sandbox(id, SandboxRole::AardvarkClient(ip)) => {
                drop(self.names.aardvarks.lock().remove(&(id, ip)))
            }
            SocketRole::Plugin
            | SocketRole::Ipv6Port(_)
            | SocketRole::Sandbox(..)
            | SocketRole::Process(_) => {}
        }
        let Duty { tasks, .. } = self.running.lock().remove(&role)?;
        tasks.stop.cancel();
        Some(tasks)
    }

    /// Returns when a drain is complete. A relayed connection may take as long as it likes.
    pub(super) async fn drained(&self) {
        self.draining.cancelled().await;
        for role in self.roles().into_iter().filter(|role| role.sandbox().is_none()) {
            self.end(role);
        }
        let servers: Vec<BackgroundTasks> =
            self.running.lock().values().map(|duty| duty.tasks.clone()).collect();
        let _ =
            tokio::time::timeout(LOOKUP_DEADLINE, join_all(servers.iter().map(BackgroundTasks::idle))).await;
        for role in self.roles() {
            self.end(role);
        }
        self.connections.close();
        self.connections.wait().await;
    }
}

impl Duty {
    fn sockets<const N: usize>(&self) -> io::Result<[OwnedFd; N]> {
        // The kernel silently drops the descriptors that the receiver has no room for.
        copies(&self.descriptors)?.try_into().map_err(|_| io::Error::other("too many open files"))
    }
}

async fn serve_plugin(
    listener: OwnedFd,
    daemon_gone: CancellationToken,
    replaced: CancellationToken,
) -> io::Result<()> {
    match replaced.run_until_cancelled(daemon_gone.cancelled()).await {
        Some(()) => stand_in(UnixListener::from_std(listener.into())?, replaced).await,
        None => Ok(()),
    }
}
