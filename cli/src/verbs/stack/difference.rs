//! Compares the files with the cluster.

use super::cluster::Cluster;
use std::collections::BTreeMap;
use std::mem::take;
use swarm_proto::v1::{self, FileKind};
use swarm_spec::{Mode, ServiceSpec, image};
use swarm_stack::{IMAGE, Stack, StackService};

/// The lines that `deploy` prints before it changes anything.
pub fn difference(stack: &Stack, name: &str, cluster: &Cluster, prune: bool) -> Vec<String> {
    let new_networks = stack.networks.iter().filter(|network| !cluster.networks.contains_key(&network.name));
    let mut lines: Vec<String> = new_networks.map(|network| format!("+ network {}", network.name)).collect();
    for file in &stack.files {
        let Some(contents) = &file.contents else { continue };
        let kind = v1::FileKind::from(file.kind);
        match cluster.files.get(&(kind.into(), file.name.clone())) {
            None => lines.push(format!("+ {} {}", file.kind, file.name)),
            // The contents of secrets are not shown to anybody, so it is not known here whether they differ.
            Some(known) if kind == FileKind::Config && known.data != contents.data => {
                lines.push(format!("~ {} {}: other contents", file.kind, file.name));
            }
            Some(_) => {}
        }
    }
    for service in &stack.services {
        match cluster.services.get(&service.name) {
            None => lines.push(format!("+ service {}", service.name)),
            Some(known) => {
                let changes = changes(known, service, cluster);
                if !changes.is_empty() {
                    lines.push(format!("~ service {}: {}", service.name, changes.join(", ")));
                }
            }
        }
    }
    for service in surplus(stack, name, cluster) {
        let what = if prune { "" } else { "; --prune removes it" };
        lines.push(format!("- service {} (no longer in the file{what})", service.name));
    }
    lines
}

/// The services of the stack that are not in the files.
pub fn surplus<'c>(stack: &Stack, name: &str, cluster: &'c Cluster) -> Vec<&'c v1::Service> {
    let is_not_in_files = |service: &&v1::Service| stack.services.iter().all(|own| own.name != service.name);
    cluster.services_of(name).filter(is_not_in_files).collect()
}

/// The changes of one service, each as in `image 1.4 → 1.5`. Empty if nothing differs.
pub fn changes(known: &v1::Service, service: &StackService, cluster: &Cluster) -> Vec<String> {
    let mut before = comparable(ServiceSpec::parse(&known.document).unwrap_or_default(), cluster);
    let mut now = comparable(service.spec.clone(), cluster);
    let image = image_change(&take(&mut before.task.container.image), &take(&mut now.task.container.image));
    let replicas = match (take_replicas(&mut before.mode), take_replicas(&mut now.mode)) {
        (Some(before), Some(now)) if before != now => Some(format!("replicas {before} → {now}")),
        _ => None,
    };
    image.into_iter().chain(replicas).chain(changed_parts(before, now)).collect()
}

fn take_replicas(mode: &mut Mode) -> Option<u32> {
    mode.replicated.as_mut()?.replicas.take()
}

/// Names the parts that differ, as stack files call them.
fn changed_parts(mut before: ServiceSpec, mut now: ServiceSpec) -> Vec<String> {
    // Each comparison empties its part, so a parent that follows its fields stands for all its other fields.
    fn differs<T: Default + PartialEq>(before: &mut T, now: &mut T) -> bool {
        take(before) != take(now)
    }
    let (old, new) = (&mut before.task.container, &mut now.task.container);
    let environment = format!("environment {}", variables(&old.env, &new.env));
    let parts = [
        ("command", differs(&mut old.args, &mut new.args)),
        ("entrypoint", differs(&mut old.command, &mut new.command)),
        (environment.as_str(), differs(&mut old.env, &mut new.env)),
        ("volumes", differs(&mut old.mounts, &mut new.mounts)),
        ("secrets", differs(&mut old.secrets, &mut new.secrets)),
        ("configs", differs(&mut old.configs, &mut new.configs)),
        ("healthcheck", differs(&mut old.healthcheck, &mut new.healthcheck)),
        ("labels", differs(&mut old.labels, &mut new.labels)),
        ("hostname", differs(&mut old.hostname, &mut new.hostname)),
        ("user", differs(&mut old.user, &mut new.user)),
        ("working_dir", differs(&mut old.dir, &mut new.dir)),
        ("stop_grace_period", differs(&mut old.stop_grace_period, &mut new.stop_grace_period)),
        ("other settings of the containers", differs(old, new)),
        ("networks", differs(&mut before.task.networks, &mut now.task.networks)),
        ("resources", differs(&mut before.task.resources, &mut now.task.resources)),
        ("placement", differs(&mut before.task.placement, &mut now.task.placement)),
        ("restart_policy", differs(&mut before.task.restart_policy, &mut now.task.restart_policy)),
        ("logging", differs(&mut before.task.log_driver, &mut now.task.log_driver)),
        ("other settings of the tasks", before.task != now.task),
        ("ports", before.endpoint != now.endpoint),
        ("update_config", before.update != now.update),
        ("rollback_config", before.rollback != now.rollback),
        ("deploy.labels", before.labels != now.labels),
        ("mode", before.mode != now.mode),
    ];
    parts.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
}

fn image_change(before: &str, now: &str) -> Option<String> {
    let (old, new) = (image::with_tag(before), image::with_tag(now));
    match (image::digest(before), image::digest(now)) {
        _ if old != new => Some(format!("image {}", change(&old, &new))),
        (None, Some(_)) => Some(format!("image {new} is fixed to its digest")),
        (Some(before), Some(now)) if before != now => Some(format!("image {new} has other contents")),
        _ => None,
    }
}

/// Describes a change of the image. If only the tag differs, as from `nginx:1.4` to `nginx:1.5`, only the tags are shown.
fn change(before: &str, now: &str) -> String {
    match (before.rsplit_once(':'), now.rsplit_once(':')) {
        (Some((name, old)), Some((same, new))) if name == same => format!("{old} → {new}"),
        _ => format!("{before} → {now}"),
    }
}

/// The names of the variables that differ. Their values may be secret.
fn variables(before: &[String], now: &[String]) -> String {
    let read = |lines: &[String]| -> BTreeMap<String, String> {
        let pairs = lines.iter().map(|line| line.split_once('=').unwrap_or((line, "")));
        pairs.map(|(name, value)| (name.into(), value.into())).collect()
    };
    let (before, now) = (read(before), read(now));
    let names = before.keys().chain(now.keys().filter(|name| !before.contains_key(*name)));
    let differ: Vec<&str> =
        names.filter(|name| before.get(*name) != now.get(*name)).map(String::as_str).collect();
    differ.join(" ")
}

/// The spec with its defaults, without the values that do not come from a file, and with names instead of IDs.
fn comparable(spec: ServiceSpec, cluster: &Cluster) -> ServiceSpec {
    let mut spec = spec.with_defaults();
    spec.labels.remove(IMAGE);
    let task = &mut spec.task;
    task.force_update = 0;
    task.placement.platforms.clear();
    task.container.secrets.iter_mut().for_each(|secret| secret.id.clear());
    task.container.configs.iter_mut().for_each(|config| config.id.clear());
    for network in &mut task.networks {
        if let Some((name, _)) = cluster.networks.iter().find(|(_, known)| known.id == network.target) {
            network.target.clone_from(name);
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_stack::{Inputs, Source, read_stack};

    fn stack(text: &str) -> Stack {
        let inputs = Inputs {
            stack: "shop",
            files: vec![Source { name: "compose.yml".into(), text: text.into() }],
            variables: &|_| None,
            read: &|_| Ok(b"new".to_vec()),
            exists: &|_| false,
            absolute: &str::to_owned,
        };
        read_stack(&inputs).unwrap()
    }

    /// A cluster that has these services, as it would show them.
    fn cluster(stack: &Stack) -> Cluster {
        let mut cluster = Cluster::default();
        let id = "7ortdgnl3ffeag93cxty67tcq";
        cluster.networks.insert("shop_default".into(), v1::Network { id: id.into(), ..Default::default() });
        for service in &stack.services {
            let mut spec = service.spec.clone().with_required_fields();
            spec.task.force_update = 3;
            spec.task.networks[0].target = id.into();
            let known = v1::Service {
                name: service.name.clone(),
                document: spec.to_json().to_string(),
                ..Default::default()
            };
            cluster.services.insert(service.name.clone(), known);
        }
        cluster
    }

    #[test]
    fn difference_is_said_in_the_words_of_the_file() {
        let old = stack(
            "services: {web: {image: 'shop/web:1.4', deploy: {replicas: 2}, environment: [A=1, B=2]}, cache: {image: c}}",
        );
        let cluster = cluster(&old);
        assert_eq!(difference(&old, "shop", &cluster, false), Vec::<String>::new(), "the same file");
        let mut pushed = old.clone();
        let web = pushed.services.iter_mut().find(|service| service.key == "web").unwrap();
        web.spec.task.container.image = "shop/web:1.4@sha256:ab".into();
        let expected = ["~ service shop_web: image shop/web:1.4 is fixed to its digest"];
        assert_eq!(difference(&pushed, "shop", &cluster, false), expected);
        let new = stack(
            "services: {web: {image: 'shop/web:1.5', deploy: {replicas: 3}, environment: [A=1, B=3, C=4], \
             command: run, networks: [back]}}\nnetworks: {back: }",
        );
        let expected = [
            "+ network shop_back",
            "~ service shop_web: image 1.4 → 1.5, replicas 2 → 3, command, environment B C, networks",
            "- service shop_cache (no longer in the file; --prune removes it)",
        ];
        assert_eq!(difference(&new, "shop", &cluster, false), expected);
        assert!(difference(&new, "shop", &cluster, true)[2].ends_with("(no longer in the file)"));
    }
}
