//! Sets the URLs of the webhook and of the outside monitor. A URL is stored only if it works.

use crate::access::Authorized;
use crate::rpc::{ManagerContext, request_id, webhook};
use swarm_health::Severity;
use swarm_health::alarms::test_message;
use swarm_model::{KeyText, NOTIFICATIONS_LEVEL};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_state::{NotificationChange, State};
use tonic::Status;

pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateNotificationsRequest>,
) -> Result<v1::UpdateNotificationsResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let webhook = read_url(params.webhook.as_deref(), "the webhook")?;
    let monitor = read_url(params.monitor.as_deref(), "the monitor")?;
    if ctx.replica.read(State::feature_level) < NOTIFICATIONS_LEVEL {
        return Err(Status::failed_precondition(format!(
            "notifications need feature level {NOTIFICATIONS_LEVEL}; upgrade all managers"
        )));
    }
    let mut warnings = Vec::new();
    if let Some(url) = monitor.as_ref().filter(|url| !url.0.is_empty()) {
        warnings.extend(try_monitor(ctx, url).await?);
    }
    if let Some(url) = webhook.as_ref().filter(|url| !url.0.is_empty()) {
        let sent = webhook::post(ctx, url, &test_message(now_ms()), 0).await;
        sent.map_err(|error| unusable(ctx, "send a test message to the webhook", &error))?;
    }
    let command = permit.map(|_| NotificationChange::Configure { webhook, monitor }.into());
    let done = ctx.proposer.propose(command, request).await?;
    ctx.linearizer.applied_here(done.index).await?;
    warnings.extend(ctx.replica.read(restore_warning));
    Ok(v1::UpdateNotificationsResponse { warnings })
}

pub fn overview(state: &State) -> v1::NotificationOverview {
    let notifications = state.notifications();
    v1::NotificationOverview {
        has_webhook: notifications.webhook.is_some(),
        has_monitor: notifications.monitor.is_some(),
    }
}

fn read_url(url: Option<&str>, purpose: &str) -> Result<Option<KeyText>, Status> {
    if let Some(url) = url.filter(|url| !url.is_empty()) {
        swarm_acme::check_outside_url(url, purpose).map_err(Status::invalid_argument)?;
    }
    Ok(url.map(|url| KeyText(url.to_owned())))
}

/// A ping says that all is well, so even the first one is not sent otherwise. Returns a warning then.
async fn try_monitor(ctx: &ManagerContext, url: &KeyText) -> Result<Option<String>, Status> {
    if ctx.health.findings().iter().any(|merged| merged.finding.severity == Severity::Broken) {
        return Ok(Some(
            "the monitor was not called, because something is broken; see `swarmctl doctor`".into(),
        ));
    }
    swarm_acme::ping(&url.0).await.map_err(|error| unusable(ctx, "call the monitor", &error))?;
    Ok(None)
}

fn unusable(ctx: &ManagerContext, action: &str, error: &str) -> Status {
    let host = ctx.replica.read(|state| state.hostname(ctx.me().node));
    Status::failed_precondition(format!("{host} cannot {action}, so nothing was changed: {error}"))
}

fn restore_warning(state: &State) -> Option<String> {
    (state.notifications().monitor.is_some() && state.active_monitor().is_none())
        .then(|| "a restored cluster calls the monitor only once scheduling and backups are resumed".into())
}
