//! Asks the managers about the tasks of a host that reboots, and moves them back.

use crate::client::{Client, call, request_id};
use crate::error::CliError;
use crate::render::service::slot_name;
use crate::stdio::say;
use crate::verbs::host::cluster::eventually;
use crate::verbs::host::report::progress;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_hosts::reboot::{Fate, HostedTask};
use swarm_hosts::{BegunReboot, Member};
use swarm_model::Availability;
use swarm_proto::v1::{self, RebalanceObstacle, RebootFate};

/// A database may have to recover, or a host to pull an image again.
pub const START_WAIT: Duration = Duration::from_secs(10 * 60);
const WORK_WAIT: Duration = Duration::from_secs(30 * 60);
/// The tasks that have just been replaced may still be stopping.
const SETTLE_WAIT: Duration = Duration::from_secs(30);

async fn check(client: &Client, member: &Member) -> Result<v1::RebootCheck, CliError> {
    let request = v1::GetDrainRequest { node: member.id.clone(), checks_reboot: true, ..Default::default() };
    let response =
        client.persist(|| async { call(client.control().get_drain(request.clone())).await }).await?;
    response.reboot.ok_or_else(|| CliError::Failed("the manager is too old to prepare a reboot".into()))
}

pub async fn on_node(client: &Client, member: &Member) -> Result<Vec<HostedTask>, CliError> {
    Ok(check(client, member).await?.tasks.into_iter().map(|task| hosted(task, member)).collect())
}

fn hosted(task: v1::RebootTask, member: &Member) -> HostedTask {
    let fate = match task.fate() {
        RebootFate::Moves => Fate::Moves,
        RebootFate::Stays => Fate::Stays,
        RebootFate::IsCovered => Fate::IsCovered,
        RebootFate::Ends => Fate::Ends,
    };
    let name = slot_name(&task.service_name, task.slot, &member.name);
    HostedTask {
        name,
        service: task.service,
        slot: task.slot,
        fate,
        reason: task.reason,
        stop_rank: task.stop_rank,
    }
}

/// True during a release, a volume move or a restore.
pub async fn has_work(client: &Client, member: &Member) -> Result<bool, CliError> {
    Ok(!check(client, member).await?.awaited.is_empty())
}

pub async fn await_work(client: &Client, member: &Member) -> Result<(), CliError> {
    let Some(work) = check(client, member).await?.awaited.pop() else { return Ok(()) };
    progress(&member.name, format!("wait for {work}"));
    eventually(WORK_WAIT, async || check_no_work(client, member).await).await
}

async fn check_no_work(client: &Client, member: &Member) -> Result<(), CliError> {
    let work = check(client, member).await?.awaited.pop();
    work.map_or(Ok(()), |work| Err(CliError::Failed(format!("{work} has not finished"))))
}

/// By the service's ID.
pub async fn running_counts(client: &Client) -> Result<BTreeMap<String, u32>, CliError> {
    let services = client.persist(|| client.services("")).await?;
    Ok(services.into_iter().map(|service| (service.id, service.running)).collect())
}

/// Waits until each service of the host has as many tasks as before.
pub async fn await_running(client: &Client, begun: &BegunReboot, limit: Duration) -> Result<(), CliError> {
    eventually(limit, async || check_running(client, begun).await).await
}

async fn check_running(client: &Client, begun: &BegunReboot) -> Result<(), CliError> {
    let services = client.services("").await?;
    let is_short = |service: &&v1::Service| {
        begun.running.get(&service.id).is_some_and(|before| service.running < service.wanted.min(*before))
    };
    let Some(v1::Service { name, running, wanted, .. }) = services.iter().find(is_short) else {
        return Ok(());
    };
    Err(CliError::Failed(format!(
        "service \"{name}\" runs only {running} of {wanted} tasks since the reboot"
    ))
    .with_help("`swarmctl doctor` shows the cause"))
}

/// A task that cannot return keeps running where it is, so that is no error.
pub async fn take_back(client: &Client, member: &Member, begun: &BegunReboot) -> Result<(), CliError> {
    if begun.moved.is_empty() || begun.availability != Availability::Active {
        return Ok(());
    }
    progress(&member.name, "take its tasks back");
    let mut returning = Vec::new();
    for service in client.persist(|| client.services("")).await? {
        let Some(slots) = begun.moved.get(&service.id) else { continue };
        match eventually(SETTLE_WAIT, async || move_back(client, member, &service, slots).await).await {
            Ok(0) => {}
            Ok(_) => returning.push((service, slots)),
            Err(error) => warn_of_stay(&service, &error),
        }
    }
    for (service, slots) in returning {
        if let Err(error) =
            eventually(START_WAIT, async || check_return(client, member, &service, slots).await).await
        {
            warn_of_stay(&service, &error);
        }
    }
    Ok(())
}

fn warn_of_stay(service: &v1::Service, error: &CliError) {
    say(&format!(
        "warning: the tasks of {} have not moved back: {}",
        service.name,
        error.clone().without_help()
    ));
}

/// Returns the number of tasks that move.
async fn move_back(
    client: &Client,
    member: &Member,
    service: &v1::Service,
    slots: &[u32],
) -> Result<usize, CliError> {
    let response = request_return(client, member, service, slots, false).await?;
    match response.obstacle() {
        RebalanceObstacle::Unsettled => Err(unsettled()),
        RebalanceObstacle::Linked => {
            say(&format!(
                "note: {} stays on its new node, beside the services that it is linked to",
                service.name
            ));
            Ok(0)
        }
        _ => Ok(response.moves.len()),
    }
}

/// Succeeds once no move is under way. The scheduler gives up a move whose new task fails.
async fn check_return(
    client: &Client,
    member: &Member,
    service: &v1::Service,
    slots: &[u32],
) -> Result<(), CliError> {
    let response = request_return(client, member, service, slots, true).await?;
    if response.obstacle() == RebalanceObstacle::Unsettled
        || response.moves.iter().any(|one| one.is_under_way)
    {
        return Err(unsettled());
    }
    if !response.moves.is_empty() {
        warn_of_stay(service, &CliError::Failed(format!("they have not come up on {}", member.name)));
    }
    Ok(())
}

async fn request_return(
    client: &Client,
    member: &Member,
    service: &v1::Service,
    slots: &[u32],
    dry_run: bool,
) -> Result<v1::RebalanceServiceResponse, CliError> {
    let slot_return = Some(v1::SlotReturn { node: member.id.clone(), slots: slots.to_vec() });
    let reference = service.id.clone();
    let request = v1::RebalanceServiceRequest { reference, dry_run, slot_return, request_id: request_id()? };
    client.persist(|| async { call(client.control().rebalance_service(request.clone())).await }).await
}

fn unsettled() -> CliError {
    CliError::Failed("its tasks are still changing".into())
}
