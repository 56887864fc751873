//! Reboots one host, and logs in to it again.

use crate::error::{CliError, exit};
use crate::verbs::host::cluster::eventually;
use crate::verbs::host::fleet::{Fleet, node_info};
use crate::verbs::host::packages::with_journal;
use crate::verbs::host::report::progress;
use crate::verbs::host::restart::UnlockKey;
use crate::verbs::host::session::Session;
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_hosts::Host;
use swarm_hosts::reboot::{HostedTask, stop_waves};

/// For the stop of the tasks, and again for the boot. A physical server tests its memory for minutes.
const REBOOT_WAIT: Duration = Duration::from_secs(15 * 60);
const DAEMON_WAIT: Duration = Duration::from_secs(5 * 60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// `ufw limit` allows five connections in 30 seconds.
const LOGIN_PAUSE: Duration = Duration::from_secs(8);
/// A host that is booting rejects logins for a moment. Further attempts could get the user's address banned.
const MAX_REJECTIONS: u32 = 3;

/// Returns when the fleet has a session with the host after its boot.
pub async fn reboot(fleet: &mut Fleet, position: usize, staying: &[HostedTask]) -> Result<(), CliError> {
    let (host, session) = fleet.at(position)?;
    progress(host.name(), if staying.is_empty() { "reboot" } else { "stop its other tasks, and reboot" });
    let waves = stop_waves(staying).into_iter().map(|wave| Vec::from_iter(wave).join(" "));
    match session.call_with(&["reboot_host"], waves).await {
        // The connection can end before the reply arrives.
        Err(error) if error.exit_code() != exit::UNAVAILABLE => return Err(error),
        _ => await_shutdown(session).await?,
    }
    let session = log_in_after_boot(session).await?;
    if let Some(host) = fleet.hosts.get_mut(position) {
        host.facts.system.awaits_reboot = false;
    }
    fleet.replace_session(position, session).await
}

async fn await_shutdown(session: &Session) -> Result<(), CliError> {
    let poller = Poller::every(POLL_INTERVAL);
    while poller.waited() < REBOOT_WAIT {
        poller.pause().await;
        match session.call(&["reboot_error"]).await {
            Ok(error) if error.is_empty() => {}
            Ok(error) => {
                return Err(CliError::Failed(format!("{}: cannot reboot: {error}", session.destination)));
            }
            Err(_) => return Ok(()),
        }
    }
    Err(not_down(session))
}

async fn log_in_after_boot(former: &Session) -> Result<Session, CliError> {
    let poller = Poller::every(LOGIN_PAUSE);
    let mut rejections = 0;
    loop {
        poller.pause().await;
        let error = match log_in_if_rebooted(former).await {
            Ok(session) => return Ok(session),
            Err(error) => error,
        };
        rejections += u32::from(error.exit_code() == exit::NOT_PERMITTED);
        if rejections == MAX_REJECTIONS || poller.waited() > REBOOT_WAIT {
            return Err(error
                .with_help("the host has not come back; check its console. No further host was rebooted"));
        }
    }
}

async fn log_in_if_rebooted(former: &Session) -> Result<Session, CliError> {
    let session = former.reopen().await?;
    if session.test(&["awaits_reboot"]).await? { Err(not_down(&session)) } else { Ok(session) }
}

fn not_down(session: &Session) -> CliError {
    CliError::Unavailable(format!("{}: the host has not shut down", session.destination))
}

/// Also starts a daemon that an interrupted reboot has left stopped.
pub async fn await_daemon(host: &Host, session: &Session, key: &mut UnlockKey<'_>) -> Result<(), CliError> {
    session.run(&["start_daemon"]).await?;
    let silent = CliError::Unavailable(format!("{}: swarmd does not respond", host.name()));
    let responds = async || node_info(session).await?.map(drop).ok_or_else(|| silent.clone());
    with_journal(eventually(DAEMON_WAIT, responds).await, session).await?;
    key.unlock_if_locked(host, session).await
}
