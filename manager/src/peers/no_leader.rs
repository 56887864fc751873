//! Finds out why this manager has no leader, by asking the other managers.

use super::survey::{managers_with_hostnames, survey_all};
use crate::peers::Links;
use crate::replica::StateReplica;
use swarm_model::{ManagerPeer, NodeId, Role};
use swarm_raft::Member;

/// Why this manager has no leader, as far as the other managers can tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoLeaderReason {
    /// `2 of 3 managers are not responding: h2 (10.0.0.2:2377), h3 (10.0.0.3:2377)`. Empty if all respond.
    NoAnswer(String),
    /// This manager was demoted, or soon will be, and the others continue. Names the managers to ask instead.
    Demoted(String),
    /// The others respond, but cannot reach this manager at its advertised address. So no leader can send to it.
    WrongAddress,
}

/// Asks the managers why there is no leader. Voters that are no longer managers on record count too: they left
/// before Raft could remove them.
pub async fn explain_missing_leader(
    links: &Links,
    replica: &StateReplica,
    me: NodeId,
    voters: &[Member],
) -> NoLeaderReason {
    let mut managers = replica.read(|state| managers_with_hostnames(state, |_| true));
    for voter in voters {
        if let Ok(node) = voter.node.parse::<NodeId>()
            && !managers.iter().any(|(peer, _)| peer.node == node)
        {
            let host = replica.read(|state| state.node(&node).map(|node| node.hostname.clone()));
            let host = host.unwrap_or_else(|| node.short().to_string());
            managers.push((
                ManagerPeer { node, addr: voter.addr },
                format!("{host}, which has left, but still has a vote,"),
            ));
        }
    }
    let answers = survey_all(links, &managers, me).await;
    let is_address_wrong =
        answers.iter().any(Option::is_some) && answers.iter().flatten().all(|answer| answer.misses_caller);
    let others: Vec<OtherManager> = managers
        .iter()
        .zip(answers)
        .filter(|((peer, _), _)| peer.node != me)
        .map(|((peer, host), answer)| OtherManager {
            name: format!("{host} ({})", peer.addr),
            stays: has_manager_role(replica, peer.node),
            answers: answer.is_some(),
            leads_without_this_one: answer.is_some_and(|answer| answer.leads && answer.caller.is_none()),
        })
        .collect();
    let stays = has_manager_role(replica, me);
    match no_leader_reason(stays, managers.len(), &others) {
        NoLeaderReason::NoAnswer(_) if is_address_wrong => NoLeaderReason::WrongAddress,
        why => why,
    }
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
    /// The other manager leads with a majority, and no longer has this manager on record.
    leads_without_this_one: bool,
}

/// `stays`: this manager is not being demoted, by its own record, which may be out of date.
fn no_leader_reason(stays: bool, managers: usize, others: &[OtherManager]) -> NoLeaderReason {
    let names = |predicate: &dyn Fn(&&OtherManager) -> bool| -> Vec<&str> {
        others.iter().filter(predicate).map(|other| other.name.as_str()).collect()
    };
    let leaders = names(&|other| other.leads_without_this_one);
    if !leaders.is_empty() {
        return NoLeaderReason::Demoted(leaders.join(", "));
    }
    let staying = others.iter().filter(|other| other.stays).count();
    let answering = names(&|other| other.stays && other.answers);
    if !stays && answering.len() > staying / 2 {
        return NoLeaderReason::Demoted(answering.join(", "));
    }
    let silent = names(&|other| !other.answers);
    NoLeaderReason::NoAnswer(match silent.len() {
        0 => String::new(),
        count => format!("{count} of {managers} managers are not responding: {}", silent.join(", ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(name: &str, (stays, answers, leads_without_this_one): (bool, bool, bool)) -> OtherManager {
        OtherManager { name: name.to_owned(), stays, answers, leads_without_this_one }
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
        let away = "2 of 5 managers do not answer this one: h3, h4";
        assert_eq!(no_leader_reason(true, 5, &all), NoLeaderReason::NoAnswer(away.to_owned()));
        // The manager is being demoted, and the others really do not respond.
        let lost = [other("h1", (true, false, false)), other("h2", (true, false, false))];
        assert!(
            matches!(no_leader_reason(false, 3, &lost), NoLeaderReason::NoAnswer(message) if message.starts_with("2 of 3"))
        );
        assert_eq!(no_leader_reason(true, 1, &[]), NoLeaderReason::NoAnswer(String::new()));
    }
}
