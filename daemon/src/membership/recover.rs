//! `init --force-new-cluster`: this host's manager continues alone with everything it knows.
//!
//! A new Raft directory is built from this manager's log and snapshot. In it the other managers are removed, and the cluster has a new
//! epoch. The complete directory then replaces the old one in a single exchange of directories, so one of the two is complete even
//! after a crash. Just before the exchange the other managers are asked once more. If one of them responds, the recovery
//! ends without a change.

use crate::daemon::{Daemon, Phase};
use crate::host;
use crate::host::address::{self, AddressFlags};
use crate::node::launcher::Start;
use crate::node::manager_server::ManagerServer;
use crate::node::running::RunningNode;
use crate::state_dir::node_json::Membership;
use std::sync::Arc;
use swarm_manager::{OtherManagers, PreparedRecovery, Successor, recover};
use swarm_model::{Availability, Labels};
use swarm_proto::v1 as pb;
use tonic::Status;

/// # Errors
/// This host is not a manager, the managers have a quorum, or another manager responds. Nothing was changed then.
pub async fn force_new_cluster(daemon: &Arc<Daemon>, advertise: &str) -> Result<pb::InitResponse, Status> {
    let _guard = daemon.lock_membership().await;
    daemon.must_be_unlocked()?;
    let Phase::Member(running) = daemon.phase() else {
        return Err(Status::failed_precondition(
            "this node is not part of a swarm; `--force-new-cluster` requires the state of a manager",
        ));
    };
    let member = with_advertise_address(running.member(), advertise)?;
    let others = check_quorum_is_lost(&running).await?;
    running.stop_manager_server().await;
    running.set_manager_server(None);
    let outcome = continue_alone(daemon, &running, member.clone(), others).await;
    // This also runs after a failure. The manager then starts again with its old files.
    let server = restart_manager(daemon, &running).await;
    outcome?;
    server?.wait_for_quorum().await?;
    super::init::init_response(daemon, member.advertise).await
}

fn with_advertise_address(member: Membership, advertise: &str) -> Result<Membership, Status> {
    if advertise.is_empty() {
        return Ok(member);
    }
    let typed = AddressFlags { advertise, ..AddressFlags::default() };
    let chosen = address::choose(typed, &host::addresses())?;
    Ok(member.with_addresses(chosen, typed.to_stored()))
}

async fn check_quorum_is_lost(running: &RunningNode) -> Result<OtherManagers, Status> {
    let Some(server) = running.manager_server() else {
        return Err(Status::failed_precondition(
            "this node is not a manager; use `--force-new-cluster` on a manager that still has its state directory",
        ));
    };
    server.manager.prepare_to_continue_alone().await.map_err(Status::failed_precondition)
}

async fn continue_alone(
    daemon: &Arc<Daemon>,
    running: &RunningNode,
    member: Membership,
    others: OtherManagers,
) -> Result<(), Status> {
    let internal = |e: String| Status::internal(e);
    let config = daemon.launcher.manager_config(&member)?;
    let survivor = Successor {
        node: member.node,
        hostname: daemon.config.hostname.clone(),
        data_path_addr: member.addresses().outer_data_path(),
        version: env!("CARGO_PKG_VERSION").into(),
        // These two are used only for a node that is not on record yet. A survivor is on record.
        availability: Availability::Active,
        labels: Labels::new(),
    };
    let recovered: PreparedRecovery =
        recover(&config, &survivor).await.map_err(|e| internal(e.to_string()))?;
    let epoch = recovered.cluster.epoch;
    // Building the new directory took a while, and the other managers may be back.
    let recheck = others.check_again(running.credentials.clone()).await;
    recheck.map_err(|reason| Status::failed_precondition(format!("{reason} (nothing was changed)")))?;
    daemon.state.set_identity(&recovered.identity).map_err(|e| internal(e.to_string()))?;
    let former = others.peers().map(|peer| peer.addr).collect();
    let member =
        Membership { managers: vec![member.advertise], listed: Default::default(), former, ..member };
    daemon.state.set_member(&member).map_err(|e| internal(format!("cannot write node.json: {e}")))?;
    let kept = recovered.replace().await.map_err(|e| internal(e.to_string()))?;
    tracing::warn!(%epoch, kept = %kept.display(), "forced a new cluster with this node as the only manager; its old Raft files are kept");
    running.set_member(member);
    Ok(())
}

/// Starts the manager from the files on disk.
async fn restart_manager(daemon: &Arc<Daemon>, running: &RunningNode) -> Result<Arc<ManagerServer>, Status> {
    let internal = |e: String| Status::internal(e);
    let identity = daemon.state.identity().map_err(|e| internal(e.to_string()))?;
    if let Some(identity) = identity {
        running.credentials.replace(identity).map_err(|e| internal(e.to_string()))?;
    }
    let start = Start {
        member: running.member(),
        credentials: running.credentials.clone(),
        data_path_port: Start::UNKNOWN_PORT,
    };
    let server = Arc::new(daemon.launcher.continue_manager(&start).await?);
    running.set_manager_server(Some(server.clone()));
    Ok(server)
}
