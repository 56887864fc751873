//! Reads a service's hostname, whose placeholders only a node can expand.
//!
//! This does not use `swarm_spec` or the nodes' template engine, because the result must be the same in every release.

use alloc::string::String;
use serde::Deserialize;
use swarm_model::StoredSpec;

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

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hostname {
    /// As the client has written it.
    pub template: String,
    /// In lowercase, with the service's name filled in and a marker for each other placeholder. It has a dot if the author of the
    /// spec can have put one into the hostname.
    pub pattern: String,
}

impl Hostname {
    /// `None` if the service has no hostname, or one that no other service can have or look up.
    pub fn of(spec: &StoredSpec) -> Option<Self> {
        let template = stored_hostname(&spec.template).filter(|template| !template.is_empty())?;
        let mut parts = template.split("{{");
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
        (pattern.contains('.') || !pattern.contains(UNIQUE))
            .then(|| Self { template, pattern: pattern.to_ascii_lowercase() })
    }
}

/// True if a name or pattern can be that of a host outside the cluster's networks.
pub fn can_be_external(name: &str) -> bool {
    name.contains('.') || name.starts_with(NODE_HOSTNAME)
}

/// Compares two names or patterns. A number that has a slot in it can equal any number.
pub fn can_be_equal(one: &str, other: &str) -> bool {
    let is_in_number = |byte: &u8| byte.is_ascii_digit() || SLOT.as_bytes().contains(byte);
    let has_slot = |part: &[u8]| part.iter().any(|byte| SLOT.as_bytes().contains(byte));
    let [mut one, mut other] =
        [one, other].map(|name| name.as_bytes().chunk_by(|a, b| is_in_number(a) && is_in_number(b)));
    loop {
        match (one.next(), other.next()) {
            (None, None) => return true,
            (Some(a), Some(b)) if a == b => {}
            (Some(a), Some(b)) if a.iter().chain(b).all(is_in_number) && (has_slot(a) || has_slot(b)) => {}
            _ => return false,
        }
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
