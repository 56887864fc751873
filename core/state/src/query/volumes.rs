//! Reads the records of local volumes.

use crate::limits::MAX_VOLUMES;
use crate::{State, legacy};
use alloc::borrow::Cow;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{DnsName, NodeId, Service, ServiceMode, Task, Volume};

impl State {
    /// Sorted by service, slot and name.
    pub fn volumes(&self) -> impl ExactSizeIterator<Item = &Volume> {
        self.tables.volumes.values().map(|volume| &**volume)
    }

    /// How many more records fit.
    pub fn room_for_volumes(&self) -> usize {
        MAX_VOLUMES.saturating_sub(self.tables.volumes.len())
    }

    /// The records of a service, and of earlier services with its name. Sorted by slot and name.
    pub fn volumes_of(&self, service: &Service) -> Vec<Cow<'_, Volume>> {
        match self.has_slots() {
            true => self.recorded_volumes(&service.spec.name, 0).map(Cow::Borrowed).collect(),
            false => legacy::volumes(self, service).into_iter().map(Cow::Owned).collect(),
        }
    }

    /// The record that says where a slot's volume is: its own, or else that of another service with this volume. `None` if the volume
    /// is new. Global services have a volume on each node, so none applies to them.
    pub fn volume_for(&self, service: &Service, slot: u32, name: &str) -> Option<&Volume> {
        if slot == 0 {
            return None;
        }
        if let Some(own) = self.volume(&service.spec.name, slot, name) {
            return Some(own);
        }
        // Replicas share the volume of a service that still exists. Of a removed one, each record passes to one slot.
        let applies = |other: &&Volume| {
            other.slot == slot
                || slot == 1
                || service.spec.mode.is_job()
                || self.service_named(&other.service).is_some()
        };
        // Prefer a record with data, then one that is in use or was scaled down last, then that of the same slot.
        let order = |other: &&Volume| (!other.has_data, other.scaled_down.map(Reverse), other.slot != slot);
        self.volumes_of_others(service, slot, name).filter(applies).min_by_key(order)
    }

    fn volume(&self, service: &DnsName, slot: u32, name: &str) -> Option<&Volume> {
        self.tables.volumes.get(&(service.clone(), slot, name.to_string())).map(|volume| &**volume)
    }

    /// For each other service with this volume, the record that corresponds to a slot: that of the same slot, or else the one with the
    /// newest data.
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

    /// A task that may still use this volume and is on its way out: it has been told to stop, or will be because its service, which is
    /// not `user`, has no replicas or no longer mounts the volume.
    pub fn closing_user(&self, user: &Service, node: NodeId, volume: &str) -> Option<&Task> {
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
        for (name, slots) in self.indices.volume_slots.get(volume)? {
            let (Some(other), Some(slot)) = (self.service_named(name), slots.first()) else { continue };
            if other.id != user.id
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
