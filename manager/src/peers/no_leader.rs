//! Finds out why this manager has no leader, by asking the other managers.

use super::survey::{leader_out_of_reach, managers_with_hostnames, survey_all};
use crate::peers::Links;
use crate::replica::StateReplica;
use std::collections::BTreeSet;
use swarm_model::{ManagerPeer, NodeId, Role};
use swarm_raft::Member;

/// Why this manager has no leader, as far as the other managers can tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoLeaderReason {
    /// `2 of 3 managers are not responding: h2 (10.0.0.2:2377), h3 (10.0.0.3:2377)`.
    NoAnswer(String),
    /// All managers respond, but they have not elected a leader yet.
    NotElected,
    /// This manager was demoted, or soon will be, and the others continue. Names the managers to ask instead.
    Demoted(String),
    /// The others respond, but cannot reach this manager at its advertised address. So no leader can send to it.
    WrongAddress,
    /// The others have a leader, but this manager has no path to it. Names that leader.
    CutOff(String),
    /// Names the managers that run, but are too far away to respond in time.
    TooFar(String),
}

/// Asks the managers why there is no leader.
pub async fn explain_missing_leader(
    links: &Links,
    replica: &StateReplica,
    me: NodeId,
    voters: &[Member],
    too_far: &BTreeSet<NodeId>,
) -> NoLeaderReason {
    let managers = describe_managers(replica, voters);
    let answers = survey_all(links, &managers, me).await;
    let leader = leader_out_of_reach(me, answers.iter().flatten());
    let mut others = Vec::new();
    for ((peer, name), answer) in managers.iter().zip(answers) {
        if peer.node != me {
            others.push(OtherManager {
                name: name.clone(),
                stays: has_manager_role(replica, peer.node),
                answers: answer.is_some(),
                leads_others: leader == Some(peer.node),
                is_too_far: too_far.contains(&peer.node),
                cannot_reach_this_one: answer.as_ref().is_some_and(|answer| answer.misses_caller),
                leads_without_this_one: answer.is_some_and(|answer| answer.leads && answer.caller.is_none()),
            });
        }
    }
    no_leader_reason(has_manager_role(replica, me), managers.len(), &others)
}

/// The managers, each with its description for messages. Voters that are no longer managers on record count too: they
/// left before Raft could remove them.
fn describe_managers(replica: &StateReplica, voters: &[Member]) -> Vec<(ManagerPeer, String)> {
    let mut managers: Vec<(ManagerPeer, String)> = Vec::new();
    for (peer, host) in replica.read(|state| managers_with_hostnames(state, |_| true)) {
        let description = format!("{host} ({})", peer.addr);
        managers.push((peer, description));
    }
    for voter in voters {
        if let Ok(node) = voter.node.parse::<NodeId>()
            && !managers.iter().any(|(peer, _)| peer.node == node)
        {
            let host = replica.read(|state| state.node(&node).map(|node| node.hostname.clone()));
            let host = host.unwrap_or_else(|| node.short().to_string());
            let description = format!("{host}, which has left, but still has a vote, ({})", voter.addr);
            managers.push((ManagerPeer { node, addr: voter.addr }, description));
        }
    }
    managers
}

fn has_manager_role(replica: &StateReplica, node: NodeId) -> bool {
    replica.read(|state| state.node(&node).is_some_and(|record| record.role == Role::Manager))
}

/// Another manager and its response.
struct OtherManager {
    name: String,
    /// The other manager is not being demoted.
    stays: bool,
    answers: bool,
    /// The other manager does not respond, but a third one follows it.
    leads_others: bool,
    is_too_far: bool,
    /// The other manager says so about this manager's advertised address.
    cannot_reach_this_one: bool,
    /// The other manager leads with a majority, and no longer has this manager on record.
    leads_without_this_one: bool,
}

/// `stays`: this manager is not being demoted, by its own record, which may be out of date.
fn no_leader_reason(stays: bool, manager_count: usize, others: &[OtherManager]) -> NoLeaderReason {
    let leaders = names_where(others, |other| other.leads_without_this_one);
    if !leaders.is_empty() {
        return NoLeaderReason::Demoted(leaders.join(", "));
    }
    // A manager that is being demoted is not needed if a majority of the remaining ones respond.
    let staying = others.iter().filter(|other| other.stays).count();
    let successors = names_where(others, |other| other.stays && other.answers);
    if !stays && successors.len() > staying / 2 {
        return NoLeaderReason::Demoted(successors.join(", "));
    }
    let responding: Vec<&OtherManager> = others.iter().filter(|other| other.answers).collect();
    if !responding.is_empty() && responding.iter().all(|other| other.cannot_reach_this_one) {
        return NoLeaderReason::WrongAddress;
    }
    if let Some(leader) = others.iter().find(|other| other.leads_others) {
        return NoLeaderReason::CutOff(leader.name.clone());
    }
    let silent = names_where(others, |other| !other.answers);
    if silent.is_empty() {
        return NoLeaderReason::NotElected;
    }
    if others.iter().all(|other| other.answers || other.is_too_far) {
        return NoLeaderReason::TooFar(silent.join(", "));
    }
    NoLeaderReason::NoAnswer(format!(
        "{} of {manager_count} managers are not responding: {}",
        silent.len(),
        silent.join(", ")
    ))
}

fn names_where(others: &[OtherManager], predicate: impl Fn(&OtherManager) -> bool) -> Vec<&str> {
    others.iter().filter(|other| predicate(other)).map(|other| other.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(name: &str, (stays, answers, leads_without_this_one): (bool, bool, bool)) -> OtherManager {
        OtherManager {
            name: name.to_owned(),
            stays,
            answers,
            leads_others: false,
            is_too_far: false,
            cannot_reach_this_one: false,
            leads_without_this_one,
        }
    }

    #[test]
    fn manager_that_runs_is_not_reported_as_missing() {
        let follower = || other("h2", (true, true, false));
        let silent = || other("h3", (true, false, false));
        let leads = [follower(), OtherManager { leads_others: true, ..silent() }];
        assert_eq!(no_leader_reason(true, 3, &leads), NoLeaderReason::CutOff("h3".to_owned()));
        let far = [follower(), OtherManager { is_too_far: true, ..silent() }];
        assert_eq!(no_leader_reason(true, 3, &far), NoLeaderReason::TooFar("h3".to_owned()));
    }

    /// Regression: a manager that was just demoted reported a lost quorum and advised to force a new cluster.
    #[test]
    fn demoted_manager_does_not_report_a_lost_quorum() {
        let there = [other("h1", (true, true, false)), other("h2", (true, true, false))];
        let gone = [other("h3", (false, false, false)), other("h4", (true, false, false))];
        let all: Vec<OtherManager> = there.into_iter().chain(gone).collect();
        assert_eq!(no_leader_reason(false, 5, &all), NoLeaderReason::Demoted("h1, h2".to_owned()));
        // The manager's own record may be out of date. Then the leader's response shows that it was demoted.
        let decided = [other("h1", (true, true, true)), other("h2", (true, false, false))];
        assert_eq!(no_leader_reason(true, 3, &decided), NoLeaderReason::Demoted("h1".to_owned()));
        let away = "2 of 5 managers are not responding: h3, h4";
        assert_eq!(no_leader_reason(true, 5, &all), NoLeaderReason::NoAnswer(away.to_owned()));
        // The manager is being demoted, and the others really do not respond.
        let lost = [other("h1", (true, false, false)), other("h2", (true, false, false))];
        assert!(
            matches!(no_leader_reason(false, 3, &lost), NoLeaderReason::NoAnswer(message) if message.starts_with("2 of 3"))
        );
        assert_eq!(no_leader_reason(true, 1, &[]), NoLeaderReason::NotElected);
    }
}
