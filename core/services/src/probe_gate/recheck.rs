//! Follows the responses of a running site while a service behind it is updated. Only a page that has worked can fail.

use super::probe::{Probe, ProbeFailure};
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{Recheck, SiteFailure};

/// A page fails after this many errors in a row.
const LASTING_ERRORS: u32 = 3;
/// Visitors get errors too until the node is sure.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(250);
/// The update waits for the first result of each page.
const FIRST_TIMEOUT: Duration = Duration::from_secs(5);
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
    /// Before the recheck began.
    has_just_worked: bool,
    /// How long its first good response took.
    usual: Option<Duration>,
    errors: u32,
    status: Option<u16>,
}

impl Rechecks {
    pub(super) fn new(
        probes: &[Probe],
        recorded: Option<&Recheck>,
        has_just_worked: impl Fn(&Probe) -> bool,
    ) -> Self {
        Self {
            pages: probes.iter().map(|probe| Page::new(probe, recorded, has_just_worked(probe))).collect(),
        }
    }

    pub fn timeout(&self, probe: &Probe) -> Duration {
        self.pages.iter().find(|page| page.probe == *probe).map_or(FIRST_TIMEOUT, Page::timeout)
    }

    /// Returns the pause before the probe's next attempt.
    pub fn note(&mut self, probe: &Probe, result: Result<(), ProbeFailure>, took: Duration) -> Duration {
        let page = self.pages.iter_mut().find(|page| page.probe == *probe);
        page.map_or(Probe::REPEAT_EVERY, |page| page.note(result, took))
    }

    /// `None` until it is known of each page whether it works.
    pub fn report(&self) -> Option<Recheck> {
        let have_worked = self.pages.iter().filter(|page| page.has_just_worked || page.usual.is_some());
        let recheck = Recheck {
            pages: have_worked.clone().map(|page| page.probe.page()).collect(),
            failures: have_worked.filter_map(Page::failure).collect(),
        };
        self.pages.iter().all(|page| page.has_result).then_some(recheck)
    }
}

impl Page {
    fn new(probe: &Probe, recorded: Option<&Recheck>, has_just_worked: bool) -> Self {
        let page = probe.page();
        let failure =
            recorded.and_then(|recheck| recheck.failures.iter().find(|failure| failure.page == page));
        Self {
            probe: probe.clone(),
            has_result: recorded.is_some(),
            has_just_worked,
            usual: recorded.filter(|recheck| recheck.pages.contains(&page)).map(|_| Duration::ZERO),
            errors: failure.map_or(0, |_| LASTING_ERRORS),
            status: failure.and_then(|failure| failure.status),
        }
    }

    fn timeout(&self) -> Duration {
        match self.usual {
            Some(usual) => LEAST_TIMEOUT.max(usual * SLOWDOWN),
            // The page may have needed all the time that the gate allows.
            None if self.has_just_worked => Probe::timeout(Duration::ZERO),
            None => FIRST_TIMEOUT,
        }
    }

    fn failure(&self) -> Option<SiteFailure> {
        (self.errors >= LASTING_ERRORS).then(|| SiteFailure { page: self.probe.page(), status: self.status })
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

    fn statuses(rechecks: &Rechecks) -> Option<Vec<Option<u16>>> {
        Some(rechecks.report()?.failures.iter().map(|failure| failure.status).collect())
    }

    #[test]
    fn only_lasting_errors_of_a_page_that_has_worked_count() {
        let error = Err(ServerError(500));
        for (results, expected) in [
            (vec![], None),
            (vec![error, error, error, Err(TimedOut)], Some(vec![])),
            (vec![Ok(()), error, error, Ok(()), error, error], Some(vec![])),
            (vec![Ok(()), error, error, error], Some(vec![Some(500)])),
            (vec![Ok(()), error, error, error, Ok(())], Some(vec![])),
            (vec![Ok(()), Err(TimedOut)], Some(vec![None])),
        ] {
            let probes = probes();
            let mut rechecks = Rechecks::new(&probes, None, |_| false);
            rechecks.note(&probes[1], Ok(()), QUICK);
            for result in &results {
                rechecks.note(&probes[0], *result, QUICK);
            }
            assert_eq!(statuses(&rechecks), expected, "{results:?}");
        }
    }

    #[test]
    fn page_that_has_just_worked_can_fail_at_once() {
        let probes = probes();
        let mut rechecks = Rechecks::new(&probes, None, |probe| *probe == probes[0]);
        assert_eq!(Vec::from_iter(probes.iter().map(|probe| rechecks.timeout(probe).as_secs())), [15, 5]);
        for probe in &probes {
            rechecks.note(probe, Err(TimedOut), QUICK);
        }
        assert_eq!(statuses(&rechecks), Some(vec![None]));
    }

    #[test]
    fn slow_page_gets_more_time() {
        let probes = probes();
        let mut rechecks = Rechecks::new(&probes, None, |_| false);
        rechecks.note(&probes[0], Ok(()), QUICK);
        rechecks.note(&probes[1], Ok(()), Duration::from_secs(4));
        assert_eq!(Vec::from_iter(probes.iter().map(|probe| rechecks.timeout(probe).as_secs())), [3, 12]);
    }

    #[test]
    fn what_has_worked_or_failed_outlasts_a_restart_of_the_daemon() {
        let probes = probes();
        let mut before = Rechecks::new(&probes, None, |_| false);
        before.note(&probes[0], Ok(()), QUICK);
        before.note(&probes[1], Ok(()), QUICK);
        before.note(&probes[0], Err(TimedOut), QUICK);
        let mut after = Rechecks::new(&probes, before.report().as_ref(), |_| false);
        assert_eq!(after.report(), before.report());
        after.note(&probes[1], Err(TimedOut), QUICK);
        assert_eq!(statuses(&after), Some(vec![None, None]));
    }
}
