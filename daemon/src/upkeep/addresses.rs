//! Notices when this host's addresses or the list of managers change, and updates `node.json`, the manager and the worker.
//!
//! An address is valid until its node reports another one. Each node counts how often its own advertised address has changed
//! (`moves`), so others can tell which of two reports is newer, whichever way each arrived. Managers exchange their addresses
//! without a quorum, and try the reported address and the one on record at the same time. A wrong address does no harm: the
//! certificate shows which node responds. The leader writes a reported address into Raft's membership only after the leader, or
//! another manager on its behalf, has connected to that address. The node's record is updated after that. A voter keeps its Raft
//! ID.

use super::known_managers::KnownManagers;
use crate::daemon::Daemon;
use crate::host::{self, CurrentNetwork, NetworkReader};
use crate::node::launcher::Start;
use crate::node::running::RunningNode;
use crate::state_dir::node_json::Membership;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::Dialler;
use tonic::Status;

/// Time between two checks of this host's addresses.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Timeout for a manager to answer a connection from an address that would replace a lost one.
const PROOF_WITHIN: Duration = Duration::from_secs(2);

/// Runs until this host leaves or stops.
pub async fn maintain(daemon: Arc<Daemon>, running: Arc<RunningNode>) {
    let stop = running.stop.clone();
    let work = async {
        let mut network = NetworkReader::default();
        loop {
            // The first check runs at once, to record which interface has the address. If the address is lost later, that record
            // shows on which interface it may return.
            if let Err(status) = update_if_changed(&daemon, &running, &network.read()).await {
                tracing::warn!(reason = status.message(), "this node's addresses could not be updated yet");
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    };
    stop.run_until_cancelled(work).await;
}

async fn update_if_changed(
    daemon: &Arc<Daemon>,
    running: &Arc<RunningNode>,
    network: &CurrentNetwork,
) -> Result<(), Status> {
    let proven = proven_address(running, network).await;
    let has_changed = running.member().with_next_addresses(network, proven).is_some()
        || with_listed_managers(running).is_some();
    if !has_changed {
        return Ok(());
    }
    // Everything is checked again below: while this waited, the role may have changed, or an operator may have run `rejoin`.
    let _guard = daemon.lock_membership().await;
    if let Some(member) = with_listed_managers(running) {
        store(daemon, &member)?;
        running.worker.set_seeds(member.seeds());
        running.set_member(member);
    }
    let network_now = CurrentNetwork::read();
    match running.member().with_next_addresses(&network_now, proven) {
        Some(member) => apply(daemon, running, member).await,
        None => Ok(()),
    }
}

/// If this host has lost its address and another interface offers a candidate, returns the candidate once a connection from it
/// has reached a manager.
async fn proven_address(running: &RunningNode, network: &CurrentNetwork) -> Option<IpAddr> {
    let member = running.member();
    let candidate = member.next_addresses(network, None)?.candidate?;
    let dialler = Dialler::new(running.credentials.clone());
    let reaches = |manager: SocketAddr| {
        let dialler = dialler.clone();
        async move {
            let addr = manager.to_string();
            let dialed = tokio::time::timeout(PROOF_WITHIN, dialler.to_manager(&addr)).await;
            dialed.is_ok_and(|channel| channel.is_ok())
                && host::address_towards(&[manager]) == Some(candidate)
        }
    };
    let reached = futures::future::join_all(member.other_managers().map(reaches)).await;
    reached.contains(&true).then_some(candidate)
}

/// The membership, updated with the last list of managers that this host got; `None` if that changes nothing, or if there is no
/// session.
fn with_listed_managers(running: &RunningNode) -> Option<Membership> {
    let status = running.worker.status();
    if !status.session_error.is_empty() {
        return None;
    }
    let member = running.member();
    let listed_addresses: Vec<SocketAddr> = status.managers.iter().map(|manager| manager.addr).collect();
    let known = KnownManagers { addresses: member.managers.clone(), listed_ms: member.listed_ms.clone() };
    let KnownManagers { addresses: managers, listed_ms } =
        known.updated(&listed_addresses, swarm_os::now_ms());
    let listed: BTreeSet<_> = status.managers.iter().map(|manager| manager.node).collect();
    let has_changed = managers != member.managers || listed_ms != member.listed_ms || listed != member.listed;
    (has_changed && !listed.is_empty()).then_some(Membership { managers, listed_ms, listed, ..member })
}

/// Puts a changed membership into effect: first on disk, then in the manager, then in the worker.
pub async fn apply(
    daemon: &Arc<Daemon>,
    running: &Arc<RunningNode>,
    member: Membership,
) -> Result<(), Status> {
    let before = running.member();
    store(daemon, &member)?;
    running.worker.set_seeds(member.seeds());
    running.set_member(member.clone());
    if member.addresses() == before.addresses() {
        return Ok(());
    }
    tracing::info!(advertise = %member.advertise, data_path = %member.data_path, "this node's addresses have changed");
    match running.manager_server() {
        Some(server) if member.listen == before.listen => {
            server.manager.set_advertised_address(member.advertise, member.moves);
            // Setting the same server again tells the worker the manager's new address.
            running.set_manager_server(Some(server));
        }
        // A new listen address needs a new socket, so the manager restarts.
        Some(server) => {
            server.stop().await;
            running.set_manager_server(None);
            restart_manager(daemon, running, &member).await?;
        }
        None => {}
    }
    running.worker.set_addresses(member.node_addresses());
    Ok(())
}

/// Starts the manager on its new listen address.
async fn restart_manager(
    daemon: &Arc<Daemon>,
    running: &RunningNode,
    member: &Membership,
) -> Result<(), Status> {
    let start = Start {
        member: member.clone(),
        credentials: running.credentials.clone(),
        data_path_port: Start::UNKNOWN_PORT,
    };
    let server = daemon.launcher.continue_manager(&start).await?;
    running.set_manager_server(Some(Arc::new(server)));
    Ok(())
}

fn store(daemon: &Daemon, member: &Membership) -> Result<(), Status> {
    let stored = daemon.state.set_member(member);
    stored.map_err(|e| Status::internal(format!("cannot write node.json: {e}")))
}
