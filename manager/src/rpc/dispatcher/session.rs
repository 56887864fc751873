//! Runs one worker's session: receives messages, sends assignments and heartbeats, reports how it ended.

use super::frames::{Outgoing, frame};
use super::incarnation::IncarnationReport;
use super::node_problem::ProblemReport;
use super::pairs;
use super::registration::{Registration, SessionValidity, session_validity};
use super::report::{ReportedEngine, ReportedReadiness, ReportedTasks, ReportedTunnel, Reports};
use super::write_registration;
use crate::access::Authorized;
use crate::peers::NoAnswerReport;
use crate::replica::{Delivery, EndReason, Outbox};
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::{NodeRef, accept_report};
use swarm_identity::CaDigest;
use swarm_model::{
    Assignment, Change, HAND_OVER_LEVEL, NodeId, NodeState, SERVICES_LEVEL, SHARED_SPECS_LEVEL,
    STACK_NAMES_LEVEL, SessionId, Silence,
};
use swarm_os::now_ms;
use swarm_proto::AssignmentEncoder;
use swarm_proto::v1::manager_message::Message;
use swarm_proto::v1::{self, worker_message};
use swarm_state::{AnnounceStop, Command, NoteIncarnation, State};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tonic::{Status, Streaming};

type Out = mpsc::Sender<Outgoing>;

pub struct LiveSession {
    ctx: Arc<ManagerContext>,
    permit: Authorized<()>,
    registration: Registration,
    heartbeat: Duration,
    outbox: Arc<Outbox>,
    out: Out,
    encoder: AssignmentEncoder,
    /// The task that registers the node again after it was declared lost.
    registering: Option<JoinHandle<()>>,
    /// The root CA that has issued the node's certificate, as the node reports.
    trusted_root: Option<CaDigest>,
    noting_renewal: Option<JoinHandle<()>>,
    problem: ProblemReport,
    incarnation: IncarnationReport,
    readiness: Reports<ReportedReadiness>,
    tasks: Reports<ReportedTasks>,
    engine: Reports<ReportedEngine>,
    tunnel: Reports<ReportedTunnel>,
}

/// How a session ended.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SessionEnd {
    /// The stream broke: the worker, its host or the network failed.
    Closed,
    /// No heartbeat came in time.
    Silent,
    ByManager(EndReason),
    /// The node has left the cluster or was removed from it.
    NodeGone,
}

impl SessionEnd {
    fn status(&self) -> Option<Status> {
        match self {
            Self::Closed => None,
            Self::Silent => Some(Status::deadline_exceeded("heartbeat timed out; open a new session")),
            Self::ByManager(why @ EndReason::Replaced) => Some(Status::aborted(why.sentence())),
            Self::ByManager(why) => Some(Status::unavailable(why.sentence())),
            Self::NodeGone => {
                Some(Status::permission_denied("the node has left the cluster or was removed from it"))
            }
        }
    }

    /// The message for the node's record, if the node counts as lost.
    fn loss(&self) -> Option<&'static str> {
        match self {
            Self::Closed => Some("its session ended"),
            Self::Silent => Some("it missed its heartbeats"),
            Self::ByManager(_) | Self::NodeGone => None,
        }
    }
}

impl LiveSession {
    /// Opens the queue, sends the welcome and the first assignment.
    pub fn begin(
        ctx: Arc<ManagerContext>,
        permit: Authorized<()>,
        registration: Registration,
        session: SessionId,
        out: Out,
    ) -> Result<Self, Status> {
        let (level, heartbeat) = (ctx.peers.features, ctx.node_heartbeat());
        // The node's assignment can be continued only if a manager of the same feature level has sent it.
        let known = match registration.assigned {
            Some((revision, sender_level)) if sender_level == level => {
                Some((registration.lineage.epoch, revision))
            }
            _ => None,
        };
        let (first, outbox) = ctx.replica.open_session(registration.node, session, known);
        let heartbeat_ms = u64::try_from(heartbeat.as_millis()).unwrap_or(u64::MAX);
        let manager = ctx.me().node.to_string();
        let session = session.to_string();
        let caller_addr = registration.from.to_canonical().to_string();
        let welcome =
            v1::Welcome { session, heartbeat_ms, manager, now_ms: now_ms(), features: level, caller_addr };
        let mut live = Self {
            ctx,
            permit,
            registration,
            heartbeat,
            outbox,
            out,
            encoder: AssignmentEncoder::default(),
            registering: None,
            trusted_root: None,
            noting_renewal: None,
            problem: ProblemReport::default(),
            incarnation: IncarnationReport::default(),
            readiness: Reports::default(),
            tasks: Reports::default(),
            engine: Reports::default(),
            tunnel: Reports::default(),
        };
        // The session is not told of a change between the registration and the opening of its queue, such as the node's removal.
        if let Some(status) = live.follow_record().and_then(|end| end.status()) {
            live.ctx.replica.sessions().close(live.registration.node, &live.outbox);
            return Err(status);
        }
        live.send_now(plain(Message::Welcome(welcome)))?;
        let first = live.encode(first);
        live.send_now(first)?;
        Ok(live)
    }

    fn encode(&mut self, Delivery { mut assignment, members }: Delivery) -> Outgoing {
        // An older node would end its session whenever it received a change that it cannot read.
        if let Assignment::Incremental { changes, .. } = &mut assignment {
            changes.retain(|change| self.registration.features >= level_to_read(change));
        }
        let ring = self.ctx.replica.read(|state| state.cluster().map(|cluster| cluster.ring.clone()));
        pairs::add_secrets(&mut assignment, self.registration.node, &ring.unwrap_or_default());
        let reads_shared_specs = self.registration.features >= SHARED_SPECS_LEVEL;
        let message =
            if reads_shared_specs { self.encoder.encode(&assignment) } else { (&assignment).into() };
        frame(&message, &members)
    }

    fn send_now(&self, message: Outgoing) -> Result<(), Status> {
        self.out.try_send(message).map_err(|_| Status::aborted("the session's stream is already closed"))
    }

    /// Runs until the session ends. Then tells the node why, and records the node as lost if it is.
    pub async fn run(mut self, inbound: Streaming<v1::WorkerMessage>) {
        let end = self.serve(inbound).await;
        self.outbox.questions.close();
        // False if a newer session of the node has replaced this one.
        let is_current = self.ctx.replica.sessions().close(self.registration.node, &self.outbox);
        if is_current {
            self.ctx.no_answer_reports.remove_reports_of(self.registration.node);
            self.ctx.findings.session_ended(self.registration.node, Instant::now().into_std());
        }
        tracing::debug!(node = %self.registration.node, ?end, "session ended");
        if let Some(status) = end.status() {
            // If the stream is full or closed, only the reason is lost.
            let _ = self.out.try_send(Err(status));
        }
        if is_current && let Some(message) = end.loss() {
            self.report_loss(message).await;
        }
    }

    async fn serve(&mut self, mut inbound: Streaming<v1::WorkerMessage>) -> SessionEnd {
        let begun = Instant::now();
        let mut silence = Silence::since(begun.elapsed(), self.heartbeat);
        let outbox = self.outbox.clone();
        let out = self.out.clone();
        // True while the outbox may have something to send. The next message is taken only once the stream has room.
        let mut may_have_messages = false;
        loop {
            tokio::select! {
                message = inbound.message() => match message {
                    Ok(Some(v1::WorkerMessage { message: Some(worker_message::Message::Stop(_)) })) => {
                        self.announce_stop().await;
                        return SessionEnd::Closed;
                    }
                    Ok(Some(message)) => {
                        self.handle_message(message);
                        silence = Silence::since(begun.elapsed(), self.heartbeat);
                    }
                    Ok(None) | Err(_) => return SessionEnd::Closed,
                },
                () = sleep_until(begun + silence.due()) => if silence.is_loss(begun.elapsed()) {
                    return SessionEnd::Silent;
                },
                ended = outbox.ended() => return SessionEnd::ByManager(ended),
                () = outbox.node_changed() => if let Some(end) = self.follow_record() {
                    return end;
                },
                () = outbox.wait_for_messages(), if !may_have_messages => may_have_messages = true,
                slot = out.reserve(), if may_have_messages => match (slot, self.next_message()) {
                    (Err(_), _) => return SessionEnd::Closed,
                    (Ok(slot), Some(message)) => slot.send(message),
                    (Ok(_), None) => may_have_messages = false,
                },
            }
        }
    }

    fn handle_message(&mut self, message: v1::WorkerMessage) {
        match message.message {
            Some(worker_message::Message::Heartbeat(_)) => self.handle_heartbeat(),
            Some(worker_message::Message::Incarnation(message)) => {
                if let Ok(incarnation) = swarm_proto::incarnation(&message.drawn) {
                    self.incarnation.update(incarnation);
                    self.note_incarnation();
                }
            }
            Some(worker_message::Message::Trouble(report)) => {
                self.problem.update(&report.sentence);
                self.note_problem();
            }
            Some(worker_message::Message::Doubts(message)) => {
                let unreachable = NoAnswerReport::reported_nodes(&message);
                self.ctx.no_answer_reports.set_reports_of(self.registration.node, unreachable);
            }
            Some(worker_message::Message::Trust(trust)) => {
                self.trusted_root = trust.root_digest.as_slice().try_into().ok().map(CaDigest::from_bytes);
                self.note_renewed();
            }
            Some(worker_message::Message::Programmed(ack)) => self.outbox.set_programmed(ack.revision),
            Some(worker_message::Message::Answer(answer)) => self.outbox.questions.answer(answer),
            Some(worker_message::Message::Findings(findings)) => {
                let node =
                    NodeRef { id: self.registration.node, hostname: self.registration.hostname.clone() };
                self.ctx.findings.set_reports_of(node.id, accept_report(&node, findings.readable()));
            }
            Some(worker_message::Message::Readiness(report)) => {
                self.readiness.update(&self.ctx, self.registration.node, report.into());
            }
            Some(worker_message::Message::Tasks(report)) => {
                self.tasks.update(&self.ctx, self.registration.node, report.into());
            }
            Some(worker_message::Message::Engine(report)) => {
                let (session, engine) = (self.outbox.session, report.engine.map(Into::into));
                self.engine.update(&self.ctx, self.registration.node, ReportedEngine { session, engine });
            }
            Some(worker_message::Message::Tunnel(report)) => match report.try_into() {
                Ok(report) => {
                    let reported = ReportedTunnel { session: self.outbox.session, report };
                    self.tunnel.update(&self.ctx, self.registration.node, reported);
                }
                Err(error) => tracing::warn!(node = %self.registration.node, %error, "invalid tunnel report"),
            },
            Some(_) | None => {}
        }
    }

    /// Responds to a heartbeat, and retries the writes that are still due.
    fn handle_heartbeat(&mut self) {
        self.heartbeat = self.ctx.node_heartbeat();
        let interval_ms = u64::try_from(self.heartbeat.as_millis()).unwrap_or(u64::MAX);
        let beat = Message::Heartbeat(v1::Heartbeat { now_ms: now_ms(), interval_ms });
        // If the stream is full, the waiting messages show the node that this manager is alive.
        let _ = self.send_now(plain(beat));
        // Changes of gossip members do not always wake the session.
        self.outbox.wake();
        if self.validity() == SessionValidity::RegisterAgain {
            self.register_again();
        }
        self.note_renewed();
        self.note_problem();
        self.note_incarnation();
        // Another node may have given up the address that this one reports.
        self.tunnel.recheck();
    }

    /// Notes that the node has renewed its certificate, in a task of its own. Repeated with each heartbeat
    /// until it is recorded.
    fn note_renewed(&mut self) {
        let Some(trusted_root) = self.trusted_root else { return };
        if self.noting_renewal.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let node = self.registration.node;
        let is_new_root = |pem: &str| CaDigest::of_pem(pem) == Some(trusted_root);
        let due = self.ctx.replica.read(|state| rotation_to_note(state, node, is_new_root));
        let Some(rotation) = due else { return };
        let ctx = self.ctx.clone();
        self.noting_renewal = Some(self.ctx.tasks.spawn(async move {
            if let Err(e) = ctx.propose_own(Command::NoteRenewed { node, rotation }).await {
                tracing::debug!(%node, reason = %e, "could not record a node's new certificate yet");
            }
        }));
    }

    /// Records the problem that the node reports, in a task of its own.
    fn note_problem(&mut self) {
        let (node, session) = (self.registration.node, self.outbox.session);
        let due = self.ctx.replica.read(|state| self.problem.to_write(state.node(&node), Instant::now()));
        let Some(message) = due else { return };
        let ctx = self.ctx.clone();
        let write_task = self.ctx.tasks.spawn(async move {
            let (state, session) = (NodeState::Ready, Some(session));
            let command = Command::SetNodeStatus { node, state, message, session };
            if let Err(e) = ctx.propose_own(command).await {
                tracing::debug!(%node, reason = %e, "could not record a node's problem report yet");
            }
        });
        self.problem.write_started(write_task, Instant::now());
    }

    /// Records the node's incarnation, in a task of its own.
    fn note_incarnation(&mut self) {
        let (node, session) = (self.registration.node, self.outbox.session);
        let due = self.ctx.replica.read(|state| self.incarnation.to_write(state.node(&node), Instant::now()));
        let Some(incarnation) = due else { return };
        let ctx = self.ctx.clone();
        let write_task = self.ctx.tasks.spawn(async move {
            let command = Command::NoteIncarnation(NoteIncarnation { node, session, incarnation });
            if let Err(e) = ctx.propose_own(command).await {
                tracing::debug!(%node, reason = %e, "could not record a node's incarnation yet");
            }
        });
        self.incarnation.write_started(write_task, Instant::now());
    }

    /// Records that the node's daemon comes back soon. Otherwise its tasks would be started elsewhere.
    async fn announce_stop(&self) {
        let stop = AnnounceStop { node: self.registration.node, session: self.outbox.session };
        if let Err(e) = self.ctx.propose_own(Command::AnnounceStop(stop)).await {
            tracing::debug!(node = %self.registration.node, reason = %e, "could not record a daemon's shutdown");
        }
    }

    fn next_message(&mut self) -> Option<Outgoing> {
        if let Some(question) = self.outbox.questions.next() {
            return Some(plain(Message::Question(question)));
        }
        let next = self.ctx.replica.next_assignment(self.registration.node, &self.outbox);
        next.map(|assignment| self.encode(assignment))
    }

    /// Compares the session with the node's record. Registers the node again if needed, and returns why the session must end, if it must.
    fn follow_record(&mut self) -> Option<SessionEnd> {
        match self.validity() {
            SessionValidity::Valid => None,
            SessionValidity::RegisterAgain => {
                self.register_again();
                None
            }
            SessionValidity::Superseded => Some(SessionEnd::ByManager(EndReason::Replaced)),
            SessionValidity::NodeGone => Some(SessionEnd::NodeGone),
        }
    }

    fn validity(&self) -> SessionValidity {
        let node = self.registration.node;
        let (session, features) = (self.outbox.session, self.registration.features);
        self.ctx
            .replica
            .read(|state| session_validity(state.node(&node), state.session(&node), session, features))
    }

    /// Registers the node again, in a task of its own because the session must not wait for a leader. If it
    /// fails, the next heartbeat tries again.
    fn register_again(&mut self) {
        if self.registering.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let (ctx, permit) = (self.ctx.clone(), self.permit.clone());
        let (registration, session) = (self.registration.clone(), self.outbox.session);
        self.registering = Some(self.ctx.tasks.spawn(async move {
            if let Err(status) = write_registration(&ctx, &permit, &registration, session).await {
                tracing::warn!(node = %registration.node, reason = status.message(), "could not re-register the node yet");
            }
        }));
    }

    /// Records that the node is lost, unless the record names a newer session. If there is no leader now, the next
    /// leader notices the loss in its periodic rounds.
    async fn report_loss(&self, message: &str) {
        let node = self.registration.node;
        let recorded = self.ctx.replica.read(|state| state.node(&node).map(|record| record.status.state));
        let is_ready = recorded == Some(NodeState::Ready) && self.validity() != SessionValidity::Superseded;
        // A node that came back at once may continue under the same session ID.
        if !is_ready || self.ctx.replica.sessions().holds(node) {
            return;
        }
        let session = Some(self.outbox.session);
        let message = message.to_owned();
        let command = Command::SetNodeStatus { node, state: NodeState::Unknown, message, session };
        if let Err(e) = self.ctx.propose_own(command).await {
            tracing::debug!(%node, reason = %e, "could not record the loss of a node yet");
        }
    }
}

fn plain(message: Message) -> Outgoing {
    frame(&v1::ManagerMessage { message: Some(message) }, &[])
}

/// The feature level that a node needs to read this change.
fn level_to_read(change: &Change) -> u32 {
    match change {
        Change::PutTask(_) | Change::DropTask(_) => SERVICES_LEVEL,
        Change::PutRetired(_) | Change::DropRetired(..) => HAND_OVER_LEVEL,
        Change::PutStackService(_) | Change::DropStackService(..) => STACK_NAMES_LEVEL,
        _ => 0,
    }
}

/// The rotation in which this node still has to be noted as renewed. `is_new_root`: whether the node uses a
/// certificate of the given root.
fn rotation_to_note(state: &State, node: NodeId, is_new_root: impl FnOnce(&str) -> bool) -> Option<u64> {
    let rotation = state.cluster()?.rotation.as_ref()?;
    let has_just_renewed = !rotation.renewed.contains(&node) && is_new_root(&rotation.root_ca_cert);
    has_just_renewed.then_some(rotation.number)
}
