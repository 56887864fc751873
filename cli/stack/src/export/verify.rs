//! Reads an exported file back, and names the fields that it lacks or changes. Stack files cannot express every spec.

use super::network_name;
use super::service::unpinned;
use crate::gate_labels::replace_step_images;
use crate::inputs::{Inputs, Source};
use crate::load::read_stack;
use crate::route_labels;
use crate::stack::{IMAGE, Stack};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::STACK_LABEL;
use swarm_spec::object::join;
use swarm_spec::{
    COPIES_LABEL, ContainerSpec, Field, SecretOrConfigTarget, ServiceSpec, Style, capability_name, image,
};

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
    let reread_stack = match read_stack(&inputs) {
        Ok(parsed) => parsed,
        Err((sources, problems)) => {
            return problems
                .iter()
                .map(|problem| format!("{} (fix this before deploying)", Stack::show(&sources, problem)))
                .collect();
        }
    };
    let mut notes = Vec::new();
    for reread in reread_stack.services {
        let Some(&original) = services.get(&reread.key) else { continue };
        let mut reread_spec = reread.spec;
        if original.task.networks.is_empty() && original.legacy_networks.is_empty() {
            // A stack file puts a service without networks on `default`. That does not count as a difference.
            reread_spec.task.networks.clear();
        }
        let before = comparable(original.clone(), &reread.key, networks);
        let after = comparable(reread_spec, &reread.key, networks);
        let mut paths = Vec::new();
        collect_differences("", &before, &after, &mut paths);
        if !paths.is_empty() {
            let (name, paths) = (&original.name, paths.join(", "));
            notes.push(format!("service \"{name}\" has settings that a stack file cannot express: {paths}"));
        }
    }
    notes
}

fn collect_differences(path: &str, before: &Json, after: &Json, found: &mut Vec<String>) {
    if before == after {
        return;
    }
    if !before.is_object() && !after.is_object() {
        found.push(path.into());
        return;
    }
    let objects = [before, after].into_iter().filter_map(Json::as_object);
    let keys: BTreeSet<&String> = objects.flat_map(|fields| fields.keys()).collect();
    for key in keys {
        collect_differences(&join(path, key), super::get(before, key), super::get(after, key), found);
    }
}

/// The spec without what a deployment sets itself, and without differences in order and spelling.
fn comparable(spec: ServiceSpec, key: &str, networks: &[Json]) -> Json {
    let mut spec = ServiceSpec { name: String::new(), ..spec.with_defaults() };
    remove_stack_labels(&mut spec.labels);
    for route in route_labels::take_from(&mut spec.labels).values() {
        route_labels::add_to(&mut spec.labels, route);
    }
    replace_step_images(&mut spec.labels, |image| Some(unpinned(image).to_owned()));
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
    // The last value of a variable wins.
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
    for secret in &mut container.secrets {
        secret.id.clear();
        clear_root_owner(&mut secret.file);
    }
    for config in &mut container.configs {
        config.id.clear();
        clear_root_owner(&mut config.file);
    }
}

/// Root is the default owner.
fn clear_root_owner(file: &mut SecretOrConfigTarget) {
    for owner in [&mut file.uid, &mut file.gid] {
        if owner.as_str() == "0" {
            owner.clear();
        }
    }
}

fn remove_stack_labels(labels: &mut BTreeMap<String, String>) {
    labels.retain(|key, _| ![STACK_LABEL, IMAGE, COPIES_LABEL].contains(&key.as_str()));
}
