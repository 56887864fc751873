//! Records which edge nodes have yet to confirm the new logins of a stack.
//!
//! A proxy outlives its daemon, so a node that misses such a change keeps admitting users that the stack has locked out.

use crate::State;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{EdgeAssignment, HttpRoute, KeyText, NodeId, Revision, StackHistory};

/// `before` is the assignment that the current entry has replaced.
pub fn note_stricter_logins(state: &mut State, before: Option<&EdgeAssignment>) {
    for stack in stricter_stacks(state, before) {
        let nodes = state.edge_nodes().map(|node| (node.id, state.revision())).collect();
        if let Some(history) = state.tables.histories.get_mut(&stack) {
            Arc::make_mut(history).unconfirmed_logins = nodes;
        }
    }
}

pub fn confirm(state: &mut State, stack: &str, nodes: &[NodeId], seen: Revision) {
    if let Some(history) = state.tables.histories.get_mut(stack).map(Arc::make_mut) {
        history.unconfirmed_logins.retain(|node, needed| seen < *needed || !nodes.contains(node));
    }
}

fn stricter_stacks(state: &State, before: Option<&EdgeAssignment>) -> BTreeSet<Arc<str>> {
    let mut stacks = BTreeSet::new();
    let Some(edge) = state.edge() else { return stacks };
    let served = Vec::from_iter(before.iter().flat_map(|edge| &edge.routes).map(|one| one.route.clone()));
    for one in edge.routes.iter().filter(|one| one.route.basic_auth.is_some()) {
        let route = &one.route;
        let stack = state.service(&one.service).and_then(|service| service.stack.as_deref());
        let Some(history) = stack.and_then(|stack| state.history(stack)) else { continue };
        let former_users = before.and_then(|before| users_of(route, before));
        // A route that moves to another service can be missing in between.
        let is_new = route.served_by(&served).is_none();
        if route.is_stricter_than(&served)
            || (is_new && route.is_stricter_than(&routes_of_previous_release(history)))
            || (former_users.is_some() && former_users != users_of(route, edge))
        {
            stacks.insert(Arc::clone(&history.stack));
        }
    }
    stacks
}

fn users_of<'e>(route: &HttpRoute, edge: &'e EdgeAssignment) -> Option<&'e KeyText> {
    edge.user_files.as_ref()?.get(route.basic_auth.as_ref()?)
}

fn routes_of_previous_release(history: &StackHistory) -> Vec<HttpRoute> {
    let previous = history.releases.iter().nth_back(1);
    let services = previous.into_iter().flat_map(|release| release.services.values());
    services.flat_map(|service| &service.spec.routes).cloned().collect()
}
