//! Sends reports and responses over an open session.

use super::failures::{SessionFailure, Severity, failure};
use super::registration::AnswerQuestion;
use crate::cluster::readiness::Outdated;
use crate::cluster::task_board::{self, EngineOffer};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::{EndpointId, Incarnation, MAX_REPORTED_SUSPECTS, NodeId, NodeTunnel, Readiness, Revision};
use swarm_proto::AssignmentDecoder;
use swarm_proto::v1;
use swarm_proto::v1::worker_message;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::Streaming;

/// The maximum number of requests in progress. The manager does not exceed it.
const MAX_REQUESTS: usize = 16;

pub struct OpenSession {
    pub outgoing: mpsc::Sender<v1::WorkerMessage>,
    pub incoming: Streaming<v1::ManagerMessage>,
    pub decoder: AssignmentDecoder,
    pub programmed: watch::Receiver<Revision>,
    pub trusted: watch::Receiver<Option<[u8; 32]>>,
    pub trouble: watch::Receiver<String>,
    pub unanswered: watch::Receiver<BTreeSet<NodeId>>,
    pub incarnation: watch::Receiver<Option<Incarnation>>,
    pub readiness: watch::Receiver<Outdated>,
    pub tasks: watch::Receiver<task_board::Outdated>,
    pub engine: watch::Receiver<EngineOffer>,
    pub tunnel: watch::Receiver<Option<NodeTunnel>>,
    pub findings: watch::Receiver<u64>,
    pub questions: PendingRequests,
    pub beat: Duration,
}

/// The requests in progress. They end with the session.
pub struct PendingRequests {
    pub answers: mpsc::Sender<v1::WorkerMessage>,
    pub tasks: JoinSet<()>,
}

impl PendingRequests {
    pub fn answer(&mut self, request: v1::Question, answer: &AnswerQuestion) {
        while self.tasks.try_join_next().is_some() {}
        if self.tasks.len() >= MAX_REQUESTS {
            return tracing::warn!(
                "ignoring a request from the manager because {MAX_REQUESTS} others are in progress"
            );
        }
        let (answering, answers) = (answer(request), self.answers.clone());
        self.tasks.spawn(async move {
            // An error means that the session has ended.
            let _ = answers.send(to_message(worker_message::Message::Answer(answering.await))).await;
        });
    }
}

impl OpenSession {
    pub fn acknowledge(&mut self) -> Result<(), SessionFailure> {
        let revision = *self.programmed.borrow_and_update();
        match revision {
            0 => Ok(()),
            _ => self.send(worker_message::Message::Programmed(v1::Programmed { revision })),
        }
    }

    pub fn send_trust(&mut self) -> Result<(), SessionFailure> {
        let root = *self.trusted.borrow_and_update();
        match root {
            None => Ok(()),
            Some(root) => self.send(worker_message::Message::Trust(v1::Trust { root_digest: root.to_vec() })),
        }
    }

    pub fn send_trouble(&mut self) -> Result<(), SessionFailure> {
        let sentence = self.trouble.borrow_and_update().clone();
        self.send(worker_message::Message::Trouble(v1::Trouble { sentence }))
    }

    pub fn send_doubts(&mut self) -> Result<(), SessionFailure> {
        let unanswered = self.unanswered.borrow_and_update().clone();
        let nodes = unanswered.iter().take(MAX_REPORTED_SUSPECTS).map(ToString::to_string).collect();
        self.send(worker_message::Message::Doubts(v1::Doubts { nodes }))
    }

    pub fn send_incarnation(&mut self) -> Result<(), SessionFailure> {
        let drawn = *self.incarnation.borrow_and_update();
        match drawn {
            None => Ok(()),
            Some(Incarnation(drawn)) => {
                self.send(worker_message::Message::Incarnation(v1::Incarnation { drawn: drawn.to_vec() }))
            }
        }
    }

    pub fn send_tunnel(&mut self) -> Result<(), SessionFailure> {
        let report = self.tunnel.borrow_and_update().clone();
        report.map_or(Ok(()), |report| self.send(worker_message::Message::Tunnel(report.into())))
    }

    pub fn send_tasks(&mut self) -> Result<(), SessionFailure> {
        let outdated = self.tasks.borrow_and_update().clone();
        let reported = outdated
            .iter()
            .map(|(task, status)| v1::ReportedTask { task: task.to_string(), status: Some(status.into()) });
        self.send(worker_message::Message::Tasks(v1::TaskReport { tasks: reported.collect() }))
    }

    pub fn send_engine(&mut self) -> Result<(), SessionFailure> {
        let engine = match &*self.engine.borrow_and_update() {
            EngineOffer::Unknown => return Ok(()),
            EngineOffer::NoEngine => None,
            EngineOffer::Offered(engine) => Some(engine.into()),
        };
        self.send(worker_message::Message::Engine(v1::EngineReport { engine }))
    }

    pub fn send_readiness(&mut self) -> Result<(), SessionFailure> {
        let outdated = self.readiness.borrow_and_update().clone();
        let to_wire = |(endpoint, readiness): (EndpointId, Readiness)| v1::EndpointReadiness {
            endpoint: endpoint.to_string(),
            readiness: v1::Readiness::from(readiness).into(),
        };
        let ipv6_to_wire = |(endpoint, is_disabled): (EndpointId, bool)| v1::EndpointIpv6 {
            endpoint: endpoint.to_string(),
            is_disabled,
        };
        let endpoints = outdated.readiness.into_iter().map(to_wire).collect();
        let ipv6 = outdated.ipv6_disabled.into_iter().map(ipv6_to_wire).collect();
        self.send(worker_message::Message::Readiness(v1::ReadinessReport { endpoints, ipv6 }))
    }

    pub fn send(&self, message: worker_message::Message) -> Result<(), SessionFailure> {
        let sent = self.outgoing.try_send(to_message(message));
        sent.map_err(|_| failure(Severity::Unreachable, "the connection is stuck"))
    }
}

pub fn to_message(message: worker_message::Message) -> v1::WorkerMessage {
    v1::WorkerMessage { message: Some(message) }
}
