//! Makes a volume move take along the services without which the volume's users do not work.

use crate::classify::MANY_FAILURES;
use crate::departure::is_ahead;
use crate::linked::{Group, Tie, has_running_user};
use crate::obstacle::{Prospect, mismatch};
use crate::pace::has_been_tried;
use crate::reunion::{Stray, strays};
use crate::slots::ServiceView;
use crate::task_result::{GAVE_UP, TaskResult, task_result};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{DnsName, Node, NodeId, REUNION_LEVEL, Service, Task, TaskId, TaskState, VolumeMove};
use swarm_state::State;

/// The groups of the services that mount these volumes of the node. Below `REUNION_LEVEL`, the leader may move none of their tasks.
fn groups<'a>(state: &'a State, node: NodeId, volumes: &BTreeSet<String>) -> Vec<Group<'a>> {
    if state.feature_level() < REUNION_LEVEL {
        return Vec::new();
    }
    let mounts = state.mounts_on(node).into_iter();
    let users = mounts.filter(|(_, names)| names.iter().any(|name| volumes.contains(name)));
    let groups = Group::distinct(state, users.map(|(service, _)| &*service.spec), Group::inseparable);
    groups.into_iter().filter(|group| group.members.len() > 1).collect()
}

fn member_names<'a>(state: &'a State, node: NodeId, volumes: &BTreeSet<String>) -> BTreeSet<&'a DnsName> {
    groups(state, node, volumes).iter().flat_map(Group::specs).map(|spec| &spec.name).collect()
}

/// A volume, and all others that have to leave the node with it.
pub fn volumes_moving_with(state: &State, node: NodeId, name: &str) -> BTreeSet<String> {
    let mut volumes = state.volumes_tied_to(node, name);
    let members = member_names(state, node, &volumes);
    let mounts =
        state.mounts_on(node).into_iter().filter(|(service, _)| members.contains(&service.spec.name));
    for name in mounts.flat_map(|(_, names)| names) {
        if !volumes.contains(&name) {
            volumes.extend(state.volumes_tied_to(node, &name));
        }
    }
    volumes
}

/// The linked services that run on the node without a volume. They move with these volumes.
pub fn followers(state: &State, node: NodeId, volumes: &BTreeSet<String>) -> BTreeSet<String> {
    let members = member_names(state, node, volumes);
    let tasks = state.tasks_on(&node).filter(|task| task.is_live() && task.volumes.is_empty());
    tasks
        .filter(|task| members.contains(&task.service_name))
        .map(|task| task.service_name.to_string())
        .collect()
}

/// Why a linked service without a volume could not follow.
pub fn left_behind(
    state: &State,
    volumes: &BTreeSet<String>,
    from: NodeId,
    to: NodeId,
    now_ms: u64,
) -> Option<String> {
    let (from, to) = (state.node(&from)?, state.node(&to)?);
    let groups = groups(state, from.id, volumes);
    let members = groups.iter().flat_map(|group| &group.members);
    let mut others = members.filter(|member| member.service.spec.local_volumes.is_empty());
    others.find_map(|member| {
        let service = member.replicated(state)?;
        let here = member.ties(state).into_iter().filter(|(node, _)| *node == from.id);
        let why = why_it_stays(state, service, here.map(|(_, tie)| tie).max()?, [from, to], now_ms)?;
        Some(format!("service \"{}\" has to run beside the volume's users, but {why}", service.spec.name))
    })
}

fn why_it_stays(
    state: &State,
    service: &Service,
    tie: Tie,
    [from, to]: [&Node; 2],
    now_ms: u64,
) -> Option<String> {
    if let Some(obstacle) = mismatch(state, &service.spec, to) {
        return Some(format!("{}; first let the service run on both nodes", obstacle.describe(&to.hostname)));
    }
    if tie > Tie::Task && !from.is_drained() {
        let (source, target) = (&from.hostname, &to.hostname);
        return Some(format!(
            "it uses files or ports of {source}; prepare those on {target}, then drain {source} and repeat the move"
        ));
    }
    if service.is_in_update() || service.is_paused() {
        return Some("its update has not finished".into());
    }
    let task = state.tasks_of(&service.id).find(|task| task.is_live() && task.node == from.id)?;
    let has_followed = state.tasks_of(&service.id).any(|task| task.is_live() && task.node == to.id);
    let blocked = Stray { service, task, home: to }.obstacle(state, now_ms).filter(|_| !has_followed)?;
    (blocked.prospect != Prospect::Soon).then(|| format!("there is {}", blocked.reason))
}

/// Whether the services without a volume that belong to a proxy are ready on the target, so that the move can stop the volumes' users.
/// Fails if one of them cannot follow.
pub fn have_gone_ahead(state: &State, record: &VolumeMove, now_ms: u64) -> Result<bool, String> {
    if !has_running_user(state, record) {
        return Ok(true);
    }
    let mut is_done = true;
    for group in of_proxies(state, &groups(state, record.from, &record.volumes)) {
        let following = checked_strays(&group, record, now_ms)?;
        for member in group.members.iter().filter(|member| member.service.spec.local_volumes.is_empty()) {
            let Some(service) = member.replicated(state) else { continue };
            let view = ServiceView::new(state, service, now_ms);
            is_done &= is_stable_on_target(&view, record)?
                && is_ahead(&view, member.service.is_proxy(), record.from, &|task| following.contains(&task));
        }
    }
    Ok(is_done)
}

/// A task that has been stable does not count against the move if it fails while the volumes' users are down.
fn is_stable_on_target(view: &ServiceView<'_>, record: &VolumeMove) -> Result<bool, String> {
    let ServiceView { state, service, now_ms, .. } = *view;
    let failed = |why: &str| Err(cannot_follow(state, service, record.to, why));
    let is_unproven = |task: &&Task| task.wanted && task.node == record.to && !task.was_good;
    let tasks = || state.tasks_of(&service.id).filter(is_unproven);
    if tasks().any(|task| task.status.state == TaskState::Failed && task.revision > record.revision) {
        return failed(GAVE_UP);
    }
    let mut is_stable = true;
    for task in tasks().filter(|task| task.is_live()) {
        match task_result(service, task, MANY_FAILURES, now_ms) {
            TaskResult::Stable => {}
            TaskResult::Starting | TaskResult::Failing(_) => {
                is_stable &= task.is_held && state.rivals_of(task).any(Task::is_running)
            }
            TaskResult::Failed(why) | TaskResult::LacksData(why) => return failed(&why),
        }
    }
    Ok(is_stable)
}

/// Whether the linked services without a volume have followed a completed move. Fails if one of them cannot.
pub fn have_followed(state: &State, record: &VolumeMove, now_ms: u64) -> Result<bool, String> {
    let groups = groups(state, record.to, &record.volumes);
    let services =
        groups.iter().flat_map(|group| &group.members).filter_map(|member| member.replicated(state));
    let is_any_moving = services
        .flat_map(|service| state.tasks_of(&service.id))
        .any(|task| task.is_live() && task.moves_to.is_some());
    let mut is_done = !is_any_moving;
    for group in of_proxies(state, &groups) {
        is_done &= checked_strays(&group, record, now_ms)?.is_empty();
    }
    Ok(is_done)
}

fn of_proxies<'a>(state: &'a State, groups: &[Group<'a>]) -> Vec<Group<'a>> {
    groups.iter().flat_map(Group::proxies).filter_map(|proxy| Group::of_finder(state, proxy)).collect()
}

/// The tasks that have yet to go to the target. Fails if one of them cannot.
fn checked_strays(group: &Group<'_>, record: &VolumeMove, now_ms: u64) -> Result<BTreeSet<TaskId>, String> {
    let mut tasks = BTreeSet::new();
    for stray in strays(group, now_ms).iter().filter(|stray| stray.home.id == record.to) {
        if let Some(why) = failure(group.state, stray, record, now_ms) {
            return Err(cannot_follow(group.state, stray.service, record.to, &why));
        }
        tasks.insert(stray.task.id);
    }
    Ok(tasks)
}

fn cannot_follow(state: &State, service: &Service, node: NodeId, why: &str) -> String {
    format!("service \"{}\" cannot follow to {}: {why}", service.spec.name, state.hostname(node))
}

/// `None` while it moves, or is about to.
fn failure(state: &State, stray: &Stray<'_>, record: &VolumeMove, now_ms: u64) -> Option<String> {
    if stray.task.moves_to.is_some() {
        return None;
    }
    let is_failed_successor = |task: &&Task| {
        task.node == record.to && task.revision > record.revision && has_been_tried(task) && !task.was_good
    };
    if let Some(failed) = state.tasks_in(&stray.service.id, stray.task.slot_id()).find(is_failed_successor) {
        return Some(failed.status.without_details().failure_message().into());
    }
    stray
        .obstacle(state, now_ms)
        .filter(|blocked| blocked.prospect != Prospect::Soon)
        .map(|blocked| blocked.reason)
}
