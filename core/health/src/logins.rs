//! Decides when `doctor` tries a stored registry login, and reports those that the registry rejects.
//!
//! A registry limits requests, and may lock an account after failed attempts. So a login is tried with one image, however many services
//! store it, and the pause before the next attempt doubles while the result stays the same. A new login has no earlier result.

use crate::listing::name_some;
use crate::{Finding, Severity};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::rfc3339;

pub(crate) const LOGIN_REJECTED: &str = "registry-login-rejected";
const FIRST_PAUSE_MS: u64 = 10_000;
/// A viewer's examination always keeps this pause.
const MAX_PAUSE_MS: u64 = 15 * 60_000;
/// One examination tries at most this many logins. The next one continues with the others.
const MAX_ATTEMPTS: usize = 16;
/// A sentence names at most this many services.
const NAMED: usize = 3;

/// A login that services store. It does not contain the credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredLogin {
    /// A hash of the credentials.
    pub fingerprint: Vec<u8>,
    /// The image with which the login is tried.
    pub image: String,
    pub services: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginResult {
    Accepted,
    Rejected,
    /// No node could ask, or the registry did not respond or failed for another reason.
    Unknown,
}

#[derive(Debug, Clone, Copy)]
struct Attempt {
    at_ms: u64,
    pause_ms: u64,
    result: LoginResult,
    /// When an attempt first had this result.
    since_ms: u64,
}

/// Remembers the last attempt with each login.
#[derive(Debug, Default)]
pub struct LoginChecks(BTreeMap<(Vec<u8>, String), Attempt>);

impl LoginChecks {
    /// Returns the logins to try now. Their attempts count at once, so that concurrent examinations do not repeat them.
    pub fn begin(&mut self, logins: &[StoredLogin], is_viewer: bool, now_ms: u64) -> Vec<StoredLogin> {
        self.0 = logins.iter().filter_map(|login| self.0.remove_entry(&login.key())).collect();
        let last = |login: &StoredLogin| self.0.get(&login.key()).copied();
        let is_due =
            |login: &&StoredLogin| last(login).is_none_or(|attempt| attempt.is_due(is_viewer, now_ms));
        let mut due: Vec<StoredLogin> = logins.iter().filter(is_due).cloned().collect();
        due.sort_by_key(|login| last(login).map(|attempt| attempt.at_ms));
        due.truncate(MAX_ATTEMPTS);
        let first = Attempt {
            at_ms: now_ms,
            pause_ms: FIRST_PAUSE_MS,
            result: LoginResult::Unknown,
            since_ms: now_ms,
        };
        for login in &due {
            self.0.entry(login.key()).and_modify(|attempt| attempt.repeat(now_ms)).or_insert(first);
        }
        due
    }

    /// An attempt without a result does not disprove a rejection.
    pub fn finish(&mut self, login: &StoredLogin, result: LoginResult) {
        if let Some(attempt) = self.0.get_mut(&login.key())
            && attempt.result != result
            && (attempt.result, result) != (LoginResult::Rejected, LoginResult::Unknown)
        {
            *attempt = Attempt { result, pause_ms: FIRST_PAUSE_MS, since_ms: attempt.at_ms, ..*attempt };
        }
    }

    pub fn findings(&self, logins: &[StoredLogin]) -> Vec<Finding> {
        logins.iter().filter_map(|login| login.finding(self.0.get(&login.key())?)).collect()
    }

    /// Names the services whose logins have no result.
    pub fn note(&self, logins: &[StoredLogin]) -> Option<String> {
        let is_unknown = |login: &&StoredLogin| {
            self.0.get(&login.key()).is_none_or(|attempt| attempt.result == LoginResult::Unknown)
        };
        let services: Vec<String> =
            logins.iter().filter(is_unknown).flat_map(|login| login.services.clone()).collect();
        (!services.is_empty())
            .then(|| format!("the registry login of {} could not be checked", name_services(&services)))
    }
}

impl Attempt {
    fn is_due(&self, is_viewer: bool, now_ms: u64) -> bool {
        now_ms.abs_diff(self.at_ms) >= if is_viewer { MAX_PAUSE_MS } else { self.pause_ms }
    }

    fn repeat(&mut self, now_ms: u64) {
        let has_rested = now_ms.abs_diff(self.at_ms) >= 2 * MAX_PAUSE_MS;
        self.pause_ms = if has_rested { FIRST_PAUSE_MS } else { (2 * self.pause_ms).min(MAX_PAUSE_MS) };
        self.at_ms = now_ms;
    }
}

impl StoredLogin {
    fn key(&self) -> (Vec<u8>, String) {
        (self.fingerprint.clone(), self.image.clone())
    }

    fn finding(&self, attempt: &Attempt) -> Option<Finding> {
        (attempt.result == LoginResult::Rejected).then(|| Finding {
            object: self.services.first().cloned().unwrap_or_default(),
            what: format!(
                "The registry rejected the stored login of {} when it was tried with image {} at {}.",
                name_services(&self.services),
                self.image,
                rfc3339(attempt.at_ms)
            ),
            breaks:
                "A node that lacks the image cannot pull it, so tasks cannot move there if their node fails."
                    .into(),
            fix: "Check that the image's repository exists, log in to the registry, and deploy again with --with-registry-auth.".into(),
            since_ms: attempt.since_ms,
            ..Finding::new(LOGIN_REJECTED, Severity::Risk)
        })
    }
}

fn name_services(services: &[String]) -> String {
    let noun = if services.len() == 1 { "service" } else { "services" };
    format!("{noun} {}", name_some(services.iter().map(String::as_str), NAMED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(number: u8) -> StoredLogin {
        StoredLogin {
            fingerprint: [number].into(),
            image: "a.example/app:1".into(),
            services: [String::from("web")].into(),
        }
    }

    /// Returns the numbers of attempts and of findings.
    fn examine(
        checks: &mut LoginChecks,
        logins: &[StoredLogin],
        result: LoginResult,
        now_ms: u64,
    ) -> (usize, usize) {
        let due = checks.begin(logins, false, now_ms);
        due.iter().for_each(|login| checks.finish(login, result));
        (due.len(), checks.findings(logins).len())
    }

    #[test]
    fn rejected_login_is_reported_until_it_is_replaced_or_accepted() {
        let mut checks = LoginChecks::default();
        assert_eq!(examine(&mut checks, &[login(1)], LoginResult::Rejected, 0), (1, 1));
        assert_eq!(examine(&mut checks, &[login(1)], LoginResult::Rejected, 1), (0, 1));
        assert_eq!(examine(&mut checks, &[login(2)], LoginResult::Accepted, 2), (1, 0));
        assert_eq!(examine(&mut checks, &[login(2)], LoginResult::Rejected, 20_000), (1, 1));
        assert_eq!(examine(&mut checks, &[login(2)], LoginResult::Unknown, 40_000), (1, 1));
        assert_eq!(examine(&mut checks, &[login(2)], LoginResult::Accepted, 60_000), (1, 0));
    }

    #[test]
    fn unreachable_registry_is_a_note_and_no_finding() {
        let mut checks = LoginChecks::default();
        assert_eq!(examine(&mut checks, &[login(1)], LoginResult::Unknown, 0), (1, 0));
        assert_eq!(
            checks.note(&[login(1)]).unwrap(),
            "the registry login of service web could not be checked"
        );
    }

    #[test]
    fn examinations_in_a_loop_try_a_login_rarely() {
        for (is_viewer, expected) in [(true, 4), (false, 10)] {
            let mut checks = LoginChecks::default();
            let attempts =
                (0..3_600).map(|second| checks.begin(&[login(1)], is_viewer, second * 1_000).len());
            assert_eq!(attempts.sum::<usize>(), expected);
        }
    }

    #[test]
    fn many_logins_are_tried_over_several_examinations() {
        let (mut checks, logins) = (LoginChecks::default(), (0..20).map(login).collect::<Vec<_>>());
        assert_eq!(examine(&mut checks, &logins, LoginResult::Rejected, 0), (MAX_ATTEMPTS, MAX_ATTEMPTS));
        assert_eq!(examine(&mut checks, &logins, LoginResult::Rejected, 60_000), (MAX_ATTEMPTS, 20));
    }
}
