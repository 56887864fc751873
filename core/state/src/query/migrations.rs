//! Finds the migrations that have to run again on restored data: `pre_start` hooks, and jobs that other services depend on.

use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{DnsName, Service, VolumeRestore, is_derived_job};

impl State {
    /// The services that mount the restored volumes.
    pub fn restore_users(&self, restore: &VolumeRestore) -> Vec<&Service> {
        let mounts = restore.holder.into_iter().chain([restore.node]).flat_map(|node| self.mounts_on(node));
        let users = mounts.filter(|(_, names)| names.iter().any(|name| restore.volumes.contains_key(name)));
        let by_name: BTreeMap<_, _> = users.map(|(service, _)| (&service.spec.name, service)).collect();
        by_name.into_values().filter(|service| !is_derived_job(&service.spec.labels)).collect()
    }

    /// The migrations that mount the volumes or depend on a service that does. `depends_on` is optional, so the stack's other
    /// migrations count too if they have run since the backup.
    pub fn migrations_after(&self, restore: &VolumeRestore) -> Vec<&Service> {
        let users = self.restore_users(restore);
        let migrations = self.services().filter(|service| self.is_migration(service));
        migrations
            .filter(|service| users.iter().any(|user| self.may_migrate(service, user, restore.backup.at_ms)))
            .collect()
    }

    fn may_migrate(&self, migration: &Service, user: &Service, backup_ms: u64) -> bool {
        let ran_ms = migration.gates.hook.as_ref().map_or(migration.updated_ms, |hook| hook.started_ms);
        let is_of_stack = user.stack.is_some() && user.stack == migration.stack;
        migration.id == user.id || (is_of_stack && (ran_ms >= backup_ms || self.depends_on(migration, user)))
    }

    fn is_migration(&self, service: &Service) -> bool {
        let needs_it = |other: &Service| self.dependencies_of(other).any(|needed| needed.id == service.id);
        let is_plain_job = service.spec.mode.is_job() && !service.is_scheduled();
        service.spec.hook_steps > 0
            || (is_plain_job && self.services().filter(|other| other.stack == service.stack).any(needs_it))
    }

    /// The services that must be up before a migration runs on the data of `users`.
    pub(crate) fn prerequisites(&self, migration: &Service, users: &[&Service]) -> BTreeSet<DnsName> {
        let mut needed: Vec<&Service> = self.dependencies_of(migration).collect();
        if needed.is_empty() && users.iter().all(|user| user.id != migration.id) {
            let servers =
                users.iter().copied().filter(|user| user.spec.hook_steps == 0 && !user.spec.mode.is_job());
            needed.extend(servers.filter(|user| !self.depends_on(user, migration)));
        }
        needed.into_iter().map(|service| service.spec.name.clone()).collect()
    }

    /// The required `depends_on` in the last release of the service's stack.
    fn dependencies_of<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Service> {
        let stack = service.stack.as_deref().unwrap_or_default();
        let release = self.history(stack).and_then(|history| history.releases.last());
        let waits = release.and_then(|release| release.dependencies.get(service.spec.name.as_str()));
        let required = waits.into_iter().flatten().filter(|wait| wait.is_required);
        required.filter_map(move |wait| self.service_of_stack(stack, &wait.service))
    }

    /// Directly or through others.
    fn depends_on(&self, service: &Service, other: &Service) -> bool {
        let mut seen = BTreeSet::new();
        let mut open = Vec::from([service]);
        while let Some(next) = open.pop() {
            for needed in self.dependencies_of(next) {
                open.extend(seen.insert(needed.id).then_some(needed));
            }
        }
        seen.contains(&other.id)
    }
}
