//! `node promote` and `node demote`: change the role of nodes.

use super::{is_self, resolve};
use crate::args::node::NodesArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print, print_warnings, say};
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_model::Role;
use swarm_proto::v1;

/// Time for a node to be Ready again after its daemon was restarted.
const READY_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn run(target: &Target, args: NodesArgs, role: Role) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::NODES);
    let nodes = match role {
        Role::Manager => args.nodes,
        Role::Worker => this_node_last(&client, args.nodes).await?,
    };
    for reference in &nodes {
        if errors.should_stop() {
            break;
        }
        if let Some(sentence) = errors.ok(change(&client, reference, role).await) {
            print(&sentence)?;
        }
    }
    errors.finish()
}

/// Moves this node to the end of the list. Once it is demoted, it cannot demote others.
async fn this_node_last(client: &Client, mut nodes: Vec<String>) -> Result<Vec<String>, CliError> {
    if nodes.len() > 1 && client.manager().is_none() {
        let own = call(client.local()?.info(v1::InfoRequest {})).await?;
        let is_own = |word: &str| {
            is_self(word) || word.eq_ignore_ascii_case(&own.hostname) || own.node.starts_with(word)
        };
        // `false` sorts first, and the sort is stable.
        nodes.sort_by_key(|word| is_own(word));
    }
    Ok(nodes)
}

async fn change(client: &Client, reference: &str, role: Role) -> Result<String, CliError> {
    let reference = resolve(client, reference).await?;
    let before = call(client.control().get_node(v1::GetNodeRequest { reference: reference.clone() })).await?;
    let role = v1::Role::from(role);
    if let Some(node) = before.node.filter(|node| node.role() == role) {
        let already = match role {
            v1::Role::Manager => "is already a manager",
            _ => "is already a worker",
        };
        return Ok(format!("Node {} {already}.\n", changed(&node.hostname, &node.id, &reference)));
    }
    let request = v1::UpdateNodeRequest {
        reference: reference.clone(),
        role: role.into(),
        request_id: request_id()?,
        ..v1::UpdateNodeRequest::default()
    };
    let response = call(client.control().update_node(request)).await?;
    print_warnings(&response.warnings);
    let node = response.node.unwrap_or_default();
    let shown = changed(&node.hostname, &node.id, &reference);
    if role == v1::Role::Manager && !becomes_ready(client, node).await {
        say(&format!("warning: node \"{shown}\" is not ready; it becomes a manager when it reconnects"));
    }
    Ok(match role {
        v1::Role::Manager => format!("Node {shown} promoted to a manager in the swarm.\n"),
        _ => format!("Manager {shown} demoted in the swarm.\n"),
    })
}

/// Whether the node is ready, or becomes ready within `READY_TIMEOUT`.
async fn becomes_ready(client: &Client, mut node: v1::Node) -> bool {
    let poller = Poller::every(POLL_INTERVAL);
    loop {
        match node.status.as_ref().map(v1::NodeStatus::state) {
            Some(v1::NodeState::Ready) => return true,
            Some(v1::NodeState::Unknown | v1::NodeState::Pending) if poller.waited() < READY_TIMEOUT => {}
            _ => return false,
        }
        poller.pause().await;
        let request = v1::GetNodeRequest { reference: node.id.clone() };
        match call(client.control().get_node(request)).await {
            Ok(v1::GetNodeResponse { node: Some(now), .. }) => node = now,
            Ok(_) | Err(_) => return false,
        }
    }
}
