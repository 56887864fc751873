//! Finds out which ports of a ready container serve HTTP or HTTPS, although no route names them.

use super::{ProbedContainer, with_gate};
use crate::context::WorkerContext;
use crate::files::open_sockets::OpenSockets;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::{HelloWatch, KernelError, Response, ResponseWatch};
use swarm_model::{Protocol, Serving};
use swarm_netns::NetNs;
use swarm_services::{OpenPort, Probe};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Keeps clients that ask for unknown hosts from making the node busy.
const PAUSE_AFTER_WRONG_HOST: Duration = Duration::from_millis(100);

impl ProbedContainer {
    /// May last for as long as the container runs.
    pub(super) async fn guess_web_ports(&self, host: &Arc<WorkerContext>) {
        let began = Instant::now();
        let mut known = Vec::new();
        let mut guesses = JoinSet::new();
        while self.may_guess
            && let Some(pause) = Probe::pause_when_ready(began.elapsed())
        {
            sleep(pause).await;
            let may_find_more = with_gate(host, self.task, |gate| gate.may_open_port(&self.probes));
            for port in self.open_ports().await {
                if known.len() < Serving::MAX_ITEMS && !known.contains(&port) {
                    known.push(port);
                    guesses.spawn(self.clone().guess(host.clone(), port));
                }
            }
            if !may_find_more {
                break;
            }
        }
        guesses.join_all().await;
    }

    async fn open_ports(&self) -> Vec<OpenPort> {
        let open = self.in_namespace(OpenSockets::read).await;
        open.map(|open| OpenPort::all_of(&self.probes, &open.addresses(Protocol::Tcp))).unwrap_or_default()
    }

    /// Tries both protocols, because a server for HTTPS responds to plain HTTP too, with status 400.
    async fn guess(self, host: Arc<WorkerContext>, port: OpenPort) {
        let (http, https) = tokio::join!(self.guess_http(&host, port), self.guess_https(&host, port));
        if let Err(e) = http.and(https) {
            tracing::debug!("cannot watch task {}: {e}", self.task.short());
        }
    }

    async fn guess_http(&self, host: &WorkerContext, port: OpenPort) -> Result<(), KernelError> {
        let is_known = self.has_served(host, &port.http());
        if !is_known && (port.is_likely_http() || self.sends(port, Response::Http).await?) {
            self.try_until_ruled_out(host, &port.http()).await;
        }
        Ok(())
    }

    async fn guess_https(&self, host: &WorkerContext, port: OpenPort) -> Result<(), KernelError> {
        if port.is_likely_https() {
            let default_site = port.https(None);
            let of_default_site = self.try_until_ruled_out(host, &default_site);
            let (watched, ()) = tokio::join!(self.follow_clients(host, port), of_default_site);
            return watched;
        }
        if self.sends(port, Response::TlsHandshake).await? {
            self.follow_clients(host, port).await?;
        }
        Ok(())
    }

    /// Waits for as long as the port is silent.
    async fn sends(&self, port: OpenPort, wanted: Response) -> Result<bool, KernelError> {
        let mut watch = ResponseWatch::open(&NetNs::open(&self.netns)?, port.address.port()).await?;
        while let Some(response) = watch.next().await? {
            if response == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A proxy responds only for the hosts that it knows, and only its clients can tell the node which those are.
    async fn follow_clients(&self, host: &WorkerContext, port: OpenPort) -> Result<(), KernelError> {
        let mut watch = HelloWatch::open(&NetNs::open(&self.netns)?, port.address.port()).await?;
        let mut has_tried_default = port.is_likely_https();
        while let Some(hello) = watch.next().await? {
            let Some(guess) = port.https_like(&hello) else { continue };
            if !std::mem::replace(&mut has_tried_default, true) {
                self.try_site(host, &port.https(None)).await;
            }
            self.try_site(host, &guess).await;
        }
        Ok(())
    }

    async fn try_site(&self, host: &WorkerContext, guess: &Probe) {
        if self.has_served(host, guess) || !with_gate(host, self.task, |gate| gate.has_room_for_site()) {
            return;
        }
        match self.attempt_and_note(host, guess, Instant::now()).await {
            Ok(()) => host.task_board.note_container_event(&self.id),
            Err(_) => sleep(PAUSE_AFTER_WRONG_HOST).await,
        }
    }

    /// A port that turns out to have another protocol gets only one request.
    async fn try_until_ruled_out(&self, host: &WorkerContext, guess: &Probe) {
        let began = Instant::now();
        while !self.has_served(host, guess)
            && let Err(failure) = self.attempt_and_note(host, guess, began).await
        {
            match Probe::pause_when_ready(began.elapsed()) {
                Some(pause) if !failure.rules_out_http() => sleep(pause).await,
                _ => return,
            }
        }
        host.task_board.note_container_event(&self.id);
    }
}
