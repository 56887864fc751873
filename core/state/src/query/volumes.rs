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
        let own =
            self.tables.volumes.get(&(service.spec.name.clone(), slot, name.to_string())).map(|own| &**own);
        let others = || {
            // Prefer a record with data, then one that is in use or was scaled down last, then that of the same slot.
            let order =
                |other: &&Volume| (!other.has_data, other.scaled_down.map(Reverse), other.slot != slot);
            // Replicas share the volume of a service that still exists. Of a removed one, each record passes to one slot.
            let applies = |other: &&Volume| {
                other.slot == slot
                    || slot == 1
                    || service.spec.mode.is_job()
                    || self.service_named(&other.service).is_some()
            };
            self.volumes_of_others(service, slot, name).filter(applies).min_by_key(order)
        };
        own.or_else(others).filter(|_| slot > 0)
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
            let record = |slot: &u32| {
                self.tables.volumes.get(&(other.clone(), *slot, name.to_string())).map(|volume| &**volume)
            };
            let all = || record(&slot).into_iter().chain(slots.iter().filter_map(record));
            all()
                .find(|volume| volume.scaled_down.is_none())
                .or_else(|| all().min_by_key(|volume| Reverse(volume.scaled_down)))
        })
    }

    /// A task that may still use this volume and is on its way out: it has been told to stop, or will be because its service, which is
    /// not `user`, has no replicas or no longer mounts the volume.
    pub fn closing_user(&self, user: &Service, node: NodeId, volume: &str) -> Option<&Task> {
        let stopping = self
            .indices
            .closing_volumes
            .get(&(node, volume.to_string()))
            .and_then(|tasks| self.task(tasks.first()?));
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
        stopping.or_else(|| {
            self.indices.volume_slots.get(volume)?.iter().find_map(|(name, slots)| {
                let other = self.service_named(name).filter(|other| other.id != user.id)?;
                if is_leaving(other, *slots.first()?) { self.tasks_of(&other.id).find(uses) } else { None }
            })
        })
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
