//! Lets a node leave a copy of the state, and has the scheduler place its tasks there, to find the services that would lack room.
//!
//! This is only a forecast. In a real drain, services take turns, and so may share out the last free room differently.

use crate::commands;
use crate::counts::finished_slots;
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::presence::is_task_lost;
use crate::slots::ServiceView;
use crate::waiting::{first_task_obstacle, single_pass, waiting};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, Service, ServiceId, ServiceMode, SlotId, SlotResult, Task, is_derived_job};
use swarm_state::{Command, Entry, State, apply};

pub struct Rehearsal<'a> {
    before: &'a State,
    after: State,
    node: NodeId,
    now_ms: u64,
}

impl<'a> Rehearsal<'a> {
    pub fn of_departure(
        state: &'a State,
        node: &Node,
        now_ms: u64,
        random: &mut dyn FnMut() -> [u8; 16],
    ) -> Self {
        let mut rehearsal = Self { before: state, after: state.clone(), node: node.id, now_ms };
        rehearsal.apply(Command::LeaveNode { node: node.id });
        let affected: BTreeSet<ServiceId> =
            state.tasks_on(&node.id).filter(|task| task.is_live()).map(|task| task.service).collect();
        for service in affected {
            let commands = rehearsal.next_step(service, random);
            commands.into_iter().for_each(|command| rehearsal.apply(command));
        }
        rehearsal
    }

    /// A job needs no other node for a run that has begun, because a drain lets it finish.
    fn next_step(&self, id: ServiceId, random: &mut dyn FnMut() -> [u8; 16]) -> Vec<Command> {
        let Some(service) = self.after.service(&id).filter(|service| !service.spec.mode.is_job()) else {
            return Vec::new();
        };
        let view = ServiceView::new(&self.after, service, self.now_ms);
        commands::from_decisions(&view, single_pass(&view, random).changes, None)
    }

    /// A task that `apply` rejects is missing afterward, and the next pass knows why.
    fn apply(&mut self, command: Command) {
        let index = self.after.revision() + 1;
        apply(&mut self.after, index, &Entry { request: None, now_ms: self.now_ms, command });
    }

    /// One sentence for each of these services that would lack a node.
    pub fn shortages(&self, services: &[&Service]) -> Vec<String> {
        let shortage = |before: &&Service| self.shortage(before, self.after.service(&before.id)?);
        services.iter().filter_map(shortage).collect()
    }

    fn shortage(&self, before: &Service, after: &Service) -> Option<String> {
        if before.spec.mode.is_job() {
            return self.job_shortage(before, after);
        }
        let name = &before.spec.name;
        let staying: BTreeSet<SlotId> = self.tasks(&self.after, after).map(Task::slot_id).collect();
        let on_node = self.tasks(self.before, before).filter(|task| task.node == self.node);
        let emptied: BTreeSet<SlotId> =
            on_node.map(Task::slot_id).filter(|slot| !staying.contains(slot)).collect();
        if emptied.is_empty() {
            return None;
        }
        let mut stuck = waiting(&self.after, after, self.now_ms);
        stuck.retain(|entry| entry.prospect != Prospect::Soon && !is_about_volume(entry.cause));
        if staying.is_empty() {
            return Some(format!("{name} would stop: {}", stuck.first()?.reason));
        }
        stuck.retain(|entry| entry.slot.is_some_and(|slot| emptied.contains(&slot)));
        let reason = &stuck.first()?.reason;
        Some(match stuck.len() {
            1 => format!("{name} would lose a replica: {reason}"),
            count => format!("{name} would lose {count} replicas: {reason}"),
        })
    }

    fn job_shortage(&self, before: &Service, after: &Service) -> Option<String> {
        if !self.has_tasks_to_come(before) || self.job_obstacle(self.before, before).is_some() {
            return None;
        }
        let blocked =
            self.job_obstacle(&self.after, after).filter(|blocked| !is_about_volume(blocked.cause))?;
        Some(format!("{} could not run again: {}", before.spec.name, blocked.reason))
    }

    /// A task that runs makes room for the next one.
    fn job_obstacle(&self, state: &State, job: &Service) -> Option<Blocked> {
        first_task_obstacle(state, job, self.now_ms).filter(|_| self.tasks(state, job).next().is_none())
    }

    fn has_tasks_to_come(&self, job: &Service) -> bool {
        match job.spec.mode {
            _ if is_derived_job(&job.spec.labels) => false,
            _ if job.is_scheduled() => true,
            ServiceMode::ReplicatedJob { completions, .. } => {
                let ended = [SlotResult::Completed, SlotResult::GaveUp]
                    .map(|result| finished_slots(self.before, job, result).len());
                ended.iter().sum::<usize>() + self.tasks(self.before, job).count() < completions as usize
            }
            _ => false,
        }
    }

    /// Those that are neither stopping nor lost with their node.
    fn tasks<'s>(&self, state: &'s State, service: &'s Service) -> impl Iterator<Item = &'s Task> + use<'s> {
        let now_ms = self.now_ms;
        state.tasks_of(&service.id).filter(move |task| task.is_live() && !is_task_lost(state, task, now_ms))
    }
}

/// The loss of a volume is reported by its name.
fn is_about_volume(cause: WaitCause) -> bool {
    cause == WaitCause::Volume
}
