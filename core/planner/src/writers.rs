//! Finds the services that already write to the storage which a changed service is about to get.
//!
//! Within a stack, the file says what is shared, and a deploy orders the handovers. Nothing does that between stacks.

use crate::obstacle::mismatch;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{Service, StoredSpec, is_derived_job, stack_name};
use swarm_services::{Clash, DataKind, Harm, Writer};
use swarm_state::State;

/// The worst clash with a service outside the stack, for each mount. One that `before` had too is left out, so whatever runs stays
/// updatable.
pub fn new_clashes<'s>(state: &'s State, after: &StoredSpec, before: Option<&StoredSpec>) -> Vec<Clash<'s>> {
    let Some(writer) = Writer::of(after) else { return Vec::new() };
    let earlier = before.and_then(Writer::of);
    let is_same = |old: &Writer<'_>| {
        old.storage == writer.storage && old.spec.placement.constraints == after.placement.constraints
    };
    if earlier.as_ref().is_some_and(is_same) {
        return Vec::new();
    }
    let mut clashes = Vec::new();
    for other in outside_specs(state, after).filter_map(Writer::of) {
        let known =
            earlier.as_ref().map(|earlier| possible_clashes(state, earlier, &other)).unwrap_or_default();
        let is_known = |new: &Clash<'_>| {
            known.iter().any(|old| old.storage.source == new.storage.source && old.harm >= new.harm)
        };
        clashes.extend(possible_clashes(state, &writer, &other).into_iter().filter(|clash| !is_known(clash)));
    }
    // Whoever gives one volume to two services outside any stack means to share it.
    clashes.retain(|clash| {
        clash.harm == Harm::Corruption || stack_name(&after.labels) != stack_name(&clash.other.labels)
    });
    clashes
        .sort_by_key(|clash| (clash.storage.source.clone(), Reverse(clash.harm), clash.other.name.clone()));
    clashes.dedup_by(|a, b| a.storage.source == b.storage.source);
    clashes
}

/// A warning if the stack runs the same database server twice on the same files.
pub fn twin_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    let stack = stack_name(&spec.labels)?;
    let writer = Writer::of(spec).filter(Writer::has_database)?;
    let specs = state.services().map(|service| &*service.spec);
    let siblings = specs.filter(|other| other.name != spec.name && stack_name(&other.labels) == Some(stack));
    let twins = siblings.filter_map(Writer::of).filter(|other| writer.is_twin_of(other));
    let mut clashes = twins.flat_map(|other| possible_clashes(state, &writer, &other));
    let Clash { storage, other, .. } = clashes.find(|clash| clash.harm == Harm::Corruption)?;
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
