//! Finds the containers that must exit before a service takes over their storage or their name.

use crate::{ServiceFacts, StackFacts, TaskFacts};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{ReleaseStep, StepKind, Takeover, some_of};

/// Returns the containers to wait for. Fails if one of them may be writing to shared storage on a node that is down.
pub fn outgoing<'f>(
    takeover: &Takeover,
    steps: &[ReleaseStep],
    facts: &'f StackFacts,
) -> Result<Vec<&'f TaskFacts>, String> {
    // The cluster forgets the mounts of a removed service, so all of the stack's count.
    let removed = facts.leftovers.iter().flat_map(|(name, tasks)| tasks.iter().map(move |task| (name, task)));
    let holders = takeover.predecessors.iter().filter_map(|name| facts.services.get_key_value(name));
    let replaced = holders.flat_map(|(name, holder)| replaced_tasks(holder).map(move |task| (name, task)));
    // A service that is created again under its name is no different from one that fails over.
    let returns = |name: &str| {
        steps
            .iter()
            .any(|step| step.is_of_service(name) && matches!(step.kind, StepKind::Deploy | StepKind::Keep))
    };
    let mut awaited = Vec::new();
    for (name, task) in removed.chain(replaced) {
        if task.is_reachable {
            awaited.push(task);
        } else if takeover.may_be_shared && (takeover.predecessors.contains(name) || !returns(name)) {
            return Err(format!(
                "service \"{name}\" may still write to shared storage on {}, because the node or its Docker engine is down",
                task.hostname
            ));
        }
    }
    Ok(awaited)
}

/// The run of a scheduled job continues through an update.
fn replaced_tasks(service: &ServiceFacts) -> impl Iterator<Item = &TaskFacts> {
    service
        .tasks
        .iter()
        .filter(|task| task.is_active() && (!task.wanted || (service.is_scheduled && !task.is_current)))
}

/// As in `3 containers on h1, h2`.
pub fn describe(tasks: &[&TaskFacts]) -> String {
    let names: BTreeSet<String> = tasks.iter().map(|task| task.hostname.clone()).collect();
    let plural = if tasks.len() == 1 { "" } else { "s" };
    format!("{} container{plural} on {}", tasks.len(), some_of(&Vec::from_iter(names)))
}

pub fn unconfirmed(tasks: &[&TaskFacts]) -> String {
    format!("{} may still be running, because the node or its Docker engine is down", describe(tasks))
}
