//! Recognizes and repeats an operator's scaling and restarts. This does not use `swarm_spec`, because the results must be the same in
//! every version of swarmd.

use alloc::string::ToString;
use alloc::sync::Arc;
use serde_json::Value;
use swarm_model::{ServiceMode, StoredSpec};

/// Returns the spec with the replicas of `mode`. It is unchanged unless both are replicated.
pub fn with_replicas(spec: &StoredSpec, mode: ServiceMode) -> StoredSpec {
    match (spec.mode, mode) {
        (ServiceMode::Replicated { .. }, ServiceMode::Replicated { replicas }) if spec.mode != mode => {
            let document =
                scaled_document(&spec.document, replicas).unwrap_or_else(|| Arc::clone(&spec.document));
            StoredSpec { mode, document, ..spec.clone() }
        }
        _ => spec.clone(),
    }
}

fn scaled_document(document: &str, replicas: u32) -> Option<Arc<str>> {
    let mut document: Value = serde_json::from_str(document).ok()?;
    document
        .as_object_mut()?
        .insert("Mode".into(), serde_json::json!({ "Replicated": { "Replicas": replicas } }));
    Some(document.to_string().into())
}

/// True if only scaling, a restart, a login or new data of a secret or config separates the specs.
pub fn is_same_program(before: &StoredSpec, after: &StoredSpec) -> bool {
    // Apart from the replicas, each part of the document has a field of its own.
    let StoredSpec { mode, document, template, files, login, checked_volumes, .. } = before.clone();
    StoredSpec { mode, document, template, files, login, checked_volumes, ..after.clone() } == *before
        && (before.template == after.template || unforced(&before.template) == unforced(&after.template))
}

/// True if only scaling, a restart or a login separates the specs.
pub fn is_same_deployment(before: &StoredSpec, after: &StoredSpec) -> bool {
    before.files == after.files && is_same_program(before, after)
}

/// True if the order in `spec.rollback` was given, and is not just the default.
pub fn has_rollback_order(spec: &StoredSpec) -> bool {
    let document: Value = serde_json::from_str(&spec.document).unwrap_or_default();
    document.pointer("/RollbackConfig/Order").and_then(Value::as_str).is_some_and(|order| !order.is_empty())
}

pub fn unforced(template: &str) -> Option<Value> {
    let mut template: Value = serde_json::from_str(template).ok()?;
    template.as_object_mut()?.remove("ForceUpdate");
    Some(template)
}
