//! Finds the settings of a stack that a deploy cannot apply, and its effects on other stacks.

use super::changes::with_existing_values;
use super::{Comparison, Deployed};
use crate::{Problem, Stack, StackNetwork, StackSecretOrConfig, StackService};
use std::collections::BTreeMap;
use swarm_model::{ALLOW_FROM_LABEL, STACK_LABEL};
use swarm_spec::{DataKind, Driver, Mount, MountType};

pub fn find(name: &str, stack: &Stack, deployed: &Deployed) -> Vec<Problem> {
    let networks =
        stack.networks.iter().filter_map(|network| Some((network.at, changed_network(network, deployed)?)));
    let files = stack.files.iter().filter_map(|file| Some((file.at, shared_file(name, file, deployed)?)));
    // One warning for each volume, at its first service.
    let mut volumes = BTreeMap::new();
    for service in &stack.services {
        for mount in named_volumes(&service.spec.task.container.mounts) {
            if let Some(text) = changed_volume(mount, service, deployed) {
                volumes.entry(&mount.source).or_insert((service.at, text));
            }
        }
    }
    let binds =
        stack.services.iter().filter_map(|service| Some((service.at, movable_bind(service, deployed)?)));
    let policies =
        stack.services.iter().filter_map(|service| Some((service.at, removed_policy(service, deployed)?)));
    networks
        .chain(files)
        .chain(volumes.into_values())
        .chain(binds)
        .chain(policies)
        .map(|(at, text)| Problem::new(at, text))
        .collect()
}

fn removed_policy(service: &StackService, deployed: &Deployed) -> Option<String> {
    let name = &service.spec.name;
    let had_policy = deployed.services.get(name)?.spec.labels.contains_key(ALLOW_FROM_LABEL);
    (had_policy && !service.spec.labels.contains_key(ALLOW_FROM_LABEL)).then(|| {
        format!("service \"{name}\" loses its label {ALLOW_FROM_LABEL}, so everything on its networks can connect to it")
    })
}

fn changed_network(network: &StackNetwork, deployed: &Deployed) -> Option<String> {
    let (wanted, known) = (network.spec.as_ref()?, deployed.networks.get(&network.name)?);
    let has_label =
        |(key, value): (&String, &String)| key == STACK_LABEL || known.labels.get(key) == Some(value);
    let has_subnet =
        |subnet: String| deployed.subnets.get(&network.name).is_some_and(|all| all.contains(&subnet));
    let added = wanted.ipam.strip_prefix(known.ipam.as_slice()).filter(|_| !known.ipam.is_empty());
    let added: Option<Vec<_>> =
        added.and_then(|added| added.iter().map(|config| config.given_subnet()).collect());
    if let Some(missing) = added.iter().flatten().find(|subnet| !has_subnet(subnet.to_string())) {
        let name = &network.name;
        return Some(format!(
            "network \"{name}\" already exists without the subnet {missing}; add it with `swarmctl network update --subnet-add {missing} {name}`"
        ));
    }
    let settings = [
        ("attachable", wanted.attachable != known.attachable),
        ("internal", wanted.internal != known.internal),
        ("enable_ipv6", wanted.ipv6 != known.ipv6),
        (
            "driver_opts",
            (wanted.mtu, wanted.vni) != (known.mtu, known.vni)
                || (wanted.encrypted != known.encrypted && !deployed.is_encrypted),
        ),
        ("ipam", !wanted.ipam.is_empty() && added.is_none()),
        ("labels", !wanted.labels.iter().all(has_label)),
    ];
    let changed: Vec<&str> =
        settings.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect();
    (!changed.is_empty()).then(|| {
        format!(
            "network \"{}\" already exists with different settings ({}) and is not updated; remove the stack first, or rename the network",
            network.name,
            changed.join(", ")
        )
    })
}

fn shared_file(stack: &str, file: &StackSecretOrConfig, deployed: &Deployed) -> Option<String> {
    let (kind, name) = (file.kind, &file.name);
    let known =
        deployed.files.get(&(kind, name.clone())).filter(|known| known.data == Comparison::Different)?;
    let others = deployed
        .services
        .iter()
        .filter(|(_, user)| user.stack() != Some(stack) && user.uses(kind, &known.id));
    let others: Vec<&str> = others.map(|(name, _)| name.as_str()).collect();
    (!others.is_empty()).then(|| {
        format!("changing {kind} \"{name}\" also updates services outside this stack: {}", others.join(", "))
    })
}

/// The scheduler keeps a task with its volumes, but a drain leaves the data in a bind mount behind.
fn movable_bind(service: &StackService, deployed: &Deployed) -> Option<String> {
    let spec = &service.spec;
    let can_move =
        deployed.nodes > 1 && spec.mode.replicated.is_some() && spec.task.placement.constraints.is_empty();
    if !can_move {
        return None;
    }
    let merged =
        deployed.services.get(&service.name).map(|known| with_existing_values(spec.clone(), &known.spec));
    let spec = merged.as_ref().unwrap_or(spec);
    let is_at_risk =
        |mount: &&Mount| mount.bind.create_mountpoint && mount.data_kind() == Some(DataKind::BindMount);
    let target = &spec.task.container.mounts.iter().find(is_at_risk)?.target;
    Some(format!(
        "service \"{}\" starts with an empty {target} if it moves to another node; use a volume, a placement constraint, or \
         `create_host_path: false`",
        service.name
    ))
}

fn named_volumes(mounts: &[Mount]) -> impl Iterator<Item = &Mount> {
    mounts.iter().filter(|mount| mount.kind == Some(MountType::Volume) && !mount.source.is_empty())
}

/// An engine applies a driver and its options only when it creates the volume.
fn changed_volume(mount: &Mount, service: &StackService, deployed: &Deployed) -> Option<String> {
    let (name, wanted) = (&mount.source, &mount.volume.driver);
    // A mount without a driver is an external volume, or takes whatever exists.
    let has_driver = *wanted != Driver::default();
    let hosts: Vec<&str> = deployed
        .volumes
        .iter()
        .filter(|copy| has_driver && copy.name == *name && !is_same_driver(&copy.driver, wanted))
        .map(|copy| copy.hostname.as_str())
        .collect();
    let location = if hosts.is_empty() {
        // `deployed.volumes` may not cover every node. Assume that the others have the volume as the deployed spec describes it.
        let mounts = &deployed.services.get(&service.name)?.spec.task.container.mounts;
        let has_changed = named_volumes(mounts)
            .any(|old| old.source == *name && !is_same_driver(&old.volume.driver, wanted));
        if !has_changed {
            return None;
        }
        "nodes that already have it".into()
    } else {
        hosts.join(", ")
    };
    Some(format!(
        "volume \"{name}\" keeps its old `driver` and `driver_opts` on {location}; rename it, or remove it there with `docker volume rm`"
    ))
}

fn is_same_driver(a: &Driver, b: &Driver) -> bool {
    fn key(driver: &Driver) -> (&str, &BTreeMap<String, String>) {
        // Engines add the tag to a plugin's name.
        let name = driver.name.strip_suffix(":latest").unwrap_or(&driver.name);
        (if name.is_empty() { "local" } else { name }, &driver.options)
    }
    key(a) == key(b)
}
