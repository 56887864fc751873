//! Decides which volumes of a service to look for on the nodes, and which of the copies that were found its task gets.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use swarm_deployer::StackScope;
use swarm_model::{
    Node, NodeId, STACK_LABEL, StoredSpec, VOLUME_MOVES_LEVEL, is_plain_volume_name, stack_name,
};
use swarm_planner::{mismatch, unavailability};
use swarm_services::parse_stored;
use swarm_state::State;

/// A warning names at most this many nodes.
const MAX_NAMED: usize = 5;

/// The volumes that each node has. `None` if it could not be asked.
pub type Responses = BTreeMap<NodeId, Option<Vec<String>>>;

#[derive(Default)]
pub struct Locations {
    /// The node to record for each volume.
    pub nodes: BTreeMap<String, NodeId>,
    pub warnings: Vec<String>,
    /// Set if an external volume may be on a node that did not respond. A task that started elsewhere would hide it permanently.
    pub error: Option<String>,
}

/// The local volumes that `spec` newly mounts, and that may have been created outside the cluster.
pub fn unknown_volumes(
    state: &State,
    scope: &StackScope,
    spec: &StoredSpec,
    before: Option<&StoredSpec>,
) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = spec.local_volumes.iter().cloned().collect();
    names.retain(|name| {
        is_plain_volume_name(name) && before.is_none_or(|before| !before.local_volumes.contains(name))
    });
    // Except for the volumes that an admin has granted, a deployer gets only those that its stack has created.
    names.retain(|name| !spec.checked_volumes.contains(name));
    names.retain(|name| scope.grants().is_none_or(|grants| grants.volumes.contains(name)));
    names.retain(|name| state.volumes_named(name).next().is_none() && state.global_user(name).is_none());
    if names.is_empty() || state.feature_level() < VOLUME_MOVES_LEVEL {
        return BTreeSet::new();
    }
    for mount in parse_stored(spec).task.container.mounts {
        if mount.volume.labels.contains_key(STACK_LABEL) {
            names.remove(&mount.source);
        }
    }
    names
}

pub fn choose_locations(
    state: &State,
    spec: &StoredSpec,
    names: &BTreeSet<String>,
    responses: &Responses,
) -> Locations {
    let mut locations = Locations::default();
    let nodes = by_preference(state, spec, responses);
    let is_silent = |node: &&Node| responses.get(&node.id).is_some_and(Option::is_none);
    let silent: Vec<&Node> = nodes.iter().copied().filter(is_silent).collect();
    let needs_holder = stack_name(&spec.labels).is_some() && !spec.mode.is_global();
    let possible_holder = silent.iter().find(|node| needs_holder && mismatch(state, spec, node).is_none());
    for name in names {
        let has_it =
            |node: &&Node| found_on(responses, node).contains(name) && !state.is_outdated_copy(node.id, name);
        let holders: Vec<&Node> = nodes.iter().copied().filter(has_it).collect();
        if let (None, Some(Node { hostname, .. })) = (holders.first(), possible_holder) {
            locations.error = Some(format!(
                "external volume {name:?} was not found, but {hostname} did not respond; bring that node back or remove it, or \
                 run `docker volume create {name}` on the node where the task should start empty"
            ));
        }
        locations.add(state, spec, name, &holders);
    }
    if !silent.is_empty() {
        let hosts = hostnames(&silent);
        locations.warnings.extend(
            names.iter().map(|name| format!("cannot check whether volume {name:?} exists on {hosts}")),
        );
    }
    locations
}

fn found_on<'r>(responses: &'r Responses, node: &Node) -> &'r [String] {
    responses.get(&node.id).and_then(Option::as_deref).unwrap_or_default()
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

impl Locations {
    /// `holders`: the nodes that have the volume, the preferred one first.
    fn add(&mut self, state: &State, spec: &StoredSpec, name: &str, holders: &[&Node]) {
        let Some(node) = holders.first() else {
            // Only a stack file says that a volume should exist: its other volumes have the stack's label.
            if stack_name(&spec.labels).is_some() {
                self.warnings.push(format!(
                    "external volume {name:?} was not found on any node, so the task starts on a new, empty volume"
                ));
            }
            return;
        };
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
        let spec = spec(&[mount("data", "/data", &json!({}))], constraints);
        let found = found.map(|names| names.map(|names| names.iter().map(ToString::to_string).collect()));
        let responses: Responses = [node_id(1), node_id(2)].into_iter().zip(found).collect();
        choose_locations(&with_managers(&[1, 2]), &spec, &BTreeSet::from(["data".to_owned()]), &responses)
    }

    #[test]
    fn only_new_plain_volumes_without_a_stack_label_are_looked_for() {
        let mounts = [
            mount("old", "/a", &json!({})),
            mount("external", "/b", &json!({})),
            mount("data-{{.Node.ID}}", "/c", &json!({})),
            mount("shop_data", "/d", &json!({ STACK_LABEL: "shop" })),
        ];
        let (before, now) = (spec(&mounts[..1], &[]), spec(&mounts, &[]));
        let names = unknown_volumes(&with_managers(&[1]), &StackScope::Cluster, &now, Some(&before));
        assert_eq!(Vec::from_iter(names), ["external"]);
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
