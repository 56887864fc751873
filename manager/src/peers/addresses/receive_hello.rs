//! Handles greetings: another manager announces its address, which is checked before it is believed.
//!
//! If a state directory is copied, only the daemon that is already running keeps running. Two processes with one Raft
//! ID could vote for two leaders. So a greeting from a new address is rejected while another process with the same
//! identity still responds at the old one. The two processes differ in `life`, a random number that each generates at
//! startup.

use super::{AdvertisedAddress, greeting, is_other_manager, note_hints};
use crate::peers::{Peers, epochs};
use std::net::SocketAddr;
use std::time::Duration;
use swarm_model::{LineageRelation, NodeId};
use swarm_proto::parse;
use swarm_proto::v1::Greeting;
use swarm_proto::v1::membership_client::MembershipClient;
use tokio::time::timeout;
use tonic::Status;

/// Time for the greeting manager to respond at the address it announces.
const DIAL_DEADLINE: Duration = Duration::from_secs(3);
/// Time for a process at the manager's previous address to respond. It is short, because usually nobody responds there,
/// and there may be no quorum until the new address is accepted.
const COPY_DEADLINE: Duration = Duration::from_millis(1_500);

/// Stores the address that manager `node` announces, and responds with this manager's own greeting. If the address is
/// new, this manager connects there first.
///
/// # Errors
/// The other manager belongs to an earlier epoch or another branch, cannot be reached at its address, or runs on a copy
/// of another manager's files.
pub async fn receive_greeting(peers: &Peers, node: NodeId, received: Greeting) -> Result<Greeting, Status> {
    let announced = received.own.unwrap_or_default();
    let addr: SocketAddr = parse("own.addr", &announced.addr, "an address such as 192.0.2.1:2377")?;
    let sender_lineage = swarm_proto::lineage(received.epoch, &received.past);
    if !is_other_manager(peers, node) {
        // The sender is unknown here, so its own address is not stored.
        note_hints(peers, received.others);
        return Ok(greeting(peers));
    }
    let own_lineage = epochs::lineage(peers);
    if own_lineage.relation_to(&sender_lineage) != LineageRelation::Same {
        epochs::note_epoch(
            peers,
            &sender_lineage,
            epochs::Reporter { node: Some(node), addr: &addr.to_string() },
        );
        epochs::confirm_epoch(peers, node, addr).await;
    }
    if let Some(reason) = own_lineage.refusal(&sender_lineage) {
        return Err(Status::failed_precondition(format!("the address announcement was ignored: {reason}")));
    }
    let address = AdvertisedAddress { addr, moves: announced.moves };
    let is_new = peers.links.book().would_change(node, address);
    if is_new {
        tokio::try_join!(
            refuse_copy(peers, node, address, received.life),
            check_reachable(peers, node, addr)
        )?;
        let has_moved = peers.links.book().set(node, address);
        if has_moved {
            tracing::info!(%node, %addr, "a manager announced its address");
            peers.links.forget(node);
            peers.addresses.changed.notify_one();
        }
    } else {
        let is_outdated = peers.links.book().advertised(node).is_some_and(|known| known != address);
        if is_outdated {
            // The manager may have been suspended, or another process has its identity now.
            refuse_copy(peers, node, address, received.life).await?;
        }
    }
    let has_new_hints = note_hints(peers, received.others);
    if has_new_hints {
        peers.addresses.changed.notify_one();
    }
    Ok(greeting(peers))
}

/// Rejects an address that does not respond. If it were stored, managers could lose contact with that voter.
async fn check_reachable(peers: &Peers, node: NodeId, addr: SocketAddr) -> Result<(), Status> {
    let reason = match timeout(DIAL_DEADLINE, peers.links.dial(addr, node)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(reason)) => reason,
        Err(_) => format!("no response within {} s", DIAL_DEADLINE.as_secs()),
    };
    let own_addr = peers.addresses.own().addr;
    Err(Status::failed_precondition(format!(
        "cannot reach {addr} from {own_addr}: {reason}; check `--advertise-addr`"
    )))
}

/// Rejects a manager if another process with its identity still responds at its previous address. Only that other
/// process continues. If both did, one member could vote twice, and two leaders could be elected.
async fn refuse_copy(
    peers: &Peers,
    node: NodeId,
    address: AdvertisedAddress,
    sender_life: u64,
) -> Result<(), Status> {
    let recorded = peers.replica.read(|state| state.node(&node)?.manager.as_ref().map(|m| m.addr));
    let previous_addr = peers.links.book().advertised(node).map(|known| known.addr).or(recorded);
    let Some(previous_addr) = previous_addr else { return Ok(()) };
    if previous_addr == address.addr {
        return Ok(());
    }
    let call = async {
        let channel = peers.links.dial(previous_addr, node).await.ok()?;
        MembershipClient::new(channel).greet(greeting(peers)).await.ok()
    };
    match timeout(peers.links.deadline(COPY_DEADLINE, 6), call).await.ok().flatten() {
        Some(response) if response.get_ref().life != sender_life => Err(Status::already_exists(format!(
            "another swarmd with the identity of node {node} responds at {previous_addr}, so this one runs on a copy of its files; stop \
             one of them, and run `swarmctl leave --force` on the copy before it joins as a new node"
        ))),
        _ => Ok(()),
    }
}
