//! The spec of a service as callers with limited access see it.
//!
//! Passwords end up in environments, commands, health checks, labels and driver options. So this copies the fields that are known to be
//! harmless, and a new field stays hidden until it is added here.

use crate::document::{parse_stored, whole_document};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use swarm_model::{PRE_START_LABEL, StoredSpec};
use swarm_spec::{COPIES_LABEL, ContainerSpec, Mount, NetworkAttachment, ServiceSpec, TaskTemplate};

/// Labels with this prefix say which stack a service belongs to, and its image.
const STACK_LABELS: &str = "com.docker.stack.";

/// How much of a spec a caller sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpecView {
    Whole,
    /// For the read-only socket. Environment variables have only their names. Labels keep their values, which configure proxies,
    /// except for the steps of the hook and the keys of copied files.
    Catalog,
    /// Environment variables and labels have only their names.
    Viewer,
}

impl SpecView {
    pub fn document(self, stored: &StoredSpec) -> String {
        if self == Self::Whole {
            return whole_document(stored);
        }
        let ServiceSpec { name, labels, task, mode, update, rollback, endpoint, .. } = parse_stored(stored);
        let task = redact_task(task);
        let mut spec =
            ServiceSpec { name, labels, task, mode, update, rollback, endpoint, ..ServiceSpec::default() };
        clear_private_labels(&mut spec.labels);
        if self == Self::Viewer {
            clear_values(&mut spec.labels);
            clear_values(&mut spec.task.container.labels);
        }
        spec.with_required_fields().to_json().to_string()
    }

    /// The task template. Viewers get none.
    pub fn template(self, stored: &StoredSpec) -> Option<String> {
        match self {
            Self::Whole => Some(stored.template.to_string()),
            Self::Catalog => Some(redact_task(parse_stored(stored).task).to_json().to_string()),
            Self::Viewer => None,
        }
    }
}

/// Takes a result of [`SpecView::document`], and keeps only the stack labels of the service and its container.
pub fn document_without_labels(document: &str) -> String {
    let mut spec = ServiceSpec::parse(document).unwrap_or_default();
    spec.labels.retain(|name, _| is_stack_label(name));
    spec.task.container.labels.retain(|name, _| is_stack_label(name));
    spec.with_required_fields().to_json().to_string()
}

/// Takes a result of [`SpecView::template`], and keeps only the stack labels of the container.
pub fn template_without_labels(template: &str) -> String {
    let mut task = TaskTemplate::parse(template).unwrap_or_default();
    task.container.labels.retain(|name, _| is_stack_label(name));
    task.to_json().to_string()
}

pub fn is_stack_label(name: &str) -> bool {
    name.starts_with(STACK_LABELS)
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
    let ContainerSpec { image, mut labels, env, mounts, secrets, configs, .. } = container;
    clear_private_labels(&mut labels);
    // An entry without `=` may be a value whose name was forgotten.
    let env = env.iter().filter_map(|entry| Some(entry.split_once('=')?.0.into())).collect();
    let mount = |Mount { kind, source, target, read_only, .. }| Mount {
        kind,
        source,
        target,
        read_only,
        ..Mount::default()
    };
    let mounts = mounts.into_iter().map(mount).collect();
    ContainerSpec { image, labels, env, mounts, secrets, configs, ..ContainerSpec::default() }
}

fn clear_private_labels(labels: &mut BTreeMap<String, String>) {
    let private =
        labels.iter_mut().filter(|(name, _)| [PRE_START_LABEL, COPIES_LABEL].contains(&name.as_str()));
    private.for_each(|(_, value)| value.clear());
}

fn clear_values(labels: &mut BTreeMap<String, String>) {
    labels.iter_mut().filter(|(name, _)| !is_stack_label(name)).for_each(|(_, value)| value.clear());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::tests::read;
    use serde_json::{Value, json};

    #[test]
    fn catalog_has_label_values_but_no_environment_or_arguments() {
        let container = json!({ "Image": "app:1", "Env": ["PW=s3cr3t"], "Args": ["s3cr3t"] });
        let spec = json!({ "Labels": { "host": "shop.test", COPIES_LABEL: "s3cr3t" }, "TaskTemplate": { "ContainerSpec": container } });
        let (stored, view) = (read(&spec).unwrap(), SpecView::Catalog);
        assert!(view.document(&stored).contains("shop.test"));
        for text in [view.document(&stored), view.template(&stored).unwrap()] {
            assert!(text.contains("app:1") && !text.contains("s3cr3t"), "{text}");
        }
    }

    #[test]
    fn spec_without_labels_keeps_its_image_and_stack() {
        let labels = json!({ "com.docker.stack.namespace": "shop", "traefik.enable": "true" });
        let container = json!({ "Image": "app:1", "Labels": labels });
        let spec = json!({ "Labels": labels, "TaskTemplate": { "ContainerSpec": container } });
        let (stored, view) = (read(&spec).unwrap(), SpecView::Catalog);
        let document = document_without_labels(&view.document(&stored));
        for text in [document, template_without_labels(&view.template(&stored).unwrap())] {
            assert!(text.contains("app:1") && text.contains("shop") && !text.contains("traefik"), "{text}");
        }
    }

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
        let text = SpecView::Viewer.document(&stored.unwrap());
        assert!(!text.contains("s3cr3t"), "{text}");
        let shown: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(shown["Labels"], json!({ "com.docker.stack.namespace": "shop", "auth": "" }));
        assert_eq!(shown["Mode"], json!({ "Global": {} }));
        let container = &shown["TaskTemplate"]["ContainerSpec"];
        assert_eq!((&container["Image"], &container["Env"]), (&json!("app:1"), &json!(["PW"])));
        assert_eq!(container["Mounts"], json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]));
    }
}
