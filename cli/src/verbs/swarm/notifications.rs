//! `update --notify` and `--ping`: sets where the cluster reports its problems.

use crate::args::swarm::UpdateArgs;
use crate::client::{Client, call_if_known, request_id};
use crate::error::CliError;
use crate::stdio::{print, print_warnings};
use crate::verbs::level;
use crate::verbs::passphrase::{self, URL};
use std::path::Path;
use std::time::Duration;
use swarm_model::NOTIFICATIONS_LEVEL;
use swarm_proto::v1;

/// The manager calls both URLs, and waits up to 15 s for each.
const DEADLINE: Duration = Duration::from_secs(55);

/// `None` if neither flag was given.
pub async fn change(args: &UpdateArgs) -> Result<Option<v1::UpdateNotificationsRequest>, CliError> {
    if args.notify.as_deref() == Some("-") && args.ping.as_deref() == Some("-") {
        return Err(CliError::Usage("only one of `--notify` and `--ping` can read standard input".into()));
    }
    let webhook = url(args.notify.as_deref()).await?;
    let monitor = url(args.ping.as_deref()).await?;
    let is_given = webhook.is_some() || monitor.is_some();
    Ok(is_given.then_some(v1::UpdateNotificationsRequest { webhook, monitor, request_id: request_id()? }))
}

/// An empty URL is rejected, because an unset variable in a script must not turn the alarms off.
async fn url(given: Option<&str>) -> Result<Option<String>, CliError> {
    let url = match given {
        None => return Ok(None),
        Some("none") => return Ok(Some(String::new())),
        Some("-") => passphrase::given(&URL, Some(Path::new("-"))).await?,
        Some(url) => url.trim().to_owned(),
    };
    match url.is_empty() {
        true => Err(CliError::Usage("the URL is empty".into()).with_help("to remove a URL, pass `none`")),
        false => Ok(Some(url)),
    }
}

pub async fn apply(client: &Client, request: v1::UpdateNotificationsRequest) -> Result<(), CliError> {
    level::require(client, NOTIFICATIONS_LEVEL, "`--notify` or `--ping`").await?;
    let is_tested = request.webhook.as_ref().is_some_and(|url| !url.is_empty());
    let response = call_if_known(DEADLINE, client.control().update_notifications(request)).await?;
    let response =
        response.ok_or_else(|| CliError::Failed("the manager is too old for notifications".into()))?;
    print_warnings(&response.warnings);
    if is_tested { print("The webhook has accepted a test message.\n") } else { Ok(()) }
}

/// The services of a drill are not the real ones. Nothing is sent if neither URL is set.
pub async fn turn_off(client: &Client) -> Result<(), CliError> {
    if client.overview().await?.notifications.unwrap_or_default() == v1::NotificationOverview::default() {
        return Ok(());
    }
    let none = Some(String::new());
    apply(
        client,
        v1::UpdateNotificationsRequest { webhook: none.clone(), monitor: none, request_id: request_id()? },
    )
    .await
}
