//! Where a service mounts its secrets and configs.

use crate::fields::{self, Fields, Findings};
use crate::mounts::last_for_each_target;
use crate::scope::Scope;
use crate::secrets_and_configs::section_key;
use crate::yaml::{Node, Value};
use crate::{At, keys, mode};
use swarm_model::SecretOrConfigKind;
use swarm_spec::{ConfigReference, SecretOrConfigTarget, SecretReference};

pub fn secrets(service: &Fields<'_>, scope: &Scope<'_>) -> Vec<SecretReference> {
    let reference = |(name, file)| SecretReference { name, file, ..SecretReference::showing(&["SecretID"]) };
    uses(SecretOrConfigKind::Secret, service, scope).into_iter().map(reference).collect()
}

pub fn configs(service: &Fields<'_>, scope: &Scope<'_>) -> Vec<ConfigReference> {
    let reference = |(name, file)| ConfigReference { name, file, ..ConfigReference::showing(&["ConfigID"]) };
    uses(SecretOrConfigKind::Config, service, scope).into_iter().map(reference).collect()
}

/// The secrets or configs of a service, by their names in the cluster.
fn uses(
    kind: SecretOrConfigKind,
    service: &Fields<'_>,
    scope: &Scope<'_>,
) -> Vec<(String, SecretOrConfigTarget)> {
    let (section, findings) = (section_key(kind), service.findings);
    let read = |item: &Node| {
        let (source, target) = match &item.value {
            Value::Map(_) => Fields::read_all(item, &keys::FILE_USE, findings, long_use),
            _ => {
                let source = fields::text(item, findings)?;
                (source.clone(), default_target(source))
            }
        };
        Some((item.at, (resolve(kind, &source, item.at, scope, findings)?, target)))
    };
    let listed = service.items(section).iter().filter_map(read);
    let mut uses = last_for_each_target(listed, |(_, target)| &target.name, findings);
    uses.sort_by(|(a, _), (b, _)| a.cmp(b));
    uses
}

/// Returns the name in the cluster of the secret or config with this key, and marks it as used.
pub fn resolve(
    kind: SecretOrConfigKind,
    key: &str,
    at: At,
    scope: &Scope<'_>,
    findings: &Findings,
) -> Option<String> {
    let Some(file) = scope.files.get(&(kind, key.to_owned())) else {
        let section = section_key(kind);
        findings.error(
            at,
            format!("{kind} \"{key}\" is not defined; add it under the top-level `{section}` key"),
        );
        return None;
    };
    scope.budget.spend(at, [file.name.len()], findings)?;
    file.is_used.set(true);
    Some(file.name.clone())
}

fn default_target(name: String) -> SecretOrConfigTarget {
    let (uid, gid) = ("0".to_owned(), "0".to_owned());
    SecretOrConfigTarget {
        name,
        uid,
        gid,
        mode: Some(SecretOrConfigTarget::DEFAULT_MODE),
        ..SecretOrConfigTarget::default()
    }
}

fn long_use(fields: &Fields<'_>) -> (String, SecretOrConfigTarget) {
    let source = fields.text("source").unwrap_or_default();
    let default = default_target(source.clone());
    let text = |key| fields.text(key).filter(|text| !text.is_empty());
    let target = SecretOrConfigTarget {
        name: text("target").unwrap_or(default.name),
        uid: text("uid").unwrap_or(default.uid),
        gid: text("gid").unwrap_or(default.gid),
        mode: mode::of_file(fields).or(default.mode),
        ..SecretOrConfigTarget::default()
    };
    (source, target)
}
