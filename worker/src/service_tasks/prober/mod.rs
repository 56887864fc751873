//! Probes the target ports of a task's container, and passes the results to its `ProbeGate`.
//!
//! A probe connects to the task's address on `ingress`, as the proxy does. It starts in the container's own namespace, because not every
//! node has a router, and so that it crosses no network policy.

mod guessing;
mod rechecking;

use crate::context::WorkerContext;
use crate::files::open_sockets::OpenSockets;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_model::{AssignedTask, NodeAssignment, TaskId};
use swarm_netns::NetNs;
use swarm_services::{OpenPort, Probe, ProbeFailure, ProbeGate, is_gated};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const DRAIN_DEADLINE: Duration = Duration::from_millis(100);

/// Runs the probes in the background, so that a slow response neither blocks the task's runner nor is canceled by its steps.
#[derive(Default)]
pub(super) struct Prober {
    current: Option<(ProbedContainer, AbortOnDropHandle<()>)>,
    /// With the ID of its container.
    recheck: Option<(String, AbortOnDropHandle<()>)>,
}

#[derive(Clone, PartialEq)]
struct ProbedContainer {
    task: TaskId,
    id: String,
    netns: PathBuf,
    probes: Vec<Probe>,
    may_guess: bool,
}

impl Prober {
    /// Starts or stops probing to match the task's running container. Returns true if that has passed.
    pub(super) fn observe(
        &mut self,
        host: &Arc<WorkerContext>,
        task: &AssignedTask,
        running: Option<&ContainerDetails>,
    ) -> bool {
        let (probes, is_gated) = host
            .cluster
            .assignments
            .read(|assigned| (Probe::all_of(assigned, task), is_gated(assigned, task)));
        let id = running.map(|details| details.id.as_str());
        let check = running.map(super::inspection::gate_check).unwrap_or_default();
        with_gate(host, task.id, |gate| gate.observe(task, id, check, host.task_board.now()));
        if let Some(id) = id.filter(|_| !is_gated) {
            with_gate(host, task.id, |gate| gate.note_pass(id));
        }
        let has_passed = with_gate(host, task.id, |gate| id.is_some_and(|id| gate.has_passed(id)));
        let wanted =
            running.filter(|_| task.wanted).map(|details| ProbedContainer::new(task, details, probes));
        self.follow_recheck(host, task, wanted.as_ref().filter(|_| task.is_rechecked));
        let Some(wanted) = wanted.filter(|wanted| !(has_passed && wanted.probes.is_empty())) else {
            self.current = None;
            return has_passed;
        };
        if self.current.as_ref().is_none_or(|(container, _)| *container != wanted) {
            let probing = tokio::spawn(wanted.clone().probe(host.clone()));
            self.current = Some((wanted, AbortOnDropHandle::new(probing)));
        }
        has_passed
    }

    fn follow_recheck(
        &mut self,
        host: &Arc<WorkerContext>,
        task: &AssignedTask,
        wanted: Option<&ProbedContainer>,
    ) {
        let Some(container) = wanted else {
            self.recheck = None;
            with_gate(host, task.id, |gate| gate.rechecks = None);
            return;
        };
        if self.recheck.as_ref().is_none_or(|(id, _)| *id != container.id) {
            let probes = Probe::to_recheck(task, &container.probes);
            let recorded = task.status.start.recheck.as_ref();
            with_gate(host, task.id, |gate| gate.begin_rechecks(&probes, recorded, host.task_board.now()));
            let repeating = tokio::spawn(container.clone().recheck(host.clone(), probes));
            self.recheck = Some((container.id.clone(), AbortOnDropHandle::new(repeating)));
        }
    }
}

fn with_gate<T>(host: &WorkerContext, task: TaskId, act: impl FnOnce(&mut ProbeGate) -> T) -> T {
    host.task_board.with(task, |known| act(&mut known.history.probe_gate))
}

impl ProbedContainer {
    fn new(task: &AssignedTask, details: &ContainerDetails, probes: Vec<Probe>) -> Self {
        let netns = details.network_settings.sandbox_key.clone();
        Self { task: task.id, id: details.id.clone(), netns, probes, may_guess: OpenPort::may_guess(task) }
    }

    async fn probe(self, host: Arc<WorkerContext>) {
        if !with_gate(&host, self.task, |gate| gate.has_passed(&self.id)) {
            self.probe_until_passed(&host).await;
            if self.relapses(&host).await {
                host.task_board.note_container_event(&self.id);
                self.probe_until_passed(&host).await;
            }
        }
        tokio::join!(self.find_what_it_serves(&host), self.guess_web_ports(&host));
    }

    async fn probe_until_passed(&self, host: &WorkerContext) {
        let board = &host.task_board;
        let began = Instant::now();
        for probe in &self.probes {
            while let Err(failure) = self.attempt_and_note(host, probe, began).await {
                if with_gate(host, self.task, |gate| {
                    gate.has_passed(&self.id) || gate.tolerates(probe, failure)
                }) {
                    break;
                }
                if with_gate(host, self.task, |gate| gate.note_failure(&self.id, probe, failure, board.now()))
                {
                    board.note_container_event(&self.id);
                }
                sleep(Probe::pause(began.elapsed())).await;
            }
        }
        sleep(host.cluster.assignments.read(|assigned| self.warm_up(assigned))).await;
        with_gate(host, self.task, |gate| gate.note_pass(&self.id));
        board.note_container_event(&self.id);
    }

    fn warm_up(&self, assigned: &NodeAssignment) -> Duration {
        let task = assigned.tasks.get(&self.task);
        task.map_or(Duration::ZERO, |task| Probe::warm_up(task, assigned.endpoints.values()))
    }

    /// Returns true if the container has to pass again.
    async fn relapses(&self, host: &WorkerContext) -> bool {
        let board = &host.task_board;
        let repeated = Vec::from_iter(self.probes.iter().filter(|probe| probe.is_repeated()));
        while !repeated.is_empty() && with_gate(host, self.task, |gate| gate.is_on_trial(board.now())) {
            sleep(Probe::REPEAT_EVERY).await;
            for probe in &repeated {
                if let Err(failure) = self.attempt(probe, Probe::timeout(Duration::ZERO)).await
                    && with_gate(host, self.task, |gate| gate.note_relapse(failure, board.now()))
                {
                    return true;
                }
            }
        }
        false
    }

    /// A ready container may open a port later, or still be warming up.
    async fn find_what_it_serves(&self, host: &WorkerContext) {
        let began = Instant::now();
        let is_open = |probe: &&Probe| !self.has_served(host, probe);
        while self.probes.iter().any(|probe| is_open(&probe))
            && let Some(pause) = Probe::pause_when_ready(began.elapsed())
        {
            sleep(pause).await;
            for probe in self.probes.iter().filter(is_open) {
                if self.attempt_and_note(host, probe, began).await.is_ok() {
                    host.task_board.note_container_event(&self.id);
                }
            }
        }
    }

    fn has_served(&self, host: &WorkerContext, probe: &Probe) -> bool {
        with_gate(host, self.task, |gate| gate.has_served(probe))
    }

    async fn attempt_and_note(
        &self,
        host: &WorkerContext,
        probe: &Probe,
        began: Instant,
    ) -> Result<(), ProbeFailure> {
        self.attempt(probe, Probe::timeout(began.elapsed())).await?;
        with_gate(host, self.task, |gate| gate.note_served(probe));
        Ok(())
    }

    async fn attempt(&self, probe: &Probe, within: Duration) -> Result<(), ProbeFailure> {
        timeout(within, self.send(probe)).await.unwrap_or(Err(ProbeFailure::TimedOut))
    }

    async fn send(&self, probe: &Probe) -> Result<(), ProbeFailure> {
        let (socket, listeners) = match self.enter(probe).await {
            Ok(opened) => opened,
            Err(e) => {
                tracing::debug!("cannot probe task {}: {e}", self.task.short());
                return Err(ProbeFailure::CannotProbe);
            }
        };
        let Some(request) = probe.request() else { return probe.check_listeners(&listeners, &self.probes) };
        match socket.connect(probe.address.into()).await {
            Ok(stream) if probe.uses_tls() => send_over_tls(probe, stream, &request).await,
            Ok(stream) => probe.check_response(&exchange(stream, &request).await.unwrap_or_default()),
            Err(e) => Err(match e.kind() {
                io::ErrorKind::ConnectionRefused => probe.explain_refusal(&listeners, &self.probes),
                io::ErrorKind::ConnectionReset => ProbeFailure::Closed,
                io::ErrorKind::TimedOut => ProbeFailure::TimedOut,
                _ => ProbeFailure::CannotProbe,
            }),
        }
    }

    /// Returns a socket in the container's namespace, and the addresses on which the container listens.
    async fn enter(&self, probe: &Probe) -> io::Result<(TcpSocket, Vec<SocketAddr>)> {
        let (socket, open) = self.in_namespace(|| (TcpSocket::new_v4(), OpenSockets::read())).await?;
        let socket = socket?;
        // This fails unless the container has the address, so a probe never leaves the namespace.
        socket.bind((*probe.address.ip(), 0).into())?;
        // A target port may lie in the ephemeral range. The socket would connect to itself, and keep the program from listening.
        let own_port = socket.local_addr()?.port();
        if self.probes.iter().any(|probe| probe.address.port() == own_port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        Ok((socket, open.addresses(probe.protocol())))
    }

    async fn in_namespace<T: Send + 'static>(&self, work: fn() -> T) -> io::Result<T> {
        NetNs::open(&self.netns).map_err(io::Error::other)?.run_async(work).await.map_err(io::Error::other)
    }
}

async fn send_over_tls(probe: &Probe, stream: TcpStream, request: &[u8]) -> Result<(), ProbeFailure> {
    match swarm_unverified_tls::connect(stream, probe.tls_host()).await {
        Ok(stream) if probe.tls_host().is_none_or(|host| swarm_unverified_tls::claims(&stream, host)) => {
            probe.check_response(&exchange(stream, request).await.unwrap_or_default())
        }
        Ok(_) => Err(ProbeFailure::UnknownHost),
        Err(e) if swarm_unverified_tls::is_refusal(&e) => Err(ProbeFailure::UnknownHost),
        Err(e) if e.kind() == io::ErrorKind::InvalidData => Err(ProbeFailure::OtherProtocol),
        Err(_) => Err(ProbeFailure::Closed),
    }
}

/// Returns the start of the response.
async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(request).await?;
    let mut start = Vec::new();
    (&mut stream).take(Probe::RESPONSE_BYTES).read_to_end(&mut start).await?;
    // Closing with unread data would reset the connection, which servers log as an error.
    let _ = stream.shutdown().await;
    let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    Ok(start)
}
