//! Chooses one of several managers: the first that responds, knows a leader and has room for images.
//!
//! A manager that is cut off from the others still accepts connections, so each one is asked for its quorum. If none has a leader, the
//! first that responded is used anyway: lists and `doctor` work without a quorum, and other requests wait for the election.

use super::{call, identity};
use crate::args::connection::without_repeats;
use crate::args::context::ContextName;
use crate::error::CliError;
use crate::stdio::{print_help, say};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{DialError, DialErrorKind, UserIdentity};
use swarm_proto::v1::{self, control_client::ControlClient};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::Channel;

/// The other managers are dialed after this time, so that usually only the first gets a connection.
const HEAD_START: Duration = Duration::from_millis(300);
/// How long to wait for a better manager after one without a leader, or with a full disk, has responded.
const LEADER_WAIT: Duration = Duration::from_secs(2);
const REACH_DEADLINE: Duration = Duration::from_secs(3);

pub struct Connection {
    pub address: String,
    pub channel: Channel,
    /// The managers that the cluster names. `None` unless this manager is known to have a leader, without which its list may be outdated.
    pub managers: Option<Vec<String>>,
    is_disk_full: bool,
}

impl Connection {
    /// `cluster`: the manager's response, if it was asked and has given one.
    pub fn new(address: String, channel: Channel, cluster: Option<v1::GetClusterResponse>) -> Self {
        let is_disk_full = cluster.as_ref().is_some_and(|cluster| cluster.is_disk_full);
        let managers = cluster.filter(has_leader).map(|cluster| cluster.manager_addresses);
        Self { address, channel, managers, is_disk_full }
    }

    /// True if no other manager could do more.
    pub fn is_sound(&self) -> bool {
        self.managers.is_some() && !self.is_disk_full
    }

    /// The better of the two. Of equals, the earlier one stays.
    pub fn or_earlier(self, earlier: Option<Self>) -> Self {
        let rank = |one: &Self| (one.managers.is_some(), one.is_sound());
        earlier.filter(|earlier| rank(earlier) >= rank(&self)).unwrap_or(self)
    }

    pub fn into_current(self) -> (Channel, Option<String>) {
        (self.channel, Some(self.address))
    }

    /// The addresses for the next command, which starts with the one that has worked. An older manager names none, and must not erase
    /// what a newer one has said.
    pub fn addresses_to_remember(&self) -> Option<Vec<String>> {
        let named = self.managers.as_deref().filter(|named| !named.is_empty())?;
        Some(without_repeats([std::slice::from_ref(&self.address), named].concat()))
    }
}

pub async fn connect(identity: &Arc<UserIdentity>, addresses: &[String]) -> Result<Connection, CliError> {
    let mut attempts = JoinSet::new();
    let mut delay = Duration::ZERO;
    for address in addresses {
        attempts.spawn(attempt(delay, identity.clone(), address.clone()));
        delay = HEAD_START;
    }
    let mut failures = Vec::new();
    while let Some(Ok(result)) = attempts.join_next().await {
        match result {
            Ok(first) => return Ok(best(first, attempts).await),
            Err(failure) => failures.push(failure),
        }
    }
    failures.sort_by_key(|(failed, _)| addresses.iter().position(|address| address == failed));
    Err(all_failed(&failures))
}

/// Warns if fewer addresses respond than the cluster has managers. Managers often advertise private addresses, which a laptop cannot
/// reach. `given` has the addresses that the user has typed.
pub async fn warn_without_failover(
    identity: &UserIdentity,
    context: &ContextName,
    given: &[String],
    advertised: &[String],
) {
    if advertised.len() < 2 {
        return;
    }
    let (silent, silent_given) =
        tokio::join!(unreachable(identity, advertised), unreachable(identity, given));
    let all = advertised.len();
    let reached = (all - silent.len()).max(given.len() - silent_given.len());
    if reached < all {
        let silent = silent.join(", ");
        say(&format!(
            "warning: context \"{context}\" can use only {reached} of {all} managers; they advertise addresses that this host does not reach: {silent}"
        ));
        print_help(&format!(
            "if they have other addresses, run `swarmctl context update {context} -H tcp://HOST1,tcp://HOST2,…`"
        ));
    }
}

async fn unreachable(identity: &UserIdentity, addresses: &[String]) -> Vec<String> {
    let results =
        join_all(addresses.iter().map(|address| timeout(REACH_DEADLINE, identity.channel(address)))).await;
    addresses
        .iter()
        .zip(results)
        .filter(|(_, result)| !matches!(result, Ok(Ok(_))))
        .map(|(address, _)| address.clone())
        .collect()
}

/// An address, and why no connection was made.
type Failure = (String, DialError);

async fn attempt(
    delay: Duration,
    identity: Arc<UserIdentity>,
    address: String,
) -> Result<Connection, Failure> {
    sleep(delay).await;
    let channel = identity.channel(&address).await.map_err(|e| (address.clone(), e))?;
    // A rejection is not reported here, because the command's own request gets it too, with a message about that command.
    let cluster = call(ControlClient::new(channel.clone()).get_cluster(v1::GetClusterRequest {})).await.ok();
    Ok(Connection::new(address, channel, cluster))
}

fn has_leader(cluster: &v1::GetClusterResponse) -> bool {
    cluster.quorum.as_ref().is_some_and(|quorum| !quorum.leader.is_empty())
}

async fn best(mut chosen: Connection, mut attempts: JoinSet<Result<Connection, Failure>>) -> Connection {
    let deadline = Instant::now() + LEADER_WAIT;
    while !chosen.is_sound()
        && let Ok(Some(result)) = timeout_at(deadline, attempts.join_next()).await
    {
        if let Ok(Ok(other)) = result {
            chosen = other.or_earlier(Some(chosen));
        }
    }
    chosen
}

/// A manager that rejects the identity explains more than those that are down. An address that now belongs to another cluster
/// explains nothing while others are down, so it is only listed.
fn all_failed(failures: &[Failure]) -> CliError {
    let has_kind = |kind| move |(_, error): &&Failure| error.kind() == kind;
    let are_all_up = !failures.iter().any(|failure| has_kind(DialErrorKind::Unreachable)(&failure));
    let first = failures.first().filter(|_| are_all_up || failures.len() == 1);
    if let Some((address, error)) = failures.iter().find(has_kind(DialErrorKind::Refused)).or(first) {
        return identity::dial_error(address, error);
    }
    let causes: Vec<String> = failures.iter().map(|(_, error)| cause(error)).collect();
    CliError::Unavailable(format!("no manager can be used ({})", causes.join("; ")))
        .with_help("check that a manager of this cluster is running, and that this host can reach its port")
}

/// The message without its next step.
fn cause(error: &DialError) -> String {
    let message = error.to_string();
    crate::error::split_next_step(&message).map_or(message.as_str(), |(cause, _)| cause).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::exit;

    fn down(address: &str) -> Failure {
        (address.into(), DialError::Unreachable { addr: address.into(), why: "no route; try later".into() })
    }

    fn foreign(address: &str) -> Failure {
        (address.into(), DialError::ForeignCa { addr: address.into() })
    }

    fn manager(address: &str) -> Connection {
        let leader = if address == "leaderless" { "" } else { "h1" };
        let quorum = Some(v1::Quorum { leader: leader.into(), ..Default::default() });
        let cluster =
            v1::GetClusterResponse { quorum, is_disk_full: address == "full", ..Default::default() };
        Connection::new(
            address.into(),
            Channel::from_static("http://127.0.0.1:1").connect_lazy(),
            Some(cluster),
        )
    }

    #[tokio::test]
    async fn manager_with_a_full_disk_ranks_between_the_others() {
        for [first, second, chosen] in
            [["full", "sound", "sound"], ["full", "leaderless", "full"], ["leaderless", "full", "full"]]
        {
            let attempts = JoinSet::from_iter([std::future::ready(Ok(manager(second)))]);
            assert_eq!(best(manager(first), attempts).await.address, chosen);
        }
    }

    #[test]
    fn error_names_each_manager_that_failed() {
        let error = all_failed(&[down("a:1"), foreign("b:1")]);
        assert_eq!(error.exit_code(), exit::UNAVAILABLE);
        let message = error.message().unwrap();
        assert!(
            message.contains("could not reach a:1: no route; b:1 belongs to another cluster"),
            "{message}"
        );
    }

    #[test]
    fn rejected_identity_is_reported_before_lost_managers() {
        let expired = ("b:1".into(), DialError::ExpiredThere { addr: "b:1".into() });
        assert_eq!(all_failed(&[down("a:1"), expired]).exit_code(), exit::NOT_PERMITTED);
        assert_eq!(all_failed(&[foreign("a:1"), foreign("b:1")]).exit_code(), exit::NOT_PERMITTED);
    }
}
