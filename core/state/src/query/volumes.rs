//! Reads the records of local volumes.

use crate::limits::MAX_VOLUMES;
use crate::{State, legacy};
use alloc::borrow::Cow;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{DnsName, NodeId, Service, ServiceMode, Task, Volume, is_one_off};

impl State {
    /// Sorted by service, slot and name.
    pub fn volumes(&self) -> impl ExactSizeIterator<Item = &Volume> {
        self.tables.volumes.values().map(|volume| &**volume)
    }

    /// The volumes of global services, sorted by name and node. `volumes` does not include them.
    pub fn global_volumes(&self) -> impl Iterator<Item = &Volume> {
        self.tables.global_volumes.values().map(|volume| &volume.0)
    }

    pub(crate) fn has_global_volume(&self, node: NodeId, name: &str) -> bool {
        self.tables.global_volumes.contains_key(&(name.to_string(), node))
    }

    /// The volumes of a new task that have data on its node, whichever service has written it.
    pub(crate) fn volumes_with_data(&self, task: &Task) -> Vec<String> {
        let has_data = |name: &&String| {
            self.has_global_volume(task.node, name)
                || self.volumes_named(name).any(|volume| volume.node == task.node && volume.has_data)
        };
        task.volumes.iter().filter(has_data).cloned().collect()
    }

    /// How many more records fit.
    pub fn room_for_volumes(&self) -> usize {
        MAX_VOLUMES.saturating_sub(self.tables.volumes.len())
    }

    /// The records of a service, and of earlier services with its name. Sorted by slot and name.
    pub fn volumes_of(&self, service: &Service) -> Vec<Cow<'_, Volume>> {
        if !self.has_slots() {
            return legacy::volumes(self, service).into_iter().map(Cow::Owned).collect();
        }
        let first_slot = 0;
        self.recorded_volumes(&service.spec.name, first_slot).map(Cow::Borrowed).collect()
    }

    /// The record that says where a slot's volume is: its own, or else that of another service with this volume. `None` if the volume
    /// is new, and for slot 0: a global service has a volume on each node.
    pub fn volume_for(&self, service: &Service, slot: u32, name: &str) -> Option<&Volume> {
        if slot == 0 {
            return None;
        }
        if let Some(own) = self.volume(&service.spec.name, slot, name) {
            return Some(own);
        }
        let applies = |other: &&Volume| {
            // All slots share the volume of a service that still exists, and a job borrows any volume.
            let is_shared = service.spec.mode.is_job() || self.service_named(&other.service).is_some();
            // The record of a removed service passes to the slot with the same number, or to the first slot.
            let is_inherited = other.slot == slot || slot == 1;
            // An imported volume passes to a later slot only if its name is that slot's own.
            let is_imported_for_slot =
                other.is_unclaimed() && !service.volumes_of(service.version, 1).contains(&other.name);
            is_inherited || is_shared || is_imported_for_slot
        };
        // Prefer a record with data, then one that is in use or was scaled down last, then that of the same slot.
        let preference = |other: &&Volume| {
            let (is_empty, is_of_other_slot) = (!other.has_data, other.slot != slot);
            // `None`, which means "in use", sorts first.
            (is_empty, other.scaled_down.map(Reverse), is_of_other_slot)
        };
        self.volumes_of_others(service, slot, name).filter(applies).min_by_key(preference)
    }

    pub(crate) fn volume(&self, service: &DnsName, slot: u32, name: &str) -> Option<&Volume> {
        self.tables.volumes.get(&(service.clone(), slot, name.to_string())).map(|volume| &**volume)
    }

    /// For each other service with this volume, the record that corresponds to a slot: one that is in use, or else the one that was
    /// scaled down last. Among equal records, that of the same slot wins.
    pub(crate) fn volumes_of_others<'s>(
        &'s self,
        service: &Service,
        slot: u32,
        name: &str,
    ) -> impl Iterator<Item = &'s Volume> {
        let others = self.indices.volume_slots.get(name).into_iter().flatten();
        others.filter(|(other, _)| **other != service.spec.name).filter_map(move |(other, slots)| {
            let same_slot_first =
                || [&slot].into_iter().chain(slots).filter_map(|slot| self.volume(other, *slot, name));
            let in_use = same_slot_first().find(|volume| volume.scaled_down.is_none());
            let scaled_down_last = || same_slot_first().min_by_key(|volume| Reverse(volume.scaled_down));
            in_use.or_else(scaled_down_last)
        })
    }

    /// A task that may still use this volume and is on its way out: it has been told to stop, or will be because its service has
    /// no replicas or no longer mounts the volume. The second case does not apply to `next_user`, the service that wants the volume.
    /// A one-off job shares no volume, so its task and those of other services wait for each other too.
    pub fn closing_user(&self, next_user: &Service, node: NodeId, volume: &str) -> Option<&Task> {
        let stopping = self.indices.closing_volumes.get(&(node, volume.to_string()));
        if let Some(task) = stopping.and_then(|tasks| self.task(tasks.first()?)) {
            return Some(task);
        }
        let is_leaving = |other: &Service, slot: u32| {
            other.spec.mode == (ServiceMode::Replicated { replicas: 0 })
                || !other.volumes_of(other.version, slot).iter().any(|name| name == volume)
        };
        let uses = |task: &&Task| {
            task.node == node
                && task.is_live()
                && !task.is_held
                && task.volumes.iter().any(|name| name == volume)
        };
        let is_exclusive = |service: &Service| is_one_off(&service.spec.labels);
        let conflicts = |task: &&Task| {
            task.service != next_user.id
                && (is_exclusive(next_user) || self.service(&task.service).is_some_and(is_exclusive))
        };
        if let Some(task) = self.tasks_on(&node).filter(uses).find(conflicts) {
            return Some(task);
        }
        for (service_name, slots) in self.indices.volume_slots.get(volume)? {
            let (Some(other), Some(slot)) = (self.service_named(service_name), slots.first()) else {
                continue;
            };
            if other.id != next_user.id
                && is_leaving(other, *slot)
                && let Some(task) = self.tasks_of(&other.id).find(uses)
            {
                return Some(task);
            }
        }
        None
    }

    pub fn service_named(&self, name: &DnsName) -> Option<&Service> {
        self.service(self.indices.service_names.get(name)?)
    }

    /// The records under a service's name, from this slot on.
    pub(crate) fn recorded_volumes<'s>(
        &'s self,
        service: &DnsName,
        first_slot: u32,
    ) -> impl Iterator<Item = &'s Volume> + use<'s> {
        let service = service.clone();
        let volumes = self.tables.volumes.range((service.clone(), first_slot, String::new())..);
        volumes.map(|(_, volume)| &**volume).take_while(move |volume| volume.service == service)
    }
}
