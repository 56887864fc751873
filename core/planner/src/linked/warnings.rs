//! Says which linked services cannot be on one node, and how to fix that.

use super::group::{Group, Member, has_files, linkable, needs_several_nodes};
use super::ties::{Tie, firmest};
use crate::obstacle::mismatch;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    Node, NodeId, NodeState, REUNION_LEVEL, ServiceMode, StoredSpec, short_name, some_of, stack_name,
};
use swarm_services::Link;
use swarm_state::State;

const CONSTRAIN: &str = "give all of them the constraint `node.hostname==NODE`";
const USE_SWARM_API: &str = "if the program can use the Swarm API, as Traefik's swarm provider does, give it the label swarm.socket=read";

/// The warnings for services that get these specs. `viewer`: the only stack whose services may be named.
pub fn link_warnings(state: &State, specs: &[&StoredSpec], viewer: Option<&str>) -> Vec<String> {
    let groups = Group::distinct(state, specs.iter().copied(), Group::of);
    let of_groups =
        groups.iter().filter_map(|group| Some(describe(group, &forecast(group, viewer)?, viewer)));
    of_groups.chain(specs.iter().filter_map(|spec| unseen_peers(state, spec))).collect()
}

/// One sentence for each group that is on several nodes now.
pub fn split_groups(state: &State) -> Vec<String> {
    let groups = Group::distinct(state, state.services().map(|service| &*service.spec), Group::of);
    groups
        .iter()
        .filter_map(|group| Some(describe(group, &apart(group, &places(group, None))?, None)))
        .collect()
}

/// The reason why a group is not on one node.
struct Split {
    cause: String,
    fix: String,
}

/// The volumes and services of a group on one node.
#[derive(Default)]
struct Place {
    volumes: BTreeSet<String>,
    names: BTreeSet<String>,
    /// True if a task has files in a host path there.
    has_files: bool,
}

type Places = BTreeMap<NodeId, Place>;

/// Leaves out the tasks that have to leave their nodes anyway.
fn places(group: &Group<'_>, viewer: Option<&str>) -> Places {
    let state = group.state;
    let mut places = Places::new();
    for member in &group.members {
        let spec = member.service.spec;
        for (volume, node) in member.volumes(state).filter(|(_, node)| state.node(node).is_some()) {
            let place = places.entry(node).or_default();
            place.names.insert(name(spec, viewer));
            place.volumes.extend(is_visible(spec, viewer).then(|| volume.name.clone()));
        }
        let can_stay = |node: &Node| !node.is_drained() && mismatch(state, spec, node).is_none();
        for task in member.tasks(state).into_iter().filter(|task| task.is_live()) {
            if state.node(&task.node).is_some_and(can_stay) {
                let place = places.entry(task.node).or_default();
                place.names.insert(name(spec, viewer));
                place.has_files |= has_files(task);
            }
        }
    }
    places
}

fn forecast(group: &Group<'_>, viewer: Option<&str>) -> Option<Split> {
    let state = group.state;
    let nodes =
        || state.nodes().filter(|node| node.engine.is_some() && node.status.state != NodeState::Disconnected);
    let suits = |spec: &StoredSpec, node: &Node| mismatch(state, spec, node).is_none();
    // A service without any node has its own error.
    if nodes().nth(1).is_none() || group.specs().any(|spec| !nodes().any(|node| suits(spec, node))) {
        return None;
    }
    let common = Vec::from_iter(nodes().filter(|node| group.specs().all(|spec| suits(spec, node))));
    if common.is_empty() {
        return Some(Split {
            cause: "no node satisfies the constraints of all".into(),
            fix: "change the constraints so that one node does".into(),
        });
    }
    let places = places(group, viewer);
    apart(group, &places)
        .or_else(|| on_excluded_node(group, &places, &common))
        .or_else(|| spread_replicas(group, viewer))
        .or_else(|| too_large(group, &common))
        .or_else(|| on_full_node(group, &places))
        .or_else(|| gathered_replicas(group, viewer).filter(|_| common.len() > 1))
}

fn apart(group: &Group<'_>, places: &Places) -> Option<Split> {
    let (target, _) = places
        .iter()
        .filter(|_| places.len() > 1)
        .max_by_key(|(_, place)| (place.has_files, place.volumes.len()))?;
    let on_node = |(node, place): (&NodeId, &Place)| {
        format!(
            "{} has {}",
            group.state.hostname(*node),
            Vec::from_iter(place.names.iter().cloned()).join(" and ")
        )
    };
    let mut parts = Vec::from_iter(places.iter().map(on_node));
    parts.sort();
    Some(Split {
        cause: format!("they are on different nodes ({})", some_of(&parts)),
        fix: gather(group, places, *target),
    })
}

fn on_excluded_node(group: &Group<'_>, places: &Places, common: &[&Node]) -> Option<Split> {
    let node = places.keys().find(|id| common.iter().all(|node| node.id != **id))?;
    let ties = group.members.iter().flat_map(|member| member.ties(group.state));
    let is_loose = firmest(ties).get(node) <= Some(&Tie::Task);
    let has_room = || common.iter().any(|node| group.fits_beside_others(node));
    // A proxy and its peers follow each other then.
    if is_loose
        && has_room()
        && group.proxies().next().is_some()
        && group.state.feature_level() >= REUNION_LEVEL
    {
        return None;
    }
    Some(Split {
        cause: format!(
            "some are on {}, which does not satisfy the constraints of the others",
            group.state.hostname(*node)
        ),
        fix: gather(group, places, common.first()?.id),
    })
}

/// The steps that bring a group to the `target` node.
fn gather(group: &Group<'_>, places: &Places, target: NodeId) -> String {
    let host = group.state.hostname(target);
    let elsewhere = places.iter().filter(|(node, _)| **node != target).flat_map(|(_, place)| &place.volumes);
    // A volume with a copy on the target cannot move there.
    let is_missing = |name: &&String| places.get(&target).is_none_or(|place| !place.volumes.contains(*name));
    let missing = BTreeSet::from_iter(elsewhere.filter(is_missing));
    let mut steps =
        Vec::from_iter(missing.iter().map(|volume| format!("run `swarmctl volume move {volume} {host}`")));
    if group.members.iter().any(|member| !member.service.mounts.directories.is_empty()) {
        steps.push(format!("copy the files of their host paths to {host}"));
    }
    if steps.is_empty() || group.members.iter().any(|member| member.service.mounts.volumes.is_empty()) {
        steps.push(CONSTRAIN.replace("NODE", &host));
    }
    steps.join("; ")
}

fn spread_replicas(group: &Group<'_>, viewer: Option<&str>) -> Option<Split> {
    let spread = group.specs().find(|spec| needs_several_nodes(spec))?;
    let (limit, fix) = match spread.fixed_host_ports().next() {
        Some(port) => {
            (format!("its host port {port}"), "run one replica, or publish the port in ingress mode")
        }
        None => ("max_replicas_per_node".into(), "remove that limit"),
    };
    Some(Split {
        cause: format!("{} has more replicas than {limit} allows on one", name(spread, viewer)),
        fix: fix.into(),
    })
}

fn too_large(group: &Group<'_>, common: &[&Node]) -> Option<Split> {
    (!common.iter().any(|node| group.fits(node))).then(|| Split {
        cause: "no node has the CPU and memory that they reserve together".into(),
        fix: "lower the reservations".into(),
    })
}

fn on_full_node(group: &Group<'_>, places: &Places) -> Option<Split> {
    let node = group.state.node(places.keys().next()?)?;
    (!group.fits_beside_others(node)).then(|| Split {
        cause: format!("other services leave too little CPU or memory on their node {}", node.hostname),
        fix: "lower the reservations, or move those services".into(),
    })
}

/// Replicas on one node do not survive its loss. A service with a volume gets no warning, because its data has one node anyway.
fn gathered_replicas(group: &Group<'_>, viewer: Option<&str>) -> Option<Split> {
    let has_volume = |member: &&Member<'_>| !member.service.mounts.volumes.is_empty();
    let mut specs =
        group.members.iter().filter(|member| !has_volume(member)).map(|member| member.service.spec);
    let spec = specs.find(|spec| matches!(spec.mode, ServiceMode::Replicated { replicas: 2.. }))?;
    Some(Split {
        cause: format!("that keeps the replicas of {} from being spread", name(spec, viewer)),
        fix: "if it can run without the others, give it the label swarm.leave-volumes=true".into(),
    })
}

fn describe(group: &Group<'_>, Split { cause, fix }: &Split, viewer: Option<&str>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(group.specs().map(|spec| name(spec, viewer))));
    if group.members.len() == 1 {
        return format!(
            "the tasks and volumes of service {} need one node, but {cause}; {fix}",
            some_of(&names)
        );
    }
    let is_shown = group.specs().all(|spec| is_visible(spec, viewer));
    let links = BTreeSet::from_iter(group.members.iter().filter_map(|member| member.link.as_ref()));
    let shared = if is_shown {
        some_of(&Vec::from_iter(links.iter().map(ToString::to_string)))
    } else {
        "storage".into()
    };
    let mut text = format!(
        "services {} need one node, because they are linked by {shared}, but {cause}; {fix}",
        some_of(&names)
    );
    if group.has_common_directory() {
        text.push_str(
            "; to run them on several nodes, put the path on a shared file system, or give each its own path",
        );
    }
    if links.contains(&Link::Socket) {
        text = format!("{text}; {USE_SWARM_API}");
    }
    text
}

/// Only a service's own stack is placed beside it. One that is alone in its stack, or on another network, looks for other services.
fn unseen_peers(state: &State, spec: &StoredSpec) -> Option<String> {
    let service = linkable(state, spec).filter(|service| service.mounts.finds_peers)?;
    state.nodes().filter(|node| node.engine.is_some()).nth(1)?;
    let is_own = |name: &str| service.stack().is_some_and(|stack| short_name(stack, name).is_some());
    let mut networks = spec.overlays().filter_map(|attachment| state.network(&attachment.network));
    let has_outside_network = networks.any(|network| !is_own(network.name().as_str()));
    let is_alone = Group::of(state, spec).is_none_or(|group| group.members.len() == 1);
    (has_outside_network || is_alone).then(|| {
        format!(
            "service \"{}\" sees only the containers of its own node through the Docker socket; to see other services, run it with \
             `mode: global`, or {CONSTRAIN}; {USE_SWARM_API}",
            spec.name
        )
    })
}

fn is_visible(spec: &StoredSpec, viewer: Option<&str>) -> bool {
    viewer.is_none() || viewer == stack_name(&spec.labels)
}

fn name(spec: &StoredSpec, viewer: Option<&str>) -> String {
    if is_visible(spec, viewer) { format!("\"{}\"", spec.name) } else { "one outside your stack".into() }
}
