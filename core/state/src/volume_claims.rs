//! Settles the records that only reserve a node for a volume, because no container has been reported on it yet.

use crate::{Event, State};
use alloc::vec::Vec;
use swarm_model::{SlotId, Task, Volume};

impl State {
    /// Handles the reservations of a task that is now gone: they become permanent if it may have written data, and are removed otherwise.
    pub(crate) fn settle_volume_claims(&mut self, task: &Task, may_have_run: bool, events: &mut Vec<Event>) {
        let records = task.volumes.iter().flat_map(|name| self.records_of(task, name));
        let claims = records.filter(|volume| !volume.has_data && volume.node == task.node);
        for claim in claims.cloned().collect::<Vec<_>>() {
            if may_have_run {
                self.put_volume(Volume { has_data: true, ..claim }, events);
            } else if !self.is_claimed(&claim, task) {
                self.remove_volume(&(claim.service, claim.slot, claim.name), events);
            }
        }
    }

    fn records_of<'s>(&'s self, task: &Task, name: &'s str) -> impl Iterator<Item = &'s Volume> {
        let own = self.volume(&task.service_name, task.slot, name);
        let borrowed = (own.is_none() && self.may_be_step(task)).then(|| self.volumes_named(name));
        own.into_iter().chain(borrowed.into_iter().flatten())
    }

    /// A step has no records, and uses those of its service. Once its job is removed, nothing tells it from other tasks.
    fn may_be_step(&self, task: &Task) -> bool {
        let is_step = self.service(&task.service).is_none_or(|job| self.step_owner(job).is_some());
        is_step && task.slot == 1 && !task.is_held && self.has_data_rules()
    }

    /// True if a task other than `gone` needs the reservation.
    fn is_claimed(&self, claim: &Volume, gone: &Task) -> bool {
        // The task's service may have been removed, and another one may have its name.
        let services = [Some(&gone.service), self.indices.service_names.get(&claim.service)];
        let slot = SlotId::new(claim.slot, claim.node);
        let in_slot = services.into_iter().flatten().flat_map(|service| self.tasks_in(service, slot));
        let steps = self.volume_users(claim.node, &claim.name).filter(|task| self.may_be_step(task));
        in_slot.chain(steps).any(|other| {
            !other.status.state.is_final() && other.node == claim.node && other.volumes.contains(&claim.name)
        })
    }
}
