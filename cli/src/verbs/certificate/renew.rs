//! `certificate renew`: makes the leader order a certificate, and waits for the result.

use crate::args::route::RenewArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::time::Time;
use crate::stdio::{print, say};
use crate::verbs::poller::Poller;
use crate::verbs::service::poll::through_outage;
use crate::verbs::service::wait::POLL_INTERVAL;
use std::time::Duration;
use swarm_proto::v1::{self, ListedCertificate};

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
const CONTINUES: &str = "the cluster keeps trying; `swarmctl certificate ls` shows the result";

pub async fn run(target: &Target, args: RenewArgs) -> Result<(), CliError> {
    let (client, host) = (Client::connect(target).await?, args.site.as_str());
    let before = find(&client, host).await?.unwrap_or_default();
    let request = v1::RenewCertificateRequest { host: host.to_owned(), request_id: request_id()? };
    let response = call(client.control().renew_certificate(request)).await;
    response.map_err(|error| error.with_help_if_not_found(list_help::CERTIFICATES))?;
    if args.detach {
        say("The order continues in the background. `swarmctl certificate ls` shows the result.");
        return Ok(());
    }
    print(&format!("{host}   ordering a certificate\n"))?;
    let renewed = wait(&client, host, &before).await?;
    print(&format!("{host}   renewed, valid until {}\n", Time(renewed.not_after_ms).utc()))
}

/// The list does not identify orders, so a result is a difference from `before`.
async fn wait(
    client: &Client,
    host: &str,
    before: &ListedCertificate,
) -> Result<ListedCertificate, CliError> {
    let failed = |reason: String| {
        CliError::Failed(format!("cannot renew the certificate of \"{host}\": {reason}")).with_help(CONTINUES)
    };
    let poller = Poller::every(POLL_INTERVAL);
    while poller.waited() < ORDER_TIMEOUT {
        let Some(now) = through_outage(|| find(client, host)).await? else {
            return Err(CliError::NotFound(format!(
                "the routes of \"{host}\" were removed during the order"
            )));
        };
        if (now.not_before_ms, now.not_after_ms) != (before.not_before_ms, before.not_after_ms) {
            return Ok(now);
        }
        if now.failed_at_ms > before.failed_at_ms {
            return Err(failed(now.errors.join("; ")));
        }
        poller.pause().await;
    }
    Err(failed(format!("the order has no result after {} min", ORDER_TIMEOUT.as_secs() / 60)))
}

async fn find(client: &Client, host: &str) -> Result<Option<ListedCertificate>, CliError> {
    let send = move |request| async move { client.control().list_certificates(request).await };
    let listed = client.read(v1::ListCertificatesRequest {}, send).await?.certificates;
    Ok(listed.into_iter().find(|certificate| certificate.host == host))
}
