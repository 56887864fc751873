//! Compares two versions of a service.

use crate::template::without_nulls;
use alloc::string::ToString;
use serde_json::Value;
use swarm_model::ServiceSpec;

/// True if the tasks of both specs have the same container. The versions of secrets and configs do not count.
pub fn is_same_container(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    let container = |spec: &ServiceSpec| {
        let mut template = without_nulls(serde_json::from_str(&spec.template).unwrap_or_default());
        if let Value::Object(fields) = &mut template {
            fields.remove("Placement");
            fields.remove("RestartPolicy");
        }
        template.to_string()
    };
    (container(a), &a.networks, &a.ports, a.discovery) == (container(b), &b.networks, &b.ports, b.discovery)
}

/// True if the service sets `stop-first` itself, instead of getting it by default.
pub fn asks_for_stop_first(spec: &ServiceSpec) -> bool {
    let document: Value = serde_json::from_str(&spec.document).unwrap_or_default();
    document.pointer("/UpdateConfig/Order").is_some_and(|order| order == "stop-first")
}
