//! Follows the responses of a running site while a service behind it is updated. Only what has worked since the recheck began can fail.

use super::probe::{Probe, ProbeFailure};
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{Recheck, SiteFailure};

/// So many errors in a row are no accident.
const LASTING_ERRORS: u32 = 3;
/// Visitors get errors too until the node is sure.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(250);
/// Short enough for the leader to learn of a hang while it watches a new version.
const LEAST_TIMEOUT: Duration = Duration::from_secs(3);
/// A page that has always been slow may take this many times as long.
const SLOWDOWN: u32 = 3;

#[derive(Debug, Clone)]
pub struct Rechecks {
    pages: Vec<Page>,
}

#[derive(Debug, Clone)]
struct Page {
    probe: Probe,
    has_result: bool,
    /// How long its first good response took.
    usual: Option<Duration>,
    errors: u32,
    status: Option<u16>,
}

impl Rechecks {
    /// `recorded` is the managers' record. A failure in it outlasts a restart of the daemon.
    pub fn new(probes: &[Probe], recorded: Option<&Recheck>) -> Self {
        let failures = recorded.map_or(&[][..], |recheck| &recheck.failures);
        Self { pages: probes.iter().map(|probe| Page::new(probe, failures)).collect() }
    }

    pub fn timeout(&self, probe: &Probe) -> Duration {
        let usual = self.pages.iter().find(|page| page.probe == *probe).and_then(|page| page.usual);
        usual.map_or(Probe::timeout(Duration::ZERO), |usual| LEAST_TIMEOUT.max(usual * SLOWDOWN))
    }

    /// Returns the pause before the probe's next attempt.
    pub fn note(&mut self, probe: &Probe, result: Result<(), ProbeFailure>, took: Duration) -> Duration {
        let page = self.pages.iter_mut().find(|page| page.probe == *probe);
        page.map_or(Probe::REPEAT_EVERY, |page| page.note(result, took))
    }

    /// `None` while nothing has failed and some probe still waits for its first result.
    pub fn report(&self) -> Option<Recheck> {
        let failures = Vec::from_iter(self.pages.iter().filter_map(Page::failure));
        (!failures.is_empty() || self.pages.iter().all(|page| page.has_result))
            .then_some(Recheck { failures })
    }
}

impl Page {
    fn new(probe: &Probe, recorded: &[SiteFailure]) -> Self {
        let own = recorded.iter().find(|failure| failure.page == probe.page());
        Self {
            probe: probe.clone(),
            has_result: false,
            usual: own.map(|_| Duration::ZERO),
            errors: own.map_or(0, |_| LASTING_ERRORS),
            status: own.and_then(|failure| failure.status),
        }
    }

    fn failure(&self) -> Option<SiteFailure> {
        let has_failed = self.usual.is_some() && self.errors >= LASTING_ERRORS;
        has_failed.then(|| SiteFailure { page: self.probe.page(), status: self.status })
    }

    fn note(&mut self, result: Result<(), ProbeFailure>, took: Duration) -> Duration {
        self.has_result = true;
        (self.errors, self.status) = match result {
            Ok(()) => (0, None),
            Err(ProbeFailure::CannotProbe) => (self.errors, self.status),
            Err(ProbeFailure::TimedOut) => (LASTING_ERRORS, None),
            Err(ProbeFailure::ServerError(status)) => (self.errors.saturating_add(1), Some(status)),
            Err(_) => (self.errors.saturating_add(1), None),
        };
        self.usual = self.usual.or(result.ok().map(|()| took));
        if (1..LASTING_ERRORS).contains(&self.errors) { PAUSE_AFTER_ERROR } else { Probe::REPEAT_EVERY }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProbeFailure::{ServerError, TimedOut};
    use alloc::vec;
    use core::net::Ipv4Addr;
    use swarm_model::Serving;

    const QUICK: Duration = Duration::from_millis(10);

    fn probes() -> Vec<Probe> {
        let mut task = crate::testing::task("{}");
        task.status.start.serves = Serving { http_targets: [80, 81].into(), ..Serving::default() };
        Probe::to_recheck(&task, &[Probe::of_any_port(&task, Ipv4Addr::LOCALHOST)])
    }

    fn fails(status: Option<u16>) -> Option<Recheck> {
        Some(Recheck { failures: vec![SiteFailure { page: "port 80".into(), status }] })
    }

    #[test]
    fn only_lasting_errors_of_a_page_that_has_worked_count() {
        let error = Err(ServerError(500));
        for (results, expected) in [
            (vec![], None),
            (vec![error, error, error, Err(TimedOut)], Some(Recheck::default())),
            (vec![Ok(()), error, error, Ok(()), error, error], Some(Recheck::default())),
            (vec![Ok(()), error, error, error], fails(Some(500))),
            (vec![Ok(()), error, error, error, Ok(())], Some(Recheck::default())),
            (vec![Ok(()), Err(TimedOut)], fails(None)),
        ] {
            let probes = probes();
            let mut rechecks = Rechecks::new(&probes, None);
            rechecks.note(&probes[1], Ok(()), QUICK);
            for result in &results {
                rechecks.note(&probes[0], *result, QUICK);
            }
            assert_eq!(rechecks.report(), expected, "{results:?}");
        }
    }

    #[test]
    fn slow_page_gets_more_time() {
        let probes = probes();
        let mut rechecks = Rechecks::new(&probes, None);
        rechecks.note(&probes[0], Ok(()), QUICK);
        rechecks.note(&probes[1], Ok(()), Duration::from_secs(4));
        assert_eq!(Vec::from_iter(probes.iter().map(|probe| rechecks.timeout(probe).as_secs())), [3, 12]);
    }

    #[test]
    fn failure_outlasts_a_restart_of_the_daemon() {
        let probes = probes();
        let mut rechecks = Rechecks::new(&probes, fails(Some(500)).as_ref());
        assert_eq!(rechecks.report(), fails(Some(500)));
        rechecks.note(&probes[0], Err(ServerError(502)), QUICK);
        assert_eq!(rechecks.report(), fails(Some(502)));
    }
}
