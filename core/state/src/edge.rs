//! Derives the assignment of the edge nodes. The state keeps a copy, which all their sessions share.

use crate::{CertificateSource, Event, Site, State};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AssignedRoute, EdgeAssignment, HttpChallenge, HttpRoute, KeyText, NodeId, Scheme, Service, SiteName,
};

impl State {
    /// Updates the copy after an entry that has caused these events.
    pub(crate) fn refresh_edge(&mut self, events: &mut Vec<Event>) {
        if !events.iter().any(|event| self.may_change_edge(event)) {
            return;
        }
        let edge = self.derive_edge();
        if edge != self.edge {
            self.edge = edge;
            events.push(Event::EdgeChanged);
        }
    }

    fn may_change_edge(&self, event: &Event) -> bool {
        let assigned_routes = || self.edge.iter().flat_map(|edge| &edge.routes);
        match event {
            Event::ServiceChanged(id) => {
                self.indices.routed_services.contains(id)
                    || assigned_routes().any(|route| route.service == *id)
            }
            Event::FileChanged(_) | Event::CertificatesChanged | Event::SettingsChanged => true,
            _ => false,
        }
    }

    pub(crate) fn derive_edge(&self) -> Option<Arc<EdgeAssignment>> {
        let cluster = self.cluster().filter(|_| !self.indices.routed_services.is_empty())?;
        let orders = self.certificates().filter_map(|record| record.order.as_ref());
        let challenges = orders.filter_map(|order| order.challenge.clone());
        let sites = self.sites();
        let routes = self.routes().into_iter();
        let routes = routes.map(|(route, service)| assign(route, service, sites.get(&route.host)));
        Some(Arc::new(EdgeAssignment {
            http_port: cluster.settings.http.http_port,
            https_port: cluster.settings.http.https_port,
            trusted_proxies: cluster.settings.http.trusted_proxies.clone(),
            routes: routes.collect(),
            challenges: challenges.chain([HttpChallenge::of_cluster(cluster.id)]).collect(),
            certificates: Some(sites.values().filter_map(|site| self.key_of(site)).collect()),
        }))
    }

    fn key_of(&self, site: &Site<'_>) -> Option<(SiteName, KeyText)> {
        let pem = match site.certificate {
            CertificateSource::None => return None,
            CertificateSource::Acme => self.certificate(site.host)?.issued.as_ref()?.pem.clone(),
            CertificateSource::Secret(secret) => {
                KeyText(String::from_utf8_lossy(&secret.data.0).into_owned())
            }
        };
        Some((site.host.clone(), pem))
    }

    /// `None` unless the node is an edge node, so that no other node gets the keys.
    pub(crate) fn edge_of(&self, node: &NodeId) -> Option<Arc<EdgeAssignment>> {
        self.edge.clone().filter(|_| self.node(node).is_some_and(|node| self.is_edge_node(node)))
    }
}

fn assign(route: &HttpRoute, service: &Service, site: Option<&Site<'_>>) -> AssignedRoute {
    // `Service::earlier` would be exact, but it changes without an event when tasks end.
    let earlier = [&service.previous, &service.last_changed].into_iter().flatten();
    let same_routes =
        earlier.flat_map(|version| &version.spec.routes).filter(|old| old.has_same_match(route));
    let mut earlier_targets: Vec<u16> = same_routes.filter_map(HttpRoute::target).collect();
    earlier_targets.retain(|target| Some(*target) != route.target());
    earlier_targets.dedup();
    let scheme = if site.is_some_and(Site::has_tls) { Scheme::Https } else { route.scheme };
    AssignedRoute { route: HttpRoute { scheme, ..route.clone() }, service: service.id, earlier_targets }
}
