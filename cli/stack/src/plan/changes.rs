//! Compares two specs of a service.

use super::gates::{keep_existing_steps, step_changes};
use crate::dotenv::is_stray_variable;
use crate::gate_labels::{take_canaries, take_steps};
use crate::stack::{BUILD_VARIABLES_LABEL, DEFAULTS_LABEL, FILES_LABEL};
use crate::{IMAGE, route_labels};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use swarm_model::{HttpRoute, ROUTE_KEYS, SecretOrConfigKind};
use swarm_spec::path::clean;
use swarm_spec::{
    BindCopy, COPIES_LABEL, ContainerSpec, Mode, Mount, MountType, RENEWAL_LABEL, ServiceSpec, image,
};

/// A reason to update a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Image {
        from: String,
        to: String,
    },
    Replicas {
        from: u32,
        to: u32,
    },
    /// Only the names of the variables, because their values may be secret.
    Environment(Vec<String>),
    /// A bind mount gets another path on the host. The data stays at the old one.
    BindSource {
        from: String,
        to: String,
    },
    /// The shipped files with this path in the project have changed.
    ProjectFiles(String),
    /// The copy that backups have of the bind mount with this path in the project is new, has changed, or is dropped.
    BindCopy(String),
    /// The text is the route's host and path.
    RouteAdded(String),
    RouteRemoved(String),
    LoginAdded(String),
    LoginRemoved(String),
    RouteChanged {
        name: String,
        /// As in the long form of `x-ports`.
        keys: Vec<&'static str>,
    },
    /// The target ports of all routes. Unlike the rest of a route, they are part of each task.
    TargetPorts {
        from: Vec<u16>,
        to: Vec<u16>,
    },
    /// The number of a step of `pre_start` counts from 1.
    HookStepAdded(usize),
    HookStepRemoved(usize),
    HookStepChanged {
        number: usize,
        keys: Vec<&'static str>,
    },
    Canaries {
        from: u32,
        to: u32,
    },
    /// Any other part of the spec, named as in a stack file.
    Setting(&'static str),
    SecretOrConfigData(SecretOrConfigKind, String),
    RegistryLogin,
    ReleasedPorts(Vec<u16>),
    ReleasedRoutes(Vec<String>),
    RetryHook,
    RetryRollout,
    RetryTasks,
    /// The service has been prepared, and its start is held.
    Start,
}

/// Lists the changes that a deploy of `wanted` would make. Both specs must name their networks.
pub fn spec_changes(deployed: &ServiceSpec, wanted: &ServiceSpec) -> Vec<Change> {
    exact_changes(deployed, &with_existing_values(wanted.clone(), deployed))
}

/// Like [`spec_changes`], for a spec that takes no values from the deployed one.
pub fn exact_changes(deployed: &ServiceSpec, wanted: &ServiceSpec) -> Vec<Change> {
    let mut now = comparable(wanted.clone());
    let mut before = comparable(deployed.clone());
    let mut changes = copy_changes(&deployed.bind_copies(), &wanted.bind_copies());
    // Each value is taken out of both specs, so that `changed_settings` does not report it again.
    let (from, to) = (take(&mut before.task.container.image), take(&mut now.task.container.image));
    if image::canonical(&from) != image::canonical(&to) {
        changes.push(Change::Image { from, to });
        // The platforms come from the image, so they are not a separate change.
        before.task.placement.platforms.clone_from(&now.task.placement.platforms);
    }
    if let (Some(from), Some(to)) = (take_replicas(&mut before.mode), take_replicas(&mut now.mode))
        && from != to
    {
        changes.push(Change::Replicas { from, to });
    }
    let variables =
        changed_variables(&take(&mut before.task.container.env), &take(&mut now.task.container.env));
    if !variables.is_empty() {
        changes.push(Change::Environment(variables));
    }
    for mount in &mut now.task.container.mounts {
        if let Some(old) = bind_at_same_target(&before.task.container.mounts, mount)
            && old.source != mount.source
        {
            let to = replace(&mut mount.source, old.source.clone());
            changes.push(Change::BindSource { from: old.source.clone(), to });
        }
        if let Some(files) = mount.project_files()
            && let Some(old) = before.task.container.mounts.iter().find(|old| old.target == mount.target)
            && old.project_files().is_some_and(|old| old != files)
        {
            mount.clone_from(old);
            changes.push(Change::ProjectFiles(files.path));
        }
    }
    changes.extend(route_changes(
        &route_labels::take_from(&mut before.labels),
        &route_labels::take_from(&mut now.labels),
    ));
    changes.extend(step_changes(&take_steps(&mut before.labels), &take_steps(&mut now.labels)));
    let (from, to) = (take_canaries(&mut before.labels), take_canaries(&mut now.labels));
    changes.extend((from != to).then_some(Change::Canaries { from, to }));
    changes.extend(changed_settings(before, now).map(Change::Setting));
    changes
}

/// True if an update with these changes needs a new container. Only a manager knows all such cases.
pub fn has_other_container(before: &ServiceSpec, now: &ServiceSpec, changes: &[Change]) -> bool {
    // `changes` covers the image and the environment, whose spelling may differ.
    let rest = |spec: &ServiceSpec| ContainerSpec {
        image: String::new(),
        env: Vec::new(),
        ..comparable(spec.clone()).task.container
    };
    changes.iter().any(Change::is_in_container) || rest(before) != rest(now)
}

impl Change {
    fn is_in_container(&self) -> bool {
        if let Self::RouteChanged { keys, .. } = self {
            return keys.contains(&"backend");
        }
        matches!(
            self,
            Self::Image { .. }
                | Self::Environment(_)
                | Self::TargetPorts { .. }
                | Self::HookStepAdded(_)
                | Self::HookStepRemoved(_)
                | Self::HookStepChanged { .. }
                | Self::SecretOrConfigData(..)
        )
    }
}

fn copy_changes(before: &[BindCopy], now: &[BindCopy]) -> Vec<Change> {
    let changed = before.iter().chain(now).filter(|copy| !(before.contains(copy) && now.contains(copy)));
    let paths = BTreeSet::from_iter(changed.map(|copy| copy.files.path.clone()));
    paths.into_iter().map(Change::BindCopy).collect()
}

fn route_changes(before: &BTreeMap<String, HttpRoute>, now: &BTreeMap<String, HttpRoute>) -> Vec<Change> {
    let removed = before.keys().filter(|name| !now.contains_key(*name));
    let mut changes: Vec<Change> = removed.cloned().map(Change::RouteRemoved).collect();
    for (name, route) in now {
        let old = before.get(name);
        match old.map(|old| changed_keys(old, route)) {
            None => changes.push(Change::RouteAdded(name.clone())),
            Some(keys) if keys.is_empty() => {}
            Some(keys) => changes.push(Change::RouteChanged { name: name.clone(), keys }),
        }
        match (old.and_then(|old| old.basic_auth.as_ref()), &route.basic_auth) {
            (None, Some(_)) => changes.push(Change::LoginAdded(name.clone())),
            (Some(_), None) => changes.push(Change::LoginRemoved(name.clone())),
            _ => {}
        }
    }
    let (from, to) = (target_ports(before), target_ports(now));
    if from != to {
        changes.push(Change::TargetPorts { from, to });
    }
    changes
}

/// A login that is added or removed is a change of its own.
fn changed_keys(before: &HttpRoute, now: &HttpRoute) -> Vec<&'static str> {
    let keeps_login = before.basic_auth.is_some() && now.basic_auth.is_some();
    let keys = ROUTE_KEYS.into_iter().filter(|key| keeps_login || *key != "basic_auth");
    let (before, now) = (BTreeMap::from_iter(before.to_keys()), BTreeMap::from_iter(now.to_keys()));
    keys.filter(|key| before.get(key) != now.get(key)).collect()
}

fn target_ports(routes: &BTreeMap<String, HttpRoute>) -> Vec<u16> {
    Vec::from_iter(routes.values().filter_map(HttpRoute::target).collect::<BTreeSet<_>>())
}

/// Copies the values that a stack file cannot express from `existing`, so that no container is replaced needlessly.
/// A tag that was not resolved again keeps its digest, and the platforms that came with it.
pub fn with_existing_values(mut spec: ServiceSpec, existing: &ServiceSpec) -> ServiceSpec {
    keep_existing_steps(&mut spec.labels, &existing.labels);
    let (task, existing) = (&mut spec.task, &existing.task);
    task.force_update = existing.force_update;
    task.container.set_renewal(task.container.renewal().max(existing.container.renewal()));
    // A path keeps its deployed spelling. With a symbolic link before a `..`, the cleaned one would even be another directory.
    for mount in &mut task.container.mounts {
        if let Some(deployed_mount) = bind_at_same_target(&existing.container.mounts, mount)
            && clean(&deployed_mount.source) == mount.source
        {
            mount.source.clone_from(&deployed_mount.source);
        }
    }
    // If the path of an existing mount is missing on a node, so is its data. The task should keep failing there.
    let requires_source = |deployed_mount: &&Mount| !deployed_mount.bind.create_mountpoint;
    for deployed_mount in existing.container.mounts.iter().filter(requires_source) {
        let is_same = |mount: &&mut Mount| {
            mount.source == deployed_mount.source && mount.target == deployed_mount.target
        };
        if let Some(mount) = task.container.mounts.iter_mut().find(is_same) {
            mount.bind.create_mountpoint = false;
        }
    }
    let (wanted, running) = (&task.container.image, &existing.container.image);
    if is_pinned_tag(wanted, running) {
        task.container.image.clone_from(running);
        if task.placement.platforms.is_empty() {
            task.placement.platforms.clone_from(&existing.placement.platforms);
        }
    }
    spec
}

/// True if `wanted` is a tag, and `running` is the same tag with a digest.
pub fn is_pinned_tag(wanted: &str, running: &str) -> bool {
    image::digest(wanted).is_none()
        && image::digest(running).is_some()
        && image::has_same_tag(wanted, running)
}

/// `None` unless both mounts are bind mounts.
fn bind_at_same_target<'m>(deployed: &'m [Mount], wanted: &Mount) -> Option<&'m Mount> {
    let is_bind = |mount: &Mount| mount.kind == Some(MountType::Bind);
    deployed.iter().find(|mount| mount.target == wanted.target && is_bind(mount) && is_bind(wanted))
}

fn take_replicas(mode: &mut Mode) -> Option<u32> {
    mode.replicated.as_mut()?.replicas.take()
}

fn changed_settings(mut before: ServiceSpec, mut now: ServiceSpec) -> impl Iterator<Item = &'static str> {
    // `differs` resets both values. So the order below matters: a struct that is compared after some of its fields covers only the rest.
    fn differs<T: Default + PartialEq>(before: &mut T, now: &mut T) -> bool {
        take(before) != take(now)
    }
    let (old, new) = (&mut before.task.container, &mut now.task.container);
    let renewal = if new.renewal() > old.renewal() {
        "renew anonymous volumes"
    } else {
        "stop renewing anonymous volumes"
    };
    let settings = [
        ("command", differs(&mut old.args, &mut new.args)),
        ("entrypoint", differs(&mut old.command, &mut new.command)),
        ("volumes", differs(&mut old.mounts, &mut new.mounts)),
        ("secrets", differs(&mut old.secrets, &mut new.secrets)),
        ("configs", differs(&mut old.configs, &mut new.configs)),
        ("healthcheck", differs(&mut old.healthcheck, &mut new.healthcheck)),
        (renewal, old.labels.remove(RENEWAL_LABEL) != new.labels.remove(RENEWAL_LABEL)),
        ("labels", differs(&mut old.labels, &mut new.labels)),
        ("hostname", differs(&mut old.hostname, &mut new.hostname)),
        ("user", differs(&mut old.user, &mut new.user)),
        ("working_dir", differs(&mut old.dir, &mut new.dir)),
        ("stop_grace_period", differs(&mut old.stop_grace_period, &mut new.stop_grace_period)),
        ("other container settings", differs(old, new)),
        ("networks", differs(&mut before.task.networks, &mut now.task.networks)),
        ("resources", differs(&mut before.task.resources, &mut now.task.resources)),
        ("platform", differs(&mut before.task.placement.platforms, &mut now.task.placement.platforms)),
        ("placement", differs(&mut before.task.placement, &mut now.task.placement)),
        ("restart_policy", differs(&mut before.task.restart_policy, &mut now.task.restart_policy)),
        ("logging", differs(&mut before.task.log_driver, &mut now.task.log_driver)),
        ("restart", differs(&mut before.task.force_update, &mut now.task.force_update)),
        ("other task settings", differs(&mut before.task, &mut now.task)),
        ("ports", differs(&mut before.endpoint.ports, &mut now.endpoint.ports)),
        ("endpoint_mode", differs(&mut before.endpoint, &mut now.endpoint)),
        ("update_config", differs(&mut before.update, &mut now.update)),
        ("rollback_config", differs(&mut before.rollback, &mut now.rollback)),
        ("deploy.labels", differs(&mut before.labels, &mut now.labels)),
        ("mode", differs(&mut before.mode, &mut now.mode)),
        ("other service settings", before != now),
    ];
    settings.into_iter().filter_map(|(name, has_changed)| has_changed.then_some(name))
}

fn changed_variables(before: &[String], now: &[String]) -> Vec<String> {
    fn by_name(lines: &[String]) -> BTreeMap<&str, &String> {
        lines.iter().map(|line| (line.split('=').next().unwrap_or_default(), line)).collect()
    }
    let (before, now) = (by_name(before), by_name(now));
    let names: BTreeSet<&str> = before.keys().chain(now.keys()).copied().collect();
    let is_stray =
        |name| !now.contains_key(name) && before.get(name).is_some_and(|line| is_stray_variable(line));
    let shown = |name| if is_stray(name) { "(a line of a key)" } else { name };
    names.into_iter().filter(|name| before.get(name) != now.get(name)).map(shown).map(String::from).collect()
}

/// The spec with its defaults, and without the keys of copies and the values that only repeat others.
pub fn comparable(spec: ServiceSpec) -> ServiceSpec {
    let mut spec = spec.with_defaults();
    spec.name.clear();
    for label in [IMAGE, DEFAULTS_LABEL, FILES_LABEL, BUILD_VARIABLES_LABEL, COPIES_LABEL] {
        spec.labels.remove(label);
    }
    let container = &mut spec.task.container;
    container.secrets.iter_mut().for_each(|secret| secret.id.clear());
    container.configs.iter_mut().for_each(|config| config.id.clear());
    spec
}
