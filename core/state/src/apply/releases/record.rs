//! Copies services, with their networks, secrets and configs, into releases.

use crate::apply::Step;
use crate::limits::MAX_CHANGES_BYTES;
use crate::{NewRelease, State, size};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AwaitedService, DnsName, Escaped, Release, ReleasedFile, ReleasedService, Revision, SecretOrConfig,
    SecretOrConfigId, Service, ServiceId, StackHistory, StoredSpec, is_derived_job,
};

const MAX_LINE_CHARACTERS: usize = 500;

/// Adds a release with the stack's current services, and returns its number.
pub fn add_release(step: &Step<'_>, history: &mut StackHistory, new: &NewRelease) -> u32 {
    history.last_number = history.last_number.saturating_add(1);
    let mut release = Release {
        number: history.last_number,
        started_ms: step.wall_ms,
        user: plain_line(&new.user),
        message: new.message.clone(),
        restores: new.restores,
        changes: bounded_changes(&new.changes),
        services: BTreeMap::new(),
        networks: BTreeMap::new(),
        result: None,
        awaited: BTreeMap::new(),
        is_too_large: false,
        run: None,
        dependencies: BTreeMap::new(),
        rescaled: BTreeMap::new(),
        undone: BTreeSet::new(),
    };
    for service in step.state.services().filter(|service| service.stack.as_ref() == Some(&history.stack)) {
        let name = &service.spec.name;
        let is_abandoned = (is_only_prepared(step.state, service) && !new.kept.contains(name))
            || (awaits_route(step.state, service) && new.orphans.contains(name));
        if is_derived_job(&service.spec.labels) || new.removed.contains(name) || is_abandoned {
            continue;
        }
        let is_orphan = is_orphan(history, new, name);
        let copy = copy_service(step.state, service, &mut history.files);
        release.services.insert(name.clone(), ReleasedService { is_orphan, ..copy });
        if new.kept.contains(name) {
            release.awaited.insert(name.clone(), Some(awaited(service, step.index)));
        }
    }
    release.awaited.extend(new.changed.iter().map(|name| (name.clone(), None)));
    copy_networks(step.state, &mut release);
    history.releases.push(Arc::new(release));
    history.last_number
}

/// A failed rename leaves such a service. No rollback could return to a release that had it, because it awaits its hook.
pub fn is_only_prepared(state: &State, service: &Service) -> bool {
    service.gates.is_start_held && state.tasks_of(&service.id).all(|task| !task.status.has_had_container())
}

/// A failed rename can leave such a service too. A rollback cannot restore two services with one route.
fn awaits_route(state: &State, service: &Service) -> bool {
    service.spec.routes.iter().any(|route| state.is_queued(service, route))
}

/// A rollback deploys all services of its target, including those that had left the files.
fn is_orphan(history: &StackHistory, new: &NewRelease, name: &DnsName) -> bool {
    let restored = new.restores.and_then(|number| history.release(number)?.services.get(name));
    new.orphans.contains(name) || restored.is_some_and(|service| service.is_orphan)
}

/// Returns the history of a service's stack, with the service as release `number` has just changed it. `None` if that release is gone.
pub fn with_change(step: &Step<'_>, service: ServiceId, number: u32) -> Option<StackHistory> {
    let service = step.state.service(&service).filter(|service| !is_derived_job(&service.spec.labels))?;
    let history = step.state.history(service.stack.as_deref()?)?;
    let mut history = history.release(number).map(|_| history.clone())?;
    let (name, copy) = (&service.spec.name, copy_service(step.state, service, &mut history.files));
    // A deploy that began later has copied the service before this change.
    for release in history.releases.iter_mut().filter(|release| release.number >= number) {
        let is_changed = release.number == number;
        if !is_changed && release.services.get(name).is_some_and(|later| later.is_changed) {
            break;
        }
        let release = Arc::make_mut(release);
        if let Some(entry) = release.awaited.get_mut(name).filter(|entry| is_changed || entry.is_some()) {
            *entry = Some(awaited(service, step.index));
        }
        if !release.is_too_large {
            let is_orphan = release.services.get(name).is_some_and(|known| known.is_orphan);
            release.services.insert(name.clone(), ReleasedService { is_changed, is_orphan, ..copy.clone() });
            copy_networks(step.state, release);
        }
    }
    Some(history)
}

/// Returns the history of a secret's stack, with the data that release `number` has just given it. Routes follow new data without a
/// change of their service, so [`with_change`] does not record it.
pub fn with_route_secret(state: &State, secret: SecretOrConfigId, number: u32) -> Option<StackHistory> {
    let secret = state.file(&secret)?;
    let mut history = state.history(secret.stack.as_deref()?)?.clone();
    let release = Arc::make_mut(history.releases.iter_mut().find(|release| release.number == number)?);
    let copy = copy_file(secret, secret.version)?;
    let mut is_used = false;
    for ReleasedService { spec, files, .. } in release.services.values_mut() {
        let is_mounted = spec.files.iter().any(|used| used.file == secret.id);
        for key in files.iter_mut().filter(|(id, _)| *id == secret.id && !is_mounted) {
            *key = copy.key();
            is_used = true;
        }
    }
    if history.files.iter().all(|other| other.key() != copy.key()) {
        history.files.push(copy);
    }
    is_used.then_some(history)
}

fn awaited(service: &Service, since: Revision) -> AwaitedService {
    AwaitedService { id: service.id, container: service.container(), since, was_stable: false }
}

/// Also adds the stack's own secrets and configs that the service needs to `kept`.
fn copy_service(state: &State, service: &Service, kept: &mut Vec<ReleasedFile>) -> ReleasedService {
    let spec = &service.spec;
    let mounted = spec.files.iter().filter_map(|used| Some((state.file(&used.file)?, used.version)));
    let of_routes = spec.routes.iter().flat_map(|route| state.route_secrets(route));
    let used = mounted.chain(of_routes.map(|secret| (secret, secret.version)));
    let own = used.filter(|(file, _)| file.stack == service.stack);
    let mut files = Vec::new();
    for file in own.filter_map(|(file, version)| copy_file(file, version)) {
        files.push(file.key());
        if kept.iter().all(|other| other.key() != file.key()) {
            kept.push(file);
        }
    }
    ReleasedService {
        id: service.id,
        spec: Arc::new(StoredSpec { login: None, ..StoredSpec::clone(spec) }),
        container: service.container(),
        files,
        is_changed: false,
        is_orphan: false,
        is_probed: service.is_probed(service.version),
        awaits_hook: service.awaits_hook(),
    }
}

fn copy_file(file: &SecretOrConfig, version: Revision) -> Option<ReleasedFile> {
    let (document, data) = (Arc::clone(&file.document), Arc::clone(file.data_of(version)?));
    Some(ReleasedFile { id: file.id, version, kind: file.kind, name: file.name.clone(), document, data })
}

fn copy_networks(state: &State, release: &mut Release) {
    let attachments = release.services.values().flat_map(|service| &service.spec.networks);
    let used: BTreeSet<_> = attachments.map(|attachment| attachment.network).collect();
    release.networks.retain(|id, _| used.contains(id));
    for network in used.iter().filter_map(|id| state.network(id)) {
        release.networks.entry(network.id).or_insert_with(|| network.spec.clone());
    }
}

/// Escapes and shortens a text, because a deploy must not fail over its description.
pub fn plain_line(text: &str) -> String {
    let escaped = Escaped(text).to_string();
    let mut characters = escaped.chars();
    let mut line: String = characters.by_ref().take(MAX_LINE_CHARACTERS).collect();
    line.extend(characters.next().map(|_| '…'));
    line
}

fn bounded_changes(changes: &[String]) -> Vec<String> {
    let (mut lines, mut bytes) = (Vec::new(), 0);
    for line in changes.iter().map(|line| plain_line(line)) {
        bytes += size::of_line(&line);
        if bytes > MAX_CHANGES_BYTES {
            lines.push(format!("… and {} more", changes.len() - lines.len()));
            break;
        }
        lines.push(line);
    }
    lines
}
