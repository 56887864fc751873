//! Keeps the labels of endpoints equal to those of their services.
//!
//! Endpoints store their labels, because a task keeps its policy while it stops after its service was removed.

use crate::{Event, State};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Endpoint, EndpointId, NetworkLabels, NodeId, POLICY_LEVEL, Service, ServiceId};

impl State {
    /// The endpoints that have a policy.
    pub fn protected_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.indices.protected.values().flatten().filter_map(|id| self.endpoint(id))
    }

    pub(crate) fn labels_of_tasks(&self, service: &Service) -> Option<NetworkLabels> {
        (self.feature_level() >= POLICY_LEVEL).then(|| NetworkLabels::of_service(service))
    }

    /// Also covers the tasks of earlier versions, so that a changed policy applies at once.
    pub(crate) fn label_tasks(&mut self, id: ServiceId, events: &mut Vec<Event>) {
        let Some(labels) = self.service(&id).and_then(|service| self.labels_of_tasks(service)) else {
            return;
        };
        let endpoints: Vec<EndpointId> =
            self.tasks_of(&id).flat_map(|task| &task.endpoints).copied().collect();
        for endpoint in endpoints {
            self.label_endpoint(endpoint, &labels, events);
        }
    }

    /// For a node whose feature level has changed.
    pub(crate) fn label_tasks_on(&mut self, node: NodeId, events: &mut Vec<Event>) {
        let services: BTreeSet<ServiceId> = self.tasks_on(&node).map(|task| task.service).collect();
        services.into_iter().for_each(|service| self.label_tasks(service, events));
    }

    pub(crate) fn label_endpoint(&mut self, id: EndpointId, labels: &NetworkLabels, events: &mut Vec<Event>) {
        let Some(endpoint) = self.endpoint(&id) else { return };
        // An older node has no return path, so the routers must keep replacing the client's address.
        let is_supported = self.node(&endpoint.node).is_some_and(|node| node.features >= POLICY_LEVEL);
        let labels =
            NetworkLabels { keeps_client_ip: labels.keeps_client_ip && is_supported, ..labels.clone() };
        let labels = labels.on_network(self.indices.predefined.contains(&endpoint.network));
        if labels != endpoint.labels {
            self.rename_endpoint(Arc::new(Endpoint { labels, ..endpoint.clone() }), events);
        }
    }
}
