//! Reads slots.

use crate::{State, legacy};
use alloc::borrow::Cow;
use alloc::vec::Vec;
use swarm_model::{DATA_LEVEL, SLOTS_LEVEL, Service, ServiceId, Slot, SlotId, Task};

impl State {
    /// True if the cluster records slots and volumes, and can hold tasks.
    pub fn has_slots(&self) -> bool {
        self.feature_level() >= SLOTS_LEVEL
    }

    /// True from `DATA_LEVEL` on.
    pub fn has_data_rules(&self) -> bool {
        self.feature_level() >= DATA_LEVEL
    }

    /// The slots of a service, sorted by id.
    pub fn slots_of(&self, service: &Service) -> Vec<Cow<'_, Slot>> {
        match self.has_slots() {
            true => self.recorded_slots(service.id).map(Cow::Borrowed).collect(),
            false => legacy::slots(self, service).into_iter().map(Cow::Owned).collect(),
        }
    }

    /// The number of recorded slots of all services.
    pub fn slot_count(&self) -> usize {
        self.tables.slots.len()
    }

    /// The tasks in a slot, including those that have ended. Sorted by id.
    pub fn tasks_in<'s>(
        &'s self,
        service: &ServiceId,
        slot: SlotId,
    ) -> impl Iterator<Item = &'s Task> + use<'s> {
        let ids = self.indices.tasks_in.get(&(*service, slot)).into_iter().flatten();
        ids.filter_map(|id| self.task(id))
    }

    /// The live tasks that the task's slot has on other nodes.
    pub fn rivals_of<'s>(&'s self, task: &Task) -> impl Iterator<Item = &'s Task> + use<'s> {
        let node = task.node;
        self.tasks_in(&task.service, task.slot_id())
            .filter(move |other| other.is_live() && other.node != node)
    }

    pub fn slot(&self, service: ServiceId, id: SlotId) -> Option<&Slot> {
        self.tables.slots.get(&(service, id)).map(|slot| &**slot)
    }

    pub(crate) fn recorded_slots(&self, service: ServiceId) -> impl Iterator<Item = &Slot> {
        let slots = self.tables.slots.range((service, SlotId::Replica(0))..).map(|(_, slot)| &**slot);
        slots.take_while(move |slot| slot.service == service)
    }
}
