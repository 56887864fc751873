//! Decides which volumes of a service to look for on the nodes, and which of the copies that were found its task gets.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use swarm_deployer::StackScope;
use swarm_model::{
    Node, NodeId, STACK_LABEL, StoredSpec, VOLUME_MOVES_LEVEL, is_plain_volume_name, short_name, stack_name,
};
use swarm_planner::{mismatch, unavailability};
use swarm_proto::v1;
use swarm_services::parse_stored;
use swarm_state::State;

/// A warning names at most this many nodes.
const MAX_NAMED: usize = 5;

/// The volumes that each node has. `None` if it could not be asked.
pub type Responses = BTreeMap<NodeId, Option<v1::FoundVolumes>>;
pub type UnknownVolumes = BTreeMap<String, Origin>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// No stack declares the volume. If a stack mounts it, it should exist.
    External,
    /// The service's stack declares the volume, so it is usually new.
    Declared,
    /// A deployer declares the volume, and has no grant for an existing one.
    Confined,
}

#[derive(Default)]
pub struct Locations {
    /// The node to record for each volume.
    pub nodes: BTreeMap<String, NodeId>,
    pub warnings: Vec<String>,
    /// Set if an external volume may be on a node that did not respond. A task that started elsewhere would hide it permanently. Also
    /// set if a declared volume has another writer.
    pub error: Option<String>,
}

/// The local volumes that `spec` newly mounts, and that may have been created outside the cluster.
pub fn unknown_volumes(
    state: &State,
    scope: &StackScope,
    spec: &StoredSpec,
    before: Option<&StoredSpec>,
) -> UnknownVolumes {
    let mut names: BTreeSet<String> = spec.local_volumes.iter().cloned().collect();
    names.retain(|name| {
        is_plain_volume_name(name) && before.is_none_or(|before| !before.local_volumes.contains(name))
    });
    names.retain(|name| state.volumes_named(name).next().is_none() && state.global_user(name).is_none());
    if names.is_empty() || state.feature_level() < VOLUME_MOVES_LEVEL {
        return UnknownVolumes::new();
    }
    let mounts = parse_stored(spec).task.container.mounts.into_iter();
    let mut unknown = UnknownVolumes::new();
    for mount in mounts.filter(|mount| names.contains(&mount.source)) {
        let origin = origin(scope, spec, &mount.source, mount.volume.labels.contains_key(STACK_LABEL));
        unknown.extend(origin.map(|origin| (mount.source, origin)));
    }
    unknown
}

/// `None` if the caller may not learn where the volume is.
fn origin(scope: &StackScope, spec: &StoredSpec, name: &String, is_declared: bool) -> Option<Origin> {
    match scope.grants().filter(|grants| !grants.volumes.contains(name)) {
        Some(grants) => short_name(&grants.stack, name).map(|_| Origin::Confined),
        None if spec.checked_volumes.contains(name) => Some(Origin::Confined),
        None if is_declared => Some(Origin::Declared),
        None => Some(Origin::External),
    }
}

pub fn choose_locations(
    state: &State,
    spec: &StoredSpec,
    names: &UnknownVolumes,
    responses: &Responses,
) -> Locations {
    let mut locations = Locations::default();
    let nodes = by_preference(state, spec, responses);
    let is_silent = |node: &&Node| responses.get(&node.id).is_some_and(Option::is_none);
    let silent: Vec<&Node> = nodes.iter().copied().filter(is_silent).collect();
    let needs_holder = stack_name(&spec.labels).is_some() && !spec.mode.is_global();
    let possible_holder = silent.iter().find(|node| needs_holder && mismatch(state, spec, node).is_none());
    for (name, &origin) in names {
        let has_it =
            |node: &&Node| found_on(responses, node).contains(name) && !state.is_outdated_copy(node.id, name);
        let holders: Vec<&Node> = nodes.iter().copied().filter(has_it).collect();
        if let (Origin::External, None, Some(Node { hostname, .. })) =
            (origin, holders.first(), possible_holder)
        {
            locations.error = Some(format!(
                "external volume {name:?} was not found, but {hostname} did not respond; bring that node back or remove it, or \
                 run `docker volume create {name}` on the node where the task should start empty"
            ));
        }
        let copies = Copies { name, origin, holders };
        locations.add(state, spec, &copies);
        for node in copies.holders.iter().filter(|node| mismatch(state, spec, node).is_none()) {
            locations.check_writers(&copies, node, responses);
        }
    }
    if !silent.is_empty() {
        let hosts = hostnames(&silent);
        locations.warnings.extend(
            names.keys().map(|name| format!("cannot check whether volume {name:?} exists on {hosts}")),
        );
    }
    locations
}

fn found_on<'r>(responses: &'r Responses, node: &Node) -> &'r [String] {
    responses.get(&node.id).and_then(Option::as_ref).map_or(&[], |found| &found.names)
}

/// One order for all volumes of the service, because its task needs them on the same node.
fn by_preference<'s>(state: &'s State, spec: &StoredSpec, responses: &Responses) -> Vec<&'s Node> {
    let records = spec.local_volumes.iter().flat_map(|name| state.volumes_named(name));
    let recorded: BTreeSet<NodeId> = records.map(|volume| volume.node).collect();
    let mut nodes: Vec<&Node> = state.nodes().collect();
    nodes.sort_by_cached_key(|node| {
        let has_volumes = (recorded.contains(&node.id), found_on(responses, node).len());
        (
            mismatch(state, spec, node).is_some(),
            Reverse(has_volumes),
            unavailability(node).is_some(),
            node.hostname.clone(),
        )
    });
    nodes
}

/// The copies of one volume.
struct Copies<'c> {
    name: &'c str,
    origin: Origin,
    /// The nodes that have one, the preferred node first.
    holders: Vec<&'c Node>,
}

impl Locations {
    fn check_writers(
        &mut self,
        Copies { name, origin, .. }: &Copies<'_>,
        node: &Node,
        responses: &Responses,
    ) {
        let volumes = responses.get(&node.id).into_iter().flatten().flat_map(|found| &found.volumes);
        let Some(writer) =
            volumes.filter(|volume| volume.name == *name).find_map(|volume| volume.writers.first())
        else {
            return;
        };
        let cause = format!("container {writer:?} on {} still writes to volume {name:?}", node.hostname);
        match origin {
            Origin::External => {
                self.warnings.push(format!("{cause}; stop it, unless it can share the volume"))
            }
            Origin::Declared => {
                self.error = Some(format!(
                    "{cause}; stop it first, as with `docker compose down`, or declare the volume `external` to share it"
                ));
            }
            Origin::Confined => {}
        }
    }

    fn add(&mut self, state: &State, spec: &StoredSpec, copies: &Copies<'_>) {
        let &Copies { name, origin, ref holders } = copies;
        let Some(node) = holders.first() else {
            // Only a stack file says that a volume should exist.
            if origin == Origin::External && stack_name(&spec.labels).is_some() {
                self.warnings.push(format!(
                    "external volume {name:?} was not found on any node, so the task starts on a new, empty volume"
                ));
            }
            return;
        };
        if origin == Origin::Confined {
            self.warnings.push(format!(
                "volume {name:?} already exists on {}, but the task may start on a new, empty one; to use its data, ask an admin \
                 for an identity with `--allow-volume`",
                hostnames(holders)
            ));
            return;
        }
        if spec.mode.is_global() {
            return;
        }
        let (host, hosts) = (&node.hostname, hostnames(holders));
        if mismatch(state, spec, node).is_some() {
            self.warnings.push(format!(
                "volume {name:?} exists only on {hosts}, where the service may not run, so the task starts on a new, empty volume"
            ));
            return;
        }
        if holders.len() > 1 {
            self.warnings
                .push(format!("volume {name:?} exists on {hosts}; the first task uses the one on {host}"));
        } else if origin == Origin::Declared {
            self.warnings.push(format!(
                "volume {name:?} already exists on {host}, so the task starts there with its data"
            ));
        }
        if unavailability(node).is_some() {
            self.warnings.push(format!("volume {name:?} is on {host}, which does not accept new tasks now"));
        }
        self.nodes.insert(name.to_owned(), node.id);
    }
}

fn hostnames(nodes: &[&Node]) -> String {
    let named: Vec<&str> = nodes.iter().take(MAX_NAMED).map(|node| node.hostname.as_str()).collect();
    match nodes.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id, with_managers};
    use serde_json::{Value, json};

    fn spec(mounts: &[Value], constraints: &[String]) -> StoredSpec {
        let task = json!({ "ContainerSpec": { "Image": "db", "Mounts": mounts }, "Placement": { "Constraints": constraints } });
        let document = json!({ "Labels": { STACK_LABEL: "shop" }, "TaskTemplate": task }).to_string();
        swarm_services::read_service(&document, None, &"db".parse().unwrap(), None, &|_| None).unwrap().spec
    }

    fn mount(source: &str, target: &str, labels: &Value) -> Value {
        json!({ "Type": "volume", "Source": source, "Target": target, "VolumeOptions": { "Labels": labels } })
    }

    /// `found`: the volumes of nodes 1 and 2.
    fn locate(constraints: &[String], found: [Option<&[&str]>; 2]) -> Locations {
        locate_as(Origin::External, constraints, found.map(|names| names.map(|names| response(names, &[]))))
    }

    fn response(names: &[&str], writers: &[String]) -> v1::FoundVolumes {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let volume = |name| v1::EngineVolume { name, writers: writers.to_vec(), ..Default::default() };
        v1::FoundVolumes {
            volumes: names.iter().cloned().map(volume).collect(),
            names,
            leftovers: Vec::new(),
        }
    }

    fn locate_as(origin: Origin, constraints: &[String], found: [Option<v1::FoundVolumes>; 2]) -> Locations {
        let spec = spec(&[mount("data", "/data", &json!({}))], constraints);
        let responses: Responses = [node_id(1), node_id(2)].into_iter().zip(found).collect();
        choose_locations(&with_managers(&[1, 2]), &spec, &[("data".to_owned(), origin)].into(), &responses)
    }

    /// Node 1 has no volumes.
    fn on_second(origin: Origin, found: Option<v1::FoundVolumes>) -> Locations {
        locate_as(origin, &[], [Some(response(&[], &[])), found])
    }

    #[test]
    fn declared_volume_is_found_but_need_not_exist() {
        assert_eq!(on_second(Origin::Declared, Some(response(&["data"], &[]))).nodes["data"], node_id(2));
        assert!(on_second(Origin::Declared, Some(response(&[], &[]))).warnings.is_empty());
        let silent = on_second(Origin::Declared, None);
        assert!(silent.error.is_none() && silent.warnings[0].contains("cannot check"));
    }

    #[test]
    fn running_container_blocks_a_declared_volume_but_not_an_external_one() {
        let used = |origin| on_second(origin, Some(response(&["data"], &["db-1".into()])));
        assert!(used(Origin::Declared).error.unwrap().contains("db-1"));
        let external = used(Origin::External);
        assert!(external.error.is_none() && external.warnings.concat().contains("db-1"));
    }

    #[test]
    fn deployer_without_a_grant_gets_neither_the_volume_nor_its_users() {
        let found = on_second(Origin::Confined, Some(response(&["data"], &["db-1".into()])));
        assert!(found.nodes.is_empty() && found.error.is_none());
        assert!(matches!(found.warnings.as_slice(), [only] if only.contains("--allow-volume")));
    }

    #[test]
    fn only_new_plain_volumes_are_looked_for() {
        let mounts = [
            mount("old", "/a", &json!({})),
            mount("external", "/b", &json!({})),
            mount("data-{{.Node.ID}}", "/c", &json!({})),
            mount("shop_data", "/d", &json!({ STACK_LABEL: "shop" })),
        ];
        let (before, now) = (spec(&mounts[..1], &[]), spec(&mounts, &[]));
        let names = unknown_volumes(&with_managers(&[1]), &StackScope::Cluster, &now, Some(&before));
        assert_eq!(
            names,
            [("external".into(), Origin::External), ("shop_data".into(), Origin::Declared)].into()
        );
    }

    #[test]
    fn volume_is_recorded_on_a_node_that_has_it_and_matches() {
        assert_eq!(locate(&[], [Some(&[]), Some(&["data"])]).nodes["data"], node_id(2));
        let on_second = [format!("node.id=={}", node_id(2))];
        assert_eq!(locate(&on_second, [Some(&["data"]), Some(&["data"])]).nodes["data"], node_id(2));
        let excluded = locate(&on_second, [Some(&["data"]), Some(&[])]);
        assert!(excluded.nodes.is_empty() && excluded.warnings[0].contains("exists only on"));
    }

    #[test]
    fn missing_volume_is_a_warning_unless_a_node_is_silent() {
        let Locations { nodes, warnings, error } = locate(&[], [Some(&[]), Some(&[])]);
        assert!(
            nodes.is_empty() && error.is_none() && warnings[0].contains("new, empty volume"),
            "{warnings:?}"
        );
        assert!(locate(&[], [Some(&[]), None]).error.unwrap().contains("did not respond"));
        assert!(locate(&[], [Some(&["data"]), None]).warnings.concat().contains("cannot check"));
    }
}
