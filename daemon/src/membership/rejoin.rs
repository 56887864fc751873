//! `rejoin`: connects this node to its cluster again after all addresses have changed. An operator names a manager's new address.
//!
//! Nothing is changed before a manager of the same cluster has responded. `rejoin` is also the only way for a worker to return to an
//! earlier epoch. This is allowed only if the managers of the earlier epoch know of the later one and declined to follow it. The
//! worker then gives up the later epoch.

use crate::daemon::{Daemon, Phase};
use crate::host;
use crate::host::address::{self, AddressError, AddressFlags};
use crate::node::running::RunningNode;
use crate::state_dir::node_json::Membership;
use crate::upkeep::{addresses, certificate};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::Dialler;
use swarm_manager::{FoundManager, identify_manager};
use swarm_model::{Epoch, Lineage, LineageRelation, Role};
use swarm_proto::v1 as pb;
use tonic::{Code, Status};

/// Timeout for the managers to find each other and elect a leader, once `rejoin` has run on enough of them.
const QUORUM_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for a manager to say whether this node is on record.
const MEMBER_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// # Errors
/// This host is not a member, or no manager of its cluster responds at the given addresses. Nothing was changed then.
pub async fn rejoin(daemon: &Arc<Daemon>, request: pb::RejoinRequest) -> Result<pb::RejoinResponse, Status> {
    let (running, response, lost_interfaces) = {
        let _guard = daemon.lock_membership().await;
        daemon.must_be_unlocked()?;
        let Phase::Member(running) = daemon.phase() else {
            return Err(Status::failed_precondition(
                "this node is not part of a swarm; use `swarmctl join` with a token to join one",
            ));
        };
        let remotes = super::join::parse_managers("rejoin", &request.remote_addrs)?;
        let peers = super::join::resolve_managers(&request.remote_addrs).await;
        let member = with_requested_addresses(&running.member(), &request, &peers)?;
        let addresses_change = member.addresses() != running.member().addresses();
        // A cluster's only manager can name only its own host, so no other manager is asked.
        if addresses_change && is_only_manager(&running) && peers.iter().all(|peer| host::has(peer.ip())) {
            return move_only_manager(daemon, &running, member).await;
        }
        let (addr, found) = find_manager(&running, &remotes).await?;
        check_still_member(&running, &addr).await?;
        check_new_address(&running, &addr, &member).await?;
        addresses::apply(daemon, &running, member.with_named_managers(&remotes)).await?;
        let lost_interfaces = running.worker.lost_to_next_session();
        follow_epoch(&running, &found.lineage);
        use_managers(&running, remotes, &running.member());
        let response = rejoin_response(&running, addr, &found);
        (running, response, lost_interfaces)
    };
    // `lost_interfaces` is a future that completes only with a new session. A manager may need a quorum for that session,
    // so only a worker reports which sandboxes lose an interface.
    let warnings = if running.is_manager() { Vec::new() } else { lost_interfaces.await };
    Ok(pb::RejoinResponse { quorum: wait_for_quorum(&running).await, warnings, ..response })
}

fn rejoin_response(running: &RunningNode, addr: String, found: &FoundManager) -> pb::RejoinResponse {
    pb::RejoinResponse {
        manager: found.node.map(|node| node.to_string()).unwrap_or_default(),
        addr,
        advertise_addr: running.member().advertise.to_string(),
        quorum: false,
        hostname: found.host.clone(),
        warnings: Vec::new(),
    }
}

/// Fails if this node was removed from the cluster while it was away. If the manager cannot respond, for example because it has no
/// quorum yet, the node counts as a member.
async fn check_still_member(running: &RunningNode, addr: &str) -> Result<(), Status> {
    let refusal = tokio::time::timeout(MEMBER_WITHIN, certificate::refusal_reason(running, addr)).await;
    match refusal {
        Ok(Some(why)) => Err(Status::failed_precondition(format!(
            "according to {addr}, this node is not a member anymore ({why}); run `swarmctl leave --force` here and join \
             again (nothing was changed)"
        ))),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// True if this host is the cluster's only manager, so there is no other one that could be asked.
fn is_only_manager(running: &RunningNode) -> bool {
    let own = running.member().node;
    running.is_manager() && running.known_managers().iter().all(|manager| manager.node == own)
}

async fn move_only_manager(
    daemon: &Arc<Daemon>,
    running: &Arc<RunningNode>,
    member: Membership,
) -> Result<pb::RejoinResponse, Status> {
    addresses::apply(daemon, running, member).await?;
    let member = running.member();
    Ok(pb::RejoinResponse {
        manager: member.node.to_string(),
        addr: member.advertise.to_string(),
        advertise_addr: member.advertise.to_string(),
        quorum: wait_for_quorum(running).await,
        hostname: daemon.config.hostname.clone(),
        warnings: Vec::new(),
    })
}

/// The membership with the addresses that the operator has typed now. If none was typed, they are chosen again from the host's
/// current addresses.
fn with_requested_addresses(
    member: &Membership,
    request: &pb::RejoinRequest,
    peers: &[SocketAddr],
) -> Result<Membership, Status> {
    let requested = AddressFlags {
        advertise: &request.advertise_addr,
        listen: &request.listen_addr,
        data_path: &request.data_path_addr,
        advertised_data_path: &request.data_path_advertise_addr,
    };
    if requested == AddressFlags::default() {
        let next = member.with_next_addresses(&host::CurrentNetwork::read(), None);
        return Ok(next.unwrap_or_else(|| member.clone()));
    }
    let to_status = |error: AddressError| {
        let refused = Status::from(error);
        Status::new(refused.code(), format!("{} (nothing was changed)", refused.message()))
    };
    let host = host::addresses();
    let typed = address::retype(member.typed_addresses.as_ref(), &member.addresses(), requested, &host);
    let chosen = address::choose(typed.effective.flags(), &host).map_err(to_status)?;
    let peers: Vec<IpAddr> = peers.iter().map(SocketAddr::ip).collect();
    address::check_reachable(&peers, typed.effective.flags(), &chosen, &host).map_err(to_status)?;
    // A worker's address is checked here. A manager's is checked by another manager, which connects to it (`check_new_address`).
    let is_translated = chosen.advertised_data_path == Some(chosen.advertise.ip());
    if member.role == Role::Worker && !request.advertise_addr.is_empty() && !is_translated {
        let given = &request.advertise_addr;
        address::check_worker_address(given, chosen.advertise.ip(), &host).map_err(to_status)?;
    }
    Ok(member.with_addresses(chosen, typed.stored))
}

/// The first of these addresses at which a manager of this cluster responds. All are asked at the same time, because most of them
/// may not respond.
async fn find_manager(running: &RunningNode, remotes: &[String]) -> Result<(String, FoundManager), Status> {
    let dialler = Dialler::new(running.credentials.clone());
    let (mut failures, mut code) = (Vec::new(), Code::Unavailable);
    let epoch = running.lineage().epoch;
    let requests = remotes.iter().map(|addr| identify_manager(&dialler, epoch, addr));
    for (addr, result) in remotes.iter().zip(futures::future::join_all(requests).await) {
        match result.and_then(|found| check_manager(running, addr, found)) {
            Ok(found) => return Ok((addr.clone(), found)),
            Err(status) => {
                // A rejection says more than a missing response, so its code wins.
                if status.code() != Code::Unavailable {
                    code = status.code();
                }
                failures.push(status.message().to_owned());
            }
        }
    }
    Err(Status::new(code, format!("{} (nothing was changed)", super::join::summarize(&failures))))
}

/// Checks that the manager belongs to an epoch that this host may join. Its certificate proves only that it was a manager once.
fn check_manager(running: &RunningNode, addr: &str, found: FoundManager) -> Result<FoundManager, Status> {
    if found.node == Some(running.member().node) {
        return Err(Status::invalid_argument(format!(
            "{addr} is this node itself; specify the address of a manager on another host"
        )));
    }
    let own = running.lineage();
    let Some(reason) = own.refusal(&found.lineage) else { return Ok(found) };
    // A worker has no copy of the replicated state, so an operator may move it to another branch or back to an earlier epoch.
    let is_other_branch = own.relation_to(&found.lineage) == LineageRelation::OtherBranch;
    let worker_may_follow = is_other_branch || may_return_to(&own, &found);
    if worker_may_follow && !running.is_manager() {
        return Ok(found);
    }
    Err(Status::permission_denied(format!("this node cannot rejoin through {addr}: {reason}")))
}

/// True if this host may return to the manager's earlier epoch, because the managers there know of this host's epoch and declined
/// to follow it.
fn may_return_to(own: &Lineage, found: &FoundManager) -> bool {
    let is_own_epoch = |epoch: &Epoch| *epoch == own.epoch || own.past.contains(epoch);
    own.relation_to(&found.lineage) == LineageRelation::Past && found.declined_epochs.iter().any(is_own_epoch)
}

/// Makes this host change to the epoch of the manager that the operator named.
fn follow_epoch(running: &RunningNode, manager_lineage: &Lineage) {
    if let Some(server) = running.manager_server()
        && running.lineage().relation_to(manager_lineage) == LineageRelation::Later
    {
        server.manager.follow(manager_lineage.clone());
    }
    match running.lineage().relation_to(manager_lineage) {
        LineageRelation::Past => running.worker.return_to_epoch(manager_lineage.clone()),
        LineageRelation::Same | LineageRelation::Later | LineageRelation::OtherBranch => {
            running.worker.expect_epoch(manager_lineage.clone())
        }
    }
}

/// Asks the manager at `addr` whether it can reach this manager at its new address. If the other managers could not reach this one,
/// its vote would be missing.
async fn check_new_address(running: &RunningNode, addr: &str, member: &Membership) -> Result<(), Status> {
    let before = running.member();
    let Some(server) = running.manager_server() else { return Ok(()) };
    if member.advertise == before.advertise {
        return Ok(());
    }
    // If the listen address changes too, nothing listens on the new one yet, and the check would fail.
    if member.listen != before.listen {
        return Ok(());
    }
    let checked = server.manager.check_future_address(addr, (member.advertise, member.moves)).await;
    checked.map_err(|e| Status::new(e.code(), format!("{} (nothing was changed)", e.message())))
}

/// Makes this host look for managers at the addresses that the operator named.
fn use_managers(running: &RunningNode, remotes: Vec<String>, member: &Membership) {
    match running.manager_server() {
        Some(server) => server.manager.set_seed_addresses(member.seeds()),
        None => running.worker.prefer_managers(remotes),
    }
}

/// Returns true once the managers have a quorum, and false if they get none within 10 s. Always true on a worker.
async fn wait_for_quorum(running: &RunningNode) -> bool {
    let quorum = async {
        // A manager that changes to another epoch stops its server and becomes a worker, which ends this loop.
        while let Some(server) = running.manager_server()
            && !server.manager.has_quorum().await
        {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(QUORUM_WITHIN, quorum).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A manager may have been recovered with `--force-new-cluster` while a majority of the managers still ran. A worker that
    /// followed it must be able to return to the majority.
    #[test]
    fn earlier_epoch_is_allowed_if_it_declined_the_later_one() {
        let (own, other) = (Lineage::default().after_recovery(7), Lineage::default().after_recovery(8));
        let found = |declined: &[Epoch]| FoundManager {
            node: None,
            host: String::new(),
            lineage: Lineage::default(),
            declined_epochs: declined.to_vec(),
        };
        assert!(may_return_to(&own, &found(&[other.epoch, own.epoch])));
        assert!(may_return_to(&own.clone().after_recovery(9), &found(&[own.epoch])));
        assert!(!may_return_to(&own, &found(&[])) && !may_return_to(&own, &found(&[other.epoch])));
        assert!(
            !may_return_to(&Lineage::default(), &found(&[own.epoch])),
            "this host is already in that epoch"
        );
    }
}
