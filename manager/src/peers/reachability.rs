//! Finds out which managers respond, from the leader's view and by asking them.

use super::last_answers::Answers;
use crate::peers::{Leader, Peers, Quorum, leader, survey, too_far};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::NodeId;
use swarm_proto::v1::{self, Reachability};
use swarm_raft::{Member, Status};
use swarm_state::State;
use swarm_state::losses::{Losses, Presence};

/// Time for the leader to respond. After that, `node ls` shows what is known without its response.
const HEARD_DEADLINE: Duration = Duration::from_secs(1);
/// Time for the leader to respond if there has been no quorum for a while. It is enough for a leader that has just come
/// back.
const HEARD_DEADLINE_WITHOUT_QUORUM: Duration = Duration::from_millis(150);

/// Shown for a manager that responds, but has no space for changes.
const DISK_FULL: &str = "disk full";
/// Shown for a manager that responds, but whose disk does not.
const DISK_HANGS: &str = "disk does not answer";
/// Shown for a manager whose files were restored from a disk snapshot.
const OUTDATED: &str = "set back to an earlier state";
/// Shown for a manager that runs, but does not respond at its advertised address.
const WRONG_ADDRESS: &str = "no answer at its address";
/// Shown for a manager that responds to others, but not to the leader.
const CUT_OFF: &str = "no path to the leader";
/// Shown for a manager that runs, but cannot respond in time.
const TOO_FAR: &str = "too far away";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ManagerReachability {
    leader: Option<u64>,
    /// The Raft IDs of the managers that respond, to the leader or to this manager.
    heard: BTreeSet<u64>,
    /// Managers that respond to others, but not to the leader.
    cut_off: BTreeSet<u64>,
    too_far: BTreeSet<u64>,
    /// Managers that report that they store no changes, and why.
    storage_problems: BTreeMap<u64, Presence>,
    /// Managers that run, but do not respond at their advertised address.
    wrong_address: BTreeSet<u64>,
    /// The last entry that the leader has applied. 0 if that is not known.
    leader_applied: u64,
}

impl ManagerReachability {
    pub fn presence(&self, raft_id: u64) -> Presence {
        let leads = self.leader == Some(raft_id);
        let answers = leads || self.heard.contains(&raft_id);
        match self.storage_problems.get(&raft_id) {
            // Raft itself may not respond on an outdated manager, and on one whose disk hangs.
            Some(problem @ (Presence::Outdated | Presence::DiskHangs)) => *problem,
            Some(problem) if answers => *problem,
            _ if !answers && self.too_far.contains(&raft_id) => Presence::TooFar,
            _ if self.wrong_address.contains(&raft_id) => Presence::WrongAddress { leads },
            _ if answers => Presence::Answers,
            _ if self.cut_off.contains(&raft_id) => Presence::CutOff,
            _ => Presence::NoAnswer,
        }
    }

    /// Raft's configuration decides how many more managers may fail, because the records may differ from it.
    pub fn losses(&self, status: &Status, state: &State) -> Losses {
        Losses { spare: self.spare_voters(status), ..state.losses(|raft_id| self.presence(raft_id)) }
    }

    fn spare_voters(&self, status: &Status) -> Option<usize> {
        status.voter_sets.spare(|id| self.presence(id).takes_part())
    }

    pub fn of(&self, raft_id: u64) -> Reachability {
        if self.leader == Some(raft_id) {
            return Reachability::Leader;
        }
        match self.presence(raft_id) {
            Presence::Answers => Reachability::Reachable,
            Presence::DiskFull
            | Presence::DiskHangs
            | Presence::Outdated
            | Presence::NoAnswer
            | Presence::CutOff
            | Presence::TooFar
            | Presence::WrongAddress { .. } => Reachability::Unreachable,
        }
    }

    /// See [`describe_problem`].
    pub fn problem_text(&self, raft_id: u64) -> &'static str {
        describe_problem(self.presence(raft_id))
    }
}

/// The problem of a manager that runs. Empty if it has none, or if the manager may be down.
pub fn describe_problem(presence: Presence) -> &'static str {
    match presence {
        Presence::DiskFull => DISK_FULL,
        Presence::DiskHangs => DISK_HANGS,
        Presence::Outdated => OUTDATED,
        Presence::WrongAddress { .. } => WRONG_ADDRESS,
        Presence::CutOff => CUT_OFF,
        Presence::TooFar => TOO_FAR,
        Presence::Answers | Presence::NoAnswer => "",
    }
}

/// Which managers respond to the leader. Without a quorum: which managers respond to this one.
pub async fn reachabilities(peers: &Peers) -> ManagerReachability {
    survey_reachability(peers, &peers.raft.status()).await
}

/// Only the leader's view. The managers are not asked one by one, because a change must not need a TLS handshake with
/// each of them. Full disks are not included.
pub async fn reachability_without_survey(peers: &Peers) -> ManagerReachability {
    leader_reachability(peers, &peers.raft.status(), HEARD_DEADLINE).await
}

/// The leader's view and what each manager reports itself, such as a full disk. With a quorum, only managers that
/// respond to the leader are asked, because they will respond at once. Without a quorum, there is no leader that knows
/// who responds, so all managers are asked.
async fn survey_reachability(peers: &Peers, status: &Status) -> ManagerReachability {
    let quorum_was_lost = peers.other_epochs.lacks_quorum();
    let deadline = if quorum_was_lost { HEARD_DEADLINE_WITHOUT_QUORUM } else { HEARD_DEADLINE };
    let mut known = leader_reachability(peers, status, deadline).await;
    let has_quorum = count_quorum(status, &known).leader.is_some();
    if !has_quorum {
        // The leader that Raft still names has no majority.
        known.leader = None;
    }
    let responds_to_leader = |node| raft_id_of(status, node).is_some_and(|id| known.heard.contains(&id));
    let me = peers.own_id();
    // While the quorum stays lost, reuse the last responses instead of waiting for silent managers.
    let answers = match peers.last_answers.recent() {
        Some(answers) if quorum_was_lost && !has_quorum => answers,
        _ if has_quorum => {
            survey::survey_managers(peers, |node| node != me && responds_to_leader(node)).await
        }
        _ => survey::survey_others(peers).await,
    };
    known.wrong_address = wrong_addresses(peers, status, survey::is_own_address_wrong(&answers));
    known.heard.extend(answers.iter().filter_map(|(peer, _)| raft_id_of(status, peer.node)));
    // This manager responds, even if a leader has just removed it and no longer hears from it.
    known.heard.insert(status.id);
    let leader_elsewhere = survey::leader_out_of_reach(me, answers.iter().map(|(_, answer)| answer));
    if let Some(leader) = leader_elsewhere.filter(|_| !has_quorum).and_then(|node| raft_id_of(status, node)) {
        known.heard.insert(leader);
        known.heard.remove(&status.id);
        known.cut_off.insert(status.id);
    }
    known.too_far = too_far(&peers.raft);
    known.storage_problems = storage_problems(peers, status, answers);
    known
}

fn raft_id_of(status: &Status, node: NodeId) -> Option<u64> {
    status.voters.iter().find(|(_, member)| member.node == node.to_string()).map(|(id, _)| *id)
}

/// The storage problems of the voters, by the newest response of each: from `answers`, or else from the last round.
fn storage_problems(peers: &Peers, status: &Status, answers: Answers) -> BTreeMap<u64, Presence> {
    let last_round = peers.last_answers.recent().unwrap_or_default();
    let mut problems = BTreeMap::new();
    for (peer, answer) in last_round.into_iter().chain(answers) {
        let Some(id) = raft_id_of(status, peer.node) else { continue };
        match survey::storage_problem(&answer) {
            Some(problem) => problems.insert(id, problem),
            None => problems.remove(&id),
        };
    }
    if let Some(problem) = survey::storage_problem(&survey::own_survey(peers)) {
        problems.insert(status.id, problem);
    }
    problems
}

/// The voters with a wrong address.
fn wrong_addresses(peers: &Peers, status: &Status, is_own_wrong: bool) -> BTreeSet<u64> {
    let (book, now) = (peers.links.book(), Instant::now());
    let is_wrong = |id: u64, member: &Member| {
        if id == status.id {
            return is_own_wrong;
        }
        member.node.parse().is_ok_and(|node| book.has_wrong_address(node, now))
    };
    status.voters.iter().filter(|(id, member)| is_wrong(**id, member)).map(|(id, _)| *id).collect()
}

async fn leader_reachability(peers: &Peers, status: &Status, deadline: Duration) -> ManagerReachability {
    let answer = match leader(status) {
        Leader::Here => Some(leader_report(peers, status)),
        Leader::There(member) => ask_leader(peers, &member, deadline).await,
        Leader::Nowhere => None,
    };
    to_reachability(status, answer)
}

/// The leader's own view of the managers.
pub fn leader_report(peers: &Peers, status: &Status) -> v1::HeardResponse {
    v1::HeardResponse {
        raft_ids: status.heard.iter().copied().collect(),
        applied: status.applied,
        cut_off: peers.cut_off_managers.among(status).into_iter().collect(),
    }
}

/// Combines a Raft status with the leader's response. A leader that does not respond is not shown as the leader.
fn to_reachability(status: &Status, answer: Option<v1::HeardResponse>) -> ManagerReachability {
    match answer {
        Some(v1::HeardResponse { raft_ids, applied: leader_applied, cut_off }) => {
            let leader = status.leader.as_ref().map(|(id, _)| *id);
            let heard = raft_ids.into_iter().chain(leader).collect();
            let cut_off = cut_off.into_iter().collect();
            ManagerReachability { leader, heard, cut_off, leader_applied, ..ManagerReachability::default() }
        }
        None => {
            let heard = BTreeSet::from([status.id]);
            ManagerReachability { heard, ..ManagerReachability::default() }
        }
    }
}

async fn ask_leader(peers: &Peers, member: &Member, deadline: Duration) -> Option<v1::HeardResponse> {
    let call = async {
        let mut client = peers.links.membership(member).await.ok()?;
        client.heard(v1::HeardRequest::default()).await.ok()
    };
    Some(tokio::time::timeout(peers.links.deadline(deadline, 4), call).await.ok()??.into_inner())
}

/// The managers as the leader sees them.
pub async fn quorum(peers: &Peers) -> Quorum {
    let (quorum, _) = quorum_and_leader(peers).await;
    quorum
}

/// Like `quorum`. Also returns the last entry that the leader has applied, or 0 if that is not known.
pub async fn quorum_and_leader(peers: &Peers) -> (Quorum, u64) {
    let status = peers.raft.status();
    let known = leader_reachability(peers, &status, HEARD_DEADLINE).await;
    peers.last_answers.note_leader_report(known.heard.clone(), known.cut_off.clone());
    (count_quorum(&status, &known), known.leader_applied)
}

/// Like `quorum`, but also asks each manager for problems of its own, and returns warnings for the operator.
pub async fn quorum_and_losses(peers: &Peers) -> (Quorum, Vec<String>) {
    // Checked first, because the status that is read afterwards can only be newer.
    let recovered = peers.raft.wait_recovered(Duration::ZERO).await.is_ok();
    // The same status is used for everything, so that a leader is shown with its own term.
    let status = peers.raft.status();
    let reachable = survey_reachability(peers, &status).await;
    let losses = peers.replica.read(|state| reachable.losses(&status, state));
    let quorum = count_quorum(&status, &reachable);
    // Before the restart this manager may have shown a higher index. Until it has applied its log again, it does
    // not know that index.
    let applied = if recovered { quorum.applied } else { 0 };
    (Quorum { applied, ..quorum }, losses.warnings())
}

/// Counts the managers. Raft keeps naming a leader that has lost its majority until there is another, so such a leader
/// is not shown. Without a leader there is no quorum, however many managers respond.
fn count_quorum(status: &Status, reachable: &ManagerReachability) -> Quorum {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let voters = count(status.voters.len());
    // A manager with a full disk still votes, so a leader may have a majority with its help. But it may reject
    // entries, so it does not count as reachable.
    let working = count(status.voters.keys().filter(|id| reachable.presence(**id).takes_part()).count());
    let leader = reachable.leader.filter(|_| status.voter_sets.is_quorum(|id| reachable.heard.contains(&id)));
    let member = leader.and_then(|id| status.voters.get(&id));
    Quorum {
        voters,
        reachable: working,
        survives: count(reachable.spare_voters(status).unwrap_or(0)),
        leader: member.and_then(|member| member.node.parse().ok()),
        term: status.term,
        applied: status.applied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_raft::Role;

    fn member(id: u8) -> (u64, Member) {
        let node = NodeId::from_random([id; 16]).to_string();
        (u64::from(id), Member { node, addr: ([192, 0, 2, id], 2377).into() })
    }

    fn leading(voters: u8, heard: &[u64]) -> Status {
        Status {
            id: 1,
            term: 3,
            leader: Some(member(1)),
            role: Role::Leader,
            applied: 9,
            last_index: 9,
            last_term: 2,
            voters: (1..=voters).map(member).collect(),
            voter_sets: (1..=u64::from(voters)).collect(),
            learners: Default::default(),
            heard: heard.iter().copied().collect(),
            just_heard: BTreeSet::new(),
            stopped: None,
        }
    }

    fn report(status: &Status) -> v1::HeardResponse {
        v1::HeardResponse {
            raft_ids: status.heard.iter().copied().collect(),
            applied: 9,
            cut_off: Vec::new(),
        }
    }

    #[test]
    fn half_done_promotion_tolerates_no_failure() {
        let survives =
            |status: &Status| count_quorum(status, &to_reachability(status, Some(report(status)))).survives;
        let done = leading(3, &[1, 2, 3]);
        let joint = Status {
            voter_sets: swarm_raft::VoterSets(vec![[1, 2].into(), [1, 2, 3].into()]),
            ..done.clone()
        };
        assert_eq!([survives(&done), survives(&joint)], [1, 0]);
    }

    #[test]
    fn leader_is_shown_only_while_it_hears_a_majority() {
        for (voters, heard, named) in [
            (1, &[1][..], true),
            (2, &[1], false),
            (2, &[1, 2], true),
            (3, &[1], false),
            (3, &[1, 3], true),
            (5, &[1, 2], false),
            (5, &[1, 2, 9], false),
        ] {
            let status = leading(voters, heard);
            let quorum = count_quorum(&status, &to_reachability(&status, Some(report(&status))));
            assert_eq!(quorum.leader.is_some(), named, "{voters} voters, heard {heard:?}");
        }
    }

    /// Regression: such a manager counted as reachable, so the loss of another one seemed harmless.
    #[test]
    fn manager_with_a_full_disk_does_not_count_as_reachable() {
        let status = leading(3, &[1, 2, 3]);
        let full = |ids: &[u64]| ManagerReachability {
            storage_problems: ids.iter().map(|id| (*id, Presence::DiskFull)).collect(),
            ..to_reachability(&status, Some(report(&status)))
        };
        let one = full(&[3]);
        assert_eq!((one.of(3), one.problem_text(3)), (Reachability::Unreachable, "disk full"));
        assert_eq!((one.of(2), one.problem_text(2)), (Reachability::Reachable, ""));
        let quorum = count_quorum(&status, &one);
        assert_eq!((quorum.reachable, quorum.survives, quorum.leader.is_some()), (2, 0, true));
        // If most disks are full, the leader remains leader but can commit nothing.
        let most = full(&[1, 3]);
        assert_eq!((most.of(1), most.problem_text(1)), (Reachability::Leader, "disk full"));
        let quorum = count_quorum(&status, &most);
        assert_eq!((quorum.reachable, quorum.leader.is_some()), (1, true));
        // A manager that does not respond is shown without a problem of its own, such as a full disk.
        let silent = ManagerReachability { heard: BTreeSet::from([1, 2]), ..one };
        assert_eq!((silent.of(3), silent.problem_text(3)), (Reachability::Unreachable, ""));
    }

    #[test]
    fn outdated_or_hanging_manager_does_not_count_as_reachable() {
        let status = leading(3, &[1, 2]);
        let with = |problem| ManagerReachability {
            storage_problems: [(3, problem)].into(),
            ..to_reachability(&status, Some(report(&status)))
        };
        // The leader does not hear these managers, and their problem is known anyway.
        for (problem, shown) in [
            (Presence::Outdated, "set back to an earlier state"),
            (Presence::DiskHangs, "disk does not answer"),
        ] {
            let known = with(problem);
            assert_eq!((known.of(3), known.problem_text(3)), (Reachability::Unreachable, shown));
            let quorum = count_quorum(&status, &known);
            assert_eq!((quorum.reachable, quorum.survives, quorum.leader.is_some()), (2, 0, true));
        }
    }

    #[test]
    fn leader_that_does_not_respond_is_not_shown() {
        let status = Status { id: 2, role: Role::Follower, ..leading(3, &[]) };
        let quorum = count_quorum(&status, &to_reachability(&status, None));
        assert_eq!((quorum.leader, quorum.reachable), (None, 1));
    }
}
