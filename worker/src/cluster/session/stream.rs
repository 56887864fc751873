//! One session with a manager: registers this worker, sends heartbeats, and receives assignments.

use super::failures::{SessionFailure, Severity, failure, failure_of};
use super::managers::{Current, Managers};
use super::outgoing::{OpenSession, PendingRequests, to_message};
use super::registration::Registration;
use crate::cluster::assignment::Assignments;
use futures::stream::select;
use std::time::{Duration, Instant};
use swarm_health::QUESTIONS_LEVEL;
use swarm_model::{Assignment, NodeAssignment, SessionBackoff, Silence};
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::{self, manager_message::Message, worker_message};
use swarm_proto::{AssignmentDecoder, ConvertError, MAX_WHOLE_BYTES, REPORT_ENDPOINTS};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

/// The time for a manager to answer the first message.
const WELCOME_DEADLINE: Duration = Duration::from_secs(5);
/// The maximum number of messages that may wait for a slow connection. One of each kind is enough.
const OUTGOING: usize = 12;
/// How long a complete assignment is refused if its revision is lower than the current one. In this time the manager may catch up, or
/// another one may answer. After this time the lower revision is accepted, because the cluster has probably returned to an earlier state.
const CATCH_UP_WAIT: Duration = Duration::from_secs(10);

pub struct Session<'a> {
    pub managers: &'a Managers,
    pub assignments: &'a Assignments,
    pub registration: &'a Registration,
    /// When managers began to send only assignments that are older than the current one.
    pub behind: &'a mut Option<Instant>,
    pub backoff: &'a mut SessionBackoff,
    /// The feature level of the session's manager.
    pub manager_level: u32,
    /// The feature level of the manager that sent the last complete assignment. The next session continues from the current one if
    /// its manager has the same level: an older manager may have left fields out. 0: there was none yet.
    pub assigned_at_level: &'a mut u32,
    /// The manager's state is older than the current assignment, and it has asked for this node's endpoints.
    pub reports_endpoints: bool,
}

/// Why a session could not be opened.
enum OpenFailure {
    /// The manager accepts only a registration that includes this node's endpoints.
    WantsEndpoints(SessionFailure),
    Other(SessionFailure),
}

impl From<SessionFailure> for OpenFailure {
    fn from(why: SessionFailure) -> Self {
        Self::Other(why)
    }
}

/// The time between heartbeats, as a manager has sent it.
fn beat(interval_ms: u64) -> Duration {
    Duration::from_millis(interval_ms.clamp(100, 60_000))
}

fn heartbeats(first: Duration, beat: Duration) -> tokio::time::Interval {
    let mut beats = tokio::time::interval_at(tokio::time::Instant::now() + first, beat);
    beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    beats
}

/// A copy of the receiver that sees the current value as a change.
fn unseen<T>(receiver: &watch::Receiver<T>) -> watch::Receiver<T> {
    let mut copy = receiver.clone();
    copy.mark_changed();
    copy
}

impl Session<'_> {
    /// Opens a session with the manager at `addr` and runs it. Returns why it ended.
    pub async fn hold(&mut self, addr: Option<&str>) -> SessionFailure {
        let Some(addr) = addr else {
            return failure(Severity::Unreachable, "no manager address is known");
        };
        let mut opened = self.open(addr).await;
        if matches!(opened, Err(OpenFailure::WantsEndpoints(_))) {
            self.reports_endpoints = true;
            opened = self.open(addr).await;
        }
        let SessionFailure { severity, reason } = match opened {
            Ok(open) => self.listen(open).await,
            Err(OpenFailure::WantsEndpoints(why) | OpenFailure::Other(why)) => why,
        };
        failure(severity, format!("manager {addr}: {reason}"))
    }

    async fn open(&mut self, addr: &str) -> Result<OpenSession, OpenFailure> {
        let channel = self.managers.dial(addr).await.map_err(|why| failure(Severity::Unreachable, why))?;
        let (outgoing, queued) = mpsc::channel(OUTGOING);
        // Responses have their own queue, so that a waiting response does not block heartbeats.
        let (answers, answered) = mpsc::channel(1);
        outgoing.try_send(self.register()).map_err(|e| failure(Severity::NotNow, e.to_string()))?;
        let mut client = DispatcherClient::new(channel.clone()).max_decoding_message_size(MAX_WHOLE_BYTES);
        let opening = async {
            let messages = select(ReceiverStream::new(queued), ReceiverStream::new(answered));
            let mut incoming = client.session(messages).await?.into_inner();
            let first = incoming.message().await?;
            Ok::<_, tonic::Status>((incoming, first))
        };
        let Ok(opened) = tokio::time::timeout(WELCOME_DEADLINE, opening).await else {
            let late = format!("did not answer within {} s", WELCOME_DEADLINE.as_secs());
            return Err(failure(Severity::Unreachable, late).into());
        };
        let (incoming, first) = match opened {
            Ok(opened) => opened,
            Err(status) if status.metadata().contains_key(REPORT_ENDPOINTS) => {
                return Err(OpenFailure::WantsEndpoints(failure_of(&status)));
            }
            Err(status) => return Err(failure_of(&status).into()),
        };
        let Some(Message::Welcome(welcome)) = first.and_then(|m| m.message) else {
            return Err(failure(Severity::NotNow, "did not start with a welcome message").into());
        };
        self.managers.set_last_session(welcome.session.clone());
        self.manager_level = welcome.features;
        self.managers.compare_clock(welcome.now_ms);
        self.managers.set_seen_from(welcome.caller_addr.parse().ok());
        let node = welcome.manager.parse().ok();
        let beat = beat(welcome.heartbeat_ms);
        self.managers.set_session(Current { addr: addr.to_owned(), node, channel }, beat);
        tracing::info!("session {} with manager {addr}", welcome.session);
        let report = self.registration;
        // Every value is reported to the new session, even an empty `trouble`: the node's record may still name a problem that is over.
        Ok(OpenSession {
            outgoing,
            incoming,
            decoder: AssignmentDecoder::default(),
            programmed: unseen(&report.programmed),
            trusted: unseen(&report.trusted),
            trouble: unseen(&report.trouble),
            unanswered: unseen(&report.unanswered),
            incarnation: unseen(&report.incarnation),
            readiness: unseen(&report.readiness),
            tasks: unseen(&report.tasks),
            engine: unseen(&report.engine),
            tunnel: unseen(&report.tunnel),
            findings: unseen(&report.findings.changes),
            questions: PendingRequests { answers, tasks: JoinSet::new() },
            beat,
        })
    }

    fn register(&self) -> v1::WorkerMessage {
        let config = &self.registration.config;
        let addresses = *self.registration.addresses.borrow();
        // Read the revision before the list of endpoints. Then the list has every endpoint that is assigned at this revision, because an
        // endpoint is put on it before a manager is asked for it.
        let revision = self.assignments.revision().unwrap_or_default();
        // After a recovery, this node may already follow a new epoch while its assignment is still from the old one.
        let followed = self.assignments.lineage();
        let is_same_epoch =
            self.assignments.read(|assigned| assigned.settings.lineage.epoch == followed.epoch);
        to_message(worker_message::Message::Register(v1::Register {
            hostname: config.hostname.clone(),
            addr: addresses.addr.to_string(),
            data_path_addr: addresses.reached_data_path().to_string(),
            is_translated: addresses.is_translated(),
            version: config.version.clone(),
            features: config.features,
            held: (self.registration.held)().iter().map(ToString::to_string).collect(),
            revision,
            last_session: Some(self.managers.last_session()),
            epoch: followed.epoch.as_u64(),
            past: swarm_proto::past(&followed),
            assigned_at_level: if is_same_epoch { *self.assigned_at_level } else { 0 },
            // The state of a manager of another epoch may lack this node's endpoints.
            endpoints: (self.reports_endpoints || !is_same_epoch).then(|| self.held_endpoints()),
        }))
    }

    /// The endpoints that this node has, as they were assigned last.
    fn held_endpoints(&self) -> v1::HeldEndpoints {
        let ids = (self.registration.held)();
        self.assignments.read(|assigned| {
            let endpoints = ids.iter().filter_map(|id| assigned.endpoints.get(id));
            v1::HeldEndpoints { endpoints: endpoints.map(Into::into).collect() }
        })
    }

    /// Receives and sends messages until the session fails.
    async fn listen(&mut self, mut open: OpenSession) -> SessionFailure {
        let mut beats = heartbeats(Duration::ZERO, open.beat);
        let begun = tokio::time::Instant::now();
        let mut silence = Silence::since(begun.elapsed(), open.beat);
        let reports_findings = self.registration.config.features >= QUESTIONS_LEVEL;
        let (announced, mut has_announced_stop) = (&self.registration.announced.asked, false);
        loop {
            let result = tokio::select! {
                message = open.incoming.message() => {
                    self.managers.note_heard(open.beat);
                    let result = match message {
                        Ok(Some(v1::ManagerMessage { message: Some(Message::Heartbeat(heartbeat)) })) => {
                            self.managers.compare_clock(heartbeat.now_ms);
                            // Older managers do not send the interval.
                            if heartbeat.interval_ms > 0 && open.beat != beat(heartbeat.interval_ms) {
                                open.beat = beat(heartbeat.interval_ms);
                                beats = heartbeats(open.beat, open.beat);
                            }
                            Ok(())
                        }
                        Ok(Some(v1::ManagerMessage { message: Some(Message::Question(question)) })) => {
                            open.questions.answer(question, &self.registration.answer);
                            Ok(())
                        }
                        // A newer manager may send a kind of message that is not known here.
                        Ok(Some(message)) => open.decoder.decode(message).map_or(Ok(()), |assignment| self.handle(assignment)),
                        Ok(None) => Err(failure(Severity::NotNow, "ended the session")),
                        Err(status) => Err(failure_of(&status)),
                    };
                    silence = Silence::since(begun.elapsed(), open.beat);
                    result
                }
                _ = beats.tick() => open.send(worker_message::Message::Heartbeat(v1::Heartbeat::default())),
                Ok(()) = open.programmed.changed() => open.acknowledge(),
                Ok(()) = open.trusted.changed() => open.send_trust(),
                Ok(()) = open.trouble.changed() => open.send_trouble(),
                Ok(()) = open.unanswered.changed() => open.send_doubts(),
                Ok(()) = open.incarnation.changed() => open.send_incarnation(),
                Ok(()) = open.readiness.changed() => open.send_readiness(),
                Ok(()) = open.tasks.changed() => open.send_tasks(),
                Ok(()) = open.engine.changed() => open.send_engine(),
                Ok(()) = open.tunnel.changed() => open.send_tunnel(),
                // The manager ends the session once it has recorded this.
                () = announced.cancelled(), if !has_announced_stop => {
                    has_announced_stop = true;
                    open.send(worker_message::Message::Stop(v1::AnnouncedStop {}))
                }
                Ok(()) = open.findings.changed(), if reports_findings => {
                    open.send(worker_message::Message::Findings((self.registration.findings.read)()))
                }
                () = tokio::time::sleep_until(begun + silence.due()) => match silence.is_loss(begun.elapsed()) {
                    true => Err(failure(Severity::Unreachable, "silent for three heartbeats")),
                    false => Ok(()),
                },
            };
            if let Err(why) = result {
                return why;
            }
        }
    }

    fn handle(&mut self, assignment: Result<Assignment, ConvertError>) -> Result<(), SessionFailure> {
        let unreadable = |e| failure(Severity::NotNow, format!("sent an invalid assignment: {e}"));
        let assignment = assignment.map_err(unreadable)?;
        if let Assignment::Complete(complete) = &assignment {
            self.check_not_older(complete)?;
        }
        let is_complete = matches!(assignment, Assignment::Complete(_));
        self.assignments.apply(assignment).map_err(|gap| failure(Severity::NotNow, gap.to_string()))?;
        if is_complete {
            *self.assigned_at_level = self.manager_level;
        }
        // Only a session that brought an assignment counts as one that worked. Otherwise the next manager is tried.
        self.backoff.reset();
        self.registration.departure.note_member();
        Ok(())
    }

    /// Refuses an assignment of an epoch that this node does not follow. For the time `CATCH_UP_WAIT`, also refuses one with a
    /// lower revision than the current one: it would remove the interfaces of new endpoints. A manager that has asked
    /// for this node's endpoints has the cluster's newest state, and has taken them over.
    fn check_not_older(&mut self, complete: &NodeAssignment) -> Result<(), SessionFailure> {
        let manager_lineage = &complete.settings.lineage;
        let followed = self.assignments.lineage();
        if let Some(reason) = followed.refusal(manager_lineage) {
            return Err(failure(Severity::Refused, reason));
        }
        let current_epoch = self.assignments.read(|assigned| assigned.settings.lineage.epoch);
        let current_revision = self.assignments.revision().unwrap_or_default();
        let revision = complete.revision;
        // After a recovery the last changes may be lost, so a lower revision of another epoch is accepted.
        let is_behind = revision < current_revision && manager_lineage.epoch == current_epoch;
        if is_behind && !self.reports_endpoints {
            let since = *self.behind.get_or_insert_with(Instant::now);
            if since.elapsed() < CATCH_UP_WAIT {
                let behind =
                    format!("it is behind (at revision {revision}, while this node has {current_revision})");
                return Err(failure(Severity::NotNow, behind));
            }
            tracing::warn!(
                "reverting from revision {current_revision} to {revision} because no manager has a newer one"
            );
        }
        *self.behind = None;
        Ok(())
    }
}
