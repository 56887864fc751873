//! Reads a service's hostname, whose placeholders only a node can expand.
//!
//! This does not use `swarm_spec` or the nodes' template engine, because the result must be the same in every release.

use alloc::string::String;
use serde::Deserialize;
use swarm_model::ServiceSpec;

/// Stands for the number of a slot.
pub const SLOT: &str = "#";
/// Stands for the hostname of a node.
pub const NODE_HOSTNAME: &str = "{host}";
/// Stands for the other values of a node.
const NODE_VALUE: &str = "{node}";
/// Stands for a value that no other service has.
const UNIQUE: &str = "{id}";
/// Stands for any text, such as the value of a label.
const ANY: &str = "{.}";

/// In lowercase, with the service's name filled in and a marker for each other placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hostname(String);

impl Hostname {
    /// `None` if the service has no hostname, or one that no other service can have or look up.
    pub fn of(spec: &ServiceSpec) -> Option<Self> {
        let source = stored_hostname(&spec.template).filter(|source| !source.is_empty())?;
        let mut parts = source.split("{{");
        let mut pattern = String::from(parts.next()?);
        for part in parts {
            let (expression, text) = part.split_once("}}").unwrap_or_default();
            let value = match expression.trim() {
                ".Service.Name" => spec.name.as_str(),
                ".Task.Slot" => SLOT,
                ".Node.Hostname" => NODE_HOSTNAME,
                ".Node.ID" | ".Node.Platform.OS" | ".Node.Platform.Architecture" => NODE_VALUE,
                ".Service.ID" | ".Task.ID" | ".Task.Name" => UNIQUE,
                _ => ANY,
            };
            pattern.extend([value, text]);
        }
        (pattern.contains('.') || !pattern.contains(UNIQUE)).then(|| Self(pattern.to_ascii_lowercase()))
    }

    /// Has a dot if the author of the spec can have put one into the hostname.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The hostname as the client has written it.
pub fn stored_hostname(template: &str) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Template {
        container_spec: Container,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Container {
        hostname: String,
    }
    // Most templates have no hostname, and searching is much faster than parsing.
    let template = template.contains("\"Hostname\"").then(|| serde_json::from_str::<Template>(template))?;
    template.ok().map(|template| template.container_spec.hostname)
}
