//! Checks whether this manager may continue alone (`--force-new-cluster`): the quorum must be missing for several seconds, and
//! no other manager may respond. One that responds may belong to a quorum with managers that this one cannot reach.

use super::quorum_watch::{QuorumStatus, QuorumWatch};
use crate::peers::survey::{
    knows_more, lineage_of, managers_with_hostnames, own_survey, survey_manager_within,
};
use crate::peers::{Links, Peers, quorum};
use std::time::Duration;
use swarm_identity::{Credentials, Dialler};
use swarm_model::{LineageRelation, ManagerPeer, majority};
use swarm_proto::v1;
use tokio::time::Instant;

const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// Enough for a new connection over a slow link. A manager that misses it counts as lost.
const RESPONSE_DEADLINE: Duration = Duration::from_millis(2_500);
const IS_ELECTING: &str =
    "a majority of the managers responds, and may be electing a leader to restore the quorum";
const HAS_QUORUM: &str =
    "the managers have a quorum; to remove a manager, use `swarmctl node demote` and `swarmctl node rm`";

/// The managers that would be left behind, with their hostnames.
pub struct OtherManagers {
    own: v1::SurveyResponse,
    managers: Vec<(ManagerPeer, String)>,
}

/// A manager's name for messages, and its response.
type Response = (String, v1::SurveyResponse);

/// Watches the quorum and the other managers until it is clear whether this one may continue alone. If it may, managers
/// that ask this one learn that it is about to do so.
///
/// # Errors
/// A sentence that says what prevents it.
pub async fn prepare_to_continue_alone(peers: &Peers) -> Result<OtherManagers, String> {
    let me = peers.own_id();
    let managers = peers.replica.read(|state| managers_with_hostnames(state, |node| node.id != me));
    let mut watch = QuorumWatch::new(Duration::from_millis(peers.raft.timing().election_max_ms));
    let began = Instant::now();
    loop {
        let checked_at = began.elapsed();
        let (responses, quorum) = tokio::join!(ask_all(&peers.links, &managers), quorum(peers));
        let (own, has_quorum) = (own_survey(peers), quorum.leader.is_some());
        if let Some(obstacle) = find_obstacle(&own, &responses) {
            let is_majority = responses.len() + 1 >= majority(peers.raft.status().voters.len());
            return Err(match (is_majority, has_quorum) {
                (true, true) => HAS_QUORUM.to_owned(),
                (true, false) => format!(
                    "{IS_ELECTING}; wait a minute, then check `swarmctl node ls`. Otherwise: {obstacle}"
                ),
                (false, _) => obstacle,
            });
        }
        match watch.after_check(has_quorum, checked_at) {
            QuorumStatus::Held => return Err(HAS_QUORUM.to_owned()),
            QuorumStatus::Undecided => tokio::time::sleep(CHECK_PAUSE).await,
            QuorumStatus::Lost => {
                peers.other_epochs.note_continuing_alone();
                return Ok(OtherManagers { own, managers });
            }
        }
    }
}

impl OtherManagers {
    /// Asks the other managers once more, before the step that cannot be undone. This manager has been stopped by
    /// then.
    ///
    /// # Errors
    /// A sentence that names the managers that are back.
    pub async fn check_again(&self, credentials: Credentials) -> Result<(), String> {
        let responses = ask_all(&Links::new(Dialler::new(credentials)), &self.managers).await;
        find_obstacle(&self.own, &responses).map_or(Ok(()), Err)
    }

    pub fn peers(&self) -> impl Iterator<Item = &ManagerPeer> {
        self.managers.iter().map(|(peer, _)| peer)
    }
}

/// Managers that do not respond in time are left out.
async fn ask_all(links: &Links, managers: &[(ManagerPeer, String)]) -> Vec<Response> {
    let calls = managers.iter().map(|(peer, host)| async move {
        let response =
            survey_manager_within(links, peer, v1::SurveyRequest::default(), RESPONSE_DEADLINE).await?;
        Some((format!("{host} ({})", peer.addr), response))
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}

/// The reason why this manager must not continue alone, with the next step. `None` only if no manager has responded.
fn find_obstacle(own: &v1::SurveyResponse, responses: &[Response]) -> Option<String> {
    let is_later = |other: &v1::SurveyResponse| {
        lineage_of(own).relation_to(&lineage_of(other)) == LineageRelation::Later
    };
    if let Some(names) = names_where(responses, is_later) {
        return Some(format!("{names} has already continued alone; this manager follows it"));
    }
    if let Some(names) = names_where(responses, |other| other.leads) {
        return Some(format!("the managers have a quorum, led by {names}; run `swarmctl doctor` there"));
    }
    if let Some(names) = names_where(responses, |other| other.going_alone) {
        return Some(format!(
            "`--force-new-cluster` is already running on {names}; one manager continues, and the others follow it"
        ));
    }
    if let Some(names) = names_where(responses, |other| knows_more(other, own)) {
        return Some(format!(
            "another reachable manager has newer state than this one: {names}; if the quorum is permanently lost, run \
             `--force-new-cluster` there, or stop swarmd there to continue from here anyway"
        ));
    }
    let names = names_where(responses, |_| true)?;
    Some(format!(
        "other managers still respond, and have no newer state: {names}; if the quorum is permanently lost, stop swarmd \
         there until `--force-new-cluster` has succeeded here"
    ))
}

/// The names of the managers whose response matches, separated by commas. `None` if there are none.
fn names_where(responses: &[Response], predicate: impl Fn(&v1::SurveyResponse) -> bool) -> Option<String> {
    let found = responses.iter().filter(|(_, response)| predicate(response));
    let names: Vec<&str> = found.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(epoch: u64, last_log_index: u64) -> v1::SurveyResponse {
        v1::SurveyResponse { epoch, last_log_index, ..v1::SurveyResponse::default() }
    }

    #[test]
    fn any_manager_that_responds_prevents_recovery() {
        let own = survey(0, 5);
        assert_eq!(find_obstacle(&own, &[]), None);
        for (response, expected) in [
            (survey(0, 4), "still respond, and have no newer state: h2;"),
            (survey(0, 5), "still respond, and have no newer state: h2;"),
            (survey(0, 6), "newer state than this one: h2;"),
            (survey(1, 6), "h2 has already continued alone"),
            (v1::SurveyResponse { leads: true, ..survey(0, 9) }, "a quorum, led by h2;"),
            (v1::SurveyResponse { going_alone: true, ..survey(0, 1) }, "already running on h2;"),
        ] {
            let obstacle = find_obstacle(&own, &[("h2".to_owned(), response)]).unwrap();
            assert!(obstacle.contains(expected), "{obstacle}");
        }
    }
}
