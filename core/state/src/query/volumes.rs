//! Reads the records of local volumes.

use crate::limits::MAX_VOLUMES;
use crate::{State, legacy};
use alloc::borrow::Cow;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::{DnsName, NodeId, Service, Task, Volume};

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
            let order =
                |other: &&Volume| (!other.has_data, other.scaled_down.map(Reverse), other.slot != slot);
            self.volumes_of_others(service, slot, name).min_by_key(order)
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
                self.tables.volumes.get(&(other.clone(), *slot, name.to_string())).map(|one| &**one)
            };
            let all = || record(&slot).into_iter().chain(slots.iter().filter_map(record));
            all()
                .find(|one| one.scaled_down.is_none())
                .or_else(|| all().min_by_key(|one| Reverse(one.scaled_down)))
        })
    }

    /// A task of any service that has been told to stop and may still use this volume.
    pub fn closing_user(&self, node: NodeId, volume: &str) -> Option<&Task> {
        self.task(self.indices.closing_volumes.get(&(node, volume.to_string()))?.first()?)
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
