//! Reads Docker's secrets and configs, and how services use them.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{SecretOrConfigKind, SecretOrConfigRef};
use swarm_spec::{ContainerSpec, Field, SecretOrConfigDocument, SecretOrConfigTarget};

/// The messages match Docker's where it has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretOrConfigError {
    #[error("invalid {0} spec: {1}")]
    Invalid(SecretOrConfigKind, String),
    #[error("{0}")]
    NotSupported(&'static str),
    #[error("malformed {kind} reference: an ID and File.Name are required")]
    Reference { kind: SecretOrConfigKind, name: String },
    #[error("{kind} '{name}' requires a numeric UID and GID")]
    Owner { kind: SecretOrConfigKind, name: String },
    #[error("{kind} references '{first}' and '{second}' have a conflicting target: '{target}'")]
    TargetTwice { kind: SecretOrConfigKind, first: String, second: String, target: String },
}

/// A secret or config as a client describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretOrConfigSpec {
    pub name: String,
    /// Without its data.
    pub document: String,
    /// True if the data has placeholders.
    pub is_template: bool,
}

/// Reads Docker's `SecretSpec` or `ConfigSpec`.
pub fn read_secret_or_config(
    kind: SecretOrConfigKind,
    document: &str,
) -> Result<SecretOrConfigSpec, SecretOrConfigError> {
    let invalid = |reason: String| SecretOrConfigError::Invalid(kind, reason);
    swarm_spec::check_value_count(document.as_bytes()).map_err(|e| invalid(e.to_string()))?;
    let parsed = serde_json::from_str(document).map_err(|e| invalid(e.to_string()))?;
    let mut spec =
        SecretOrConfigDocument::read(&parsed).map_err(|expected| invalid(format!("expected {expected}")))?;
    let mut unparsed = Vec::new();
    spec.collect_unparsed("", &mut unparsed);
    if let Some((path, expected)) = unparsed.iter().find_map(|(path, field)| Some((path, field.expected?))) {
        return Err(invalid(format!("invalid {path}: expected {expected}")));
    }
    if spec.driver.is_some() {
        return Err(SecretOrConfigError::NotSupported(
            "secret drivers are not supported; provide the secret's data instead",
        ));
    }
    spec.templating.name.make_ascii_lowercase();
    let is_template = match spec.templating.name.as_str() {
        "" => false,
        SecretOrConfigDocument::TEMPLATE_DRIVER => true,
        _ => {
            return Err(SecretOrConfigError::NotSupported(
                "the only supported template driver is \"golang\"",
            ));
        }
    };
    spec.data = None;
    spec.show(&["Labels"]);
    Ok(SecretOrConfigSpec { document: spec.to_json().to_string(), name: spec.name, is_template })
}

/// A secret or config in a container.
struct Reference<'c> {
    kind: SecretOrConfigKind,
    id: &'c str,
    name: &'c str,
    file: &'c SecretOrConfigTarget,
}

/// The secrets and configs of a service's containers.
pub(crate) fn read_uses(container: &ContainerSpec) -> Result<Vec<SecretOrConfigRef>, SecretOrConfigError> {
    let secrets = container.secrets.iter().map(|entry| Reference {
        kind: SecretOrConfigKind::Secret,
        id: &entry.id,
        name: &entry.name,
        file: &entry.file,
    });
    let configs = container.configs.iter().map(|entry| Reference {
        kind: SecretOrConfigKind::Config,
        id: &entry.id,
        name: &entry.name,
        file: &entry.file,
    });
    let (mut uses, mut names_by_target) = (Vec::new(), BTreeMap::new());
    for reference in secrets.chain(configs) {
        let used = read_use(&reference)?;
        if let Some(first) = names_by_target.insert(used.target.clone(), reference.name) {
            let (first, second) = (first.to_owned(), reference.name.to_owned());
            return Err(SecretOrConfigError::TargetTwice {
                kind: used.kind,
                first,
                second,
                target: used.target,
            });
        }
        uses.push(used);
    }
    Ok(uses)
}

fn read_use(reference: &Reference<'_>) -> Result<SecretOrConfigRef, SecretOrConfigError> {
    let (kind, given) = (reference.kind, reference.file);
    let malformed = || SecretOrConfigError::Reference { kind, name: reference.name.to_owned() };
    if given.name.is_empty() {
        return Err(malformed());
    }
    let file = reference.id.parse().map_err(|_| malformed())?;
    let owner = |id: &str| match id {
        "" => Ok(0),
        id => id.parse().map_err(|_| SecretOrConfigError::Owner { kind, name: reference.name.to_owned() }),
    };
    let target = match (kind, given.name.starts_with('/')) {
        (_, true) => given.name.clone(),
        (SecretOrConfigKind::Secret, false) => format!("/run/secrets/{}", given.name),
        (SecretOrConfigKind::Config, false) => format!("/{}", given.name),
    };
    let mode = given.mode.unwrap_or(SecretOrConfigTarget::DEFAULT_MODE) & 0o777;
    Ok(SecretOrConfigRef {
        kind,
        file,
        version: 0,
        target,
        uid: owner(&given.uid)?,
        gid: owner(&given.gid)?,
        mode,
        is_template: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use swarm_model::{Id, SecretOrConfigId};

    fn container(spec: &Value) -> ContainerSpec {
        ContainerSpec::read(spec).unwrap()
    }

    #[test]
    fn targets_and_owners_are_those_of_docker() {
        let id: SecretOrConfigId = Id::from_random([7; 16]);
        let file = |name: &str| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 292 });
        let uses = read_uses(&container(&json!({
            "Secrets": [
                { "SecretID": id, "SecretName": "s1", "File": file("s1") },
                { "SecretID": id, "SecretName": "s1", "File":
                    { "Name": "/etc/key", "UID": "1000", "GID": "50", "Mode": 256 } }
            ],
            "Configs": [{ "ConfigID": id, "ConfigName": "motd", "File": file("motd") }]
        })));
        let used = |kind, target: &str, (uid, gid), mode| SecretOrConfigRef {
            kind,
            file: id,
            version: 0,
            target: target.into(),
            uid,
            gid,
            mode,
            is_template: false,
        };
        let expected = [
            used(SecretOrConfigKind::Secret, "/run/secrets/s1", (0, 0), 0o444),
            used(SecretOrConfigKind::Secret, "/etc/key", (1000, 50), 0o400),
            used(SecretOrConfigKind::Config, "/motd", (0, 0), 0o444),
        ];
        assert_eq!(uses.unwrap(), expected);
    }

    #[test]
    fn invalid_references_are_rejected_with_the_reason() {
        let id: SecretOrConfigId = Id::from_random([7; 16]);
        let one = |name: &str, file: Value| json!({ "SecretID": id, "SecretName": name, "File": file });
        for (secrets, said) in [
            (json!([{ "SecretName": "a", "File": { "Name": "a" } }]), "malformed secret reference"),
            (json!([one("a", Value::Null)]), "malformed secret reference"),
            (json!([one("a", json!({ "Name": "a", "UID": "bob" }))]), "secret 'a' requires a numeric UID"),
            (
                json!([one("a", json!({ "Name": "x" })), one("b", json!({ "Name": "x" }))]),
                "secret references 'a' and 'b' have a conflicting target: '/run/secrets/x'",
            ),
        ] {
            let error = read_uses(&container(&json!({ "Secrets": secrets }))).unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn spec_is_stored_without_its_data() {
        let read = |document: Value| read_secret_or_config(SecretOrConfigKind::Secret, &document.to_string());
        let spec = read(json!({ "Name": "s1", "Labels": null, "Data": "c2VjcmV0" })).unwrap();
        let document: Value = serde_json::from_str(&spec.document).unwrap();
        assert_eq!((spec.name.as_str(), document), ("s1", json!({ "Name": "s1", "Labels": {} })));
        let template = read(json!({ "Name": "c1", "Templating": { "name": "GoLang" } })).unwrap();
        assert!(template.is_template && template.document.contains(r#"{"Name":"golang"}"#), "{template:?}");
        for refused in [
            json!([]),
            json!({ "Labels": 1 }),
            json!({ "Driver": {} }),
            json!({ "Templating": { "Name": "jinja" } }),
        ] {
            assert!(read(refused.clone()).is_err(), "{refused}");
        }
    }
}
