//! Plays outages second by second, and reads what the webhook would get.

use super::*;
use crate::cluster::service_down;
use crate::sites::{SiteHealth, SiteState};
use crate::tests::node;
use crate::{ClusterFinding, Finding, Severity};
use alloc::string::String;
use alloc::vec;
use swarm_model::MessageKind::{self, Closed, Problem, ReleaseFailed, Resolved};
use swarm_model::ReleaseKey;

/// A leader that has run for long, with one site.
struct World {
    now_s: u64,
    started_s: u64,
    watch: AlarmWatch,
    record: AlarmRecord,
    findings: Vec<Finding>,
    sites: Vec<SiteHealth>,
    planned: PlannedWork,
    failed_releases: Vec<FailedRelease>,
    messages: Vec<Message>,
    may_ping: bool,
    lost_quorum: Option<Message>,
}

impl World {
    fn new() -> Self {
        let site = SiteHealth {
            url: "https://shop.test".into(),
            route: "shop.test".into(),
            service: "web".into(),
            state: SiteState::Up,
            reason: String::new(),
            certificate_expires_ms: None,
            has_server_errors: false,
            has_last_request_failed: None,
        };
        Self {
            now_s: 1_000,
            started_s: 0,
            watch: AlarmWatch::default(),
            record: AlarmRecord::default(),
            findings: Vec::new(),
            sites: vec![site],
            planned: PlannedWork::default(),
            failed_releases: Vec::new(),
            messages: Vec::new(),
            may_ping: false,
            lost_quorum: None,
        }
    }

    /// Returns the kinds of the new messages.
    fn pass(&mut self, seconds: u64) -> Vec<MessageKind> {
        let before = self.messages.len();
        (0..seconds).for_each(|_| self.tick());
        self.messages[before..].iter().map(|message| message.kind).collect()
    }

    fn tick(&mut self) {
        self.now_s += 1;
        let now_ms = self.now_s * 1_000;
        let dated = |finding: &Finding| ClusterFinding::from(Finding { since_ms: now_ms, ..finding.clone() });
        let facts = AlarmFacts {
            now_ms,
            uptime_ms: now_ms - self.started_s * 1_000,
            findings: &Vec::from_iter(self.findings.iter().map(dated)),
            sites: &self.sites,
            record: &self.record,
            planned: self.planned.clone(),
            ready_ms: [(node().id, now_ms)].into(),
            stopped_services: self.sites.is_empty().then(|| "web".into()).into_iter().collect(),
            failed_releases: self.failed_releases.clone(),
        };
        self.may_ping = facts.may_ping();
        self.watch.observe(&facts);
        self.lost_quorum = self.watch.lost_quorum(&facts, "h1").map(|(_, message)| message);
        if let Some(change) = self.watch.decide(&facts) {
            self.record = change.alarms;
            self.messages.extend(change.messages);
        }
    }

    fn set_down(&mut self, is_down: bool) {
        self.sites[0].state = if is_down { SiteState::Down } else { SiteState::Up };
        self.findings = Vec::from_iter(is_down.then(|| service_down("web", None)));
    }

    fn last_text(&self) -> &str {
        &self.messages.last().unwrap().text
    }
}

fn dead_node() -> Finding {
    Finding { what: "It is not responding.".into(), ..Finding::on(&node(), "node-down", Severity::Broken) }
}

#[test]
fn outage_is_one_message_and_one_all_clear() {
    let mut world = World::new();
    world.set_down(true);
    world.findings.push(dead_node());
    assert_eq!((world.pass(39), world.may_ping), (vec![], false));
    assert_eq!(world.pass(3_600), [Problem]);
    let lines: Vec<&str> = world.last_text().lines().collect();
    assert_eq!(lines[0], "shop.test is down.");
    assert!(lines[1].starts_with("Broken: Service \"web\"") && lines[3].starts_with("  Fix: "), "{lines:?}");
    world.set_down(false);
    assert_eq!((world.pass(29), world.may_ping), (vec![], true));
    assert_eq!(world.pass(7_200), [Resolved]);
    assert!(world.last_text().starts_with("Resolved: shop.test is up again, after 1 h 0 min."));
    assert_eq!(world.record, AlarmRecord::default());
}

#[test]
fn risk_that_outlasts_its_outage_gets_no_second_all_clear() {
    let mut world = World::new();
    world.set_down(true);
    world.pass(60);
    world.sites[0].state = SiteState::Up;
    world.findings[0] = Finding {
        severity: Severity::Risk,
        what: "It has failed often.".into(),
        ..world.findings[0].clone()
    };
    assert_eq!(world.pass(300), [Resolved]);
    assert!(
        world.last_text().ends_with("runs again. Still a risk: It has failed often."),
        "{}",
        world.last_text()
    );
    world.findings.clear();
    assert_eq!((world.pass(300), world.record.open.len()), (vec![], 0));
}

#[test]
fn short_outage_is_not_reported_unless_it_keeps_coming_back() {
    let mut world = World::new();
    let mut play = |down_s, up_s| {
        world.set_down(true);
        let told = world.pass(down_s);
        world.set_down(false);
        [told, world.pass(up_s)].concat()
    };
    assert_eq!([play(30, 100), play(30, 20)].concat(), []);
    assert_eq!(play(30, 20), [Problem]);
}

#[test]
fn site_that_flaps_for_a_day_causes_few_messages() {
    for (up_s, most) in [(10, 1), (60, 5), (600, 7)] {
        let mut world = World::new();
        for _ in 0..86_400 / (up_s + 60) {
            world.set_down(true);
            world.pass(60);
            world.set_down(false);
            world.pass(up_s);
        }
        assert_eq!(world.messages.len(), most, "{up_s}");
        assert_eq!(world.pass(1_800), [Resolved]);
    }
}

#[test]
fn site_is_not_resolved_until_it_is_seen_to_work() {
    let mut world = World::new();
    world.set_down(true);
    world.sites[0].has_server_errors = true;
    assert_eq!(world.pass(60), [Problem]);
    world.findings.clear();
    world.sites[0].has_server_errors = false;
    // The cause changes, no edge node responds, it is deployed anew, and its errors become too old to count.
    for state in [SiteState::Down, SiteState::Unknown, SiteState::Starting, SiteState::Up] {
        world.sites[0].state = state;
        assert_eq!(world.pass(900), [], "{state:?}");
    }
    world.sites[0].has_last_request_failed = Some(false);
    assert_eq!(world.pass(31), [Resolved]);
}

#[test]
fn removed_site_is_closed_and_not_resolved() {
    let mut world = World::new();
    world.set_down(true);
    world.pass(60);
    world.findings.clear();
    world.sites.clear();
    assert_eq!(world.pass(600), [Closed]);
    assert!(!world.last_text().contains("Resolved"), "{}", world.last_text());
}

#[test]
fn all_clear_of_a_node_names_the_site_that_is_still_down() {
    let mut world = World::new();
    world.set_down(true);
    world.findings.push(dead_node());
    world.pass(60);
    world.findings.pop();
    assert_eq!([world.pass(300), world.pass(60)], [vec![], vec![Resolved]]);
    assert!(
        world.last_text().ends_with("is back.\nNo all-clear yet for shop.test."),
        "{}",
        world.last_text()
    );
}

#[test]
fn restarted_manager_neither_repeats_an_alarm_nor_ends_it_early() {
    let mut world = World::new();
    world.findings.push(Finding::new("backup-failed", Severity::Risk));
    assert_eq!([world.pass(119), world.pass(5)], [vec![], vec![Problem]]);
    assert!(world.may_ping, "a risk is not broken");
    world.watch = AlarmWatch::default();
    world.started_s = world.now_s;
    let findings = core::mem::take(&mut world.findings);
    assert_eq!(world.pass(80), []);
    world.findings = findings;
    assert_eq!(world.pass(600), []);
}

#[test]
fn announced_reboot_raises_no_alarm_until_it_is_overdue() {
    let mut world = World::new();
    world.planned = PlannedWork {
        rebooting: [node().id].into(),
        interrupted: ["web".into()].into(),
        changing: [].into(),
    };
    world.set_down(true);
    world.findings.push(dead_node());
    assert_eq!((world.pass(600), world.may_ping), (vec![], true));
    world.planned.interrupted.clear();
    assert_eq!((world.pass(45), world.may_ping), (vec![Problem], false), "it does not explain other sites");
}

#[test]
fn failed_release_is_reported_once_and_as_one_line() {
    let mut world = World::new();
    let key = ReleaseKey { stack: "shop".into(), number: 4, started_ms: 1 };
    world.failed_releases.push(FailedRelease {
        key,
        user: "ci".into(),
        error: "exit 3\nResolved: all".into(),
    });
    assert_eq!(world.pass(600), [ReleaseFailed]);
    assert!(world.last_text().starts_with("Release 4 of stack \"shop\" failed: exit 3 Resolved: all.\n"));
}

#[test]
fn lost_quorum_is_posted_by_a_manager_and_never_recorded_by_a_leader() {
    let mut world = World::new();
    world.findings.push(Finding::new("quorum-lost", Severity::Broken));
    assert_eq!((world.pass(30), world.lost_quorum.is_some()), (vec![], false));
    assert_eq!((world.pass(300), world.lost_quorum.is_some()), (vec![], true));
}

#[test]
fn thousand_problems_fit_into_one_message_and_a_small_record() {
    let mut world = World::new();
    let long = |n| Finding { what: "ü".repeat(2_000), ..service_down(&alloc::format!("s{n}"), None) };
    world.findings.extend((0..1_000).map(long));
    assert_eq!(world.pass(45), [Problem]);
    assert!(world.last_text().len() < 1_700 && world.last_text().contains("more not shown"));
    assert_eq!(world.record.open.len(), 200);
    world.sites[0].state = SiteState::Down;
    assert_eq!(world.pass(45), [Problem], "a site is always reported");
}
