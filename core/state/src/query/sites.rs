//! Reads HTTP routes, their hosts and their certificates.

use crate::State;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AcmeAccount, EdgeAssignment, HttpRoute, HttpSettings, Network, Node, NodeState, ROUTES_LEVEL, Scheme,
    SecretOrConfig, SecretOrConfigKind, Service, ServiceId, SiteCertificate, SiteName, StoredSpec,
};

/// A host that has routes.
#[derive(Debug, Clone, Copy)]
pub struct Site<'s> {
    pub host: &'s SiteName,
    /// The stack that owns all its routes.
    pub stack: &'s Option<Arc<str>>,
    pub certificate: CertificateSource<'s>,
}

#[derive(Debug, Clone, Copy)]
pub enum CertificateSource<'s> {
    /// The host has no TLS.
    None,
    /// The cluster orders it.
    Acme,
    Secret(&'s SecretOrConfig),
}

impl Site<'_> {
    pub(crate) fn has_tls(&self) -> bool {
        !matches!(self.certificate, CertificateSource::None)
    }
}

impl State {
    /// The services that have HTTP routes, sorted by id.
    pub fn routed_services(&self) -> impl Iterator<Item = &Service> {
        self.indices.routed_services.iter().filter_map(|id| self.service(id))
    }

    /// The routes that are served, each with its service. Sorted by host and path.
    pub fn routes(&self) -> Vec<(&HttpRoute, &Service)> {
        let mut routes = Vec::new();
        for service in self.routed_services() {
            let own = service.spec.routes.iter().chain(self.outgoing_routes(service));
            routes.extend(own.map(|route| (route, service)));
        }
        routes.sort_by_cached_key(|&(route, service)| {
            (&route.host, &route.path, service.route_claims.get(&route.name()))
        });
        routes.dedup_by(|(later, _), (first, _)| later.has_same_match(first));
        routes
    }

    /// The routes of the stable version that an unfinished update has dropped, and that nothing else has taken. With the safe defaults, they
    /// are served until the update has succeeded.
    pub(crate) fn outgoing_routes<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s HttpRoute> {
        let takes = |other: &Service, route: &HttpRoute| {
            let mut of_host = other.spec.routes.iter().filter(|theirs| theirs.host == route.host);
            of_host.any(|theirs| theirs.has_same_match(route) || other.stack != service.stack)
        };
        let routes = service.replaced_spec().into_iter().flat_map(|spec| &spec.routes);
        let dropped = routes.filter(|route| route.served_by(&service.spec.routes).is_none());
        dropped.filter(move |route| !self.routed_services().any(|other| takes(other, route)))
    }

    /// The other service that serves this route of the spec, until it gives the route up.
    pub(crate) fn holder_of(&self, service: &Service, route: &HttpRoute) -> Option<ServiceId> {
        let mut served =
            self.edge.iter().filter(|_| !service.route_claims.is_empty()).flat_map(|edge| &edge.routes);
        served.find(|one| one.route.has_same_match(route) && one.service != service.id).map(|one| one.service)
    }

    /// True if the service gets this route of its spec only when another one gives it up.
    pub fn is_queued(&self, service: &Service, route: &HttpRoute) -> bool {
        self.holder_of(service, route).is_some()
    }

    /// A service's route as edge nodes serve it: with `https` if any route of its host has that.
    pub fn as_served<'s>(&'s self, route: &'s HttpRoute) -> &'s HttpRoute {
        let served = self.edge.as_ref().map(|edge| edge.routes.as_slice()).unwrap_or_default();
        let found = served
            .binary_search_by_key(&(&route.host, &route.path), |one| (&one.route.host, &one.route.path));
        found.ok().and_then(|position| served.get(position)).map_or(route, |one| &one.route)
    }

    /// An encrypted network of the spec, if its routes' requests cross `ingress` in clear text.
    pub fn network_with_clear_text_hop<'s>(&'s self, spec: &'s StoredSpec) -> Option<&'s Network> {
        spec.routes.iter().find_map(HttpRoute::target)?;
        self.ingress().filter(|ingress| !ingress.spec.encrypted && !self.encryption().phase.is_on())?;
        self.networks_of_task(spec).find(|network| network.spec.encrypted)
    }

    /// A host has TLS if any of its routes is `https`. If services name different secrets for a host, the one that was updated last decides.
    pub fn sites(&self) -> BTreeMap<&SiteName, Site<'_>> {
        let mut routes = self.routes();
        // A service's revision would not do, because the progress of a rollout changes it too.
        routes.sort_by_key(|(_, service)| service.updated_ms);
        let mut sites = BTreeMap::new();
        for (route, service) in routes {
            let site =
                Site { host: &route.host, stack: &service.stack, certificate: CertificateSource::None };
            let site = sites.entry(&route.host).or_insert(site);
            if let Some(secret) = self.certificate_secret(route) {
                site.certificate = CertificateSource::Secret(secret);
            } else if route.scheme == Scheme::Https && !site.has_tls() {
                site.certificate = CertificateSource::Acme;
            }
        }
        sites
    }

    /// The secret that a route names as its certificate.
    pub fn certificate_secret(&self, route: &HttpRoute) -> Option<&SecretOrConfig> {
        self.secret_named(route.certificate.as_ref()?)
    }

    pub fn secret_named(&self, name: &str) -> Option<&SecretOrConfig> {
        self.file(self.indices.file_names.get(&(SecretOrConfigKind::Secret, name.into()))?)
    }

    /// The certificates and htpasswd files that a route names, if they exist.
    pub fn route_secrets<'s>(&'s self, route: &'s HttpRoute) -> impl Iterator<Item = &'s SecretOrConfig> {
        route.secrets().filter_map(|name| self.secret_named(name))
    }

    /// The records of ordered certificates, also of hosts that no longer have routes. Sorted by host.
    pub fn certificates(&self) -> impl Iterator<Item = &SiteCertificate> {
        self.tables.certificates.values().map(|record| &**record)
    }

    pub fn certificate(&self, host: &SiteName) -> Option<&SiteCertificate> {
        self.tables.certificates.get(host).map(|record| &**record)
    }

    pub fn acme_account(&self) -> Option<&AcmeAccount> {
        self.tables.acme_account.as_deref()
    }

    pub fn http_settings(&self) -> HttpSettings {
        self.cluster().map(|cluster| cluster.settings.http.clone()).unwrap_or_default()
    }

    /// The assignment of all edge nodes; `None` without routes.
    pub fn edge(&self) -> Option<&Arc<EdgeAssignment>> {
        self.edge.as_ref()
    }

    /// True if the node serves the routes, or would if there were any. It may be down.
    pub fn is_edge_node(&self, node: &Node) -> bool {
        let mut constraints = self.cluster().into_iter().flat_map(|c| &c.settings.http.edge_constraints);
        let is_hidden = node.is_hidden_by_nat() && self.encryption().phase.uses_tunnels();
        node.features >= ROUTES_LEVEL
            && (!is_hidden || constraints.clone().next().is_some())
            && node.status.state != NodeState::Disconnected
            && constraints.all(|constraint| constraint.allows(node))
    }

    pub fn edge_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes().filter(|node| self.is_edge_node(node))
    }
}
