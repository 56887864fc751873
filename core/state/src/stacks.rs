//! Derives from services the [`StackService`]s that nodes need for service discovery.

use crate::{Event, State};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{NetworkId, STACK_NAMES_LEVEL, Service, ServiceId, StackService, stack_name};

impl State {
    pub(crate) fn stack_service(&self, network: NetworkId, id: &ServiceId) -> Option<StackService> {
        self.on_network(self.service(id)?, network)
    }

    pub(crate) fn stack_services_on(&self, network: NetworkId) -> impl Iterator<Item = StackService> {
        self.services().filter_map(move |service| self.on_network(service, network))
    }

    /// The events for a service that is created, changed or removed.
    pub(crate) fn stack_events(&self, before: Option<&Service>, after: Option<&Service>) -> Vec<Event> {
        let Some(service) = before.or(after).map(|service| service.id) else { return Vec::new() };
        let attachments = before.into_iter().chain(after).flat_map(|service| &service.spec.networks);
        let networks: BTreeSet<NetworkId> = attachments.map(|attachment| attachment.network).collect();
        let has_changed = |network: &NetworkId| {
            let old = before.and_then(|service| self.on_network(service, *network));
            let new = after.and_then(|service| self.on_network(service, *network));
            old != new
        };
        let changed = networks.into_iter().filter(has_changed);
        changed.map(|network| Event::StackServiceChanged { network, service }).collect()
    }

    fn on_network(&self, service: &Service, network: NetworkId) -> Option<StackService> {
        if self.feature_level() < STACK_NAMES_LEVEL {
            return None;
        }
        let spec = &service.spec;
        let attachment = spec.networks.iter().find(|attachment| attachment.network == network)?;
        let stack = stack_name(&spec.labels)?.into();
        let (id, name, aliases) = (service.id, spec.name.clone(), attachment.aliases.clone());
        Some(StackService { network, id, name, stack, aliases })
    }
}
