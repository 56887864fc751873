//! Asks the edge nodes whether their proxies have the new logins of stacks, and records those that do. Releases wait for that.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::sites::current_edge_nodes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NodeId, Revision};
use swarm_state::{ChangeHistory, Command, HistoryChange, State};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs until stopped.
pub async fn confirm_logins(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(run(&ctx)).await;
}

async fn run(ctx: &ManagerContext) {
    loop {
        sleep(INTERVAL).await;
        if leader_now(&ctx.raft) != Leader::Here {
            continue;
        }
        let (seen, awaited) = ctx.replica.read(|state| (state.revision(), awaited_nodes(state)));
        if awaited.is_empty() {
            continue;
        }
        let current = current_edge_nodes(ctx, &awaited, seen).await;
        for command in ctx.replica.read(|state| confirmations(state, &current, seen)) {
            if let Err(reason) = ctx.write_own(command).await {
                tracing::debug!(reason, "could not record confirmed logins yet");
            }
        }
    }
}

fn awaited_nodes(state: &State) -> BTreeSet<NodeId> {
    let nodes = state.histories().flat_map(|history| state.nodes_behind_on_logins(&history.stack));
    nodes.map(|node| node.id).filter(|node| state.session(node).is_some()).collect()
}

fn confirmations(state: &State, current: &BTreeSet<NodeId>, seen: Revision) -> Vec<Command> {
    let mut commands = Vec::new();
    for history in state.histories() {
        let awaited = history.unconfirmed_logins.keys().copied();
        let nodes = Vec::from_iter(awaited.filter(|node| current.contains(node)));
        if !nodes.is_empty() {
            let stack = history.stack.to_string();
            let change = HistoryChange::ConfirmLogins { nodes, seen };
            commands.push(Command::ChangeHistory(Box::new(ChangeHistory { stack, change })));
        }
    }
    commands
}
