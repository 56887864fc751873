//! Finds the migrations that have to run again on restored data: `pre_start` hooks, and jobs that other services depend on.

use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{
    DnsName, HookState, NodeState, Revision, Service, Task, TaskState, VolumeRestore, is_derived_job,
};

#[derive(Debug, Default)]
pub struct Migrations<'s> {
    pub repeated: Vec<&'s Service>,
    /// They depend on a repeated job, so they stop until it has completed.
    pub dependents: Vec<&'s Service>,
    /// Each with a reason that follows "because".
    pub skipped: Vec<(&'s Service, &'static str)>,
}

/// Tells whether a stack's data was migrated between two points in time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MigrationMark {
    pub activity: MigrationActivity,
    /// Rises with each migration, but not with each retry.
    latest: Revision,
}

/// That of several migrations is the greatest. A job that has failed may be retried forever, so nothing should wait for its retries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MigrationActivity {
    #[default]
    Idle,
    AwaitsRetry,
    Retrying,
    Running,
}

impl MigrationActivity {
    fn of_job(task: &Task) -> Self {
        match (task.status.has_running_container(), task.status.failures) {
            (true, 0) => Self::Running,
            (true, _) => Self::Retrying,
            (false, 1..) if task.is_live() => Self::AwaitsRetry,
            (false, _) => Self::Idle,
        }
    }

    pub fn may_write(self) -> bool {
        self >= Self::Retrying
    }
}

impl State {
    /// A task on a lost node counts as idle, because the node may never return.
    pub fn migration_mark(&self, stack: &str) -> MigrationMark {
        let may_run = |task: &Task| {
            self.node(&task.node)
                .is_some_and(|node| !matches!(node.status.state, NodeState::Down | NodeState::Disconnected))
        };
        let mut mark = MigrationMark::default();
        for service in self.services().filter(|service| service.stack.as_deref() == Some(stack)) {
            if let Some(hook) = &service.gates.hook {
                if hook.state == HookState::Running || self.step_tasks(service).any(may_run) {
                    mark.activity = MigrationActivity::Running;
                }
                mark.latest = mark.latest.max(hook.started);
            }
            if service.spec.mode.is_job() && self.is_migration(service) {
                for task in self.tasks_of(&service.id) {
                    if may_run(task) {
                        mark.activity = mark.activity.max(MigrationActivity::of_job(task));
                    }
                    if task.status.failures == 0 || !task.is_live() {
                        mark.latest = mark.latest.max(task.revision);
                    }
                }
            }
        }
        mark
    }

    /// True if a migration of the stack was active after `since_ms`, and its last attempt has failed.
    pub fn has_failed_migration(&self, stack: &str, since_ms: u64) -> bool {
        let services = self.services().filter(|service| service.stack.as_deref() == Some(stack));
        let mut failed = services.filter(|service| self.is_failed_migration(service));
        failed.any(|migration| self.last_active_ms(migration) >= since_ms)
    }

    fn is_failed_migration(&self, service: &Service) -> bool {
        let hook = service.gates.hook.as_ref();
        let has_failed = |task: &Task| task.status.failures > 0 || task.status.state == TaskState::Failed;
        let is_unfinished_job = service.spec.mode.is_job() && !service.is_good;
        hook.is_some_and(|hook| matches!(hook.state, HookState::Failed(_)))
            || (is_unfinished_job && self.tasks_of(&service.id).any(has_failed) && self.is_migration(service))
    }

    /// The services that mount the restored volumes.
    pub fn restore_users(&self, restore: &VolumeRestore) -> Vec<&Service> {
        let mounts = restore.holder.into_iter().chain([restore.node]).flat_map(|node| self.mounts_on(node));
        let users = mounts.filter(|(_, names)| names.iter().any(|name| restore.volumes.contains_key(name)));
        let by_name: BTreeMap<_, _> = users.map(|(service, _)| (&service.spec.name, service)).collect();
        by_name.into_values().filter(|service| !is_derived_job(&service.spec.labels)).collect()
    }

    /// The migrations that mount the volumes or depend on a service that does. `depends_on` is optional, so the stack's other
    /// migrations count too if they have run since the backup.
    pub fn migrations_after(&self, restore: &VolumeRestore) -> Migrations<'_> {
        let users = self.restore_users(restore);
        let concerns = |service: &&Service| {
            users.iter().any(|user| self.may_migrate(service, user, restore.backup.at_ms))
        };
        let mut found = Migrations::default();
        for migration in self.services().filter(|service| self.is_migration(service)).filter(concerns) {
            match self.reason_to_skip(migration, restore) {
                Some(reason) => found.skipped.push((migration, reason)),
                None => found.repeated.push(migration),
            }
        }
        let is_repeated = |service: &Service| found.repeated.iter().any(|repeated| repeated.id == service.id);
        let needs_job = |service: &&Service| {
            self.dependencies_of(service).any(|job| job.spec.mode.is_job() && is_repeated(job))
        };
        let others = self.services().filter(|service| !service.spec.mode.is_job() && !is_repeated(service));
        found.dependents = others.filter(needs_job).collect();
        found
    }

    fn may_migrate(&self, migration: &Service, user: &Service, backup_ms: u64) -> bool {
        let is_of_stack = user.stack.is_some() && user.stack == migration.stack;
        let needs_user = || self.all_dependencies_of(migration).iter().any(|needed| needed.id == user.id);
        migration.id == user.id
            || (is_of_stack && (self.last_active_ms(migration) >= backup_ms || needs_user()))
    }

    fn last_active_ms(&self, migration: &Service) -> u64 {
        let began_ms = migration.gates.hook.as_ref().map_or(migration.updated_ms, |hook| hook.started_ms);
        let jobs = migration.step_jobs().iter().chain(migration.spec.mode.is_job().then_some(&migration.id));
        let statuses = jobs.flat_map(|job| self.tasks_of(job)).map(|task| &task.status);
        statuses
            .map(|status| if status.state.is_final() { status.since_ms } else { u64::MAX })
            .fold(began_ms, u64::max)
    }

    pub fn is_migration(&self, service: &Service) -> bool {
        let needs_it = |other: &Service| self.dependencies_of(other).any(|needed| needed.id == service.id);
        let is_plain_job = service.spec.mode.is_job() && !service.is_scheduled();
        service.spec.hook_steps > 0
            || (is_plain_job && self.services().filter(|other| other.stack == service.stack).any(needs_it))
    }

    fn reason_to_skip(&self, migration: &Service, restore: &VolumeRestore) -> Option<&'static str> {
        let is_job = migration.spec.mode.is_job();
        let other_hook = migration.gates.hook.as_ref().filter(|hook| hook.container != migration.container());
        if restore.skips_migrations {
            Some("you have passed `--no-migrations`")
        } else if migration.is_paused() || (is_job && !migration.is_good) {
            // A paused rollout runs no hook, so its tasks would never return.
            Some("its last deploy has not succeeded")
        } else if is_job && self.is_left_by_rollback(migration) {
            Some("they belong to a release that was rolled back")
        } else if !migration.awaits_hook()
            && other_hook.is_some()
            && self.last_active_ms(migration) < restore.backup.at_ms
        {
            // After a rollback, the older steps may reject the newer schema.
            Some("this version has already run on that data without them")
        } else {
            None
        }
    }

    /// A rollback changes no job.
    fn is_left_by_rollback(&self, job: &Service) -> bool {
        let Some(history) = job.stack.as_deref().and_then(|stack| self.history(stack)) else { return false };
        let mut target = None;
        for release in history.releases.iter().rev() {
            match (target, release.restores) {
                (None, None) => return false,
                (Some(number), _) if number != release.number => {}
                (_, Some(earlier)) => target = Some(earlier),
                (Some(_), None) => {
                    return release
                        .services
                        .get(&job.spec.name)
                        .is_none_or(|then| then.container != job.container());
                }
            }
        }
        true
    }

    /// The services that must be up before this one migrates or starts on the data of `users`. A user that is no declared dependency counts
    /// only if it waits for no migration itself, so that no two services wait for each other.
    pub(crate) fn prerequisites(&self, service: &Service, users: &[&Service]) -> BTreeSet<DnsName> {
        let mut needed = self.all_dependencies_of(service);
        needed.retain(|other| other.is_good || !other.spec.mode.is_job());
        let is_server = |other: &Service| other.spec.hook_steps == 0 && !other.spec.mode.is_job();
        let is_independent =
            |user: &&Service| is_server(user) && self.all_dependencies_of(user).into_iter().all(is_server);
        if users.iter().all(|user| user.id != service.id) {
            needed.extend(users.iter().copied().filter(is_independent));
        }
        needed.into_iter().map(|other| other.spec.name.clone()).collect()
    }

    /// The required `depends_on` in the last release of the service's stack.
    fn dependencies_of<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Service> {
        let stack = service.stack.as_deref().unwrap_or_default();
        let release = self.history(stack).and_then(|history| history.releases.last());
        let waits = release.and_then(|release| release.dependencies.get(service.spec.name.as_str()));
        let required = waits.into_iter().flatten().filter(|wait| wait.is_required);
        required.filter_map(move |wait| self.service_of_stack(stack, &wait.service))
    }

    /// Also those through others.
    pub fn all_dependencies_of<'s>(&'s self, service: &'s Service) -> Vec<&'s Service> {
        let mut found = BTreeMap::new();
        let mut open = Vec::from([service]);
        while let Some(next) = open.pop() {
            for needed in self.dependencies_of(next).filter(|needed| needed.id != service.id) {
                open.extend(found.insert(needed.id, needed).is_none().then_some(needed));
            }
        }
        found.into_values().collect()
    }
}
