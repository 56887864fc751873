//! Probes the target ports of a task's new container, and passes the results to its `HttpGate`.
//!
//! A probe connects to the task's address on `ingress`, as the proxy does. It starts in the container's own namespace, because not every
//! node has a router, and so that it crosses no network policy.

use crate::context::WorkerContext;
use crate::files::open_sockets::OpenSockets;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_model::{AssignedTask, Protocol, TaskId};
use swarm_netns::NetNs;
use swarm_services::{HttpGate, HttpProbe, ProbeFailure, probed_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const DRAIN_DEADLINE: Duration = Duration::from_millis(100);

/// Runs the probes in the background, so that a slow response neither blocks the task's runner nor is canceled by its steps.
#[derive(Default)]
pub(super) struct Prober {
    current: Option<(ProbedContainer, AbortOnDropHandle<()>)>,
}

#[derive(Clone, PartialEq)]
struct ProbedContainer {
    task: TaskId,
    id: String,
    netns: PathBuf,
    probes: Vec<HttpProbe>,
}

impl Prober {
    /// Starts or stops probing to match the task's last container.
    pub(super) fn observe(
        &mut self,
        host: &Arc<WorkerContext>,
        task: &AssignedTask,
        last: Option<&ContainerDetails>,
    ) {
        let Some(wanted) = update_gate(host, task, last.filter(|details| details.state.running)) else {
            self.current = None;
            return;
        };
        if self.current.as_ref().is_none_or(|(container, _)| *container != wanted) {
            let probing = tokio::spawn(wanted.clone().probe_until_passed(host.clone()));
            self.current = Some((wanted, AbortOnDropHandle::new(probing)));
        }
    }
}

/// Returns the container if it still has to pass.
fn update_gate(
    host: &WorkerContext,
    task: &AssignedTask,
    running: Option<&ContainerDetails>,
) -> Option<ProbedContainer> {
    let Some(ip) = host.cluster.assignments.read(|assigned| probed_address(assigned, task)) else {
        // A restore from a backup can lower the feature level while a container waits.
        with_gate(host, task.id, std::mem::take);
        return None;
    };
    let id = running.map(|details| details.id.as_str());
    let check = running.map(super::inspection::gate_check).unwrap_or_default();
    with_gate(host, task.id, |gate| gate.observe(task, id, check, host.task_board.now()));
    let has_passed = with_gate(host, task.id, |gate| id.is_some_and(|id| gate.has_passed(id)));
    host.readiness.set_http_gate(task.id, has_passed);
    let details = running.filter(|_| task.wanted && !has_passed)?;
    Some(ProbedContainer {
        task: task.id,
        id: details.id.clone(),
        netns: details.network_settings.sandbox_key.clone(),
        probes: HttpProbe::all_of(task, ip),
    })
}

fn with_gate<T>(host: &WorkerContext, task: TaskId, act: impl FnOnce(&mut HttpGate) -> T) -> T {
    host.task_board.with(task, |known| act(&mut known.history.http_gate))
}

impl ProbedContainer {
    async fn probe_until_passed(self, host: Arc<WorkerContext>) {
        let board = &host.task_board;
        let began = Instant::now();
        for probe in &self.probes {
            while let Err(failure) = self.attempt(probe, HttpProbe::timeout(began.elapsed())).await {
                if with_gate(&host, self.task, |gate| {
                    gate.note_failure(&self.id, probe, failure, board.now())
                }) {
                    board.note_container_event(&self.id);
                }
                sleep(HttpProbe::pause(began.elapsed())).await;
            }
        }
        with_gate(&host, self.task, |gate| gate.note_pass(&self.id));
        board.note_container_event(&self.id);
    }

    async fn attempt(&self, probe: &HttpProbe, within: Duration) -> Result<(), ProbeFailure> {
        timeout(within, self.send(probe)).await.unwrap_or(Err(ProbeFailure::TimedOut))
    }

    async fn send(&self, probe: &HttpProbe) -> Result<(), ProbeFailure> {
        let (socket, listeners) = match self.enter(*probe.address.ip()).await {
            Ok(opened) => opened,
            Err(e) => {
                tracing::debug!("cannot probe task {}: {e}", self.task.short());
                return Err(ProbeFailure::CannotProbe);
            }
        };
        match socket.connect(probe.address.into()).await {
            Ok(stream) => probe.check_response(&exchange(stream, &probe.request).await.unwrap_or_default()),
            Err(e) => Err(match e.kind() {
                io::ErrorKind::ConnectionRefused => probe.explain_refusal(&listeners, &self.probes),
                io::ErrorKind::ConnectionReset => ProbeFailure::Closed,
                io::ErrorKind::TimedOut => ProbeFailure::TimedOut,
                _ => ProbeFailure::CannotProbe,
            }),
        }
    }

    /// Returns a socket in the container's namespace, and the addresses on which the container listens.
    async fn enter(&self, ip: Ipv4Addr) -> io::Result<(TcpSocket, Vec<SocketAddr>)> {
        let netns = NetNs::open(&self.netns).map_err(io::Error::other)?;
        let (socket, open) =
            netns.run_async(|| (TcpSocket::new_v4(), OpenSockets::read())).await.map_err(io::Error::other)?;
        let socket = socket?;
        // This fails unless the container has the address, so a probe never leaves the namespace.
        socket.bind((ip, 0).into())?;
        // A target port may lie in the ephemeral range. The socket would connect to itself, and keep the program from listening.
        let own_port = socket.local_addr()?.port();
        if self.probes.iter().any(|probe| probe.address.port() == own_port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let listeners = open.listeners.iter().filter(|listener| listener.protocol == Protocol::Tcp);
        Ok((socket, listeners.map(|listener| listener.address).collect()))
    }
}

/// Returns the start of the response.
async fn exchange(mut stream: TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(request).await?;
    let mut start = Vec::new();
    (&mut stream).take(HttpProbe::RESPONSE_BYTES).read_to_end(&mut start).await?;
    // Closing with unread data would reset the connection, which servers log as an error.
    let _ = stream.shutdown().await;
    let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    Ok(start)
}
