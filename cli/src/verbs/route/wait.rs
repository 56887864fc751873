//! Waits after a rollout until the routes of its services work, and prints their URLs.

use super::outside::{self, Verdict};
use super::progress::{Line, Progress};
use crate::client::Client;
use crate::error::{CliError, exit};
use crate::stdio::{print, say};
use crate::verbs::poller::Poller;
use crate::verbs::service::poll::through_outage;
use std::time::Duration;
use swarm_proto::v1;
use swarm_stack::Stack;
use swarm_stack::plan::{Action, Plan};

/// Each check makes all edge nodes connect to the tasks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// `services` are the names or IDs of services that may have routes.
pub async fn until_routes_work(
    client: &Client,
    services: Vec<String>,
    is_quiet: bool,
) -> Result<(), CliError> {
    let check = wait(client, services, &[], Progress::default(), is_quiet).await?;
    warn_if_unreachable(client, check).await;
    Ok(())
}

/// Also fails unless every edge node confirms the logins of these services.
pub async fn until_routes_and_logins_work(
    client: &Client,
    names: Vec<String>,
    is_quiet: bool,
) -> Result<(), CliError> {
    let check = wait(client, names, &[], Progress::awaiting_logins(), is_quiet).await?;
    warn_if_unreachable(client, check).await;
    Ok(())
}

/// Waits for the routes of the services that the plan has changed, and for certificates that are being ordered. Only reports on the rest.
pub async fn until_planned_routes_work(client: &Client, stack: &Stack, plan: &Plan) -> Result<(), CliError> {
    let writes = |action: &Action| matches!(action, Action::CreateService(_) | Action::UpdateService { .. });
    let is_changed = |name: &String| {
        plan.all_steps().any(|step| step.name.eq_ignore_ascii_case(name) && writes(&step.action))
    };
    let routed = stack.services.iter().filter(|service| service.has_routes());
    let (changed, kept): (Vec<_>, Vec<_>) = routed.map(|service| service.name.clone()).partition(is_changed);
    let of_changed = wait(client, changed.clone(), &changed, Progress::default(), false).await?;
    let of_kept = wait(client, kept.clone(), &kept, Progress::without_wait(), false).await?;
    warn_if_unreachable(client, of_changed.into_iter().chain(of_kept)).await;
    Ok(())
}

/// It is only a warning, because the release is not at fault. The checks mostly share their addresses, so one failure is enough.
async fn warn_if_unreachable(client: &Client, checks: impl IntoIterator<Item = v1::OutsideCheck>) {
    for check in checks {
        if let Verdict::Failed(finding) = outside::check(client, Some(check)).await {
            say(&format!("warning: {} {}", finding.what, finding.breaks));
            return say(&format!("help: {}", finding.cure));
        }
    }
}

/// `required` has the names of the services that must have routes. If `is_quiet`, the URLs are not printed. Returns the check that
/// remains for this computer.
async fn wait(
    client: &Client,
    services: Vec<String>,
    required: &[String],
    mut progress: Progress,
    is_quiet: bool,
) -> Result<Option<v1::OutsideCheck>, CliError> {
    // An empty list would select all services of the cluster.
    if services.is_empty() {
        return Ok(None);
    }
    if is_scheduling_paused(client).await? {
        say("note: the routes were not checked, because scheduling is paused");
        return Ok(None);
    }
    let request = v1::CheckRoutesRequest { services };
    let send = move |request| async move { client.control().check_routes(request).await };
    let poller = Poller::every(CHECK_INTERVAL);
    loop {
        let response = through_outage(|| client.read(request.clone(), send)).await?;
        required.iter().try_for_each(|name| check_has_routes(name, &response.routes))?;
        for line in progress.new_lines(&response) {
            match line {
                Line::Result(_) if is_quiet => {}
                Line::Result(text) => print(&format!("{text}\n"))?,
                Line::Message(text) => say(&text),
            }
        }
        if progress.is_over(&response.routes, poller.waited()) {
            return finish(&progress, &response.routes).map(|()| response.outside_check);
        }
        poller.pause().await;
    }
}

fn finish(progress: &Progress, routes: &[v1::RouteCheck]) -> Result<(), CliError> {
    for message in routes.iter().flat_map(|route| progress.final_messages(route)) {
        say(&message);
    }
    if routes.iter().any(|route| progress.is_error(route)) {
        Err(CliError::Reported(exit::FAILED))
    } else {
        Ok(())
    }
}

fn check_has_routes(name: &str, routes: &[v1::RouteCheck]) -> Result<(), CliError> {
    if routes.iter().any(|route| route.service_name.eq_ignore_ascii_case(name)) {
        return Ok(());
    }
    let error = CliError::Failed(format!("the routes of service \"{name}\" have no effect"));
    Err(error.with_help("upgrade swarmd on all nodes, and deploy again"))
}

async fn is_scheduling_paused(client: &Client) -> Result<bool, CliError> {
    let overview = through_outage(|| client.overview()).await?;
    Ok(overview
        .cluster
        .and_then(|cluster| cluster.settings)
        .is_some_and(|settings| settings.is_scheduling_paused))
}
