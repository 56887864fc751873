//! Lets a node leave a copy of the state, and has the scheduler place its tasks there, to find the services that would lack room.
//!
//! This is only a forecast. In a real drain, services take turns, and so may share out the last free room differently.

use crate::commands;
use crate::obstacle::{Prospect, WaitCause, Waiting};
use crate::slots::ServiceView;
use crate::waiting::{next_run_obstacle, single_pass, waiting};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, Service, ServiceId, SlotId};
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
        let name = &before.spec.name;
        if before.spec.mode.is_job() {
            let reason = next_run_obstacle(&self.after, after, self.now_ms)?;
            let is_new = next_run_obstacle(self.before, before, self.now_ms).is_none();
            return is_new.then(|| format!("{name} could not run again: {reason}"));
        }
        let emptied = self.emptied_slots(before);
        if emptied.is_empty() {
            return None;
        }
        let mut stuck = waiting(&self.after, after, self.now_ms);
        // The loss of a volume is reported by its name.
        stuck.retain(|entry| entry.prospect != Prospect::Soon && entry.cause != WaitCause::Volume);
        let is_stopped = !self.after.tasks_of(&after.id).any(|task| task.is_live());
        if !is_stopped {
            stuck.retain(|entry| entry.slot.is_some_and(|slot| emptied.contains(&slot)));
        }
        let Waiting { reason, .. } = stuck.first()?;
        Some(match stuck.len() {
            _ if is_stopped => format!("{name} would stop: {reason}"),
            1 => format!("{name} would lose a replica: {reason}"),
            count => format!("{name} would lose {count} replicas: {reason}"),
        })
    }

    /// The slots that had a task on the node, and have got no other.
    fn emptied_slots(&self, service: &Service) -> BTreeSet<SlotId> {
        let had = self.before.tasks_of(&service.id).filter(|task| task.node == self.node && task.is_live());
        let is_empty = |slot: &SlotId| !self.after.tasks_in(&service.id, *slot).any(|task| task.is_live());
        had.map(|task| task.slot_id()).filter(is_empty).collect()
    }
}
