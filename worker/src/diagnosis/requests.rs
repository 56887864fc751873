//! Handles diagnostic requests about this node, from a manager or from the local socket.

use super::describe::describe;
use super::firewalls::read_firewalls;
use super::host_usage::measure_host;
use super::policy_counts::read_policy_counts;
use super::trace::{self, TraceSearches};
use super::traffic::read_traffic;
use crate::cluster::session::{AnswerQuestion, FindingSource};
use crate::context::WorkerContext;
use crate::context::health_board::Examination;
use crate::streams::StreamServer;
use crate::{edge, service_tasks};
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::{CHECKS_MS, Finding, unfinished as unfinished_check};
use swarm_os::now_ms;
use swarm_proto::v1::{self, answer, question};
use tokio::time::timeout;
use tonic::Status;

/// The deadline for a request that specifies none.
const DEFAULT_DEADLINE: Duration = Duration::from_secs(2);
const LONGEST_DEADLINE: Duration = Duration::from_secs(60);
/// An examination ends this long before the deadline, so that its findings can still be sent.
const RESERVE: Duration = Duration::from_millis(100);

/// Lets the session read this node's findings, to report them.
pub(crate) fn findings_of(worker: &WorkerContext) -> FindingSource {
    let health = worker.health.clone();
    FindingSource { changes: health.watch(), read: Box::new(move || v1::Findings::new(&health.findings())) }
}

/// Handles requests to this node. All clones share the searches of traces.
#[derive(Clone)]
pub(crate) struct Answerer {
    worker: Arc<WorkerContext>,
    searches: Arc<TraceSearches>,
    pub(crate) streams: Arc<StreamServer>,
}

impl Answerer {
    pub(crate) fn new(worker: Arc<WorkerContext>) -> Self {
        Self { streams: Arc::new(StreamServer::new(worker.clone())), worker, searches: Arc::default() }
    }

    pub(crate) fn into_function(self) -> AnswerQuestion {
        Box::new(move |question| {
            let answerer = self.clone();
            async move { answerer.answer(question).await }.boxed()
        })
    }

    /// Responds within the request's deadline.
    pub(crate) async fn answer(&self, question: v1::Question) -> v1::Answer {
        let within = match question.deadline_ms {
            0 if matches!(question.kind, Some(question::Kind::Examine(_))) => {
                Duration::from_millis(CHECKS_MS)
            }
            0 => DEFAULT_DEADLINE,
            ms => Duration::from_millis(ms).min(LONGEST_DEADLINE),
        };
        let Some(kind) = question.kind else {
            let unknown =
                Status::unimplemented("this node runs an older release, which does not support this request");
            return v1::Answer::new(question.number, Err(unknown));
        };
        let answering = self.answer_kind(kind, within.saturating_sub(RESERVE));
        let result = timeout(within, answering).await.unwrap_or_else(|_| {
            Err(Status::deadline_exceeded(format!("the request took longer than {} ms", within.as_millis())))
        });
        v1::Answer::new(question.number, result)
    }

    async fn answer_kind(&self, kind: question::Kind, within: Duration) -> Result<answer::Kind, Status> {
        let (worker, searches) = (&*self.worker, &self.searches);
        match kind {
            question::Kind::Examine(_) => Ok(answer::Kind::Findings(examine(worker, within).await)),
            question::Kind::ReadFirewalls(_) => Ok(answer::Kind::ActiveFirewalls(read_firewalls().await?)),
            question::Kind::Describe(v1::Describe {}) => {
                Ok(answer::Kind::Description(describe(worker).await))
            }
            question::Kind::ReadTraffic(v1::ReadTraffic {}) => {
                Ok(answer::Kind::Traffic(read_traffic(worker).await))
            }
            question::Kind::ReadPolicyCounts(v1::ReadPolicyCounts {}) => {
                Ok(answer::Kind::PolicyCounts(read_policy_counts(worker).await?))
            }
            question::Kind::CheckEdge(request) => {
                Ok(answer::Kind::EdgeStatus(edge::check_edge(worker, &request, within).await))
            }
            question::Kind::ReadEdgeLog(request) => {
                Ok(answer::Kind::EdgeLog(edge::read_request_log(worker, request, within).await?))
            }
            question::Kind::ReadEdgeTraffic(request) => {
                Ok(answer::Kind::EdgeTraffic(edge::read_route_traffic(worker, request, within).await?))
            }
            question::Kind::MeasureHost(_) => Ok(answer::Kind::HostUsage(measure_host(worker, within).await)),
            question::Kind::ReadLog(request) => {
                Ok(answer::Kind::LogPiece(service_tasks::read_log(worker, &request, within).await?))
            }
            question::Kind::ListBusyTasks(request) => {
                Ok(answer::Kind::BusyTasks(edge::busy_tasks(worker, &request, within).await))
            }
            question::Kind::FindVolumes(request) => {
                Ok(answer::Kind::FoundVolumes(service_tasks::find_volumes(worker, request).await?))
            }
            question::Kind::FindPaths(request) => {
                Ok(answer::Kind::FoundPaths(service_tasks::find_paths(worker, request).await?))
            }
            question::Kind::FindCopies(request) => {
                Ok(answer::Kind::FoundCopies(service_tasks::find_copies(worker, request).await?))
            }
            question::Kind::MeasureUsage(request) => {
                Ok(answer::Kind::MeasuredUsage(service_tasks::measure_usage(worker, &request, within).await))
            }
            question::Kind::ResolveImage(request) => Ok(answer::Kind::ImageResolution(
                service_tasks::resolve_image(worker, request, within).await?,
            )),
            question::Kind::DialBack(request) => {
                Ok(answer::Kind::DialedBack(self.streams.dial_back(request).await?))
            }
            question::Kind::Trace(request) => Ok(trace::answer_trace(worker, request).await?),
            question::Kind::WatchEntry(request) => Ok(trace::watch_entry(worker, searches, request).await?),
            question::Kind::TraceEntry(request) => Ok(trace::trace_entry(worker, searches, request).await?),
            question::Kind::WatchPackets(request) => {
                Ok(trace::watch_packets(worker, searches, request).await?)
            }
            question::Kind::ReportPackets(request) => {
                Ok(trace::report_packets(worker, searches, request).await?)
            }
        }
    }
}

async fn examine(worker: &WorkerContext, within: Duration) -> v1::Findings {
    let (Examination { mut findings, unfinished }, kept_volumes) =
        tokio::join!(worker.health.examine(within), service_tasks::kept_volumes(worker, within));
    let now_ms = now_ms();
    let missing = unfinished.into_iter().map(|area| unfinished_check(&worker.health.node, area));
    findings.extend(missing.map(|finding| Finding { since_ms: now_ms, ..finding }));
    v1::Findings { kept_volumes, needs_reboot: super::reboot::needs_reboot(), ..v1::Findings::new(&findings) }
}
