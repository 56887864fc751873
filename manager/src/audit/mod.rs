//! The audit log of this manager: who asked for which change, from where, and the result. May import `access` and
//! `replica`. Each record is one JSON line.
//!
//! Each manager writes its own file instead of replicating the log. So a call that was rejected because there is no
//! quorum is recorded too. Requests to a host's own daemon go to another file in the same directory (`local.log`).
//! Hosts that are not managers have that file too.
//!
//! No call waits for the log. The queue is bounded. Records that do not fit are lost, and a line in the log says how
//! many. A line reaches the file moments after its call was answered, so a power failure may lose the last ones.

mod file;
mod local;
mod pending_record;
mod record;
mod refusal_limiter;
mod release;
mod rule;
mod stream_quota;
mod summary;
mod writer;

pub use local::{LocalAudit, LocalCaller};
pub use pending_record::{AuditObject, PendingRecord};
pub use release::ReleaseChange;
pub use rule::AuditRule;
pub use stream_quota::StreamKind;
pub use summary::AuditSummary;

use crate::access::{ApiListener, Method};
use crate::replica::StateReplica;
use parking_lot::Mutex;
use record::{CallerKind, Record};
use refusal_limiter::{RefusalLimiter, refusal_rate};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use swarm_model::TokenRate;
use tokio::sync::{mpsc, oneshot};
use tonic::Request;
use writer::Writer;

/// Maximum number of lines that can wait to be written. The busiest cluster needs some seconds to produce as many.
const MAX_QUEUED: usize = 8_192;
const FLUSH_DEADLINE: Duration = Duration::from_secs(1);

/// `audit.log` has what operators do, and every admission of a node. `others.log` has the requests of nodes, and
/// rejected requests of users and unauthenticated clients. An attacker can cause any number of these, and they must not push the
/// records of operators out of the log.
const OPERATORS: &str = "audit.log";
const OTHERS: &str = "others.log";
/// How many rejections are written for all callers without a certificate together.
const UNAUTHENTICATED: TokenRate = refusal_rate(200, 5);
/// How many rejections are written for one node or user.
const MEMBER: TokenRate = refusal_rate(200, 1);

/// Cheap to clone; all clones are the same log.
#[derive(Clone)]
pub struct Audit {
    queue: mpsc::Sender<Message>,
    counters: Arc<LineCounters>,
    replica: Arc<StateReplica>,
}

enum Message {
    Record(Box<Record>),
    Flush(oneshot::Sender<()>),
}

/// Counts written and missing lines.
#[derive(Default)]
struct LineCounters {
    /// Lost because the queue or the disk was full. Not yet recorded in the log.
    lost: AtomicU64,
    /// Rejections beyond the rate limit.
    refusals: Mutex<RefusalLimiter>,
    /// Lines written since the start.
    written: AtomicU64,
    /// Lines that were lost, and rejections beyond the rate limit, since the start.
    missing: AtomicU64,
}

impl Audit {
    /// Writes to files in `dir`, which is created with the first line.
    pub fn start(dir: PathBuf, replica: Arc<StateReplica>) -> Self {
        Self::begin(dir, OPERATORS, replica)
    }

    fn begin(dir: PathBuf, name: &'static str, replica: Arc<StateReplica>) -> Self {
        let (queue, messages) = mpsc::channel(MAX_QUEUED);
        let counters = Arc::new(LineCounters::default());
        let audit = Self { queue, counters: counters.clone(), replica };
        // The writer has its own thread, because disks can be slow, and because a process can end without waiting for
        // its threads.
        let writer = std::thread::Builder::new().name("audit".to_owned());
        if let Err(error) = writer.spawn(move || Writer::new(&dir, name, counters).run(messages)) {
            tracing::error!(%error, "cannot write the audit log; its records are counted as lost");
        }
        audit
    }

    /// Begins the record of a call. A line is written whatever happens to the call.
    pub fn open<R: AuditSummary>(
        &self,
        listener: ApiListener,
        method: Method,
        request: &Request<R>,
    ) -> PendingRecord {
        self.open_with(listener, method, request, AuditRule::always(request.get_ref()))
            .of_stream(request.get_ref().stream_kind())
    }

    /// Begins the record of a call. `rule` decides whether a line is written.
    pub fn open_with<R>(
        &self,
        listener: ApiListener,
        method: Method,
        request: &Request<R>,
        rule: AuditRule,
    ) -> PendingRecord {
        let who = record::CallerInfo::of(listener, request, &self.replica);
        PendingRecord::new(self.clone(), who, method.name(), rule.what).only(rule.recorded)
    }

    fn note(&self, record: Record) {
        if record.is_rate_limited() && !self.counters.may_write(&record) {
            self.counters.missing.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if self.queue.try_send(Message::Record(Box::new(record))).is_err() {
            self.counters.lose(1);
        }
    }

    /// Returns the lines written since the start, and the lines that are missing.
    pub fn counts(&self) -> (u64, u64) {
        (self.counters.written.load(Ordering::Relaxed), self.counters.missing.load(Ordering::Relaxed))
    }

    /// Waits until everything recorded so far is written, for at most a second.
    pub async fn flush(&self) {
        let (done, wait) = oneshot::channel();
        let flushed = async {
            if self.queue.send(Message::Flush(done)).await.is_ok() {
                let _ = wait.await;
            }
        };
        let _ = tokio::time::timeout(FLUSH_DEADLINE, flushed).await;
    }
}

impl LineCounters {
    fn may_write(&self, record: &Record) -> bool {
        let (who, rate) = match record.who.kind {
            CallerKind::Unauthenticated => ("strangers", UNAUTHENTICATED),
            CallerKind::Local | CallerKind::User | CallerKind::Node => (record.who.who.as_str(), MEMBER),
        };
        self.refusals.lock().allows(who, rate, Instant::now())
    }

    fn lose(&self, lines: u64) {
        self.lost.fetch_add(lines, Ordering::Relaxed);
        self.missing.fetch_add(lines, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
