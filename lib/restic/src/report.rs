//! Sums up the error output of one run, and decides when restic has retried for long enough.
//!
//! restic must not use up its own retries. Since 0.17 they take 15 minutes. And afterward it continues as if the storage had responded: it
//! prints an empty list, calls every pack missing, or drops packs from the index.

use crate::error::ResticError;
use crate::messages::{FailedRequest, corrupt_file, id_after, says_damaged};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Older versions make one more attempt after this many.
const MAX_RETRIES: u32 = 10;
/// Fewer may be separate hiccups, because older versions do not report that a retry has succeeded.
const MIN_RETRIES: u32 = 3;
const MAX_TRACKED: usize = 1_000;
/// The cause comes first, and its consequences follow. The last line is shown too.
const FIRST_CAUSES: usize = 2;

#[derive(Default)]
pub struct Report {
    retries: BTreeMap<String, Retries>,
    last_failed_request: Option<String>,
    causes: Vec<String>,
    known: Option<ResticError>,
    /// The first message about data that is corrupt or not in the index.
    pub damage: Option<String>,
    /// The beginnings of their IDs.
    pub corrupt_snapshots: BTreeSet<String>,
    /// A request has found its file absent or too short, and retries do not help.
    pub suspects_loss: bool,
    /// The beginning of the ID of that file, if it is a pack.
    pub suspect_pack: Option<String>,
    /// A file could not be deleted. restic may still exit with 0.
    pub is_removal_refused: bool,
}

struct Retries {
    since: Instant,
    count: u32,
}

/// Why a run should end early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    FileLost,
    StorageFails,
}

impl Report {
    /// `patience`: how long one request may be retried.
    pub fn add(&mut self, message: &str, now: Instant, patience: Duration) -> Option<Verdict> {
        if let Some(failed) = FailedRequest::parse(message) {
            return self.add_request(&failed, now, patience);
        }
        match message.split_once(" operation successful after ") {
            Some((request, _)) => drop(self.retries.remove(request)),
            None => self.add_cause(message),
        }
        None
    }

    fn add_request(
        &mut self,
        failed: &FailedRequest<'_>,
        now: Instant,
        patience: Duration,
    ) -> Option<Verdict> {
        let described = format!("{}: {}", failed.request, failed.reason);
        self.last_failed_request = Some(described.clone());
        if !failed.is_retried {
            self.add_cause(&described);
            self.note_loss(failed);
            return failed.request.starts_with("List(").then_some(Verdict::StorageFails);
        }
        if self.retries.len() >= MAX_TRACKED {
            self.retries.pop_first();
        }
        let retries =
            self.retries.entry(failed.request.to_owned()).or_insert(Retries { since: now, count: 0 });
        retries.count += 1;
        if retries.count < MIN_RETRIES {
            return None;
        }
        let is_exhausted = retries.count >= MAX_RETRIES || now.duration_since(retries.since) >= patience;
        self.note_loss(failed);
        if failed.suggests_loss() {
            Some(Verdict::FileLost)
        } else {
            is_exhausted.then_some(Verdict::StorageFails)
        }
    }

    fn note_loss(&mut self, failed: &FailedRequest<'_>) {
        if failed.suggests_loss() {
            self.suspects_loss = true;
            self.suspect_pack = id_after(failed.request, "<data/").map(str::to_owned);
        }
    }

    fn add_cause(&mut self, message: &str) {
        // restic has exit codes for these cases only since 0.17.
        if message.contains("repository is already locked") {
            self.known = Some(ResticError::Locked);
        } else if message.contains("wrong password") {
            self.known = Some(ResticError::WrongPassword);
        }
        if self.damage.is_none() && says_damaged(message) {
            self.damage = Some(message.to_owned());
        }
        if self.corrupt_snapshots.len() < MAX_TRACKED {
            self.corrupt_snapshots.extend(corrupt_file(message, "snapshot").map(str::to_owned));
        }
        self.is_removal_refused |= message.starts_with("unable to remove ");
        if !self.causes.iter().any(|cause| cause == message) {
            self.causes.truncate(FIRST_CAUSES);
            self.causes.push(message.to_owned());
        }
    }

    /// The latest trouble, for a run that was ended early.
    pub fn last_trouble(&self) -> Option<&str> {
        self.last_failed_request.as_ref().or(self.causes.last()).map(String::as_str)
    }

    pub fn error(&self) -> ResticError {
        self.known.clone().unwrap_or_else(|| ResticError::Failed(self.cause()))
    }

    pub fn cause(&self) -> String {
        if self.causes.is_empty() {
            return self.last_trouble().unwrap_or("it has failed without a message").to_owned();
        }
        self.causes.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(10);
    const BUSY: &str = "List(snapshot) returned error, retrying after 1s: 503 Service Unavailable";

    /// The verdict on the last message. Each comes at its second.
    fn verdict(messages: &[(u64, &str)]) -> Option<Verdict> {
        let start = Instant::now();
        let mut report = Report::default();
        let mut last = None;
        for (second, message) in messages {
            last = report.add(message, start + Duration::from_secs(*second), PATIENCE);
        }
        last
    }

    #[test]
    fn request_that_keeps_failing_ends_the_run_but_hiccups_do_not() {
        assert_eq!(verdict(&[(0, BUSY), (3, BUSY), (9, BUSY)]), None);
        assert_eq!(verdict(&[(0, BUSY), (3, BUSY), (10, BUSY)]), Some(Verdict::StorageFails));
        assert_eq!(verdict(&[(0, BUSY); 10]), Some(Verdict::StorageFails));
        assert_eq!(verdict(&[(0, BUSY), (500, BUSY)]), None);
        let recovered = "List(snapshot) operation successful after 2 retries";
        assert_eq!(verdict(&[(0, BUSY), (1, BUSY), (2, recovered), (500, BUSY)]), None);
        assert_eq!(verdict(&[(0, "List(data) failed: Access Denied")]), Some(Verdict::StorageFails));
    }

    #[test]
    fn one_broken_download_is_no_lost_file() {
        let short = "Load(<data/0123456789>, 80, 0) returned error, retrying after 1s: unexpected EOF";
        assert_eq!(verdict(&[(0, short)]), None);
        assert_eq!(verdict(&[(0, short); 3]), Some(Verdict::FileLost));
    }

    #[test]
    fn error_has_the_first_causes_and_the_last_line() {
        let mut report = Report::default();
        for message in ["disk full", BUSY, "disk full", "no a", "no b", "no c", "There were 4 errors"] {
            report.add(message, Instant::now(), PATIENCE);
        }
        assert_eq!(report.error(), ResticError::Failed("disk full, no a, There were 4 errors".into()));
    }
}
