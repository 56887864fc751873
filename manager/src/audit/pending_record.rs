//! The audit record of a running call. It is written when the call ends, and also when the caller disconnects.

use super::record::{CallerInfo, Outcome, Record, outcome};
use super::rule::RecordedCalls;
use super::summary::MAX_NAMED;
use super::{Audit, StreamKind};
use parking_lot::Mutex;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use swarm_os::now_ms;
use tonic::Status;

pub struct PendingRecord {
    audit: Audit,
    began: Instant,
    /// `None` once it has been written.
    record: Option<Record>,
    object: AuditObject,
    recorded: RecordedCalls,
    /// True if the call has failed with an error that `recorded` includes.
    has_recorded_error: bool,
}

/// The object that a call changes. The request may name it only by a part of its ID, so the call sets this once it has found the object.
#[derive(Debug, Clone, Default)]
pub struct AuditObject {
    name: Arc<OnceLock<String>>,
    rejections: Arc<Mutex<Rejections>>,
}

/// The changes that a call rejects inside a successful response. Only the first few are kept.
#[derive(Debug, Default)]
struct Rejections {
    count: usize,
    changes: Vec<String>,
    reasons: Vec<String>,
}

impl AuditObject {
    /// `name` is empty for objects without a name.
    pub fn set(&self, name: &str, id: &str) {
        // A call changes one object only.
        let _ = self.name.set(if name.is_empty() { id.to_owned() } else { format!("{name} {id}") });
    }

    /// Records the call as refused, whatever its result, because it has rejected this change.
    pub fn reject(&self, change: &str, reason: &str) {
        let mut rejections = self.rejections.lock();
        rejections.count += 1;
        if rejections.count <= MAX_NAMED {
            rejections.changes.push(change.to_owned());
            rejections.reasons.push(reason.to_owned());
        }
    }
}

impl Rejections {
    fn add_to(&self, record: &mut Record) {
        record.what = format!("{} rejected: {}", self.count, self.changes.join(", "));
        record.outcome = Outcome::Refused;
        record.error = Some(self.reasons.join("; "));
    }
}

impl PendingRecord {
    pub(super) fn new(audit: Audit, who: CallerInfo, method: &'static str, what: String) -> Self {
        // `close` replaces this outcome. It remains only if the call is dropped before it completes.
        let outcome = Outcome::GivenUp;
        let record = Record {
            at_ms: now_ms(),
            who,
            method,
            what,
            object: None,
            outcome,
            error: None,
            took_ms: 0,
            stream_kind: None,
        };
        Self::begin(audit, Some(record), AuditObject::default())
    }

    fn begin(audit: Audit, record: Option<Record>, object: AuditObject) -> Self {
        let (began, recorded) = (Instant::now(), RecordedCalls::All);
        Self { audit, began, record, object, recorded, has_recorded_error: false }
    }

    pub(super) fn only(mut self, recorded: RecordedCalls) -> Self {
        self.recorded = recorded;
        self
    }

    pub(super) fn of_stream(mut self, kind: Option<StreamKind>) -> Self {
        if let Some(record) = &mut self.record {
            record.stream_kind = kind;
        }
        self
    }

    pub fn object(&self) -> AuditObject {
        self.object.clone()
    }

    pub fn caller_name(&self) -> String {
        self.record.as_ref().map(|record| record.who.who.clone()).unwrap_or_default()
    }

    /// Like [`Self::close`], for a call that starts something long. If it succeeds, a second record is begun for the end.
    pub async fn close_and_continue<T>(
        self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<(T, Self), Status> {
        let (audit, object, first) = (self.audit.clone(), self.object(), self.record.clone());
        let started = self.close(call).await?;
        Ok((started, Self::begin(audit, first.map(end_of), object)))
    }

    /// For a call whose result this manager does not see. Writes its start as done, and its end when the returned record is dropped.
    pub fn pass_on(mut self) -> Self {
        if let Some(record) = &mut self.record {
            record.outcome = Outcome::Done;
        }
        Self::begin(self.audit.clone(), self.record.clone().map(end_of), self.object())
    }

    /// Runs the call and records its result.
    pub async fn close<T>(mut self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let result = call.await;
        self.has_recorded_error = result.as_ref().is_err_and(|error| self.recorded.includes(error));
        if let Some(record) = &mut self.record {
            record.outcome = result.as_ref().map_or_else(outcome, |_| Outcome::Done);
            record.error = result.as_ref().err().map(|status| status.message().to_owned());
        }
        result
    }
}

fn end_of(start: Record) -> Record {
    Record { what: format!("end of: {}", start.what), ..start }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        let Some(mut record) = self.record.take() else { return };
        let rejections = self.object.rejections.lock();
        if rejections.count > 0 {
            rejections.add_to(&mut record);
        } else if self.recorded != RecordedCalls::All && !self.has_recorded_error {
            return;
        }
        record.took_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        record.object = self.object.name.get().cloned();
        self.audit.note(record);
    }
}
