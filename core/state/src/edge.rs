//! Derives the assignment of the edge nodes. The state keeps a copy, which all their sessions share.

use crate::{CertificateSource, Event, Site, State};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    AssignedRoute, EdgeAssignment, Htpasswd, HttpChallenge, HttpRoute, KeyText, LOGIN_LEVEL,
    MAX_CERTIFICATE_BYTES, Node, NodeId, RouteAction, Scheme, SecretOrConfig, Service, SiteName,
};

type SecretsByHost<'s> = BTreeMap<&'s SiteName, &'s SecretOrConfig>;

impl State {
    /// Updates the copy after an entry that has caused these events.
    pub(crate) fn refresh_edge(&mut self, events: &mut Vec<Event>) {
        let has_task_event = events.iter().any(|event| matches!(event, Event::TaskChanged { .. }));
        let may_change = events.iter().any(|event| self.may_change_edge(event))
            || (has_task_event && self.logins_depend_on_tasks());
        if !may_change {
            return;
        }
        let edge = self.derive_edge();
        if edge != self.edge {
            self.edge = edge;
            events.push(Event::EdgeChanged);
        }
    }

    /// True if outgoing tasks have a login that their service has dropped, or had one when the copy was made.
    fn logins_depend_on_tasks(&self) -> bool {
        let Some(edge) = &self.edge else { return false };
        let is_dropped = |route: &HttpRoute, service: &Service| {
            !service
                .spec
                .routes
                .iter()
                .any(|own| own.has_same_match(route) && own.basic_auth == route.basic_auth)
        };
        let mut served = edge.routes.iter().filter(|one| one.route.basic_auth.is_some());
        served.any(|one| self.service(&one.service).is_some_and(|service| is_dropped(&one.route, service)))
            || self
                .routed_services()
                .any(|service| self.outgoing_logins(service).any(|old| is_dropped(old, service)))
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
        let mut routes: Vec<AssignedRoute> = routes.collect();
        for service in self.routed_services() {
            for old in self.outgoing_logins(service) {
                keep_login(&mut routes, old, service);
            }
        }
        let secrets: BTreeSet<&String> =
            routes.iter().filter_map(|one| one.route.basic_auth.as_ref()).collect();
        let user_files = secrets.into_iter().filter_map(|name| user_file(self.secret_named(name)?)).collect();
        Some(Arc::new(EdgeAssignment {
            http_port: cluster.settings.http.http_port,
            https_port: cluster.settings.http.https_port,
            trusted_proxies: cluster.settings.http.trusted_proxies.clone(),
            routes,
            challenges: challenges.chain([HttpChallenge::of_cluster(cluster.id)]).collect(),
            certificates: Some(sites.values().filter_map(|site| self.key_of(site, &former)).collect()),
            user_files: Some(user_files),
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

/// Routes change at once, but tasks later. So a path keeps the login of `old` if an open route would lead it to the same service.
fn keep_login(routes: &mut Vec<AssignedRoute>, old: &HttpRoute, service: &Service) {
    let serving =
        routes.iter().filter(|one| one.route.may_lead_to(old)).max_by_key(|one| one.route.path.len());
    let Some(open) = serving.filter(|one| one.service == service.id && one.route.basic_auth.is_none()) else {
        return;
    };
    let mut kept = open.clone();
    kept.route.basic_auth.clone_from(&old.basic_auth);
    // With a longer path, the task would get another part of it.
    if !matches!(kept.route.action, RouteAction::Forward { strip_path: true, .. }) {
        kept.route.path.clone_from(&old.path);
    }
    routes.retain(|one| !one.route.has_same_match(&kept.route));
    let position = routes
        .partition_point(|one| (&one.route.host, &one.route.path) < (&kept.route.host, &kept.route.path));
    routes.insert(position, kept);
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
