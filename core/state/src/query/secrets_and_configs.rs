//! Reads secrets and configs.

use super::{only_match, with_id_prefix};
use crate::{Refusal, State};
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::sync::Arc;
use swarm_model::{
    NodeId, Purpose, Revision, SecretOrConfig, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind,
    SecretOrConfigRef, Service, StoredSpec, Task,
};

impl State {
    pub fn file(&self, id: &SecretOrConfigId) -> Option<&SecretOrConfig> {
        self.tables.files.get(id).map(|file| &**file)
    }

    /// Sorted by id.
    pub fn files(&self) -> impl ExactSizeIterator<Item = &SecretOrConfig> {
        self.tables.files.values().map(|file| &**file)
    }

    /// Finds a secret or config by full id, name, or unique prefix of its id.
    pub fn resolve_secret_or_config(
        &self,
        kind: SecretOrConfigKind,
        reference: &str,
        purpose: Purpose,
    ) -> Result<&SecretOrConfig, Refusal> {
        let is_kind = |file: &&SecretOrConfig| file.kind == kind;
        if let Some(file) = reference.parse().ok().and_then(|id| self.file(&id)).filter(is_kind) {
            return Ok(file);
        }
        let named = self.indices.file_names.get(&(kind, reference.to_string()));
        if let Some(file) = named.and_then(|id| self.file(id)) {
            return Ok(file);
        }
        let prefix = reference.to_ascii_lowercase();
        let found = with_id_prefix(&self.tables.files, &prefix).filter(is_kind);
        match only_match(kind.as_str(), reference, found)? {
            Some(file) => {
                purpose.check_prefix(reference)?;
                Ok(file)
            }
            None => Err(Refusal::FileNotFound { kind, reference: reference.into() }),
        }
    }

    /// The contents of a secret or config, if a task on this node needs this version of it.
    pub fn secret_or_config_for(
        &self,
        node: &NodeId,
        file: &SecretOrConfigId,
        version: Revision,
    ) -> Option<&Arc<SecretOrConfigData>> {
        let needs =
            |task: &Task| self.uses_of(task).any(|used| used.file == *file && used.version == version);
        if !self.tasks_on(node).any(needs) {
            return None;
        }
        self.file(file)?.data_of(version)
    }

    /// The versions of a secret or config that services use or can roll back to.
    pub(crate) fn versions_in_use(&self, file: &SecretOrConfigId) -> BTreeSet<Revision> {
        let specs = self.services().flat_map(|service| {
            let for_rollback = service.previous.iter().chain(&service.last_changed).map(|kept| &kept.spec);
            service.earlier.values().chain(for_rollback).chain([&service.spec])
        });
        let stable = self.stages().flat_map(|stage| stage.earlier_specs());
        let uses = specs.chain(stable).flat_map(|spec| spec.files.iter()).filter(|used| used.file == *file);
        uses.map(|used| used.version).collect()
    }

    /// The secrets and configs that have newer data than the service's current spec uses.
    pub fn outdated_files<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = SecretOrConfigId> + 's {
        let is_outdated = |used: &&SecretOrConfigRef| {
            self.file(&used.file).is_some_and(|file| file.version != used.version)
        };
        service.spec.files.iter().filter(is_outdated).map(|used| used.file)
    }

    /// The services whose containers mount a secret or config, or get it when they start again.
    pub(crate) fn services_using(&self, file: SecretOrConfigId) -> impl Iterator<Item = &Service> {
        self.services().filter(move |service| {
            let mut of_routes = service
                .spec
                .routes
                .iter()
                .chain(self.outgoing_logins(service))
                .flat_map(|route| self.route_secrets(route));
            has_file(&service.spec, &file)
                || of_routes.any(|secret| secret.id == file)
                || self.tasks_of(&service.id).any(|task| self.uses_of(task).any(|used| used.file == file))
        })
    }

    /// The secrets and configs in a task's container. None once the task has ended.
    fn uses_of(&self, task: &Task) -> impl Iterator<Item = &SecretOrConfigRef> {
        let service = if task.status.state.is_final() { None } else { self.service(&task.service) };
        let spec = service.and_then(|service| service.spec_of(task.version));
        spec.into_iter().flat_map(|spec| spec.files.iter())
    }
}

fn has_file(spec: &StoredSpec, file: &SecretOrConfigId) -> bool {
    spec.files.iter().any(|used| used.file == *file)
}
