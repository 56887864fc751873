//! The audit record of a running call. It is written when the call ends, and also when the caller disconnects.

use super::Audit;
use super::record::{CallerInfo, Outcome, Record, outcome};
use crate::clock::now_ms;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tonic::Status;

pub struct PendingRecord {
    audit: Audit,
    began: Instant,
    /// `None` once it has been written.
    record: Option<Record>,
    object: AuditObject,
}

/// The object that a call changes. The request may name it only by a part of its ID, so the call sets this once it has found the object.
#[derive(Debug, Clone, Default)]
pub struct AuditObject(Arc<OnceLock<String>>);

impl AuditObject {
    /// `name` is empty for objects without a name.
    pub fn set(&self, name: &str, id: &str) {
        // A call changes one object only.
        let _ = self.0.set(if name.is_empty() { id.to_owned() } else { format!("{name} {id}") });
    }
}

impl PendingRecord {
    pub(super) fn new(audit: Audit, who: CallerInfo, method: &'static str, what: String) -> Self {
        // `close` replaces this outcome. It remains only if the call is dropped before it completes.
        let outcome = Outcome::GivenUp;
        let record =
            Record { at_ms: now_ms(), who, method, what, object: None, outcome, error: None, took_ms: 0 };
        Self { audit, began: Instant::now(), record: Some(record), object: AuditObject::default() }
    }

    pub fn object(&self) -> AuditObject {
        self.object.clone()
    }

    /// Like [`Self::close`], for a call that starts something long. If it succeeds, a second record is begun for the end.
    pub async fn close_and_continue<T>(
        self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<(T, Self), Status> {
        let (audit, object, first) = (self.audit.clone(), self.object(), self.record.clone());
        let started = self.close(call).await?;
        let record = first.map(|first| Record { what: format!("end of: {}", first.what), ..first });
        Ok((started, Self { audit, began: Instant::now(), record, object }))
    }

    /// Runs the call and records its result.
    pub async fn close<T>(mut self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let result = call.await;
        if let Some(record) = &mut self.record {
            record.outcome = result.as_ref().map_or_else(outcome, |_| Outcome::Done);
            record.error = result.as_ref().err().map(|status| status.message().to_owned());
        }
        result
    }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        if let Some(mut record) = self.record.take() {
            record.took_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
            record.object = self.object.0.get().cloned();
            self.audit.note(record);
        }
    }
}
