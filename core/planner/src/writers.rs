//! Finds the services that already write to the storage which a changed service is about to get.
//!
//! Within a stack, the file says what is shared, and a deploy orders the handovers. Nothing does that between stacks.

use crate::obstacle::{Blocked, Prospect, WaitCause, mismatch};
use crate::slots::ServiceView;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Service, StoredSpec, Task, is_derived_job, stack_name};
use swarm_services::{Clash, DataKind, Harm, Writer};
use swarm_state::State;

/// The worst clash with a service outside the stack, for each mount. One that `before` had too is left out, so whatever runs stays
/// updatable. It counts again when the service is scaled up from 0.
pub fn new_clashes<'s>(state: &'s State, after: &StoredSpec, before: Option<&StoredSpec>) -> Vec<Clash<'s>> {
    let Some(writer) = Writer::of(after) else { return Vec::new() };
    let earlier = before.and_then(Writer::of);
    let is_same = |old: &Writer<'_>| {
        old.storage == writer.storage && old.spec.placement.constraints == after.placement.constraints
    };
    let resumes = !writer.is_stopped() && earlier.as_ref().is_some_and(Writer::is_stopped);
    if !resumes && earlier.as_ref().is_some_and(is_same) {
        return Vec::new();
    }
    let mut clashes = Vec::new();
    for other in outside_specs(state, after).filter_map(Writer::of) {
        let known =
            earlier.as_ref().map(|earlier| possible_clashes(state, earlier, &other)).unwrap_or_default();
        let is_known = |new: &Clash<'_>| {
            known.iter().any(|old| old.storage.source == new.storage.source && old.harm >= new.harm)
        };
        for clash in possible_clashes(state, &writer, &other) {
            if !is_known(&clash) {
                clashes.push(clash);
            } else if resumes && !other.is_stopped() {
                // Another program has run beside this one before.
                let harm = if writer.is_twin_of(&other) { clash.harm } else { Harm::MixedFiles };
                clashes.push(Clash { harm, was_own: true, ..clash });
            }
        }
    }
    // Two services without a stack share a volume only on purpose.
    clashes.retain(|clash| {
        clash.harm == Harm::Corruption || stack_name(&after.labels) != stack_name(&clash.other.labels)
    });
    clashes
        .sort_by_key(|clash| (clash.storage.source.clone(), Reverse(clash.harm), clash.other.name.clone()));
    clashes.dedup_by(|a, b| a.storage.source == b.storage.source);
    clashes
}

/// The managers check a change before it is committed, so two at the same moment can both pass. The later service then gets no task.
pub fn earlier_server(view: &ServiceView<'_>) -> Option<Blocked> {
    let ServiceView { state, service, .. } = *view;
    let may_have_storage = !service.spec.local_volumes.is_empty() || service.spec.has_host_rights;
    let writer = may_have_storage.then(|| Writer::of(&service.spec))?.filter(Writer::has_database)?;
    let used = state.tasks_of(&service.id).filter(|task| task.is_live() || task.status.has_had_container());
    let before = used.map(|task| task.version).max().and_then(|version| service.spec_of(version));
    let is_first =
        |other: &Service| other.version < service.version || state.tasks_of(&other.id).any(Task::is_live);
    let is_rival = |other: &StoredSpec| {
        Writer::of(other).is_some_and(|other| !other.is_stopped() && writer.is_twin_of(&other))
            && state.service_named(&other.name).is_some_and(is_first)
    };
    let clashes = new_clashes(state, &service.spec, before.map(|spec| &**spec));
    let clash = clashes.iter().find(|clash| clash.harm == Harm::Corruption && is_rival(clash.other))?;
    // The stack's deployers can read the reason.
    Some(Blocked::new(WaitCause::Volume, Prospect::NoMatch, clash.describe(stack_name(&service.spec.labels))))
}

/// One sentence for each two services that run the same program on one database.
pub fn shared_databases(state: &State) -> Vec<String> {
    let running = state.services().filter(|service| {
        !is_derived_job(&service.spec.labels) && state.tasks_of(&service.id).any(Task::is_live)
    });
    let writers = running.filter_map(|service| Writer::of(&service.spec));
    let mut remaining = Vec::from_iter(writers.filter(Writer::has_database));
    let mut found = Vec::new();
    while let Some(writer) = remaining.pop() {
        found.extend(remaining.iter().filter_map(|other| describe_twins(state, &writer, other)));
    }
    found
}

/// A warning if the stack runs the same database server twice on the same files.
pub fn twin_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    let stack = stack_name(&spec.labels)?;
    let writer = Writer::of(spec).filter(|writer| writer.has_database() && !writer.is_stopped())?;
    let specs = state.services().map(|service| &*service.spec);
    let siblings = specs.filter(|other| other.name != spec.name && stack_name(&other.labels) == Some(stack));
    siblings
        .filter_map(Writer::of)
        .filter(|other| !other.is_stopped())
        .find_map(|other| describe_twins(state, &writer, &other))
}

fn describe_twins(state: &State, writer: &Writer<'_>, other: &Writer<'_>) -> Option<String> {
    let clashes = writer.is_twin_of(other).then(|| possible_clashes(state, writer, other))?;
    let Clash { storage, other, .. } = clashes.into_iter().find(|clash| clash.harm == Harm::Corruption)?;
    let spec = writer.spec;
    let first = (&spec.name).min(&other.name);
    let second = (&spec.name).max(&other.name);
    Some(format!(
        "services \"{first}\" and \"{second}\" run the same program on {storage}, which corrupts a database; give each its own volume"
    ))
}

/// The specs with which services outside the stack of `own` run, or will once the open releases are done.
fn outside_specs<'s>(state: &'s State, own: &StoredSpec) -> impl Iterator<Item = &'s StoredSpec> {
    let stack = stack_name(&own.labels);
    let pending = state.histories().flat_map(|history| state.pending_specs(&history.stack));
    let all = state.services().flat_map(|service| specs_in_use(state, service)).chain(pending);
    let others = all.filter(|other| other.name != own.name && !is_derived_job(&other.labels));
    others.filter(move |other| stack.is_none() || stack != stack_name(&other.labels))
}

fn specs_in_use<'s>(state: &'s State, service: &'s Service) -> impl Iterator<Item = &'s StoredSpec> {
    let live = state.tasks_of(&service.id).filter(|task| task.is_live());
    let versions: BTreeSet<_> = live.map(|task| task.version).chain([service.version]).collect();
    versions.into_iter().filter_map(|version| service.spec_of(version)).map(|spec| &**spec)
}

/// Leaves out the storage of which constraints give each service its own copy.
fn possible_clashes<'s>(state: &State, writer: &Writer<'_>, other: &Writer<'s>) -> Vec<Clash<'s>> {
    let specs = [writer.spec, other.spec];
    let is_per_node = |clash: &Clash<'_>| match clash.storage.kind {
        DataKind::BindMount => !state.is_on_share(&clash.storage.source),
        DataKind::LocalVolume => specs.iter().any(|spec| spec.mode.is_global()),
        DataKind::AnonymousVolume | DataKind::SharedVolume => false,
    };
    let may_meet =
        || state.nodes().any(|node| specs.iter().all(|spec| mismatch(state, spec, node).is_none()));
    let mut clashes = writer.clashes(other);
    clashes.retain(|clash| !is_per_node(clash) || may_meet());
    clashes
}
