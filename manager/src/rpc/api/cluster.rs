//! Shows the cluster and the join tokens for workers and for managers.

use crate::access::Authorized;
use crate::consensus::ProposeFailed;
use crate::encryption::switch_facts;
use crate::peers::{describe_quorum, epochs, quorum_and_losses};
use crate::rpc::api::freshness::is_being_demoted;
use crate::rpc::api::health::site_to_wire;
use crate::rpc::api::root::{exposure, rotation};
use crate::rpc::api::service_warnings::cut_off_warning;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, backup_status, request_id};
use swarm_deployer::StackScope;
use swarm_identity::{CaDigest, JoinToken, random};
use swarm_model::{Cluster, Role, SwitchProblem};
use swarm_proto::{enum_field, v1};
use swarm_state::{Command, Reply, RotateJoinSecret, State};
use tonic::Status;

pub async fn get(ctx: &ManagerContext, scope: &StackScope) -> Result<v1::GetClusterResponse, Status> {
    let (quorum, mut warnings) = quorum_and_losses(&ctx.peers).await;
    if quorum.leader.is_none() && is_being_demoted(ctx) {
        let why = ctx.proposer.no_leader().await;
        if matches!(why, ProposeFailed::Demoted(_)) {
            warnings = vec![why.to_string()];
        }
    }
    warnings.extend(ctx.peers.other_epochs.warnings(&epochs::lineage(&ctx.peers)));
    let is_disk_full = ctx.blobs.is_full().await;
    ctx.replica.read(|state| {
        warnings.extend(state.cluster().and_then(exposure));
        warnings.extend(cut_off_warning(state));
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let sites = ctx.health.probes.sites(state);
        let overview = v1::GetClusterResponse {
            cluster: Some(state.cluster().ok_or_else(no_cluster)?.into()),
            quorum: Some(describe_quorum(&quorum, &ctx.raft, state)),
            nodes: count(state.nodes().len()),
            networks: count(state.open_networks().filter(|network| scope.includes_network(network)).count()),
            endpoints: count(state.endpoints().len()),
            warnings,
            is_disk_full,
            rotation: rotation(state),
            encryption_switch: encryption_switch(state),
            backups: backup_status::overview(state, swarm_os::now_ms()),
            notifications: Some(super::notifications::overview(state)),
            deployer_stack: String::new(),
            manager_addresses: state.managers().iter().map(|manager| manager.addr.to_string()).collect(),
            findings: ctx.health.findings().iter().map(Into::into).collect(),
            lists_all_problems: true,
            unchecked: ctx.health.probes.unchecked(&sites),
            sites: sites.into_iter().map(site_to_wire).collect(),
        };
        Ok(match scope.grants() {
            None => overview,
            Some(grants) => v1::GetClusterResponse {
                deployer_stack: grants.stack.clone(),
                cluster: overview.cluster,
                quorum: Some((&quorum).into()),
                nodes: overview.nodes,
                networks: overview.networks,
                manager_addresses: overview.manager_addresses,
                is_disk_full,
                ..Default::default()
            },
        })
    })
}

fn encryption_switch(state: &State) -> Option<v1::EncryptionSwitch> {
    let facts = switch_facts(state)?;
    let to_wire = |SwitchProblem { what, fix }| v1::SwitchProblem { what, fix };
    Some(v1::EncryptionSwitch {
        is_running: facts.switch.is_running,
        turns_on: facts.switch.turns_on,
        awaited: facts.awaited_names(),
        problems: facts.problems().into_iter().map(to_wire).collect(),
        warnings: facts.warnings(),
    })
}

pub fn join_token(
    ctx: &ManagerContext,
    request: &v1::GetJoinTokenRequest,
) -> Result<v1::JoinTokenResponse, Status> {
    token(ctx, enum_field("role", request.role)?)
}

pub async fn rotate(
    ctx: &ManagerContext,
    permit: Authorized<v1::RotateJoinTokenRequest>,
) -> Result<v1::JoinTokenResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let role = enum_field("role", permit.request().role)?;
    let secret = random::secret();
    let command = permit.map(|_| Command::RotateJoinSecret(RotateJoinSecret { role, secret }));
    match ctx.proposer.propose(command, request).await?.reply {
        // If this request repeats an earlier one, the secret of the first request is valid, not the one made here. So
        // the valid secret is read from the records.
        Reply::Done => ctx.linearizer.barrier().await?,
        other => return Err(unexpected(&other)),
    }
    token(ctx, role)
}

fn token(ctx: &ManagerContext, role: Role) -> Result<v1::JoinTokenResponse, Status> {
    let token = ctx.replica.read(|state| join_token_of(state.cluster().ok_or_else(no_cluster)?, role))?;
    Ok(v1::JoinTokenResponse { token: token.to_string() })
}

/// The current join token for this role.
fn join_token_of(cluster: &Cluster, role: Role) -> Result<JoinToken, Status> {
    let secret = match role {
        Role::Worker => &cluster.join_secrets.worker,
        Role::Manager => &cluster.join_secrets.manager,
    };
    JoinToken::new(ca_digest(cluster)?, secret).map_err(|e| Status::internal(e.to_string()))
}

pub fn ca_digest(cluster: &Cluster) -> Result<CaDigest, Status> {
    let ca = swarm_identity::RootCa::from_pem(&cluster.root_ca_cert, &cluster.root_ca_key);
    Ok(ca.map_err(|e| Status::internal(e.to_string()))?.digest())
}

pub fn no_cluster() -> Status {
    Status::unavailable("this manager has not received the cluster state yet; try again shortly")
}
