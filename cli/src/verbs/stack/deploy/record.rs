//! Records a release that this client carries out in the stack's history.

use crate::client::{Client, call, request_id};
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::stack::follow::announce;
use std::collections::BTreeSet;
use swarm_proto::v1;
use swarm_stack::plan::{Action, Plan, Removal};

/// The history keeps 16 KiB, which must also hold the last line.
const MAX_CHANGES_BYTES: usize = 15 << 10;

pub fn bounded_changes(mut lines: Vec<String>) -> Vec<String> {
    let mut bytes: usize = lines.iter().map(String::len).sum();
    let mut omitted = 0;
    while bytes > MAX_CHANGES_BYTES
        && let Some(line) = lines.pop()
    {
        bytes -= line.len();
        omitted += 1;
    }
    lines.extend((omitted > 0).then(|| format!("… and {omitted} more")));
    lines
}

/// Returns the number of the new release.
pub async fn begin(client: &Client, plan: &Plan, message: &str) -> Result<u32, CliError> {
    let (mut changed, mut kept, mut removed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for step in plan.all_steps() {
        let names = match step.action {
            Action::CreateService(_) | Action::UpdateService { .. } => &mut changed,
            Action::KeepService => &mut kept,
            Action::RemoveService { reason: Removal::Pruned, .. } => &mut removed,
            _ => continue,
        };
        names.insert(step.name.clone());
    }
    let request = v1::BeginReleaseRequest {
        stack: plan.stack.clone(),
        message: message.to_owned(),
        restores: plan.restores.unwrap_or_default(),
        changes: bounded_changes(plan.public_lines()),
        kept_services: kept.difference(&changed).cloned().collect(),
        changed_services: changed.into_iter().collect(),
        removed_services: removed.into_iter().collect(),
        orphaned_services: plan.orphans.clone(),
        request_id: request_id()?,
    };
    let send = |request| async move { call(client.control().begin_release(request)).await };
    let number = client.persist(|| send(request.clone())).await?.number;
    announce(&plan.stack, number);
    Ok(number)
}

/// Only warns if it fails, because the deploy's own error matters more. Viewers can read `reason`.
pub async fn fail(client: &Client, stack: &str, number: u32, reason: String) {
    let request_id = request_id().unwrap_or_default();
    let request = v1::FailReleaseRequest { stack: stack.to_owned(), number, reason, request_id };
    if let Err(error) = call(client.control().fail_release(request)).await {
        say(&format!("warning: cannot record that release {number} failed: {}", error.without_help()));
    }
}
