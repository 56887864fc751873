//! Recognizes and repeats small edits of a spec, such as scaling and restarts. This does not use `swarm_spec`, because the results must be
//! the same in every version of swarmd.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use serde_json::{Map, Value};
use swarm_model::{ROUTE_LABEL_PREFIX, ServiceMode, StoredSpec};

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

/// Returns the spec with the ports and routes of `source`, or with none.
pub fn with_ports_and_routes(spec: &StoredSpec, source: Option<&StoredSpec>) -> Option<StoredSpec> {
    let own = spec.labels.iter().filter(|(label, _)| !label.starts_with(ROUTE_LABEL_PREFIX));
    let routes = source
        .iter()
        .flat_map(|source| &*source.labels)
        .filter(|(label, _)| label.starts_with(ROUTE_LABEL_PREFIX));
    let labels = BTreeMap::from_iter(own.chain(routes).map(|(label, value)| (label.clone(), value.clone())));
    let template = source.unwrap_or(spec);
    let mut endpoint = object(&template.document)?.remove("EndpointSpec");
    if let (None, Some(Value::Object(endpoint))) = (source, &mut endpoint) {
        endpoint.remove("Ports");
    }
    let mut document = object(&spec.document)?;
    document.insert("Labels".into(), serde_json::to_value(&labels).ok()?);
    document.insert("EndpointSpec".into(), endpoint.unwrap_or_else(|| Map::new().into()));
    Some(StoredSpec {
        labels: labels.into(),
        ports: source.map(|source| source.ports.clone()).unwrap_or_default(),
        routes: source.map(|source| source.routes.clone()).unwrap_or_default(),
        discovery: template.discovery,
        document: Value::from(document).to_string().into(),
        ..spec.clone()
    })
}

fn object(document: &str) -> Option<Map<String, Value>> {
    serde_json::from_str(document).ok()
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
