//! `service rebalance`: evens out replicas. Services take turns, so that each sees where the previous ones have moved.

use super::data::anonymous_volumes;
use super::poll::{Progress, poll};
use super::scale::find_each;
use super::spec_of;
use super::stopping::is_active;
use crate::args::service::RebalanceArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::render::sort::natural;
use crate::render::words::some_of;
use crate::stdio::{ErrorReport, print, print_error, print_warnings, say};
use std::cell::Cell;
use std::time::{Duration, Instant};
use swarm_model::{ServiceMode, UpdateRules};
use swarm_proto::v1::{self, RebalanceObstacle, TaskState};

pub async fn run(target: &Target, args: RebalanceArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut services = find_each(&client, &args.services).await?;
    if services.is_empty() {
        services = client.services("").await?;
        services.retain(|service| {
            spec_of(service)
                .is_ok_and(|spec| matches!(spec.mode.resolve(), Some(ServiceMode::Replicated { .. })))
        });
        services.sort_by(|a, b| natural(&a.name, &b.name));
    }
    if args.services.len() > 1 && !args.dry_run {
        check_movable(&client, &services).await?;
    }
    let mut result = Ok(());
    for service in &services {
        match rebalance(&client, service, &args).await {
            Err(error) if error.exit_code() == exit::FAILED => {
                print_error(&error);
                result = Err(CliError::Reported(exit::FAILED));
            }
            other => other?,
        }
    }
    result
}

/// Asks about all services before the first one moves.
async fn check_movable(client: &Client, services: &[v1::Service]) -> Result<(), CliError> {
    let mut errors = ErrorReport::default();
    for service in services {
        if let Some(reason) = obstacle(&request_moves(client, service, true).await?) {
            errors.ok::<()>(Err(cannot_rebalance(&service.name, reason)));
        }
    }
    errors.finish().inspect_err(|_| say("note: nothing was changed"))
}

async fn request_moves(
    client: &Client,
    service: &v1::Service,
    dry_run: bool,
) -> Result<v1::RebalanceServiceResponse, CliError> {
    let request = v1::RebalanceServiceRequest {
        slot_return: None,
        reference: service.id.clone(),
        dry_run,
        request_id: request_id()?,
    };
    call(client.control().rebalance_service(request)).await
}

fn obstacle(response: &v1::RebalanceServiceResponse) -> Option<&'static str> {
    match response.obstacle() {
        RebalanceObstacle::Unspecified => None,
        RebalanceObstacle::NotReplicated => Some("it is not in replicated mode"),
        RebalanceObstacle::LocalVolume => Some("its tasks have local volumes"),
        RebalanceObstacle::Linked => Some("it shares files or the Docker socket with services on its node"),
        RebalanceObstacle::Unsettled => Some("its tasks are being replaced, or its update is paused"),
    }
}

fn cannot_rebalance(name: &str, reason: &str) -> CliError {
    CliError::Failed(format!("cannot rebalance service \"{name}\": {reason}"))
}

async fn rebalance(client: &Client, service: &v1::Service, args: &RebalanceArgs) -> Result<(), CliError> {
    let name = &service.name;
    let (spec, reported) = (spec_of(service)?, anonymous_volumes(&client.tasks(&service.id).await?));
    if let Some(data) = spec.task.data_left_behind(&reported).first() {
        let risk = format!("data in {} does not move with a task", data.target);
        if args.services.is_empty() {
            return print(&format!("{name}   skipped unless you name it: {risk}\n"));
        }
        print_warnings(&[format!("service \"{name}\": {risk}")]);
    }
    let response = request_moves(client, service, args.dry_run).await?;
    match obstacle(&response) {
        Some(reason) if args.services.is_empty() => return print(&format!("{name}   skipped: {reason}\n")),
        Some(reason) => return Err(cannot_rebalance(name, reason)),
        None if response.moves.is_empty() => return print(&format!("{name}   nothing to move\n")),
        None => {}
    }
    let verb = if args.dry_run { "would move" } else { "moving" };
    for v1::TaskMove { slot, from_hostname, to_hostname, .. } in &response.moves {
        print(&format!("{name}   {verb} {name}.{slot} from {from_hostname} to {to_hostname}\n"))?;
    }
    if args.dry_run || args.detach {
        return Ok(());
    }
    // With start-first, an old task stops only once its replacement is stable.
    let monitor = match (spec.moves_stop_first(), spec.update.monitor) {
        (false, _) => Duration::ZERO,
        (true, 0) => Duration::from_millis(UpdateRules::default().monitor_ms),
        (true, nanos) => Duration::from_nanos(nanos),
    };
    let arrived = Cell::new(None);
    poll(client, service, |_, tasks| {
        Ok(after_monitor(progress(name, &response.moves, tasks)?, monitor, &arrived))
    })
    .await
}

/// Holds back success until the last task has run for `monitor`. `arrived`: since when all tasks have been running.
fn after_monitor(progress: Progress, monitor: Duration, arrived: &Cell<Option<Instant>>) -> Progress {
    let Progress::Done(text) = progress else {
        arrived.set(None);
        return progress;
    };
    let since = arrived.get().unwrap_or_else(Instant::now);
    arrived.set(Some(since));
    if since.elapsed() >= monitor { Progress::Done(text) } else { Progress::Working(text) }
}

fn progress(name: &str, moves: &[v1::TaskMove], tasks: &[v1::Task]) -> Result<Progress, CliError> {
    let (mut moved, mut failed) = (0, Vec::new());
    for planned in moves {
        match has_arrived(planned, tasks) {
            Some(true) => moved += 1,
            Some(false) => failed.push(format!("{name}.{} to {}", planned.slot, planned.to_hostname)),
            None => {}
        }
    }
    let text = format!("{moved} of {} moved", moves.len());
    if moved + failed.len() < moves.len() {
        Ok(Progress::Waiting(text))
    } else if failed.is_empty() {
        Ok(Progress::Done(text))
    } else {
        Err(CliError::Failed(format!(
            "could not move {}: a new task failed, or the service or a node changed",
            some_of(&failed)
        ))
        .with_help(format!("see `swarmctl service ps --all {name}`")))
    }
}

/// `None` while the move is in progress.
fn has_arrived(planned: &v1::TaskMove, tasks: &[v1::Task]) -> Option<bool> {
    let active = || tasks.iter().filter(|task| task.slot == planned.slot && is_active(task));
    if let Some(old) = active().find(|task| task.id == planned.task) {
        let is_canceled = old.wanted && old.moves_to.is_empty();
        return is_canceled.then_some(false);
    }
    let new = active().find(|task| task.wanted && task.node == planned.to_node);
    match new.and_then(|task| task.status.as_ref()) {
        Some(status) if status.state() == TaskState::Running => Some(true),
        Some(status) if status.failures == 0 => None,
        Some(_) | None => Some(false),
    }
}
