//! Decides which findings about data reject a deploy and which only warn, and words them.

use crate::plan::{Deployed, DeployedTask};
use crate::{At, Problem, Stack};
use std::collections::BTreeSet;
use swarm_services::{DataChanges, LeftBehind, NewWriter, Predecessor, PredecessorKind, Storage};
use swarm_spec::DataKind;

pub fn conflicts(changes: &DataChanges, stack: &Stack, deployed: &Deployed) -> Vec<Problem> {
    let hidden: Vec<Problem> =
        changes.left_behind.iter().filter_map(|left| hidden_data(left, deployed)).collect();
    // The advice for the other conflicts would leave this data behind.
    if !hidden.is_empty() {
        return hidden;
    }
    transfers(changes).filter_map(|(writer, other)| conflict(writer, other, stack, deployed)).collect()
}

pub fn warnings(changes: &DataChanges, stack: &Stack, deployed: &Deployed) -> Vec<Problem> {
    let inactive = transfers(changes).filter(|(_, other)| other.kind == PredecessorKind::Inactive);
    let shared = inactive.map(|(writer, other)| shared_with_inactive(writer, &other.service, stack));
    shared.chain(changes.left_behind.iter().map(|left| left_behind(left, stack, deployed))).collect()
}

/// `holder` gives up the storage with an update that has to wait for the new writer.
pub fn cycle(NewWriter { service, storage, .. }: &NewWriter, holder: &str, stack: &Stack) -> Problem {
    let text = format!(
        "service \"{service}\" would write to {storage} while service \"{holder}\" still does, because each waits for the \
         other's update; stop that service first with `swarmctl service scale {holder}=0`, or remove it"
    );
    Problem::new(position(stack, service), text)
}

fn transfers(changes: &DataChanges) -> impl Iterator<Item = (&NewWriter, &Predecessor)> {
    changes.new_writers.iter().flat_map(|writer| writer.predecessors.iter().map(move |other| (writer, other)))
}

fn position(stack: &Stack, name: &str) -> At {
    stack.services.iter().find(|service| service.name == name).map_or(At::NOWHERE, |service| service.at)
}

fn tasks<'d>(deployed: &'d Deployed, service: &str) -> &'d [DeployedTask] {
    deployed.services.get(service).map_or(&[], |known| &known.tasks)
}

fn conflict(writer: &NewWriter, other: &Predecessor, stack: &Stack, deployed: &Deployed) -> Option<Problem> {
    let NewWriter { service, storage, .. } = writer;
    let holder = &other.service;
    let reason = match other.kind {
        PredecessorKind::Inactive => return None,
        PredecessorKind::Orphaned => {
            let source = if stack.restores.is_some() { "release" } else { "file" };
            format!(
                ", which is not in the {source}, still does; add `--prune`, or scale that service to 0 first"
            )
        }
        // The scheduler makes the next user of a local volume wait for that node.
        PredecessorKind::Stopped | PredecessorKind::Updated | PredecessorKind::Pruned => {
            let lost =
                tasks(deployed, holder).iter().find(|task| task.is_unreachable && storage.may_be_shared())?;
            format!(
                " may still do so on {}, which is down; bring that node back, or shut it down and remove it",
                lost.hostname
            )
        }
    };
    let text = format!("service \"{service}\" would write to {storage} while service \"{holder}\"{reason}");
    Some(Problem::new(position(stack, service), text))
}

fn hidden_data(left: &LeftBehind, deployed: &Deployed) -> Option<Problem> {
    let LeftBehind { service, storage, .. } = left;
    let named = left.hides.as_ref()?;
    let target = &storage.target;
    let text = format!(
        "the successor of service \"{service}\" would start without the data at {target}, which is in {storage}{} and not in {named}; \
         to keep the data, keep the service's name; to move the data, {} and mount that at {target}; \
         to start without the data, run `swarmctl service rm {service}`",
        nodes(left, deployed),
        remedy(storage, None)
    );
    Some(Problem::new(At::NOWHERE, text))
}

fn shared_with_inactive(
    NewWriter { service, storage, .. }: &NewWriter,
    other: &str,
    stack: &Stack,
) -> Problem {
    let text = format!(
        "service \"{service}\" will write to {storage} while service \"{other}\", which is left unchanged, also does; unless \
         they can share it, run `swarmctl service rm {other}`"
    );
    Problem::new(position(stack, service), text)
}

fn left_behind(left: &LeftBehind, stack: &Stack, deployed: &Deployed) -> Problem {
    let LeftBehind { service, storage: old, successor, .. } = left;
    let target = &old.target;
    let nodes = nodes(left, deployed);
    let Some((heir, new)) = successor else {
        let text = format!(
            "the data that service \"{service}\" has at {target} stays behind in {old}{nodes}; if you still need that data, {}",
            remedy(old, None)
        );
        return Problem::new(position(stack, service), text);
    };
    let text = if left.is_moved() {
        format!(
            "service \"{heir}\" mounts {old}{nodes} at {} instead of {target}; unless it looks for its data there, mount it at \
             {target} again",
            new.target
        )
    } else {
        let owner =
            if heir == service { "its data".into() } else { format!("the data of service \"{service}\"") };
        format!(
            "service \"{heir}\" gets {new} at {}, but {owner} stays behind in {old}{nodes}; if you still need that data, {}",
            new.target,
            remedy(old, stack.restores.is_none().then_some(new))
        )
    };
    Problem::new(position(stack, heir), text)
}

/// `new`: the mount in the files that takes the place of `old`.
fn remedy(old: &Storage, new: Option<&Storage>) -> String {
    let Storage { source, target, .. } = old;
    let is_renamed =
        new.is_some_and(|new| new.kind == old.kind && new.subpath == old.subpath && new.target == *target);
    match old.kind {
        DataKind::AnonymousVolume => {
            "copy it to a named volume with `swarmctl volume export --node` and `volume import`".into()
        }
        DataKind::LocalVolume if is_renamed => format!(
            "set `name: \"{source}\"` on the new volume, or copy it with `swarmctl volume export` and `volume import`"
        ),
        DataKind::LocalVolume | DataKind::SharedVolume | DataKind::BindMount => {
            format!("mount it at {target} again, or copy its files")
        }
    }
}

/// As in ` on h1, h2`. Empty if the data is on no particular node, or on an unknown one.
fn nodes(LeftBehind { service, storage, .. }: &LeftBehind, deployed: &Deployed) -> String {
    let has_it = |task: &&DeployedTask| task.anonymous_volumes.iter().any(|own| own.name == storage.source);
    let tasks = tasks(deployed, service).iter();
    let hosts: BTreeSet<&str> = match (storage.kind, deployed.volume_hosts.get(&storage.source)) {
        (DataKind::SharedVolume, _) => BTreeSet::new(),
        (_, Some(recorded)) => recorded.iter().map(String::as_str).collect(),
        (DataKind::AnonymousVolume, None) => {
            tasks.filter(has_it).map(|task| task.hostname.as_str()).collect()
        }
        (DataKind::LocalVolume | DataKind::BindMount, None) => {
            tasks.map(|task| task.hostname.as_str()).collect()
        }
    };
    if hosts.is_empty() { String::new() } else { format!(" on {}", Vec::from_iter(hosts).join(", ")) }
}
