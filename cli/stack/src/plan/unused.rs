//! Finds the networks, secrets and configs of a stack that no service uses after a deploy with `--prune`, which does not remove them.

use super::{Action, Deployed, DeployedService, Step, orphans};
use crate::{Stack, route_labels};
use std::collections::BTreeMap;
use swarm_model::{STACK_LABEL, SecretOrConfigKind, is_step_job};
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnusedObject {
    pub kind: ObjectKind,
    pub name: String,
    /// A service that cannot be rolled back once the object is removed.
    pub rollback_of: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectKind {
    Network,
    SecretOrConfig(SecretOrConfigKind),
}

/// A spec's reference to an object.
struct Reference<'s> {
    kind: ObjectKind,
    name: String,
    /// The path of a secret or config in the container.
    target: Option<&'s str>,
}

/// The objects that a service refers to after the deploy.
struct ServiceReferences<'s> {
    service: &'s str,
    current: Vec<Reference<'s>>,
    /// The references of the version that a rollback restores.
    previous: Vec<Reference<'s>>,
}

pub fn find(name: &str, stack: &Stack, deployed: &Deployed, steps: &[Step]) -> Vec<UnusedObject> {
    let pruned = orphans::find(name, stack, deployed);
    let remaining = deployed
        .services
        .iter()
        .filter(|(service, known)| !pruned.contains_key(service) && !is_step_job(&known.spec.labels));
    let services: Vec<_> =
        remaining.map(|(service, known)| ServiceReferences::new(service, known, steps)).collect();
    let unlisted = unlisted_objects(name, stack, deployed);
    unlisted.into_iter().filter_map(|(kind, object)| unused(kind, object, &services)).collect()
}

/// The objects with the stack's label that no active service in the files uses.
fn unlisted_objects<'d>(name: &str, stack: &Stack, deployed: &'d Deployed) -> Vec<(ObjectKind, &'d str)> {
    let is_own =
        |labels: &BTreeMap<String, String>| labels.get(STACK_LABEL).is_some_and(|owner| owner == name);
    let mut objects = Vec::new();
    for (network, spec) in &deployed.networks {
        if is_own(&spec.labels) && !stack.networks.iter().any(|listed| listed.name == *network) {
            objects.push((ObjectKind::Network, network.as_str()));
        }
    }
    for ((kind, file), known) in &deployed.files {
        if is_own(&known.labels)
            && !stack.files.iter().any(|listed| listed.kind == *kind && listed.name == *file)
        {
            objects.push((ObjectKind::SecretOrConfig(*kind), file.as_str()));
        }
    }
    objects
}

/// `None` if a service uses the object, or keeps it for a rollback as the older version of a secret or config.
fn unused(kind: ObjectKind, name: &str, services: &[ServiceReferences<'_>]) -> Option<UnusedObject> {
    let is_object = |reference: &Reference<'_>| reference.kind == kind && reference.name == name;
    let mut rollback_of = None;
    for service in services {
        let previous = service.previous.iter().find(|reference| is_object(reference));
        if service.current.iter().any(is_object) || previous.is_some_and(|old| service.has_successor_of(old))
        {
            return None;
        }
        rollback_of = rollback_of.or(previous.map(|_| service.service));
    }
    Some(UnusedObject { kind, name: name.to_owned(), rollback_of: rollback_of.map(str::to_owned) })
}

impl<'s> ServiceReferences<'s> {
    fn new(service: &'s str, known: &'s DeployedService, steps: &'s [Step]) -> Self {
        let (mut current, mut previous) = (&known.spec, Vec::from_iter(&known.previous));
        for step in steps.iter().filter(|step| step.name == service) {
            match &step.action {
                // After a failed update, a rollback restores the version before it.
                Action::UpdateService { spec, .. } if known.is_rollout_paused => {
                    current = spec.as_ref();
                    previous.push(&known.spec);
                }
                Action::UpdateService { spec, .. } => {
                    (current, previous) = (spec.as_ref(), vec![&known.spec])
                }
                Action::CreateService(spec) => (current, previous) = (spec.as_ref(), Vec::new()),
                _ => {}
            }
        }
        Self {
            service,
            current: references(current),
            previous: previous.into_iter().flat_map(references).collect(),
        }
    }

    /// True if another secret or config has taken the path of `old`.
    fn has_successor_of(&self, old: &Reference<'_>) -> bool {
        old.target.is_some()
            && self.current.iter().any(|new| new.kind == old.kind && new.target == old.target)
    }
}

fn references(spec: &ServiceSpec) -> Vec<Reference<'_>> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().map(|used| (SecretOrConfigKind::Secret, &used.name, &used.file));
    let configs = container.configs.iter().map(|used| (SecretOrConfigKind::Config, &used.name, &used.file));
    let files = secrets.chain(configs).map(|(kind, name, file)| Reference {
        kind: ObjectKind::SecretOrConfig(kind),
        name: name.clone(),
        target: Some(file.name.as_str()),
    });
    let attachments = spec.task.networks.iter().chain(&spec.legacy_networks);
    let networks = attachments.map(|used| Reference {
        kind: ObjectKind::Network,
        name: used.target.clone(),
        target: None,
    });
    let of_routes = route_labels::secrets(&spec.labels);
    let kind = ObjectKind::SecretOrConfig(SecretOrConfigKind::Secret);
    networks.chain(files).chain(of_routes.map(|name| Reference { kind, name, target: None })).collect()
}
