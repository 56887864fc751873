//! Records which stack owns a service, task, network, secret, config or volume.
//!
//! Docker's clients can name a stack only in a label. So the first stack label that an object gets sets its `stack` field. Later
//! labels do not change the field, and permissions depend only on the field. A volume has a record for each slot that mounts it, and
//! a new record takes the owner of the existing ones.

use crate::{Confined, Refusal, State};
use alloc::string::ToString;
use alloc::sync::Arc;
use serde::Deserialize;
use swarm_model::{DEPLOYER_LEVEL, Labels, TENANT_LEVEL, Task, Volume, stack_name};

/// The owner for an object that has none yet.
pub fn first_owner(state: &State, labels: &Labels) -> Option<Arc<str>> {
    stack_name(labels).filter(|_| state.feature_level() >= DEPLOYER_LEVEL).map(Arc::from)
}

/// The owner for the record of a volume that a task mounts.
pub fn volume_owner(state: &State, task: &Task, name: &str) -> Option<Arc<str>> {
    if state.feature_level() < TENANT_LEVEL {
        return task.stack.clone();
    }
    // Records from lower levels can disagree. The slot's own record then keeps its owner.
    let own = state.tables.volumes.get(&(task.service_name.clone(), task.slot, name.to_string()));
    match own.map(|own| &**own).or_else(|| any_record(state, name)) {
        Some(record) => record.stack.clone(),
        None => naming_stack(state, name).or_else(|| task.stack.clone()),
    }
}

/// The owner for the record of a volume that is imported, or that was found on a node.
pub fn imported_volume_owner(state: &State, name: &str, given: Option<Arc<str>>) -> Option<Arc<str>> {
    if state.feature_level() < TENANT_LEVEL {
        return given;
    }
    match any_record(state, name) {
        Some(record) => record.stack.clone(),
        None => given.or_else(|| naming_stack(state, name)),
    }
}

fn any_record<'s>(state: &'s State, name: &'s str) -> Option<&'s Volume> {
    state.volumes_named(name).next().or_else(|| state.global_volumes().find(|volume| volume.name == name))
}

/// The stack that mounts a volume and has given it its prefix. It owns the volume even if a task of another stack starts first.
fn naming_stack(state: &State, name: &str) -> Option<Arc<str>> {
    let users = state.services().filter(|service| service.spec.local_volumes.iter().any(|used| used == name));
    let is_prefix = |stack: &Arc<str>| name.strip_prefix(&**stack).is_some_and(|rest| rest.starts_with('_'));
    users.filter_map(|service| service.stack.clone()).filter(is_prefix).max_by_key(|stack| stack.len())
}

/// The labels of a secret or config. This does not use `swarm_spec`, because the result must be the same in every release.
pub fn file_labels(document: &str) -> Labels {
    #[derive(Deserialize)]
    struct Document {
        #[serde(rename = "Labels")]
        labels: Labels,
    }
    serde_json::from_str::<Document>(document).map(|document| document.labels).unwrap_or_default()
}

/// Gives owners to the objects from before `DEPLOYER_LEVEL`. Volumes get theirs from their tasks in `slot::migrate`.
pub fn migrate(state: &mut State) {
    let owner = |labels: &Labels| stack_name(labels).map(Arc::from);
    let tables = &mut state.tables;
    for service in tables.services.values_mut().map(Arc::make_mut) {
        service.stack = owner(&service.spec.labels);
    }
    for network in tables.networks.values_mut().map(Arc::make_mut) {
        network.stack = owner(&network.spec.labels);
    }
    for file in tables.files.values_mut().map(Arc::make_mut) {
        file.stack = owner(&file_labels(&file.document));
    }
    for task in tables.tasks.values_mut().map(Arc::make_mut) {
        task.stack = tables.services.get(&task.service).and_then(|service| service.stack.clone());
    }
}

/// Rejects a deployer's command if the leader's check no longer holds. Owners never change, so only changes to the user and to the
/// stack's services matter.
pub fn check_still_valid(state: &State, confined: &Confined) -> Result<(), Refusal> {
    let user = state.user(&confined.user);
    let grants = user.and_then(|user| user.grants.as_ref());
    let grants =
        grants.ok_or_else(|| Refusal::NotPermitted("the user of this identity was removed".to_string()))?;
    let has_other_grants = user.and_then(|user| user.grants_changed) > Some(confined.checked_at);
    if has_other_grants
        || state
            .services()
            .any(|service| service.revision > confined.checked_at && grants.owns(&service.stack))
    {
        return Err(Refusal::CheckOutdated);
    }
    Ok(())
}
