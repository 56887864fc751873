//! Watches the managers during the faults: leaders, terms and applied entries (I1, I5), and the memory and files that
//! the daemons use (I18).

use crate::caller::{CallOutcome, Caller};
use crate::work::Workload;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use swarm_proto::v1;
use swarm_tests::World;
use tokio::time::sleep;

const ASK_EVERY: Duration = Duration::from_millis(100);
const LIMIT: Duration = Duration::from_secs(2);
/// Much more than a daemon needs for these few objects, even in a debug build.
const MAX_MEMORY_KB: u64 = 300 * 1024;
const MAX_DESCRIPTORS: usize = 600;

/// The terms, leaders and applied entries that managers have reported.
#[derive(Default)]
pub struct TermReports {
    /// The leader of each term, and the host that reported it first.
    leaders: BTreeMap<u64, (String, usize)>,
    /// The last term that each host reported.
    last: BTreeMap<usize, u64>,
    /// The last applied entry that each host reported.
    applied: BTreeMap<usize, u64>,
}

impl TermReports {
    /// Adds a report. Returns the contradiction if it contradicts earlier ones.
    fn add_report(&mut self, host: usize, quorum: &v1::Quorum) -> Option<String> {
        if quorum.term == 0 {
            // The manager has just started and does not know its term yet.
            return None;
        }
        let before = self.last.insert(host, quorum.term).unwrap_or_default();
        if quorum.term < before {
            return Some(format!("h{host} went back from term {before} to {} (I5)", quorum.term));
        }
        // A manager that has just started reports 0 until it knows which entry it has applied last.
        let applied = self.applied.get(&host).copied().unwrap_or_default();
        if quorum.applied > 0 {
            self.applied.insert(host, quorum.applied);
        }
        if quorum.applied > 0 && quorum.applied < applied {
            return Some(format!("h{host} went back from entry {applied} to {} (I5)", quorum.applied));
        }
        if quorum.leader.is_empty() {
            return None;
        }
        let (leader, reporter) =
            self.leaders.entry(quorum.term).or_insert_with(|| (quorum.leader.clone(), host));
        (*leader != quorum.leader).then(|| {
            format!(
                "term {} has two leaders: h{reporter} reports {leader}, h{host} reports {} (I1)",
                quorum.term, quorum.leader
            )
        })
    }

    /// Forgets a host's applied entries: it was demoted, so it starts again as a new member of Raft.
    fn forget(&mut self, host: usize) {
        self.applied.remove(&host);
    }

    pub fn terms_with_leader(&self) -> usize {
        self.leaders.len()
    }
}

/// What the watchers of all managers share.
#[derive(Clone)]
pub struct TermWatch {
    pub terms: Arc<Mutex<TermReports>>,
    /// Node ids and their host numbers.
    pub nodes: Arc<BTreeMap<String, usize>>,
    /// The number of the leader's host, as last reported.
    pub leader: Arc<AtomicUsize>,
}

/// Asks one manager for its status again and again, and notes which host is the leader.
pub async fn watch_terms(
    workload: Arc<Workload>,
    caller: Caller,
    TermWatch { terms, nodes, leader }: TermWatch,
) {
    while !workload.is_over() {
        let answer = caller
            .control(LIMIT, |mut api| async move { api.get_cluster(v1::GetClusterRequest {}).await })
            .await;
        let quorum = match answer {
            CallOutcome::Answer(cluster) => cluster.quorum,
            CallOutcome::Refused(_) | CallOutcome::NotAccepted | CallOutcome::Unknown => None,
        };
        if let Some(host) = quorum.as_ref().and_then(|quorum| nodes.get(&quorum.leader)) {
            leader.store(*host, Ordering::Relaxed);
        }
        if workload.is_demoted(caller.host) {
            terms.lock().forget(caller.host);
        } else if let Some(problem) = quorum.and_then(|quorum| terms.lock().add_report(caller.host, &quorum))
        {
            workload.recorder.add_problem(problem);
        }
        sleep(ASK_EVERY).await;
    }
}

/// The highest memory (kB) and number of open files of any daemon.
#[derive(Debug, Clone, Copy, Default)]
pub struct ResourceUse {
    pub memory_kb: u64,
    pub descriptors: usize,
}

impl ResourceUse {
    /// Measures every daemon that runs now.
    pub fn measure(&mut self, world: &World) {
        for pid in world.hosts().iter().filter_map(|host| host.daemon_pid().ok()) {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
            let resident =
                resident.split_whitespace().next().and_then(|kb| kb.parse().ok()).unwrap_or_default();
            let open = fs::read_dir(format!("/proc/{pid}/fd")).map(Iterator::count).unwrap_or_default();
            self.memory_kb = self.memory_kb.max(resident);
            self.descriptors = self.descriptors.max(open);
        }
    }

    pub fn problem(&self) -> Option<String> {
        let Self { memory_kb, descriptors } = *self;
        (memory_kb > MAX_MEMORY_KB || descriptors > MAX_DESCRIPTORS).then(|| {
            format!(
                "a daemon took {memory_kb} kB and {descriptors} descriptors; \
                 the bounds are {MAX_MEMORY_KB} and {MAX_DESCRIPTORS} (I18)"
            )
        })
    }
}

#[test]
fn two_leaders_in_a_term_and_steps_back_are_reported() {
    let quorum = |term, leader: &str| v1::Quorum { term, leader: leader.to_owned(), ..v1::Quorum::default() };
    let mut terms = TermReports::default();
    assert_eq!(terms.add_report(1, &quorum(3, "a")), None);
    assert_eq!(terms.add_report(2, &quorum(3, "")), None);
    assert_eq!(terms.add_report(2, &quorum(0, "")), None);
    assert_eq!(terms.add_report(2, &quorum(4, "b")), None);
    assert!(terms.add_report(3, &quorum(4, "c")).is_some_and(|said| said.contains("I1")));
    assert!(terms.add_report(2, &quorum(3, "a")).is_some_and(|said| said.contains("I5")));
    assert_eq!(terms.terms_with_leader(), 2);
    let applied = |applied| v1::Quorum { applied, ..quorum(5, "") };
    assert_eq!(terms.add_report(4, &applied(9)), None);
    assert!(terms.add_report(4, &applied(8)).is_some_and(|said| said.contains("I5")));
    assert_eq!(terms.add_report(4, &applied(0)), None);
    assert!(terms.add_report(4, &applied(7)).is_some_and(|said| said.contains("I5")));
    terms.forget(4);
    assert_eq!(terms.add_report(4, &applied(3)), None);
}
