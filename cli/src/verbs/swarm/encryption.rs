//! Follows a switch of encryption. The leader carries it out, so it continues without this client.

use crate::client::{Client, call};
use crate::error::CliError;
use crate::render::words::{encryption_progress, on_or_off};
use crate::signals::interruptible;
use crate::stdio::{print_warnings, say};
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_model::{Encryption, Escaped, Revision, some_of};
use swarm_proto::v1;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const NAME_NODES_AFTER: Duration = Duration::from_secs(10);
/// Longer than the leader waits for a node that is down.
const STALL_TIMEOUT: Duration = Duration::from_secs(240);

/// For a cluster that was created with encryption: waits until its node has a WireGuard device.
pub async fn confirm(client: &Client) -> Result<(), CliError> {
    let (encryption, _) = client.persist(|| read(client)).await?;
    follow(client, true, encryption.step, Some(encryption.step)).await
}

/// `first_step` is from the response to the request. After a failover, a manager may still show an earlier switch.
pub async fn wait(client: &Client, turns_on: bool, first_step: Revision) -> Result<(), CliError> {
    interruptible(follow(client, turns_on, first_step, None), say_continues).await
}

fn say_continues() {
    say("note: the switch continues without this command; `swarmctl doctor` shows its result");
}

async fn follow(
    client: &Client,
    turns_on: bool,
    first_step: Revision,
    mut shown_step: Option<Revision>,
) -> Result<(), CliError> {
    let mut poller = Poller::every(POLL_INTERVAL);
    let mut shown_nodes = String::new();
    loop {
        let (encryption, switch) = client.persist(|| read(client)).await?;
        // The node that has made a switch fail may not confirm the way back either.
        let has_failed = !switch.problems.is_empty()
            && poller.waited() > NAME_NODES_AFTER
            && shown_step == Some(encryption.step);
        if (!switch.is_running || has_failed) && encryption.step >= first_step {
            return conclude(encryption, &switch, turns_on);
        }
        if shown_step.replace(encryption.step) != Some(encryption.step) {
            poller.note_progress();
            say(&format!("encryption: {}", encryption_progress(encryption.phase, switch.turns_on)));
        }
        let nodes = format!("waiting for {}", some_of(&switch.awaited));
        if let Some(reason) = poller.stall_reason(STALL_TIMEOUT, &nodes) {
            return Err(CliError::Failed(reason)
                .with_help("the switch continues in the background; `swarmctl doctor` checks these nodes"));
        }
        if poller.waited() > NAME_NODES_AFTER && !switch.awaited.is_empty() && nodes != shown_nodes {
            say(&format!("encryption: {nodes}; a stopped daemon has two minutes to return"));
            shown_nodes = nodes;
        }
        poller.pause().await;
    }
}

async fn read(client: &Client) -> Result<(Encryption, v1::EncryptionSwitch), CliError> {
    let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
    let settings = overview.cluster.and_then(|cluster| cluster.settings).unwrap_or_default();
    Ok((settings.encryption_or_default(), overview.encryption_switch.unwrap_or_default()))
}

fn conclude(encryption: Encryption, switch: &v1::EncryptionSwitch, turns_on: bool) -> Result<(), CliError> {
    let is_on = encryption.phase.is_on();
    if is_on == turns_on && switch.problems.is_empty() {
        print_warnings(&switch.warnings);
        return Ok(());
    }
    let causes: Vec<&str> = switch.problems.iter().map(|problem| problem.what.as_str()).collect();
    let cause = match causes.join(" ") {
        _ if encryption.step == 0 => "swarmd runs an older release".into(),
        none if none.is_empty() => "another command has switched it back".into(),
        causes => causes,
    };
    let result = if is_on == turns_on { "is" } else { "stays" };
    let error = CliError::Failed(format!(
        "encryption {result} {}: {}",
        on_or_off(is_on),
        cause.trim_end_matches('.')
    ));
    Err(switch
        .problems
        .iter()
        .fold(error, |error, problem| error.with_help(Escaped(&problem.fix).to_string())))
}
