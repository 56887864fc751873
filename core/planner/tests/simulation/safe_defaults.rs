//! Checks O13: a site without settings and without data gives up nothing that works until its replacement works.

use crate::app::Data;
use crate::checks::require;
use crate::world::{Checked, World};
use swarm_model::{Service, ServiceMode, StoredSpec, Task, UpdatePhase};
use swarm_planner::is_task_lost;
use swarm_services::TaskTemplate;
use swarm_state::State;

fn is_stateless_site(service: &Service, state: &State) -> bool {
    let previous = service.previous.iter().map(|stable| &stable.spec);
    let mut specs = service.versions().map(|(_, spec)| spec).chain(previous);
    service.has_safe_defaults
        && service.spec.is_site()
        && specs.all(|spec| Data::of(&TaskTemplate::parse(&spec.template).unwrap()) == Data::None)
        && state.tasks_of(&service.id).all(|task| task.volumes.is_empty())
}

/// True if the current version has some replicas, but fewer than the stable one.
pub fn is_scaled_down(service: &Service) -> bool {
    let replicas =
        |spec: &StoredSpec| if let ServiceMode::Replicated { replicas } = spec.mode { replicas } else { 0 };
    service
        .previous
        .as_ref()
        .is_some_and(|stable| (1..replicas(&stable.spec)).contains(&replicas(&service.spec)))
}

impl World {
    /// For a running task that a plan has stopped.
    pub fn check_site_stop(&mut self, service: &Service, old: &Task, state: &State) -> Checked {
        let is_update = service.update.as_ref().is_some_and(|update| update.phase == UpdatePhase::Updating);
        let node = state.node(&old.node).unwrap();
        let may_stay = !node.is_drained()
            && !is_task_lost(state, old, 0)
            && service
                .spec_of(old.version)
                .unwrap()
                .placement
                .constraints
                .iter()
                .all(|rule| rule.allows(node));
        if !is_update
            || !may_stay
            || service.stable_version() != Some(old.version)
            || !is_stateless_site(service, state)
        {
            return Ok(());
        }
        let is_new =
            |task: &&Task| task.is_live() && task.version == service.version && !is_task_lost(state, task, 0);
        let in_slot =
            Vec::from_iter(state.tasks_in(&service.id, old.slot_id()).filter(|task| task.is_live()));
        let name = format!("{}.{}", old.service_name, old.slot);
        let app = &self.apps[&service.id];
        let has_reservations = service.versions().any(|(_, spec)| !spec.reserved.is_none());
        let can_lack_room = has_reservations || app.max_per_node > 0 || app.has_network || app.has_host_port;
        if state.slot(service.id, old.slot_id()).is_none() && is_scaled_down(service) {
            self.seen.insert("site scaled down by an update".into());
            let has_worked =
                state.tasks_of(&service.id).filter(is_new).any(|task| task.is_running() || task.was_good);
            return require(has_worked || can_lack_room, || {
                format!("O13: {name} was scaled away before the new version ran")
            });
        }
        let Some(new) = in_slot.iter().copied().find(is_new).filter(|_| in_slot.len() == 1) else {
            return Ok(());
        };
        if new.is_held {
            let lacks_memory = new.status.start.headroom.is_some_and(|headroom| headroom.free_bytes == 0);
            self.seen.insert("site stopped first for room".into());
            return require(lacks_memory || can_lack_room, || {
                format!("O13: {name} was stopped first, although there was room")
            });
        }
        self.seen.insert("site replaced side by side".into());
        let mut started = state.tasks_of(&service.id).filter(is_new).filter(|task| !task.is_held);
        let is_wanted = |task: &Task| task.slot <= self.apps[&service.id].replicas;
        require(started.all(|task| task.is_running() || task.was_good || !is_wanted(task)), || {
            format!("O13: {name} was stopped while a task of the new version was not ready")
        })
    }

    /// For a rollout that has just paused.
    pub fn check_site_pause(&self, before: &Service, service: &Service, state: &State) -> Checked {
        let can_return =
            before.had_stable_version && before.previous.is_some() && is_stateless_site(before, state);
        let has_no_way_back =
            service.update.as_ref().is_some_and(|update| update.message.contains("no way back"));
        require(!can_return || has_no_way_back, || {
            format!("O13: the failed update of {} was not rolled back", service.spec.name)
        })
    }
}
