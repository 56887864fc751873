//! Decides by which rules a service's tasks are replaced: its own, Docker's defaults, or the safe defaults of `swarmctl`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{FailureAction, Service, SlotId, StoredSpec, Task, UpdateOrder, UpdateRules};
use swarm_services::{UpdateSettings, has_writable_data};
use swarm_state::State;

/// For the service's last rollout, whether it is open or not.
#[derive(Debug, Clone, Copy)]
pub struct Strategy {
    pub rules: UpdateRules,
    /// No settings say how long to wait between two tasks.
    pub has_default_pace: bool,
    /// All new tasks that fit start at once, beside the old ones. `rules` apply to the others.
    pub is_side_by_side: bool,
    /// A failed update rolls back.
    pub rolls_back: bool,
}

impl Strategy {
    pub fn of(state: &State, service: &Service) -> Self {
        let rules = *service.update_rules();
        let asks_for_rollback = service.spec.update.on_failure == FailureAction::Rollback;
        // Most settings show in the stored rules, which spares parsing the document.
        let settings = match service.spec.update == UpdateRules::default() || rules == UpdateRules::default()
        {
            true => UpdateSettings::of(&service.spec),
            false => UpdateSettings { has_update_config: true, ..UpdateSettings::default() },
        };
        let given = Self {
            rules,
            has_default_pace: rules == UpdateRules::default() && !settings.has_update_config,
            is_side_by_side: false,
            rolls_back: asks_for_rollback,
        };
        if !service.has_safe_defaults || !leaves_it_to_defaults(&service.spec, settings) {
            return given;
        }
        let is_rollback = service.is_going_back();
        let starts_first = state.has_visitors(service)
            && (service.spec.is_site() || !has_address_of_its_node(&service.spec))
            && !(is_rollback && settings.has_rollback_order)
            && !shares_data(state, service, &service.spec, service.container());
        Self {
            rules: if starts_first { UpdateRules { order: UpdateOrder::StartFirst, ..rules } } else { rules },
            is_side_by_side: starts_first && !(is_rollback && settings.has_rollback_config),
            rolls_back: service.had_stable_version && !may_have_changed_data(state, service),
            ..given
        }
    }
}

/// Starting first would move such a task to another node, away from its clients.
fn has_address_of_its_node(spec: &StoredSpec) -> bool {
    !spec.ports.is_empty() || spec.macvlans().next().is_some()
}

/// Canaries are a part of `update_config`.
pub fn leaves_it_to_defaults(spec: &StoredSpec, settings: UpdateSettings) -> bool {
    !settings.has_update_config && spec.canaries == 0 && !spec.mode.is_job()
}

/// True if a task of `spec`, which has this container, or its predecessor can write to data. An empty anonymous volume counts, because its
/// first file may arrive while both run.
pub fn shares_data(state: &State, service: &Service, spec: &StoredSpec, container: u64) -> bool {
    let has_data = |task: &Task| {
        !task.status.data.anonymous_paths.is_empty()
            || !task.status.data.anonymous_volumes.is_empty()
            || (!task.volumes.is_empty()
                && service.spec_of(task.version).is_none_or(|spec| has_writable_data(spec)))
    };
    has_writable_data(spec) || predecessors(state, service, container).into_values().any(has_data)
}

/// True if an earlier update has run without becoming stable, so that a rollback would skip its version too.
pub fn has_unproven_predecessor(state: &State, service: &Service) -> bool {
    let Some(stable) = service.stable_version() else { return false };
    let mut last = predecessors(state, service, service.container()).into_values();
    last.any(|task| service.container_of(task.version) != service.container_of(stable))
}

/// The last task in each slot that has run another container.
fn predecessors<'s>(state: &'s State, service: &Service, container: u64) -> BTreeMap<SlotId, &'s Task> {
    let is_earlier =
        |task: &&Task| task.status.has_had_container() && service.container_of(task.version) != container;
    let mut tasks = Vec::from_iter(state.tasks_of(&service.id).filter(is_earlier));
    tasks.sort_by_key(|task| (task.wanted, task.revision));
    tasks.into_iter().map(|task| (task.slot_id(), task)).collect()
}

/// True if the stable version might get data that the current one has migrated.
fn may_have_changed_data(state: &State, service: &Service) -> bool {
    let last = predecessors(state, service, service.container()).into_values();
    let current = state.tasks_of(&service.id).filter(|task| task.version == service.version);
    let mut specs = service.previous.iter().map(|stable| &stable.spec).chain([&service.spec]);
    specs.any(|spec| has_writable_data(spec))
        || last.chain(current).any(|task| !task.status.data.written_volumes().is_empty())
}
