//! The spec of a service as viewers see it.
//!
//! Passwords end up in environments, commands, health checks, labels and driver options. So this copies the fields that are known to be
//! harmless, and a new field stays hidden until it is added here.

use crate::document::parse_stored;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use swarm_model::ServiceSpec as StoredSpec;
use swarm_spec::{ContainerSpec, Mount, NetworkAttachment, ServiceSpec, TaskTemplate};

/// Labels with this prefix say which stack a service belongs to, and its image.
const STACK_LABELS: &str = "com.docker.stack.";

/// Like [`crate::whole_document`], but environment variables and labels have only their names.
pub fn redacted_document(stored: &StoredSpec) -> String {
    let ServiceSpec { name, labels, task, mode, update, rollback, endpoint, .. } = parse_stored(stored);
    let (labels, task) = (label_names(labels), redact_task(task));
    let spec = ServiceSpec { name, labels, task, mode, update, rollback, endpoint, ..ServiceSpec::default() };
    spec.with_required_fields().to_json().to_string()
}

fn redact_task(task: TaskTemplate) -> TaskTemplate {
    let TaskTemplate { container, resources, restart_policy, placement, networks, .. } = task;
    let network = |NetworkAttachment { target, aliases, .. }| NetworkAttachment {
        target,
        aliases,
        ..NetworkAttachment::default()
    };
    let (container, networks) = (redact_container(container), networks.into_iter().map(network).collect());
    TaskTemplate { container, resources, restart_policy, placement, networks, ..TaskTemplate::default() }
}

fn redact_container(container: ContainerSpec) -> ContainerSpec {
    let ContainerSpec { image, labels, env, mounts, secrets, configs, .. } = container;
    // An entry without `=` may be a value whose name was forgotten.
    let env = env.iter().filter_map(|entry| Some(entry.split_once('=')?.0.into())).collect();
    let mount = |Mount { kind, source, target, read_only, .. }| Mount {
        kind,
        source,
        target,
        read_only,
        ..Mount::default()
    };
    let (labels, mounts) = (label_names(labels), mounts.into_iter().map(mount).collect());
    ContainerSpec { image, labels, env, mounts, secrets, configs, ..ContainerSpec::default() }
}

fn label_names(mut labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
    labels
        .iter_mut()
        .filter(|(name, _)| !name.starts_with(STACK_LABELS))
        .for_each(|(_, value)| value.clear());
    labels
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::tests::read;
    use serde_json::{Value, json};

    #[test]
    fn viewer_sees_names_but_no_value_that_may_be_a_password() {
        let options = json!({ "Name": "local", "Options": { "o": "s3cr3t" } });
        let container = json!({
            "Image": "app:1", "Env": ["PW=s3cr3t", "s3cr3t"], "Command": ["s3cr3t"], "Args": ["s3cr3t"],
            "Labels": { "auth": "s3cr3t" }, "Healthcheck": { "Test": ["CMD", "s3cr3t"] },
            "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": { "DriverConfig": options } }],
        });
        let stored = read(&json!({
            "Name": "web", "Labels": { "com.docker.stack.namespace": "shop", "auth": "s3cr3t" },
            "Mode": { "Global": {} }, "TaskTemplate": { "ContainerSpec": container, "LogDriver": options },
        }));
        let text = redacted_document(&stored.unwrap());
        assert!(!text.contains("s3cr3t"), "{text}");
        let shown: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(shown["Labels"], json!({ "com.docker.stack.namespace": "shop", "auth": "" }));
        assert_eq!(shown["Mode"], json!({ "Global": {} }));
        let container = &shown["TaskTemplate"]["ContainerSpec"];
        assert_eq!((&container["Image"], &container["Env"]), (&json!("app:1"), &json!(["PW"])));
        assert_eq!(container["Mounts"], json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]));
    }
}
