//! Records which stack owns a service, task, network, secret, config or volume.
//!
//! Docker's clients can name a stack only in a label. So the first stack label that an object gets sets its `stack` field. Later
//! labels do not change the field, and permissions depend only on the field.

use crate::{Confined, Refusal, State};
use alloc::string::ToString;
use alloc::sync::Arc;
use serde::Deserialize;
use swarm_model::{DEPLOYER_LEVEL, Labels, stack_name};

/// The owner for an object that has none yet.
pub fn first_owner(state: &State, labels: &Labels) -> Option<Arc<str>> {
    stack_name(labels).filter(|_| state.feature_level() >= DEPLOYER_LEVEL).map(Arc::from)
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

/// Rejects a deployer's command if the leader's check no longer holds. Grants and owners never change, so only the removal of the
/// user and changes to the stack's services matter.
pub fn check_still_valid(state: &State, confined: &Confined) -> Result<(), Refusal> {
    let grants = state.user(&confined.user).and_then(|user| user.grants.as_ref());
    let grants =
        grants.ok_or_else(|| Refusal::NotPermitted("the user of this identity was removed".to_string()))?;
    if state.services().any(|service| service.revision > confined.checked_at && grants.owns(&service.stack)) {
        return Err(Refusal::CheckOutdated);
    }
    Ok(())
}
