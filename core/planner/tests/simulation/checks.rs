//! Checks the invariants. The ledger keeps its own account of what has happened, independent of the cluster's records.

use crate::app::{Behavior, Kind, MAX_ATTEMPTS};
use crate::host::Attempt;
use crate::releases::STACK;
use crate::safe_defaults::is_scaled_down;
use crate::world::{Checked, World};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::*;
use swarm_planner::{Now, Timers, finished_slots, is_task_lost, plan, waiting};
use swarm_services::TaskTemplate;
use swarm_state::*;

pub type SlotKey = (ServiceId, SlotId);

#[derive(Default)]
pub struct Ledger {
    /// The slots whose running task the scheduler has stopped before another one ran.
    taken_down: BTreeSet<SlotKey>,
    /// The revision at which each slot of a job has completed with the container that was deployed last.
    completed: BTreeMap<SlotKey, Revision>,
    /// The attempts in each slot with each version, since the last fault or change that may reset or hide some.
    attempts: BTreeMap<(SlotKey, Revision), u32>,
    /// The slots with a new task that has failed during the open rollout.
    failed_rollouts: BTreeSet<SlotKey>,
    /// The revision at which each open rollout began, and at which each task was placed.
    rollouts: BTreeMap<ServiceId, Revision>,
    placed: BTreeMap<TaskId, Revision>,
    /// The task that was placed for each lost one.
    replacements: BTreeMap<TaskId, TaskId>,
}

impl Ledger {
    pub fn note_new_container(&mut self, service: ServiceId) {
        self.completed.retain(|(id, _), _| *id != service);
    }

    pub fn note_fault(&mut self) {
        self.attempts.clear();
    }
}

pub fn require(condition: bool, problem: impl FnOnce() -> String) -> Checked {
    if condition { Ok(()) } else { Err(problem()) }
}

pub fn image_of(service: &Service, version: Revision) -> String {
    TaskTemplate::parse(&service.spec_of(version).unwrap().template).unwrap().container.image
}

fn slot_ids(state: &State, service: &ServiceId) -> BTreeSet<SlotId> {
    state
        .service(service)
        .into_iter()
        .flat_map(|service| state.slots_of(service))
        .map(|slot| slot.id)
        .collect()
}

impl World {
    /// Checks a command against the states before and after it.
    pub fn check_change(&mut self, before: &State, command: &Command, events: &[Event]) -> Checked {
        let state = self.state.clone();
        let is_still_down = |(service, slot): &SlotKey| {
            let mut new = state
                .tasks_in(service, *slot)
                .filter(|task| task.is_live() && !is_task_lost(&state, task, 0));
            new.any(|task| {
                !task.is_running() && task.status.failures == 0 && task.status.data.missing.is_none()
            }) && !state.tasks_in(service, *slot).any(|task| task.is_live() && task.is_running())
        };
        self.ledger.taken_down.retain(is_still_down);
        let is_scaled_away =
            |(service, slot): &SlotKey| self.apps.get(service).is_none_or(|app| slot.number() > app.replicas);
        self.ledger.completed.retain(|key, _| !is_scaled_away(key));
        for event in events {
            match event {
                Event::TaskChanged { task, .. } => {
                    self.check_task(before.task(task), state.task(task), command, &state)?
                }
                Event::ServiceChanged(id) => {
                    self.check_rollout(before.service(id), state.service(id), &state)?
                }
                _ => {}
            }
        }
        if let Command::ChangeTasks(ChangeTasks { service, .. }) = command {
            self.check_slots(before, service)?;
        }
        self.ledger.failed_rollouts.retain(|(service, slot)| slot_ids(&state, service).contains(slot));
        let is_member = |task: &Task| {
            state.node(&task.node).is_some_and(|node| node.status.state != NodeState::Disconnected)
        };
        require(state.tasks().all(is_member), || "O7: a node that is gone has tasks".into())
    }

    fn check_task(
        &mut self,
        before: Option<&Task>,
        task: Option<&Task>,
        command: &Command,
        state: &State,
    ) -> Checked {
        let Some(task) = task.filter(|task| before != Some(task)) else { return Ok(()) };
        let host = state.node(&task.node).map_or("", |node| &node.hostname);
        let flags =
            [(!task.wanted, " unwanted"), (task.is_held, " held"), (task.status.is_prepared, " prepared")];
        let flags: String = flags.iter().filter(|(is_set, _)| *is_set).map(|(_, text)| *text).collect();
        let Task { service_name, slot, id, version, status, .. } = task;
        self.note(format!(
            "{service_name}.{slot} {} v{version} on {host}: {}{flags} {}",
            id.short(),
            status.state,
            status.message
        ));
        let (Some(before), Some(service)) = (before, state.service(&task.service)) else {
            self.ledger.placed.entry(task.id).or_insert(state.revision());
            let lost = state
                .tasks_in(&task.service, task.slot_id())
                .filter(|old| swarm_planner::is_task_lost(state, old, 0));
            self.ledger.replacements.extend(lost.map(|old| (old.id, task.id)));
            return Ok(());
        };
        if status.state == TaskState::Shutdown && !status.container.is_empty() {
            // An attempt that the scheduler has interrupted does not count.
            self.ledger
                .attempts
                .entry(((service.id, task.slot_id()), task.version))
                .and_modify(|attempts| *attempts = attempts.saturating_sub(1));
        }
        if before.moves_to.is_some() && task.moves_to.is_none() {
            self.seen.insert("task stayed in a rebalance".into());
        }
        let has_taken_over = |new: &Task| Some(new.node) == task.moves_to && new.is_running();
        if !task.wanted && state.tasks_in(&task.service, task.slot_id()).any(has_taken_over) {
            self.seen.insert("task rebalanced".into());
        }
        if before.version != task.version {
            self.seen.insert("task adopted".into());
        }
        let is_new =
            self.ledger.rollouts.get(&service.id).is_some_and(|began| self.ledger.placed[&task.id] > *began);
        let replacement = self.ledger.replacements.get(&task.id).and_then(|id| state.task(id));
        if is_new
            && task.wanted
            && !replacement.is_some_and(|replacement| replacement.is_live())
            && task.version == service.version
            && status.failures > before.status.failures
        {
            self.ledger.failed_rollouts.insert((service.id, task.slot_id()));
        }
        if status.state == TaskState::Complete
            && (task.wanted || state.has_slots())
            && service.spec.mode.is_job()
            && !is_step_job(&service.spec.labels)
            && task.version == service.version
        {
            self.seen.insert("job completed".into());
            self.ledger.completed.insert((service.id, task.slot_id()), state.revision());
        }
        let is_stopped_by_plan = before.wanted && !task.wanted && matches!(command, Command::ChangeTasks(_));
        if is_stopped_by_plan && task.is_running() && !service.spec.mode.is_job() {
            self.check_site_stop(service, task, state)?;
            self.check_replacement_is_ready(service, task, state)?;
            self.check_stop(service, task, state)
        } else {
            Ok(())
        }
    }

    /// O1, for a running task that a plan has stopped.
    fn check_stop(&mut self, service: &Service, task: &Task, state: &State) -> Checked {
        let (node, slot) = (state.node(&task.node).unwrap(), task.slot_id());
        let others = || {
            state
                .tasks_in(&service.id, slot)
                .filter(|other| other.is_live() && !is_task_lost(state, other, 0))
        };
        let is_surplus = match slot {
            SlotId::Replica(_) => !slot_ids(state, &service.id).contains(&slot),
            SlotId::Node(_) => {
                let is_excluded =
                    service.spec.placement.constraints.iter().any(|constraint| !constraint.allows(node));
                is_excluded && !service.is_in_update() && !service.is_paused()
            }
        };
        if is_surplus
            || is_task_lost(state, task, 0)
            || others().any(Task::is_running)
            || (node.is_drained() && !others().any(|other| other.is_held))
        {
            return Ok(());
        }
        let has_image = |other: &Task| {
            let host = self.hosts.iter().find(|host| host.node == other.node);
            host.is_some_and(|host| host.has_image(&image_of(service, other.version), self.now_ms))
        };
        let name = format!("{}.{}", task.service_name, task.slot);
        require(others().any(has_image), || {
            format!("O1: {name} was stopped before its replacement had a node and an image")
        })?;
        let app = &self.apps[&service.id];
        let can_lack_room = others().any(|other| !other.volumes.is_empty())
            || app.max_per_node > 0
            || app.has_network
            || app.has_host_port
            || others().any(|other| !service.spec_of(other.version).unwrap().reserved.is_none());
        require(app.order != Some("start-first") || can_lack_room, || {
            format!("O1: {name} was stopped first, and that made no room")
        })?;
        self.seen.insert("slot taken down".into());
        self.ledger.taken_down.insert((service.id, slot));
        // A hook can take an hour, so a slot that waits for it holds up no drain.
        let awaits_hook = |task: &Task| {
            task.is_live() && service.gates.awaiting_hook.contains(&service.container_of(task.version))
        };
        let counts = |(id, slot): &&(ServiceId, SlotId)| {
            *id == service.id && !state.tasks_in(id, *slot).any(awaits_hook)
        };
        let down = self.ledger.taken_down.iter().filter(counts).count();
        require(down <= app.parallelism as usize, || {
            format!("O1: {down} slots of {} are down at once", app.name)
        })
    }

    /// O3.
    fn check_rollout(
        &mut self,
        before: Option<&Service>,
        service: Option<&Service>,
        state: &State,
    ) -> Checked {
        let (Some(before), Some(service)) = (before, service) else { return Ok(()) };
        self.ledger.attempts.retain(|((id, _), _), _| *id != service.id);
        // A gate changes the message of a rollout that continues.
        let without_message = |service: &Service| {
            service.update.clone().map(|update| ServiceUpdate { message: String::new(), ..update })
        };
        let has_changed =
            without_message(before) != without_message(service) || before.version != service.version;
        let Some(update) = service.update.as_ref().filter(|_| has_changed) else {
            return Ok(());
        };
        self.note(format!(
            "{} v{}: {} ({})",
            service.spec.name, service.version, update.phase, update.message
        ));
        self.seen.insert(format!("rollout {:?}", update.phase));
        if update.phase == UpdatePhase::Paused
            && before.is_in_update()
            && !service.spec.name.as_str().starts_with(STACK)
        {
            self.check_site_pause(before, service, state)?;
        }
        let has_failed = self.ledger.failed_rollouts.iter().any(|(id, _)| *id == service.id);
        self.ledger.failed_rollouts.retain(|(id, _)| *id != service.id);
        self.ledger.rollouts.remove(&service.id);
        self.ledger.rollouts.extend(update.phase.is_open().then_some((service.id, state.revision())));
        let is_success = update.phase == UpdatePhase::Completed
            && update.cause == Some(RolloutCause::Requested)
            && before.is_in_update();
        if !is_success || service.spec.mode == (ServiceMode::Replicated { replicas: 0 }) {
            return Ok(());
        }
        let name = &service.spec.name;
        require(!has_failed, || format!("O3: the rollout of {name} succeeded although a new task failed"))?;
        let runs_new = |task: &Task| {
            task.is_live() && task.version == service.version && (task.is_running() || task.was_good)
        };
        require(state.tasks_of(&service.id).any(runs_new), || {
            format!("O3: the rollout of {name} succeeded without a task")
        })?;
        let is_left_behind = |task: &&Task| {
            let node = state.node(&task.node).unwrap();
            let is_usable = node.availability != Availability::Pause && !is_task_lost(state, task, 0);
            let is_excluded = task.slot == 0
                && (node.is_drained()
                    || service.spec.placement.constraints.iter().any(|rule| !rule.allows(node)));
            task.is_live()
                && task.is_running()
                && is_usable
                && !is_excluded
                && !state.tasks_in(&service.id, task.slot_id()).any(runs_new)
        };
        let left = state.tasks_of(&service.id).find(is_left_behind);
        require(left.is_none(), || {
            format!("O3: the rollout of {name} succeeded without slot {}", left.unwrap().slot)
        })
    }

    /// O4.
    fn check_slots(&self, before: &State, id: &ServiceId) -> Checked {
        let Some(ServiceMode::Replicated { replicas }) =
            self.state.service(id).map(|service| service.spec.mode)
        else {
            return Ok(());
        };
        let (had, has, replicas) = (slot_ids(before, id), slot_ids(&self.state, id), replicas as usize);
        let is_stable = if had.len() > replicas {
            has.is_subset(&had) && has.len() >= replicas
        } else {
            had.is_subset(&has) && has.len() <= replicas
        };
        require(is_stable, || format!("O4: the slots {had:?} became {has:?}"))?;
        let runs = |slot: &SlotId| {
            before
                .tasks_in(id, *slot)
                .any(|task| task.is_live() && task.is_running() && !is_task_lost(before, task, 0))
        };
        let is_by_update =
            before.service(id).is_some_and(|service| service.has_safe_defaults && is_scaled_down(service));
        require(is_by_update || !had.difference(&has).any(runs) || has.iter().all(runs), || {
            "O4: a running task was removed, and one that does not run was kept".into()
        })
    }

    /// O2 and O5, for an attempt to start a task on a host.
    pub fn check_attempt(&mut self, host: usize, Attempt { task, container, .. }: &Attempt) -> Checked {
        let (key, name) = (
            (task.service, SlotId::new(task.slot, self.hosts[host].node)),
            format!("{}.{}", task.service_name, task.slot),
        );
        let record = self
            .state
            .task(&task.id)
            .filter(|record| record.wanted && self.hosts[host].is_connected)
            .cloned();
        let app = self.apps.get(&task.service).cloned();
        if let Some(record) = record
            .as_ref()
            .filter(|_| self.state.has_slots() && app.as_ref().is_some_and(|app| app.kind == Kind::Limited))
        {
            let attempts = self.ledger.attempts.entry((key, record.version)).or_default();
            // With start-first, two tasks of a slot count for themselves while they overlap.
            let overlaps = self
                .state
                .tasks_in(&key.0, key.1)
                .any(|other| other.id != task.id && other.is_live() && !other.is_held);
            *attempts = if overlaps { 0 } else { *attempts + 1 };
            require(*attempts <= MAX_ATTEMPTS + 1, || format!("O5: {name} was tried {attempts} times"))?;
            self.seen.extend((*attempts > MAX_ATTEMPTS).then(|| "restart limit reached".into()));
        }
        let Some(container) = container else { return Ok(()) };
        self.note(format!("h{host} starts {name} {} with {}", task.id.short(), container.image));
        let was_completed =
            self.ledger.completed.get(&key).is_some_and(|at| self.ledger.placed[&task.id] > *at);
        require(!was_completed, || format!("O5: the completed job {name} runs again"))?;
        let others = |on: usize| {
            self.hosts[on]
                .containers
                .values()
                .filter(|other| other.id != container.id && other.is_running(self.now_ms))
        };
        if app.is_some_and(|app| app.order == Some("stop-first"))
            && task.slot > 0
            && self.state.has_slots()
            && !container.was_cut_off
        {
            let is_twin = |other: &crate::host::SimContainer| {
                (other.service, other.slot) == (task.service, task.slot) && !other.was_cut_off
            };
            require(!(0..self.hosts.len()).flat_map(others).any(is_twin), || {
                format!("O2: {name} starts before its predecessor has exited")
            })?;
        }
        Ok(())
    }

    /// O6, for a service whose plan is empty: every slot has a task, a result or a reason.
    pub fn check_reasons(&self, id: ServiceId) -> Checked {
        let (state, service) = (&self.state, self.state.service(&id).unwrap());
        let ServiceMode::Replicated { replicas } = service.spec.mode else { return Ok(()) };
        let tasks =
            state.tasks_of(&id).filter(|task| !task.status.state.is_final() && !is_task_lost(state, task, 0));
        let mut explained: BTreeSet<SlotId> = tasks.map(Task::slot_id).collect();
        explained.extend(
            state
                .slots_of(service)
                .iter()
                .filter(|slot| slot.runs.iter().any(|runs| runs.result.is_some()))
                .map(|slot| slot.id),
        );
        if explained.len() < replicas as usize {
            explained
                .extend(waiting(state, service, self.wall_ms()).iter().filter_map(|waiting| waiting.slot));
        }
        require(explained.len() >= replicas as usize || !state.has_slots(), || {
            format!("O6: a task of {} is missing without a reason", service.spec.name)
        })
    }

    /// After all repairs, everything runs its last version, and an hour later nothing is written (O8).
    pub fn check_at_rest(&mut self) -> Checked {
        self.state.check_invariants().map_err(|problems| problems.join("; "))?;
        for (id, app) in &self.apps {
            let service = self.state.service(id).unwrap();
            let containers = self
                .hosts
                .iter()
                .flat_map(|host| host.containers.values())
                .filter(|container| container.service == *id);
            let running: Vec<_> = containers.filter(|container| container.is_running(self.now_ms)).collect();
            let (has, wants) = match app.kind {
                Kind::Job => {
                    (finished_slots(&self.state, service, SlotResult::Completed).len(), app.replicas as usize)
                }
                Kind::Agent => (running.len(), self.hosts.len()),
                _ => (running.len(), app.replicas as usize),
            };
            let is_current = running.iter().all(|container| {
                container.image == image_of(service, service.version)
                    && Behavior::of(&container.image) == Behavior::Serves
            });
            let is_done = has == wants
                && is_current
                && !service.is_in_update()
                && !service.is_paused()
                && (service.is_good || wants == 0);
            require(is_done, || {
                format!(
                    "at rest, {} has {has} of {wants}: {:?} {:?}",
                    app.name,
                    service.update,
                    waiting(&self.state, service, self.wall_ms())
                )
            })?;
        }
        self.check_quiet()?;
        self.check_step_jobs()?;
        require(self.state.tasks().all(|task| self.state.service(&task.service).is_some()), || {
            "tasks of removed services are left".into()
        })
    }

    /// O8: a new leader writes nothing an hour later.
    pub fn check_quiet(&self) -> Checked {
        let later = Now { wall_ms: self.wall_ms() + 3_600_000, steady_ms: 0 };
        self.state.services().try_for_each(|service| {
            let commands =
                plan(&self.state, service, later, &mut Timers::default(), &mut || [0; 16]).commands;
            require(commands.is_empty(), || format!("O8: {commands:?} without a change"))
        })
    }
}
