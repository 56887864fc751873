//! Decides which parts of a release a rollback restores.

use super::{RecordedRelease, newest, order};
use crate::plan::{Deployed, DeployedService, files_of};
use crate::{
    At, ContentData, Contents, ImageSource, Stack, StackNetwork, StackSecretOrConfig, StackService,
    route_labels,
};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{BACKUP_LABEL_PREFIX, SCHEDULE_LABEL, STACK_LABEL, SecretOrConfigKind, ServiceMode};
use swarm_services::read_backups;
use swarm_spec::{SecretOrConfigDocument, ServiceSpec};

pub struct Restored {
    pub stack: Stack,
    /// The parts of the release that the rollback leaves out.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

/// The stack that a rollback to the release deploys.
pub fn restore(release: &RecordedRelease, deployed: &Deployed) -> Restored {
    let mut stack = recorded_stack(release);
    let job_note = |name| format!("job \"{name}\" is not rolled back, because that would run it again");
    let mut notes: Vec<String> = stack.inactive_services.iter().map(job_note).collect();
    for service in &mut stack.services {
        if let Some(known) = deployed.services.get(&service.name) {
            notes.extend(choose_replicas(service, known, release));
            keep_restarts(&mut service.spec, known);
            keep_backups(&mut service.spec, known);
        }
    }
    order::sort(&mut stack.services, release, deployed);
    let mut warnings = Vec::new();
    let of_routes = route_secrets(&stack.services);
    for file in stack.files.iter_mut().filter(|file| file.contents.is_some()) {
        let (kind, name, number) = (file.kind, &file.name, release.number);
        let key = (kind, name.clone());
        let Some(versions) = release.files.get(&key) else { continue };
        let has_changed = newest(versions).is_some_and(|recorded| !recorded.is_current);
        match deployed.files.get(&key) {
            // An older certificate may have expired, older passwords may have been revoked, and another stack's
            // data is not this one's to change.
            Some(known) if of_routes.contains(&key) || !is_own(&known.labels, release) => {
                file.contents = None;
                notes.extend(has_changed.then(|| format!("{kind} \"{name}\" keeps its current data")));
                continue;
            }
            Some(_) if has_changed => warnings.push(data_warning(kind, name, number)),
            None if kind == SecretOrConfigKind::Secret && has_login_with(&stack.services, name) => warnings.push(format!(
                "secret \"{name}\" is created again with the passwords of release {number}, also those that were revoked since"
            )),
            _ => {}
        }
        if versions.len() > 1 {
            notes.push(format!(
                "release {number} had several versions of {kind} \"{name}\"; all services get the newest"
            ));
        }
    }
    Restored { stack, notes, warnings }
}

/// The release as it was recorded, without the jobs that run when they are deployed.
pub fn recorded_stack(release: &RecordedRelease) -> Stack {
    let runs_at_deploy = |spec: &ServiceSpec| spec.mode.is_job() && !spec.labels.contains_key(SCHEDULE_LABEL);
    let (jobs, others): (Vec<_>, Vec<_>) =
        release.services.iter().partition(|(_, spec)| runs_at_deploy(spec));
    let services: Vec<StackService> = others.into_iter().map(|(name, spec)| service(name, spec)).collect();
    let attached: BTreeSet<&String> = services.iter().flat_map(StackService::networks).collect();
    let networks = release.networks.iter().filter(|(name, _)| attached.contains(name));
    let networks = networks.map(|(name, spec)| StackNetwork {
        at: At::NOWHERE,
        name: name.clone(),
        spec: is_own(&spec.labels, release).then(|| spec.clone()),
    });
    let networks = networks.collect();
    let mounted = services.iter().flat_map(|service| files_of(&service.spec));
    let mut files = route_secrets(&services);
    files.extend(mounted.map(|(kind, name)| (kind, name.clone())));
    Stack {
        networks,
        files: files.into_iter().map(|key| file(key, release)).collect(),
        services,
        build_names: BTreeMap::new(),
        builds: BTreeMap::new(),
        inactive_services: jobs.into_iter().map(|(name, _)| name.clone()).collect(),
        project_volumes: Vec::new(),
        backup: None,
        warnings: Vec::new(),
        origins: BTreeMap::new(),
        context: None,
        notes: Vec::new(),
        sources: Vec::new(),
        restores: Some(release.number),
    }
}

fn service(name: &str, spec: &ServiceSpec) -> StackService {
    StackService {
        at: At::NOWHERE,
        key: name.to_owned(),
        name: name.to_owned(),
        image: spec.task.container.image.clone(),
        source: ImageSource::Named,
        spec: spec.clone(),
        depends_on: Vec::new(),
        client_paths: Vec::new(),
    }
}

fn file(key: (SecretOrConfigKind, String), release: &RecordedRelease) -> StackSecretOrConfig {
    let recorded = release.files.get(&key).and_then(|versions| newest(versions));
    let contents = recorded.map(|recorded| Contents {
        data: ContentData::Released {
            stack: release.stack.clone(),
            number: release.number,
            is_current: recorded.is_current,
        },
        labels: recorded.document.labels.clone(),
        is_template: recorded.document.templating.name == SecretOrConfigDocument::TEMPLATE_DRIVER,
    });
    let (kind, name) = key;
    StackSecretOrConfig { at: At::NOWHERE, kind, name, contents }
}

/// Keeps the current count, unless a later release has set it. Returns a note if that leaves the service stopped.
fn choose_replicas(
    service: &mut StackService,
    known: &DeployedService,
    release: &RecordedRelease,
) -> Option<String> {
    let Some(ServiceMode::Replicated { replicas: current }) = known.spec.mode.resolve() else { return None };
    let Some(ServiceMode::Replicated { replicas: recorded }) = service.spec.mode.resolve() else {
        return None;
    };
    let name = &service.name;
    // An operator may have scaled it since the release was read.
    let rescale = release.rescales.get(name).filter(|rescale| rescale.from == current);
    let replicas = rescale.map_or(current, |rescale| rescale.to);
    service.spec.mode.replicated.get_or_insert_default().replicas = Some(replicas);
    (replicas == 0 && recorded > 0).then(|| {
        format!(
            "service \"{name}\" stays at 0 replicas; `swarmctl service scale {name}={recorded}` starts it"
        )
    })
}

/// A rollback undoes no restart.
fn keep_restarts(spec: &mut ServiceSpec, known: &DeployedService) {
    // The tasks that an unfinished update has not reached keep running only if the counter is theirs.
    let stable = known.previous.as_ref().filter(|_| known.has_unfinished_update);
    spec.task.force_update = stable.unwrap_or(&known.spec).task.force_update;
    spec.task.container.set_renewal(stable.unwrap_or(&known.spec).task.container.renewal());
}

/// A rollback ends no backups, unless its spec cannot have them. It changes no file of a node either, so their copies stay the newest.
fn keep_backups(spec: &mut ServiceSpec, known: &DeployedService) {
    let current = known.spec.bind_copies();
    let mut copies = spec.bind_copies();
    copies.retain(|old| known.spec.task.container.mounts.iter().all(|mount| !old.is_of(mount)));
    spec.set_bind_copies([current, copies].concat());
    for (key, policy) in known.spec.labels.iter().filter(|(key, _)| key.starts_with(BACKUP_LABEL_PREFIX)) {
        spec.labels.insert(key.clone(), policy.clone());
        if read_backups(spec).is_err() {
            spec.labels.remove(key);
        }
    }
}

fn route_secrets(services: &[StackService]) -> BTreeSet<(SecretOrConfigKind, String)> {
    let names = services.iter().flat_map(|service| route_labels::secrets(&service.spec.labels));
    names.map(|name| (SecretOrConfigKind::Secret, name)).collect()
}

fn has_login_with(services: &[StackService], secret: &str) -> bool {
    let mut routes = services.iter().flat_map(|service| route_labels::of_labels(&service.spec.labels));
    routes.any(|route| route.basic_auth.as_deref() == Some(secret))
}

fn is_own(labels: &BTreeMap<String, String>, release: &RecordedRelease) -> bool {
    labels.get(STACK_LABEL) == Some(&release.stack)
}

fn data_warning(kind: SecretOrConfigKind, name: &str, number: u32) -> String {
    let limit = match kind {
        SecretOrConfigKind::Secret => "; this does not change a password that a database has stored",
        SecretOrConfigKind::Config => "",
    };
    format!("{kind} \"{name}\" returns to its data of release {number}{limit}")
}
