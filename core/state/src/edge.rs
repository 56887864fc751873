//! Derives the assignment of the edge nodes. The state keeps a copy, which all their sessions share.

use crate::{CertificateSource, Event, Site, State};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AssignedRoute, EdgeAssignment, Htpasswd, HttpChallenge, HttpRoute, KeyText, LOGIN_LEVEL,
    MAX_CERTIFICATE_BYTES, Node, NodeId, Scheme, SecretOrConfig, Service, SiteName,
};

type SecretsByHost<'s> = BTreeMap<&'s SiteName, &'s SecretOrConfig>;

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
        let (sites, former) = (self.sites(), self.former_secrets());
        let routes = self.routes().into_iter();
        let routes = routes.map(|(route, service)| assign(route, service, sites.get(&route.host)));
        Some(Arc::new(EdgeAssignment {
            http_port: cluster.settings.http.http_port,
            https_port: cluster.settings.http.https_port,
            trusted_proxies: cluster.settings.http.trusted_proxies.clone(),
            routes: routes.collect(),
            challenges: challenges.chain([HttpChallenge::of_cluster(cluster.id)]).collect(),
            certificates: Some(sites.values().filter_map(|site| self.key_of(site, &former)).collect()),
            user_files: Some(self.login_secrets().filter_map(user_file).collect()),
        }))
    }

    /// A host keeps its former secret until it has an ordered certificate.
    fn key_of(&self, site: &Site<'_>, former: &SecretsByHost<'_>) -> Option<(SiteName, KeyText)> {
        let issued = self.certificate(site.host).and_then(|record| record.issued.as_ref());
        let pem = match (site.certificate, issued) {
            (CertificateSource::None, _) => return None,
            (CertificateSource::Acme, Some(issued)) => issued.pem.clone(),
            (CertificateSource::Acme, None) => text_of(former.get(site.host)?),
            (CertificateSource::Secret(secret), _) => text_of(secret),
        };
        Some((site.host.clone(), pem))
    }

    /// The secrets that earlier versions of services named for hosts that they still have.
    fn former_secrets(&self) -> SecretsByHost<'_> {
        let mut secrets = BTreeMap::new();
        for service in self.routed_services() {
            for old in earlier_routes(service) {
                // Managers no longer check the data of such a secret, so it can have any size.
                if let Some(secret) = self.certificate_secret(old)
                    && secret.stack == service.stack
                    && secret.data.0.len() <= MAX_CERTIFICATE_BYTES
                    && service.spec.routes.iter().any(|route| route.host == old.host)
                {
                    secrets.insert(&old.host, secret);
                }
            }
        }
        secrets
    }

    /// `None` unless the node is an edge node, so that no other node gets the keys.
    pub(crate) fn edge_of(&self, node: &NodeId) -> Option<Arc<EdgeAssignment>> {
        let edge = self.edge.as_ref()?;
        let checks_logins = self.edge_checks_logins(self.node(node)?)?;
        let is_readable = checks_logins || edge.routes.iter().all(|one| one.route.basic_auth.is_none());
        Some(if is_readable { Arc::clone(edge) } else { Arc::new(edge.with_logins_closed()) })
    }

    /// `None` unless the node is an edge node.
    pub(crate) fn edge_checks_logins(&self, node: &Node) -> Option<bool> {
        self.is_edge_node(node).then_some(node.features >= LOGIN_LEVEL)
    }
}

/// A proxy closes a route whose file is missing or invalid.
fn user_file(secret: &SecretOrConfig) -> Option<(String, KeyText)> {
    Some((secret.name.clone(), KeyText(Htpasswd::decode(&secret.data.0).ok()?)))
}

fn text_of(secret: &SecretOrConfig) -> KeyText {
    KeyText(String::from_utf8_lossy(&secret.data.0).into_owned())
}

fn earlier_routes(service: &Service) -> impl Iterator<Item = &HttpRoute> {
    // `Service::earlier` would be exact, but it changes without an event when tasks end.
    let earlier = [&service.previous, &service.last_changed].into_iter().flatten();
    earlier.flat_map(|version| &version.spec.routes)
}

fn assign(route: &HttpRoute, service: &Service, site: Option<&Site<'_>>) -> AssignedRoute {
    let same_routes = earlier_routes(service).filter(|old| old.has_same_match(route));
    let mut earlier_targets: Vec<u16> = same_routes.filter_map(HttpRoute::target).collect();
    earlier_targets.retain(|target| Some(*target) != route.target());
    earlier_targets.dedup();
    let scheme = if site.is_some_and(Site::has_tls) { Scheme::Https } else { route.scheme };
    AssignedRoute { route: HttpRoute { scheme, ..route.clone() }, service: service.id, earlier_targets }
}
