//! Checks whether this manager may continue alone (`--force-new-cluster`): no manager that responds may have a quorum,
//! have newer state, or be about to continue alone too.

use crate::peers::survey::{knows_more, lineage_of, managers_with_hostnames, own_survey, survey_manager};
use crate::peers::{Links, Peers};
use swarm_identity::{Credentials, Dialler};
use swarm_model::{LineageRelation, ManagerPeer};
use swarm_proto::v1;

/// The managers that would be left behind, and the response of each.
pub struct OtherManagers {
    own: v1::SurveyResponse,
    managers: Vec<(ManagerPeer, String)>,
    answers: Vec<Option<v1::SurveyResponse>>,
}

/// Asks the other managers whether this one may continue alone. From now on, managers that ask this one learn that it
/// is about to do so.
///
/// # Errors
/// A sentence that names the managers that prevent it. From then on, other managers no longer learn that this one is
/// about to continue alone.
pub async fn prepare_to_continue_alone(peers: &Peers) -> Result<OtherManagers, String> {
    peers.other_epochs.set_continuing_alone(true);
    let me = peers.own_id();
    let managers = peers.replica.read(|state| managers_with_hostnames(state, |node| node.id != me));
    let answers = ask_all(&peers.links, &managers).await;
    let names = managers.iter().map(|(peer, host)| format!("{host} ({})", peer.addr));
    let own = own_survey(peers);
    let named_answers: Vec<_> = names.zip(&answers).collect();
    match find_obstacle(&own, &named_answers) {
        None => Ok(OtherManagers { own, managers, answers }),
        Some(reason) => {
            peers.other_epochs.set_continuing_alone(false);
            Err(reason)
        }
    }
}

impl OtherManagers {
    /// Asks the other managers once more, before the step that cannot be undone. This manager has been stopped by
    /// then.
    ///
    /// # Errors
    /// A sentence that says what has changed.
    pub async fn check_again(&self, credentials: Credentials) -> Result<(), String> {
        let now = ask_all(&Links::new(Dialler::new(credentials)), &self.managers).await;
        let names = self.managers.iter().map(|(peer, host)| format!("{host} ({})", peer.addr));
        let named_answers: Vec<_> = names.zip(self.answers.iter().zip(&now)).collect();
        find_change(&self.own, &named_answers).map_or(Ok(()), Err)
    }

    pub fn peers(&self) -> impl Iterator<Item = &ManagerPeer> {
        self.managers.iter().map(|(peer, _)| peer)
    }
}

async fn ask_all(links: &Links, managers: &[(ManagerPeer, String)]) -> Vec<Option<v1::SurveyResponse>> {
    futures::future::join_all(
        managers.iter().map(|(peer, _)| survey_manager(links, peer, v1::SurveyRequest::default())),
    )
    .await
}

/// The reason why this manager must not continue alone, given the names and responses of the other managers.
fn find_obstacle(own: &v1::SurveyResponse, named_answers: &[(String, Answer<'_>)]) -> Option<String> {
    if let Some(names) = names_where(named_answers, |answer| answer.going_alone) {
        return Some(format!(
            "`--force-new-cluster` is already running on {names}; one manager continues, and the others follow it"
        ));
    }
    let names = names_where(named_answers, |answer| knows_more(answer, own))?;
    Some(format!(
        "another reachable manager has newer state than this one: {names}; run `--force-new-cluster` there, or stop \
         swarmd there to continue from here anyway"
    ))
}

/// The names of the managers whose response matches, separated by commas. `None` if there are none.
fn names_where(
    named_answers: &[(String, Answer<'_>)],
    predicate: impl Fn(&v1::SurveyResponse) -> bool,
) -> Option<String> {
    let found = named_answers.iter().filter(|(_, answer)| answer.as_ref().is_some_and(&predicate));
    let names: Vec<&str> = found.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// A manager's response. `None`: it gave none.
type Answer<'a> = &'a Option<v1::SurveyResponse>;

/// The first change between the first and the second responses of the other managers that prevents the recovery.
fn find_change(
    own: &v1::SurveyResponse,
    named_answers: &[(String, (Answer<'_>, Answer<'_>))],
) -> Option<String> {
    named_answers.iter().find_map(|(name, (before, now))| match (before, now) {
        (Some(_), None) => Some(format!(
            "{name} has stopped responding and may itself be continuing alone; try again when it responds or is certainly down"
        )),
        (_, Some(now)) if lineage_of(own).relation_to(&lineage_of(now)) == LineageRelation::Later => {
            Some(format!("{name} has already continued alone; this manager follows it"))
        }
        (_, Some(now)) if now.leads => Some(format!("the managers have a quorum again, led by {name}")),
        (_, Some(now)) if now.going_alone => Some(format!("`--force-new-cluster` is also running on {name}; try again")),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(epoch: u64, last_log_index: u64) -> v1::SurveyResponse {
        v1::SurveyResponse { epoch, last_log_index, ..v1::SurveyResponse::default() }
    }

    fn reason(
        own: &v1::SurveyResponse,
        first: Option<v1::SurveyResponse>,
        now: Option<v1::SurveyResponse>,
    ) -> String {
        find_change(own, &[("h2".to_owned(), (&first, &now))]).unwrap_or_default()
    }

    #[test]
    fn manager_that_knows_more_or_recovers_too_prevents_recovery() {
        let own = survey(0, 5);
        let reason =
            |answer| find_obstacle(&own, &[("h2 (192.0.2.2:2377)".to_owned(), &answer)]).unwrap_or_default();
        assert_eq!((reason(None), reason(Some(survey(0, 5)))), Default::default());
        assert!(reason(Some(survey(0, 6))).contains("newer state than this one: h2 (192.0.2.2:2377)"));
        assert!(
            reason(Some(v1::SurveyResponse { going_alone: true, ..survey(0, 1) })).contains("running on h2")
        );
    }

    #[test]
    fn changes_between_the_two_surveys_are_found() {
        let (own, same) = (survey(0, 5), Some(survey(0, 5)));
        assert_eq!(reason(&own, None, None), "");
        assert_eq!(reason(&own, same.clone(), same.clone()), "");
        assert_eq!(reason(&own, None, same.clone()), "");
        assert!(reason(&own, same.clone(), None).contains("stopped responding"));
        assert!(reason(&own, same, Some(survey(1, 6))).contains("continued alone"));
        assert!(
            reason(&own, None, Some(v1::SurveyResponse { leads: true, ..survey(0, 9) }))
                .contains("quorum again")
        );
        let too = Some(v1::SurveyResponse { going_alone: true, ..survey(0, 5) });
        assert!(reason(&own, None, too).contains("also running on h2"));
    }
}
