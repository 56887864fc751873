//! Tells operators where the data in anonymous volumes does not follow a slot.

use std::collections::{BTreeMap, BTreeSet};
use swarm_health::ServiceTrouble;
use swarm_model::{
    ANONYMOUS_VOLUMES_LEVEL, AnonymousVolume, Escaped, NodeId, NodeState, Service, ServiceId, ServiceMode,
    SlotId, StoredSpec, Task, Volume, VolumeNoticeKind,
};
use swarm_proto::v1::KeptVolume;
use swarm_services::{
    has_mount_at, hook_output_warnings, is_same_container, parse_stored, updates_start_first,
};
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

pub fn hook_warnings(state: &State, service: ServiceId, spec: &StoredSpec) -> BTreeSet<String> {
    if spec.hook_steps == 0 {
        return BTreeSet::new();
    }
    let live = state.tasks_of(&service).filter(|task| task.is_live());
    hook_output_warnings(&parse_stored(spec), live.flat_map(|task| &task.status.data.anonymous_paths))
}

/// Returns [`Volume::hidden_by`] while the record's service mounts the volume, and nothing at the hidden path.
pub fn volume_hiding<'v>(state: &State, volume: &'v Volume) -> Option<&'v AnonymousVolume> {
    let anonymous = volume.hidden_by.as_ref()?;
    let service = state.service_named(&volume.service)?;
    let is_mounted = service.volumes_of(service.version, volume.slot).contains(&volume.name);
    (is_mounted && !has_mount_at(&parse_stored(&service.spec), &anonymous.target)).then_some(anonymous)
}

pub fn hidden_volume(state: &State, service: &Service) -> Option<ServiceTrouble> {
    let live = state.tasks_of(&service.id).filter(|task| task.is_live());
    let notice = live
        .flat_map(|task| &task.status.data.notices)
        .find(|notice| notice.kind == VolumeNoticeKind::HidesVolume)?;
    Some(ServiceTrouble::VolumeHidden { target: notice.target.clone(), volume: notice.volume.clone() })
}

/// For `doctor`. These are notes, because the files may be a cache that nobody misses. `kept` has the nodes that have responded.
pub fn anonymous_volume_notes(state: &State, kept: &BTreeMap<NodeId, Vec<KeptVolume>>) -> BTreeSet<String> {
    let mut notes = BTreeSet::new();
    let mut unused: BTreeMap<UnusedFiles<'_>, Vec<&str>> = BTreeMap::new();
    for (node, volumes) in kept {
        for KeptVolume { name, service, target, resumed_by } in volumes {
            let can_resume = resumed_by.parse().is_ok_and(|id| state.service(&id).is_some());
            unused.entry(UnusedFiles { node: *node, service, target, can_resume }).or_default().push(name);
        }
    }
    for service in state.services().filter(|service| !service.spec.mode.is_job()) {
        let service_name = service.spec.name.as_str();
        let predecessors = last_replaced(state, service);
        for task in state.tasks_of(&service.id).filter(|task| task.is_live()) {
            for notice in &task.status.data.notices {
                if matches!(notice.kind, VolumeNoticeKind::HidesImage | VolumeNoticeKind::Deleted) {
                    notes.insert(notice.describe(service_name, &state.hostname(task.node)));
                }
            }
            // A node that is down reports no volumes, so they come from the task history.
            if let Some(old) = predecessors.get(&task.slot_id())
                && old.node != task.node
                && state.node(&old.node).is_some_and(|node| node.status.state == NodeState::Down)
            {
                for AnonymousVolume { name, target } in old.status.data.written_volumes() {
                    let files =
                        UnusedFiles { node: old.node, service: service_name, target, can_resume: true };
                    unused.entry(files).or_default().push(name);
                }
            }
        }
    }
    notes.extend(unused.iter().filter_map(|(files, volumes)| files.note(state, volumes)));
    notes
}

/// The volumes that share a note.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnusedFiles<'s> {
    node: NodeId,
    service: &'s str,
    target: &'s str,
    can_resume: bool,
}

impl UnusedFiles<'_> {
    fn note(&self, state: &State, volumes: &[&str]) -> Option<String> {
        let Self { service, target, .. } = self;
        let host = state.hostname(self.node);
        let (newest, older) = volumes.split_first()?;
        let more = if older.is_empty() { String::new() } else { format!(" and {} more", older.len()) };
        let outlook = if self.can_resume {
            "no task has them until their slot runs there again with the same mounts"
        } else {
            "no task will get them, so save them with `swarmctl volume export --node`, or delete them there with `docker volume rm`"
        };
        let note = format!(
            "{host} keeps files that service \"{service:.80}\" wrote at {target:.200}, in the anonymous volume {newest:.64}{more}; {outlook}"
        );
        Some(Escaped(&note).to_string())
    }
}

fn last_replaced<'s>(state: &'s State, service: &'s Service) -> BTreeMap<SlotId, &'s Task> {
    let mut replaced: Vec<&Task> = state.tasks_of(&service.id).filter(|task| !task.is_live()).collect();
    replaced.sort_by_key(|task| task.created_ms);
    replaced.into_iter().map(|task| (task.slot_id(), task)).collect()
}
