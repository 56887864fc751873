//! Decides whether an update only restarts a container whose hook has already succeeded.

use crate::is_same_container;
use alloc::string::ToString;
use serde_json::Value;
use swarm_model::{Service, StoredSpec};

/// Earlier versions count too, because the current one may be a restart whose hook has failed.
pub fn may_skip_hook(service: &Service, update: &StoredSpec) -> bool {
    let update = unforced(update);
    // An update keeps the current versions of its secrets and configs.
    let is_restarted = |known: &StoredSpec| {
        known.has_same_attachments(&service.spec) && is_same_container(&unforced(known), &update)
    };
    let has_passed_hook = |version| !service.gates.awaiting_hook.contains(&service.container_of(version));
    is_restarted(&service.spec)
        && service.versions().any(|(version, known)| has_passed_hook(version) && is_restarted(known))
}

fn unforced(spec: &StoredSpec) -> StoredSpec {
    let Ok(Value::Object(mut template)) = serde_json::from_str(&spec.template) else { return spec.clone() };
    template.remove("ForceUpdate");
    StoredSpec { template: Value::Object(template).to_string().into(), ..spec.clone() }
}
