//! Rules for secrets and configs.

use super::{Step, ownership, quota, version};
use crate::limits::{MAX_FILE_BYTES, MAX_OBJECT_BYTES, MAX_SECRETS_AND_CONFIGS};
use crate::size;
use crate::{CreateFile, Refusal, Reply, UpdateFile};
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Revision, SecretOrConfig, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind, SecretOrConfigRef,
    Service, StoredSpec, is_derived_job, is_secret_or_config_name,
};

pub fn create(step: &mut Step<'_>, create: &CreateFile) -> Result<Reply, Refusal> {
    let CreateFile { id, kind, name, document, data, is_template } = create;
    if !is_secret_or_config_name(name) {
        let rule = "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must \
                    be [a-zA-Z0-9]";
        return Err(Refusal::Invalid(rule.into()));
    }
    if step.state.tables.files.contains_key(id) {
        return Err(Refusal::FileExists(*id));
    }
    if let Some(holder) = step.state.indices.file_names.get(&(*kind, name.clone())) {
        return Err(Refusal::FileNameTaken { kind: *kind, name: name.clone(), id: *holder });
    }
    check_size(*kind, data)?;
    check_document(document)?;
    if step.state.tables.files.len() >= MAX_SECRETS_AND_CONFIGS {
        return Err(Refusal::Limit { what: "secrets and configs".into(), limit: MAX_SECRETS_AND_CONFIGS });
    }
    check_total_size(step, data.0.len())?;
    quota::check_new_file(step, data.0.len())?;
    let file = SecretOrConfig {
        id: *id,
        kind: *kind,
        name: name.clone(),
        document: Arc::clone(document),
        data: Arc::clone(data),
        is_template: *is_template,
        stack: ownership::first_owner(step.state, &ownership::file_labels(document)),
        version: step.index,
        earlier: BTreeMap::new(),
        created_ms: step.wall_ms,
        updated_ms: step.wall_ms,
        revision: step.index,
    };
    step.state.put_secret_or_config(file, &mut step.events);
    Ok(Reply::File(*id))
}

pub fn update(step: &mut Step<'_>, update: &UpdateFile) -> Result<Reply, Refusal> {
    let before = existing(step, update.file)?;
    if let Some(expected) = update.if_revision.filter(|expected| *expected != before.revision) {
        let (kind, name, found) = (before.kind, before.name.clone(), before.revision);
        return Err(Refusal::FileChanged { kind, name, expected, found });
    }
    check_document(&update.document)?;
    let mut file = SecretOrConfig { document: Arc::clone(&update.document), ..(*before).clone() };
    file.stack =
        file.stack.or_else(|| ownership::first_owner(step.state, &ownership::file_labels(&update.document)));
    if let Some(data) = update.data.as_ref().filter(|data| **data != before.data) {
        check_size(file.kind, data)?;
        check_total_size(step, data.0.len())?;
        quota::check_new_data(step, file.id, data.0.len())?;
        file.earlier.insert(before.version, Arc::clone(&before.data));
        file.data = Arc::clone(data);
        file.version = restored_version(step, &before, data).unwrap_or(step.index);
        file.earlier.remove(&file.version);
    }
    let latest = file.version;
    if file != *before {
        let file = SecretOrConfig { updated_ms: step.wall_ms, revision: step.index, ..file };
        step.state.put_secret_or_config(file, &mut step.events);
    }
    // Services are updated even if the data is the same, because a service may have been rolled back to earlier data.
    if update.data.is_some() {
        version::update_services_using(step, before.id, latest, &update.deferred)?;
        forget_unused_versions(step);
    }
    Ok(Reply::File(before.id))
}

/// A release that restores data gives it its former version, so that services which still have it keep their tasks. That is impossible
/// if a service stays on a higher one, because a history takes the highest version for the current one.
fn restored_version(step: &Step<'_>, file: &SecretOrConfig, data: &SecretOrConfigData) -> Option<Revision> {
    let (&version, _) =
        file.earlier.iter().rfind(|(_, earlier)| step.is_of_release && ***earlier == *data)?;
    let is_ahead = |service: &&Service| {
        service.spec.files.iter().any(|used| used.file == file.id && used.version > version)
    };
    let follows = |service: &Service| {
        is_derived_job(&service.spec.labels) || step.state.release_involving(service).is_some()
    };
    step.state.services().filter(is_ahead).all(follows).then_some(version)
}

fn check_size(kind: SecretOrConfigKind, data: &SecretOrConfigData) -> Result<(), Refusal> {
    if (1..kind.size_limit()).contains(&data.0.len()) { Ok(()) } else { Err(Refusal::FileSize(kind)) }
}

pub fn check_total_size(step: &Step<'_>, added_bytes: usize) -> Result<(), Refusal> {
    let bytes: usize = step.state.files().map(SecretOrConfig::bytes).sum();
    if bytes + added_bytes > MAX_FILE_BYTES {
        return Err(Refusal::Limit { what: "bytes of secrets and configs".into(), limit: MAX_FILE_BYTES });
    }
    Ok(())
}

pub fn remove(step: &mut Step<'_>, id: SecretOrConfigId) -> Result<Reply, Refusal> {
    let file = existing(step, id)?;
    let services: Vec<_> = step.state.services_using(id).map(|service| service.spec.name.clone()).collect();
    if !services.is_empty() {
        return Err(Refusal::FileInUse { kind: file.kind, name: file.name.clone(), services });
    }
    step.state.remove_file(id, &mut step.events);
    Ok(Reply::Done)
}

/// Chooses the version of each secret and config of a service. One that the service already uses keeps its version; others get the latest.
pub fn choose_versions(
    step: &Step<'_>,
    files: &[SecretOrConfigRef],
    before: &[SecretOrConfigRef],
) -> Result<Arc<[SecretOrConfigRef]>, Refusal> {
    let choose = |used: &SecretOrConfigRef| {
        let file = step.state.file(&used.file).filter(|file| file.kind == used.kind);
        let file = file.ok_or_else(|| missing(used))?;
        let current = before.iter().find(|other| other.file == used.file).map(|other| other.version);
        let version = current.filter(|version| file.data_of(*version).is_some()).unwrap_or(file.version);
        Ok(SecretOrConfigRef { version, is_template: file.is_template, ..used.clone() })
    };
    files.iter().map(choose).collect()
}

/// The secrets and configs of an earlier version of a service must still exist.
pub fn check_versions(step: &Step<'_>, spec: &StoredSpec) -> Result<(), Refusal> {
    for used in spec.files.iter() {
        let data = step.state.file(&used.file).and_then(|file| file.data_of(used.version));
        if data.is_none() {
            return Err(missing(used));
        }
    }
    Ok(())
}

fn missing(used: &SecretOrConfigRef) -> Refusal {
    Refusal::FileNotFound { kind: used.kind, reference: used.file.to_string() }
}

/// Removes the earlier data that no service has or can go back to.
pub fn forget_unused_versions(step: &mut Step<'_>) {
    let with_earlier = step.state.files().filter(|file| !file.earlier.is_empty());
    let with_earlier: Vec<SecretOrConfig> = with_earlier.cloned().collect();
    for mut file in with_earlier {
        let used = step.state.versions_in_use(&file.id);
        let count_before = file.earlier.len();
        file.earlier.retain(|version, _| used.contains(version));
        if file.earlier.len() < count_before {
            step.state.put_secret_or_config(file, &mut step.events);
        }
    }
}

fn existing(step: &Step<'_>, id: SecretOrConfigId) -> Result<Arc<SecretOrConfig>, Refusal> {
    step.state.tables.files.get(&id).cloned().ok_or(Refusal::FileGone(id))
}

fn check_document(document: &str) -> Result<(), Refusal> {
    size::check_text("the description", document, MAX_OBJECT_BYTES)
}
