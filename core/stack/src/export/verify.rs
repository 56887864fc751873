//! Reads an exported file back, and names the fields that it lacks or changes. Stack files cannot express every spec.

use super::network_name;
use crate::inputs::{Inputs, Source};
use crate::load::read_stack;
use crate::stack::{IMAGE, Stack};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::STACK_LABEL;
use swarm_spec::object::join;
use swarm_spec::{ContainerSpec, Field, SecretOrConfigTarget, ServiceSpec, Style, capability_name, image};

/// Returns a note for each difference. `services` is indexed by the keys in the file. `networks` is the list from Docker's API.
pub fn differences(
    stack: &str,
    text: &str,
    services: &BTreeMap<String, &ServiceSpec>,
    networks: &[Json],
) -> Vec<String> {
    let inputs = Inputs {
        stack,
        files: [Source { name: format!("{stack}.yml"), text: text.into() }].into(),
        variables: &|_| None,
        read: &|_| Ok(Vec::new()),
        exists: &|_| false,
        absolute: &|path| if path.starts_with('/') { path.into() } else { format!("/{path}") },
    };
    let read = match read_stack(&inputs) {
        Ok(read) => read,
        Err((sources, problems)) => {
            return problems
                .iter()
                .map(|problem| format!("{} (fix this before deploying)", Stack::show(&sources, problem)))
                .collect();
        }
    };
    let compare = |reread: crate::StackService| {
        let (before, mut after) = ((*services.get(&reread.key)?).clone(), reread.spec);
        let name = before.name.clone();
        if before.task.networks.is_empty() && before.legacy_networks.is_empty() {
            // Every service of a stack file is on a network.
            after.task.networks.clear();
        }
        let [before, after] = [before, after].map(|spec| comparable(spec, &reread.key, networks));
        let mut paths = Vec::new();
        collect_differences("", &before, &after, &mut paths);
        (!paths.is_empty()).then(|| {
            format!("service \"{name}\" has settings that a stack file cannot express: {}", paths.join(", "))
        })
    };
    read.services.into_iter().filter_map(compare).collect()
}

fn collect_differences(path: &str, before: &Json, after: &Json, found: &mut Vec<String>) {
    let objects = [before, after].map(Json::as_object);
    if before == after {
        return;
    }
    if objects.iter().all(Option::is_none) {
        return found.push(path.into());
    }
    for key in objects.into_iter().flatten().flat_map(|fields| fields.keys()).collect::<BTreeSet<_>>() {
        collect_differences(&join(path, key), super::get(before, key), super::get(after, key), found);
    }
}

/// The spec without what a deployment sets itself, and without differences in order and spelling.
fn comparable(spec: ServiceSpec, key: &str, networks: &[Json]) -> Json {
    let mut spec = ServiceSpec { name: String::new(), ..spec.with_defaults() };
    remove_stack_labels(&mut spec.labels);
    spec.endpoint.ports.sort_by_key(|port| (port.published, port.target));
    let (legacy, task) = (std::mem::take(&mut spec.legacy_networks), &mut spec.task);
    if task.networks.is_empty() {
        task.networks = legacy;
    }
    for attachment in &mut task.networks {
        attachment.target = network_name(networks, &attachment.target).into();
        attachment.aliases.retain(|alias| alias != key);
    }
    task.networks.sort_by(|a, b| a.target.cmp(&b.target));
    task.force_update = 0;
    task.placement.platforms.clear();
    normalize_container(&mut task.container);
    spec.write(Style::Minimal)
}

fn normalize_container(container: &mut ContainerSpec) {
    container.image = image::with_tag(&container.image);
    remove_stack_labels(&mut container.labels);
    let by_name = container.env.iter().map(|entry| (entry.split('=').next(), entry.clone()));
    container.env = by_name.collect::<BTreeMap<_, _>>().into_values().collect();
    container.hosts = container.extra_hosts();
    container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    for capabilities in [&mut container.capability_add, &mut container.capability_drop] {
        *capabilities =
            Vec::from_iter(capabilities.iter().map(|name| capability_name(name)).collect::<BTreeSet<_>>());
    }
    container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    for mount in &mut container.mounts {
        remove_stack_labels(&mut mount.volume.labels);
        mount.bind.create_mountpoint = false;
    }
    container.secrets.sort_by(|a, b| a.name.cmp(&b.name));
    container.configs.sort_by(|a, b| a.name.cmp(&b.name));
    let secrets = container.secrets.iter_mut().map(|secret| (&mut secret.id, &mut secret.file));
    for (id, SecretOrConfigTarget { uid, gid, .. }) in
        secrets.chain(container.configs.iter_mut().map(|config| (&mut config.id, &mut config.file)))
    {
        id.clear();
        [uid, gid].into_iter().filter(|owner| *owner == "0").for_each(String::clear);
    }
}

fn remove_stack_labels(labels: &mut BTreeMap<String, String>) {
    labels.retain(|key, _| ![STACK_LABEL, IMAGE].contains(&key.as_str()));
}
