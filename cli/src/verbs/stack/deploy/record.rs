//! Records a deploy as a release in the stack's history. The managers derive its result.

use crate::client::{Client, call, request_id};
use crate::error::CliError;
use crate::stdio::say;
use std::collections::BTreeSet;
use swarm_proto::v1;
use swarm_stack::plan::{Action, Plan, Removal};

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
        changes: plan.public_lines(),
        kept_services: kept.difference(&changed).cloned().collect(),
        changed_services: changed.into_iter().collect(),
        removed_services: removed.into_iter().collect(),
        orphaned_services: plan.orphans.clone(),
        request_id: request_id()?,
    };
    let number = call(client.control().begin_release(request)).await?.number;
    say(&format!("release {number} of stack \"{}\"", plan.stack));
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
