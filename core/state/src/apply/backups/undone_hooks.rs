//! Tracks the hooks whose work a restore has undone, although it does not repeat them (`Gates::undone_hooks`). They belong to
//! versions that are newer than the running one, and another rollback may return to those.

use crate::State;
use crate::apply::Step;
use crate::spec_edits::is_same_program;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{Release, Revision, Service, StoredSpec, VolumeRestore};

/// Call this for a completed restore.
pub fn note(step: &mut Step<'_>, restore: &VolumeRestore) {
    let users = step.state.restore_users(restore);
    let may_migrate = |service: &&Service| {
        users
            .iter()
            .any(|user| user.id == service.id || (user.stack.is_some() && user.stack == service.stack))
    };
    let affected = step.state.services().filter(may_migrate);
    for service in affected.filter_map(|service| noted(step.state, service)).collect::<Vec<_>>() {
        step.state.put_service(service, &mut step.events);
    }
}

/// True if the data may lack the migrations of a spec to which the service returns.
pub fn includes(state: &State, service: &Service, target: &StoredSpec) -> bool {
    let undone = &service.gates.undone_hooks;
    !undone.is_empty() && containers(state, service, target).any(|one| undone.contains(&one))
}

/// Call this when a hook has succeeded. It has done the work of the older ones too.
pub fn keep_newer(state: &State, service: &mut Service) {
    if !service.gates.undone_hooks.is_empty() {
        service.gates.undone_hooks = &service.gates.undone_hooks & &newer_hooks(state, service);
    }
}

fn noted(state: &State, before: &Service) -> Option<Service> {
    let undone = newer_hooks(state, before);
    let mut service = (undone != before.gates.undone_hooks).then(|| before.clone())?;
    service.gates.undone_hooks = undone;
    Some(service)
}

fn newer_hooks(state: &State, service: &Service) -> BTreeSet<Revision> {
    let current = Age::of(state, service, &service.spec);
    known_specs(state, service)
        .filter(|(_, spec)| spec.hook_steps > 0 && Age::of(state, service, spec).is_newer_than(&current))
        .map(|(container, _)| container)
        .collect()
}

/// A rollback gives a program a new release, and can give it a new container, so the first ones tell its age.
struct Age {
    release: Option<u32>,
    container: Option<Revision>,
}

impl Age {
    fn of(state: &State, service: &Service, program: &StoredSpec) -> Self {
        Self {
            release: first_release(state, service, program),
            container: containers(state, service, program).min(),
        }
    }

    fn is_newer_than(&self, other: &Self) -> bool {
        match (self.release, other.release) {
            (Some(own), Some(theirs)) if own != theirs => own > theirs,
            _ => self.container > other.container,
        }
    }
}

/// It may have left the history since a rollback returned to it.
fn first_release(state: &State, service: &Service, program: &StoredSpec) -> Option<u32> {
    let has_program = |release: &&Release| {
        release.services.get(&service.spec.name).is_some_and(|then| is_same_program(&then.spec, program))
    };
    releases(state, service)
        .filter(has_program)
        .map(|release| release.restores.unwrap_or(release.number))
        .min()
}

fn releases<'s>(state: &'s State, service: &Service) -> impl Iterator<Item = &'s Release> {
    let history = service.stack.as_deref().and_then(|stack| state.history(stack));
    history.into_iter().flat_map(|history| &history.releases).map(AsRef::as_ref)
}

fn containers<'s>(
    state: &'s State,
    service: &'s Service,
    program: &StoredSpec,
) -> impl Iterator<Item = Revision> {
    let same = known_specs(state, service).filter(move |(_, spec)| is_same_program(spec, program));
    same.map(|(container, _)| container)
}

/// The current spec and those that a rollback can restore, each with its container.
fn known_specs<'s>(
    state: &'s State,
    service: &'s Service,
) -> impl Iterator<Item = (Revision, &'s StoredSpec)> {
    let released = releases(state, service).filter_map(|release| release.services.get(&service.spec.name));
    let earlier = service.previous.iter().chain(&service.last_changed);
    released
        .map(|then| (then.container, &*then.spec))
        .chain(earlier.map(|then| (service.container_of(then.version), &*then.spec)))
        .chain([(service.container(), &*service.spec)])
}
