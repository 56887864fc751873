//! `node promote` and `node demote`: change the role of nodes, and wait until Raft has followed.

use super::{is_self, resolve};
use crate::args::node::NodesArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print, print_warnings, say};
use crate::verbs::poller::Poller;
use std::time::{Duration, Instant};
use swarm_model::Role;
use swarm_proto::v1;

/// Time for a node to be Ready again after its daemon was restarted.
const READY_TIMEOUT: Duration = Duration::from_secs(4);
/// Time for a new manager to copy the state, or for an old one to hand over its images.
const ROLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than an election.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node whose record has the new role.
struct Change {
    node: v1::Node,
    /// The node's name in messages.
    shown: String,
    /// The role had been changed completely before this command.
    was_done: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Done,
    Pending,
    /// The node cannot become a manager before it reconnects.
    NotReady,
    /// No manager responds anymore, as after the demotion of the only one that the client knows.
    Unconfirmed,
}

pub async fn run(target: &Target, args: NodesArgs, role: Role) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::NODES);
    let own = match role {
        Role::Worker if client.manager().is_none() => {
            Some(call(client.local()?.info(v1::InfoRequest {})).await?)
        }
        _ => None,
    };
    // Once this node is demoted, it cannot demote others.
    let (last, first): (Vec<String>, Vec<String>) =
        args.nodes.into_iter().partition(|word| own.as_ref().is_some_and(|own| names_node(word, own)));
    for references in [first, last] {
        let mut changes = Vec::new();
        for reference in &references {
            if errors.should_stop() {
                break;
            }
            changes.extend(errors.ok(request_role(&client, reference, role).await));
        }
        let poller = Poller::every(POLL_INTERVAL);
        for change in changes {
            let is_own = own.as_ref().is_some_and(|own| own.node == change.node.id);
            let progress = follow(&client, &change.node, is_own, &poller).await;
            report(&change, role, progress)?;
        }
    }
    errors.finish()
}

fn names_node(word: &str, own: &v1::InfoResponse) -> bool {
    is_self(word) || word.eq_ignore_ascii_case(&own.hostname) || own.node.starts_with(word)
}

async fn request_role(client: &Client, reference: &str, role: Role) -> Result<Change, CliError> {
    let reference = resolve(client, reference).await?;
    let mut node = get_node(client, &reference).await?;
    let has_role = node.role() == role.into();
    if !has_role {
        let request = v1::UpdateNodeRequest {
            reference: reference.clone(),
            role: v1::Role::from(role).into(),
            request_id: request_id()?,
            ..v1::UpdateNodeRequest::default()
        };
        let response = call(client.control().update_node(request)).await?;
        print_warnings(&response.warnings);
        node = response.node.unwrap_or_default();
    }
    let shown = changed(&node.hostname, &node.id, &reference).to_string();
    Ok(Change { was_done: has_role && has_changed(&node), node, shown })
}

async fn get_node(client: &Client, reference: &str) -> Result<v1::Node, CliError> {
    let request = v1::GetNodeRequest { reference: reference.to_owned() };
    Ok(call(client.control().get_node(request)).await?.node.unwrap_or_default())
}

fn has_changed(node: &v1::Node) -> bool {
    match node.role() {
        v1::Role::Manager => node.manager.as_ref().is_some_and(|it| it.member() == v1::MemberState::Voter),
        _ => node.manager.is_none(),
    }
}

/// Waits for the role in `wanted`. `is_own`: the node is the one whose daemon `client` uses, and is being demoted.
async fn follow(client: &Client, wanted: &v1::Node, is_own: bool, poller: &Poller) -> Progress {
    let mut node = wanted.clone();
    let mut answered_at = Instant::now();
    loop {
        if let Some(progress) = final_progress(&node, poller.waited()) {
            return progress;
        }
        poller.pause().await;
        match get_node(client, &wanted.id).await {
            // Somebody else has changed the role back.
            Ok(now) if now.role != wanted.role => return Progress::Pending,
            Ok(now) => (node, answered_at) = (now, Instant::now()),
            Err(_) if is_own && is_worker(client).await => return Progress::Done,
            // An election, or the demotion of the manager in use.
            Err(_) if client.fail_over().await || answered_at.elapsed() < SILENCE_TIMEOUT => {}
            Err(_) => return Progress::Unconfirmed,
        }
    }
}

/// `None` while waiting may help.
fn final_progress(node: &v1::Node, waited: Duration) -> Option<Progress> {
    let is_away = match node.status.as_ref().map(v1::NodeStatus::state) {
        Some(v1::NodeState::Ready) => false,
        Some(v1::NodeState::Unknown | v1::NodeState::Pending) => waited >= READY_TIMEOUT,
        _ => true,
    };
    if has_changed(node) {
        Some(Progress::Done)
    } else if is_away && node.role() == v1::Role::Manager {
        Some(Progress::NotReady)
    } else {
        (waited >= ROLE_TIMEOUT).then_some(Progress::Pending)
    }
}

async fn is_worker(client: &Client) -> bool {
    let Ok(mut local) = client.local() else { return false };
    call(local.info(v1::InfoRequest {})).await.is_ok_and(|own| own.role() == v1::Role::Worker)
}

fn report(Change { shown, was_done, .. }: &Change, role: Role, progress: Progress) -> Result<(), CliError> {
    match progress {
        Progress::Done => {}
        Progress::NotReady => {
            say(&format!("warning: node \"{shown}\" is not ready; it becomes a manager when it reconnects"));
        }
        Progress::Pending => say(&format!(
            "warning: the role of node \"{shown}\" has not changed yet; the cluster keeps trying, and `swarmctl doctor` shows problems"
        )),
        Progress::Unconfirmed => {
            say("warning: the manager no longer responds; check `swarmctl node ls` on another one")
        }
    }
    print(&match (role, progress) {
        (Role::Manager, Progress::Done) if *was_done => format!("Node {shown} is already a manager.\n"),
        (Role::Worker, Progress::Done) if *was_done => format!("Node {shown} is already a worker.\n"),
        (Role::Manager, Progress::Done) => format!("Node {shown} promoted to a manager in the swarm.\n"),
        (Role::Worker, Progress::Done) => format!("Manager {shown} demoted in the swarm.\n"),
        (_, Progress::Unconfirmed) => {
            format!("The new role of node {shown} was accepted, but could not be confirmed.\n")
        }
        (Role::Manager, _) => format!("The promotion of node {shown} is still pending.\n"),
        (Role::Worker, _) => format!("The demotion of manager {shown} is still pending.\n"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(role: v1::Role, state: v1::NodeState, votes: bool) -> v1::Node {
        let voter = v1::ManagerInfo { member: v1::MemberState::Voter.into(), ..Default::default() };
        let status = Some(v1::NodeStatus { state: state.into(), ..Default::default() });
        v1::Node { role: role.into(), status, manager: votes.then_some(voter), ..Default::default() }
    }

    #[test]
    fn role_has_changed_only_once_raft_has_followed() {
        use v1::NodeState::{Down, Ready, Unknown};
        use v1::Role::{Manager, Worker};
        for (node, at_once, at_last) in [
            (node(Manager, Ready, true), Some(Progress::Done), Progress::Done),
            (node(Manager, Ready, false), None, Progress::Pending),
            (node(Manager, Unknown, false), None, Progress::NotReady),
            (node(Manager, Down, false), Some(Progress::NotReady), Progress::NotReady),
            (node(Worker, Down, true), None, Progress::Pending),
            (node(Worker, Down, false), Some(Progress::Done), Progress::Done),
        ] {
            assert_eq!(final_progress(&node, Duration::ZERO), at_once, "{node:?}");
            assert_eq!(final_progress(&node, ROLE_TIMEOUT), Some(at_last), "{node:?}");
        }
    }
}
