//! Tells operators where the data in anonymous volumes does not follow a slot.

use std::collections::{BTreeMap, BTreeSet};
use swarm_health::ServiceTrouble;
use swarm_model::{
    ANONYMOUS_VOLUMES_LEVEL, AnonymousVolume, Service, ServiceMode, SlotId, StoredSpec, Task, VolumeNotice,
    VolumeNoticeKind,
};
use swarm_services::{is_same_container, updates_start_first};
use swarm_state::State;

/// A warning if a change stops or replaces tasks whose data later tasks may not get.
pub fn anonymous_volume_warning(state: &State, before: &Service, spec: &StoredSpec) -> Option<String> {
    let is_older =
        |task: &Task| state.node(&task.node).is_some_and(|node| node.features < ANONYMOUS_VOLUMES_LEVEL);
    let live = state.tasks_of(&before.id).filter(|task| task.is_live());
    let with_files = live.filter_map(|task| Some((task, task.status.data.anonymous_volumes.first()?)));
    let (task, AnonymousVolume { name, target }) = with_files.max_by_key(|(task, _)| is_older(task))?;
    let fate = fate_of_files(&before.spec, spec, !is_older(task) && !spec.mode.is_job())?;
    let host = state.hostname(task.node);
    Some(format!(
        "{target} has files in the anonymous volume {name} on {host}; {fate}; to keep such data, mount a named volume at that path"
    ))
}

fn fate_of_files(before: &StoredSpec, spec: &StoredSpec, can_hand_over: bool) -> Option<&'static str> {
    let is_replaced = !is_same_container(before, spec);
    let is_scaled_down = matches!(
        (before.mode, spec.mode),
        (ServiceMode::Replicated { replicas: old }, ServiceMode::Replicated { replicas: new }) if new < old
    );
    if is_replaced && !can_hand_over {
        Some("new tasks start without them, and they are deleted with the task history")
    } else if is_replaced && updates_start_first(spec) {
        Some("what the task wrote stays there, but with the order start-first, new tasks start without it")
    } else if is_scaled_down {
        Some("what the task wrote stays there, but later tasks may start without it")
    } else if before.placement.constraints != spec.placement.constraints || before.reserved != spec.reserved {
        Some("what the task wrote stays there if this change moves it to another node")
    } else {
        None
    }
}

pub fn hidden_volume(state: &State, service: &Service) -> Option<ServiceTrouble> {
    let live = state.tasks_of(&service.id).filter(|task| task.is_live());
    let notice = live
        .flat_map(|task| &task.status.data.notices)
        .find(|notice| notice.kind == VolumeNoticeKind::HidesVolume)?;
    Some(ServiceTrouble::VolumeHidden { target: notice.target.clone(), volume: notice.volume.clone() })
}

/// For `doctor`. These are notes, because the files may be a cache that nobody misses.
pub fn anonymous_volume_notes(state: &State) -> BTreeSet<String> {
    let mut notes = BTreeSet::new();
    for service in state.services().filter(|service| !service.spec.mode.is_job()) {
        let describe = |notice: &VolumeNotice, task: &Task| {
            notice.describe(service.spec.name.as_str(), &state.hostname(task.node))
        };
        let predecessors = last_replaced(state, service);
        for task in state.tasks_of(&service.id).filter(|task| task.is_live()) {
            let reported =
                task.status.data.notices.iter().filter(|notice| notice.kind != VolumeNoticeKind::HidesVolume);
            notes.extend(reported.map(|notice| describe(notice, task)));
            let left = predecessors
                .get(&task.slot_id())
                .filter(|old| old.node != task.node && old.created_ms < task.created_ms);
            if let Some(old) = left {
                notes.extend(
                    old.status
                        .data
                        .anonymous_volumes
                        .iter()
                        .map(|volume| describe(&volume.left_behind(), old)),
                );
            }
        }
    }
    notes
}

fn last_replaced<'s>(state: &'s State, service: &'s Service) -> BTreeMap<SlotId, &'s Task> {
    let mut replaced: Vec<&Task> = state.tasks_of(&service.id).filter(|task| !task.is_live()).collect();
    replaced.sort_by_key(|task| task.created_ms);
    replaced.into_iter().map(|task| (task.slot_id(), task)).collect()
}
