//! Asks the other managers for this node's last known address, before its own manager starts.
//!
//! If another process still responds there, this process runs on a copy of that one's files and must not start. If
//! nobody responds there, this process starts and announces its own address as the newer one.

use super::AdvertisedAddress;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_identity::{Address, Dialler};
use swarm_model::NodeId;
use swarm_proto::v1;
use swarm_proto::v1::recovery_client::RecoveryClient;
use swarm_raft::Timing;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

/// Time for the first manager to respond. If all managers are down, this one has to start without a response.
const ANSWER_DEADLINE: Duration = Duration::from_secs(1);
/// Two connections, with one call each.
const ROUND_TRIPS: u32 = 8;
/// Time for the other managers after the first one has responded, because that one may know an old address.
const GRACE: Duration = Duration::from_millis(200);

/// This node's newest address, as known to the managers at these addresses (`HOST:PORT`). Only responses of nodes in
/// `listed` count, or all responses if it is empty. The reason is that a removed manager still has its certificate and
/// its address. If its response counted, it could make this manager give up its Raft log.
pub async fn last_known_address(
    dialler: &Dialler,
    managers: &[String],
    listed: &BTreeSet<NodeId>,
    timing: Timing,
) -> Option<AdvertisedAddress> {
    let mut calls: FuturesUnordered<_> = managers.iter().map(|addr| ask(dialler, addr, listed)).collect();
    let mut deadline = Instant::now() + timing.plus_round_trips(ANSWER_DEADLINE, ROUND_TRIPS);
    let mut latest: Option<AdvertisedAddress> = None;
    while let Ok(Some(response)) = timeout_at(deadline, calls.next()).await {
        let Some(address) = response else { continue };
        deadline = deadline.min(Instant::now() + GRACE);
        if latest.is_none_or(|latest| address.moves >= latest.moves) {
            latest = Some(address);
        }
    }
    latest
}

async fn ask(dialler: &Dialler, addr: &str, listed: &BTreeSet<NodeId>) -> Option<AdvertisedAddress> {
    let mut survey = send_survey(dialler.to_manager(addr).await.ok()?).await?;
    if !listed.is_empty() {
        // So far the manager that responded has only claimed an ID. It is asked again, over a connection that checks
        // its certificate.
        let node = survey.node.parse().ok().filter(|node| listed.contains(node))?;
        survey = send_survey(dialler.to_node(addr.parse::<Address>().ok()?, node).await.ok()?).await?;
    }
    let caller = survey.caller?;
    Some(AdvertisedAddress { addr: caller.addr.parse().ok()?, moves: caller.moves })
}

async fn send_survey(channel: Channel) -> Option<v1::SurveyResponse> {
    Some(RecoveryClient::new(channel).survey(v1::SurveyRequest::default()).await.ok()?.into_inner())
}
