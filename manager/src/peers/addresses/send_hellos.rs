//! Sends greetings to the other managers: at the start, when an address or the leader has changed, and every 30
//! seconds.

use super::{AdvertisedAddress, greeting, note_announced_address, note_hints, raft_addresses, to_proto};
use crate::peers::{Peers, epochs, survey};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::Dialler;
use swarm_model::{Epoch, Lineage, NodeId};
use swarm_proto::v1;
use swarm_proto::v1::membership_client::MembershipClient;
use swarm_proto::v1::recovery_client::RecoveryClient;
use swarm_state::State;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Time for one manager to respond. It may have to connect back first.
const DEADLINE: Duration = Duration::from_secs(8);
/// Pause between two rounds while some manager has not responded, or Raft has an outdated address.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Pause between two rounds once all have responded. Later rounds repeat addresses that another manager has missed or
/// forgotten.
const PAUSE: Duration = Duration::from_secs(30);

/// The manager that responds at an address which the operator gave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundManager {
    /// `None` from a release that does not report it.
    pub node: Option<NodeId>,
    /// Its hostname. Empty from a release that does not report it.
    pub host: String,
    pub lineage: Lineage,
    /// Later epochs that the managers there know of and did not follow, because they have a quorum.
    pub declined_epochs: Vec<Epoch>,
}

/// Runs until stopped.
pub async fn greet_others(peers: Arc<Peers>, stop: CancellationToken) {
    let mut roles = peers.replica.watch_roles();
    let mut status = peers.raft.watch_status();
    let work = async {
        loop {
            let known_leader = status.borrow_and_update().leader.clone();
            let results = greet_all(&peers).await;
            let raft_has_current_addresses =
                raft_addresses::update_raft_addresses(&peers, results.accepted_by_any()).await;
            let pause =
                if results.accepted_by_all() && raft_has_current_addresses { PAUSE } else { RETRY_PAUSE };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = peers.addresses.changed.notified() => {}
                Ok(()) = roles.changed() => {}
                // A new leader has to record the addresses that managers have announced to it.
                Ok(()) = async { status.wait_for(|now| now.leader != known_leader).await.map(drop) } => {}
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// How many of the other managers on record accepted this one's greeting.
struct GreetingResults {
    others: usize,
    accepted: usize,
}

impl GreetingResults {
    fn accepted_by_all(&self) -> bool {
        self.accepted == self.others
    }

    /// Also true if there is no other manager.
    fn accepted_by_any(&self) -> bool {
        self.accepted > 0 || self.others == 0
    }
}

async fn greet_all(peers: &Peers) -> GreetingResults {
    let managers = peers.replica.read(State::managers);
    // While no managers are on record, any node may be a manager, so no address is dropped.
    if !managers.is_empty() {
        peers.links.book().keep_only(|node| managers.iter().any(|peer| peer.node == *node));
    }
    // A seed address that is on record too is greeted only once.
    let mut seeds = peers.addresses.seeds();
    seeds.retain(|seed| !managers.iter().any(|peer| peer.addr.to_string() == *seed));
    let others = managers.into_iter().filter(|peer| peer.node != peers.own_id());
    let calls_to_recorded = others.map(|peer| async move {
        let channel = peers.links.connect(peer.node, peer.addr).await.map_err(Status::unavailable)?;
        greet(peers, &peer.addr.to_string(), Some(peer.node), channel).await
    });
    let calls_to_seeds = seeds.into_iter().map(|addr| async move { greet_at(peers, &addr).await });
    // Only the managers on record count toward the results.
    let (results, _) = tokio::join!(
        futures::future::join_all(calls_to_recorded.map(|call| timeout(DEADLINE, call))),
        futures::future::join_all(calls_to_seeds.map(|call| timeout(DEADLINE, call))),
    );
    GreetingResults {
        others: results.len(),
        accepted: results.iter().filter(|result| matches!(result, Ok(Ok(())))).count(),
    }
}

/// Greets the manager that responds at an address which the operator gave. The address in its response is only a hint,
/// until it is greeted over a connection that checks its certificate.
async fn greet_at(peers: &Peers, addr: &str) -> Result<(), Status> {
    if *addr == peers.addresses.own().addr.to_string() {
        return Ok(());
    }
    greet(peers, addr, None, dial(peers, addr).await?).await
}

async fn dial(peers: &Peers, addr: &str) -> Result<Channel, Status> {
    Dialler::new(peers.credentials.clone()).to_manager(addr).await.map_err(|e| e.to_status())
}

/// Sends one greeting and stores the addresses in the response. `node`: the node whose certificate the channel was
/// checked for. `None` if the channel was not checked for a certain node.
async fn greet(peers: &Peers, addr: &str, node: Option<NodeId>, channel: Channel) -> Result<(), Status> {
    // This survey is answered even if this manager is in an earlier epoch. From the response this manager learns that
    // the cluster has continued without it.
    let request = survey::survey_request(peers);
    let survey = RecoveryClient::new(channel.clone()).survey(request).await?.into_inner();
    let reported = survey::lineage_of(&survey);
    if reported.epoch != epochs::lineage(peers).epoch {
        note_other_epoch(peers, &reported, survey.node.parse().ok(), addr).await;
        return Err(Status::failed_precondition("it is in another epoch of the cluster"));
    }
    let response = match MembershipClient::new(channel).greet(greeting(peers)).await {
        Ok(response) => response.into_inner(),
        // The other manager's release has no greetings. It reads addresses from the record.
        Err(status) if status.code() == Code::Unimplemented => return Ok(()),
        Err(status) => {
            note_rejection(peers, &status);
            return Err(status);
        }
    };
    // The responder's own address is only a hint, unless the channel was checked for its certificate.
    let mut hints = Vec::new();
    match node {
        Some(node) => note_announced_address(peers, node, response.own),
        None => hints.extend(response.own),
    }
    hints.extend(response.others);
    // New addresses are tried with the next connection.
    note_hints(peers, hints);
    Ok(())
}

/// `AlreadyExists` means that another process runs with this manager's identity: see `receive_hello`.
fn note_rejection(peers: &Peers, status: &Status) {
    if status.code() == Code::AlreadyExists {
        peers.addresses.duplicate.send_replace(Some(status.message().to_owned()));
    } else {
        tracing::debug!(reason = status.message(), "a manager rejected this manager's address announcement");
    }
}

/// Notes that the manager at this address is in another epoch. `node`: the node that it claims to be.
async fn note_other_epoch(peers: &Peers, reported: &Lineage, node: Option<NodeId>, addr: &str) {
    epochs::note_epoch(peers, reported, epochs::Reporter { node, addr });
    if let (Some(node), Ok(addr)) = (node, addr.parse()) {
        epochs::confirm_epoch(peers, node, addr).await;
    }
}

/// Asks the manager at `addr` to connect to this manager's future address.
///
/// # Errors
/// That manager cannot connect there, or it does not respond.
pub async fn check_future_address(
    peers: &Peers,
    addr: &str,
    address: AdvertisedAddress,
) -> Result<(), Status> {
    let greeting = v1::Greeting { own: Some(to_proto(peers.own_id(), address)), ..greeting(peers) };
    let call = async { MembershipClient::new(dial(peers, addr).await?).greet(greeting).await };
    match timeout(DEADLINE, call).await {
        Ok(Ok(_)) => Ok(()),
        // The other manager's release cannot do this check.
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(()),
        Ok(Err(status)) => Err(status),
        Err(_) => Err(timed_out(addr)),
    }
}

fn timed_out(addr: &str) -> Status {
    Status::unavailable(format!("{addr} did not respond within {} s", DEADLINE.as_secs()))
}

/// Asks which manager responds at an address that the operator gave. `epoch` is the caller's own. Nothing is changed.
///
/// # Errors
/// Nobody responds at this address, or no manager of this cluster does.
pub async fn identify_manager(dialler: &Dialler, epoch: Epoch, addr: &str) -> Result<FoundManager, Status> {
    let request = v1::SurveyRequest { epoch: epoch.as_u64(), ..v1::SurveyRequest::default() };
    let call = async {
        let channel = dialler.to_manager(addr).await.map_err(|e| e.to_status())?;
        let survey = RecoveryClient::new(channel).survey(request).await?.into_inner();
        let node = swarm_proto::optional("node", &survey.node, "an id: 25 characters of 0-9a-z")?;
        let lineage = survey::lineage_of(&survey);
        let declined_epochs = survey.stayed.into_iter().map(Epoch::from_u64).collect();
        Ok(FoundManager { node, host: survey.hostname, lineage, declined_epochs })
    };
    timeout(DEADLINE, call).await.map_err(|_| timed_out(addr))?
}
