//! Reads the cluster for the planners, and changes its nodes. Each change outlasts an election.

use super::report::progress;
use crate::client::{Client, DEADLINE, call, call_if_known, request_id};
use crate::error::{CliError, exit};
use crate::stdio::print_warnings;
use crate::verbs::node::held_data::volume_names;
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_hosts::{Cluster, Duties, Member, Ports, Voter};
use swarm_model::Availability;
use swarm_proto::{enum_field, v1};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub const HEALTH_WAIT: Duration = Duration::from_secs(90);
/// A new manager copies the state, and one that is demoted hands over its images.
const ROLE_WAIT: Duration = Duration::from_secs(600);
/// How long the nodes may take to settle after an interrupted command, or to notice a dead host.
const SETTLE_WAIT: Duration = Duration::from_secs(15);

/// Repeats `attempt` until it succeeds, and returns its last error after `limit`.
pub async fn eventually<T>(
    limit: Duration,
    attempt: impl AsyncFn() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let poller = Poller::every(POLL_INTERVAL);
    loop {
        match attempt().await {
            Err(_) if poller.waited() < limit => poller.pause().await,
            result => return result,
        }
    }
}

/// Without the members' duties. Fails without a quorum.
pub async fn read(client: &Client) -> Result<Cluster, CliError> {
    let members = client.nodes().await?.into_iter().map(member).collect::<Option<_>>();
    let overview = client.overview().await?;
    let cluster = overview.cluster.unwrap_or_default();
    let settings = cluster.settings.unwrap_or_default();
    let invalid = || CliError::Failed("invalid response from the manager".into());
    Ok(Cluster {
        id: cluster.id,
        members: members.ok_or_else(invalid)?,
        ports: ports(&settings).ok_or_else(invalid)?,
        is_encrypted: Some(settings.encryption_or_default().phase.has_tunnels()),
        is_locked: settings.autolock,
        raft_applied: overview.quorum.unwrap_or_default().applied,
    })
}

pub async fn read_for_plan(client: &Client) -> Result<Cluster, CliError> {
    let poller = Poller::every(POLL_INTERVAL);
    let mut cluster = loop {
        match read(client).await {
            Ok(cluster)
                if cluster.members.iter().all(|member| member.is_gone() || member.works_in_its_role()) =>
            {
                break cluster;
            }
            result if poller.waited() > SETTLE_WAIT => break result?,
            _ => poller.pause().await,
        }
    };
    let request = v1::ListVolumesRequest { with_sizes: false };
    let volumes =
        call_if_known(DEADLINE, client.control().list_volumes(request)).await?.unwrap_or_default().volumes;
    for member in &mut cluster.members {
        member.duties = Duties {
            volumes: volume_names(&member.id, &volumes),
            must_stay_worker: !member.is_manager() && must_stay_worker(client, member).await?,
        };
    }
    Ok(cluster)
}

/// True also if the managers are too old to say.
async fn must_stay_worker(client: &Client, member: &Member) -> Result<bool, CliError> {
    let request =
        v1::GetDrainRequest { node: member.id.clone(), checks_promotion: true, ..Default::default() };
    let drain = call_if_known(DEADLINE, client.control().get_drain(request)).await?;
    Ok(drain.and_then(|drain| drain.must_stay_worker).unwrap_or(true))
}

/// Returns one sentence for each loss that the removal would cause, except those of volumes.
pub async fn removal_losses(client: &Client, member: &Member) -> Result<Vec<String>, CliError> {
    const TOO_OLD: &str =
        "the managers are too old to say which services depend on it (`swarmctl host upgrade` fixes that)";
    let request = v1::GetDrainRequest { node: member.id.clone(), checks_removal: true, ..Default::default() };
    let drain = call_if_known(DEADLINE, client.control().get_drain(request)).await?;
    Ok(drain.and_then(|drain| drain.removal).map_or_else(|| vec![TOO_OLD.into()], |check| check.losses))
}

fn ports(settings: &v1::ClusterSettings) -> Option<Ports> {
    let web = match &settings.http {
        Some(http) => [http.http_port.try_into().ok()?, http.https_port.try_into().ok()?],
        None => Ports::default().web,
    };
    Some(Ports {
        data_path: settings.data_path_port.try_into().ok()?,
        encryption: settings.encryption_or_default().port,
        web,
    })
}

fn member(node: v1::Node) -> Option<Member> {
    let address = node.addr.parse().ok()?;
    Some(Member {
        id: node.id,
        name: node.hostname,
        address,
        data_address: node.data_path_addr.parse().unwrap_or(address),
        state: enum_field("state", node.status?.state).ok()?,
        availability: enum_field("availability", node.availability).ok()?,
        role: enum_field("role", node.role).ok()?,
        voter: node.manager.as_ref().and_then(voter),
        version: node.version.parse().unwrap_or_default(),
        labels: node.labels.into_iter().collect(),
        is_edge: node.is_edge.unwrap_or(true),
        duties: Duties::default(),
    })
}

fn voter(manager: &v1::ManagerInfo) -> Option<Voter> {
    let is_leader = manager.reachability() == v1::Reachability::Leader;
    let is_reachable = is_leader || manager.reachability() == v1::Reachability::Reachable;
    (manager.member() == v1::MemberState::Voter).then_some(Voter {
        address: manager.addr.parse().ok()?,
        is_reachable,
        is_leader,
    })
}

/// `unmet` completes the error's sentence about the node.
async fn wait_for(
    client: &Client,
    id: &str,
    limit: Duration,
    unmet: &str,
    holds: fn(&Member) -> bool,
) -> Result<(), CliError> {
    let check = async || check_member(&read(client).await?, id, unmet, holds);
    eventually(limit, check).await.map_err(|error| error.with_help("`swarmctl doctor` shows the cause"))
}

fn check_member(
    cluster: &Cluster,
    id: &str,
    unmet: &str,
    holds: fn(&Member) -> bool,
) -> Result<(), CliError> {
    let member = cluster.member(id);
    let name = member.map_or(id, |member| &member.name);
    if member.is_some_and(holds) {
        Ok(())
    } else {
        Err(CliError::Unavailable(format!("node \"{name}\" {unmet}")))
    }
}

pub async fn wait_until_ready(client: &Client, id: &str) -> Result<(), CliError> {
    wait_for(client, id, HEALTH_WAIT, "is not ready", Member::works_in_its_role).await
}

async fn update(client: &Client, id: &str, change: v1::UpdateNodeRequest) -> Result<(), CliError> {
    let request = v1::UpdateNodeRequest { reference: id.to_owned(), request_id: request_id()?, ..change };
    let response =
        client.persist(|| async { call(client.control().update_node(request.clone())).await }).await?;
    print_warnings(&response.warnings);
    Ok(())
}

pub async fn set_availability(
    client: &Client,
    member: &Member,
    availability: Availability,
) -> Result<(), CliError> {
    let availability = v1::Availability::from(availability).into();
    update(client, &member.id, v1::UpdateNodeRequest { availability, ..Default::default() }).await
}

pub async fn drain(client: &Client, member: &Member, keeps_stuck_tasks: bool) -> Result<(), CliError> {
    let availability = v1::Availability::Drain.into();
    update(
        client,
        &member.id,
        v1::UpdateNodeRequest { availability, keeps_stuck_tasks, ..Default::default() },
    )
    .await
}

/// Its tasks without data begin to leave. A drained node keeps the tasks that it still has.
pub async fn prepare_reboot(client: &Client, member: &Member) -> Result<(), CliError> {
    let is_drained = member.availability == Availability::Drain;
    let request = with_availability(if is_drained { Availability::Drain } else { Availability::Pause });
    update(client, &member.id, v1::UpdateNodeRequest { prepares_reboot: true, ..request }).await
}

pub async fn end_reboot(
    client: &Client,
    member: &Member,
    availability: Availability,
) -> Result<(), CliError> {
    update(client, &member.id, with_availability(availability)).await
}

fn with_availability(availability: Availability) -> v1::UpdateNodeRequest {
    let keeps_stuck_tasks = availability == Availability::Drain;
    v1::UpdateNodeRequest {
        availability: v1::Availability::from(availability).into(),
        keeps_stuck_tasks,
        ..Default::default()
    }
}

async fn set_role(client: &Client, member: &Member, role: v1::Role) -> Result<(), CliError> {
    update(client, &member.id, v1::UpdateNodeRequest { role: role.into(), ..Default::default() }).await
}

pub async fn promote(client: &Client, member: &Member) -> Result<(), CliError> {
    progress(&member.name, "become a manager");
    set_role(client, member, v1::Role::Manager).await?;
    wait_for(client, &member.id, ROLE_WAIT, "has not become a manager", Member::is_working_manager).await
}

/// `client` must use other managers.
pub async fn demote(client: &Client, member: &Member) -> Result<(), CliError> {
    if !member.is_manager() {
        return Ok(());
    }
    progress(&member.name, "stop being a manager");
    set_role(client, member, v1::Role::Worker).await?;
    wait_for(client, &member.id, ROLE_WAIT, "is still a manager", |member| !member.is_manager()).await
}

/// A demotion or a leave may take a moment to be recorded. Without `force`, the cluster refuses a node that has come back since the plan.
pub async fn remove(client: &Client, member: &Member, force: bool) -> Result<(), CliError> {
    progress(&member.name, "delete its node");
    eventually(SETTLE_WAIT, async || try_to_remove(client, member, force).await).await
}

async fn try_to_remove(client: &Client, member: &Member, force: bool) -> Result<(), CliError> {
    let request = v1::RemoveNodeRequest { reference: member.id.clone(), force, request_id: request_id()? };
    match client.persist(|| async { call(client.control().remove_node(request.clone())).await }).await {
        Err(error) if error.exit_code() != exit::NOT_FOUND => Err(error),
        _ => Ok(()),
    }
}
