//! Reads the logins of HTTP routes, and finds those that protect less than they seem to.

use crate::State;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    HttpRoute, LOGIN_LEVEL, Node, Release, RouteAction, Scheme, SecretOrConfig, Service, StoredSpec,
};

impl State {
    /// The secrets that routes name in `basic_auth`, also queued routes and those of outgoing tasks.
    pub fn login_secrets(&self) -> impl Iterator<Item = &SecretOrConfig> {
        let outgoing = |service| self.outgoing_logins(service).chain(self.outgoing_routes(service));
        let routes =
            self.routed_services().flat_map(|service| service.spec.routes.iter().chain(outgoing(service)));
        let names: BTreeSet<&String> = routes.filter_map(|route| route.basic_auth.as_ref()).collect();
        names.into_iter().filter_map(|name| self.secret_named(name))
    }

    /// The routes with a login of the earlier versions that still have live tasks, newest first.
    pub(crate) fn outgoing_logins<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s HttpRoute> {
        let runs =
            move |version| self.tasks_of(&service.id).any(|task| task.is_live() && task.version == version);
        let earlier = service.earlier.iter().rev();
        let running =
            earlier.filter(move |(version, spec)| logins_of(spec).next().is_some() && runs(**version));
        running.flat_map(|(_, spec)| logins_of(spec))
    }

    pub fn edge_nodes_without_logins(&self) -> impl Iterator<Item = &Node> {
        self.edge_nodes().filter(|node| node.features < LOGIN_LEVEL)
    }

    /// The edge nodes that may admit users whom the stack has locked out. Only a stack with releases keeps track of them.
    pub fn nodes_behind_on_logins(&self, stack: &str) -> Vec<&Node> {
        let has_login = |service: &Service| {
            service.stack.as_deref() == Some(stack) && logins_of(&service.spec).next().is_some()
        };
        let Some(history) = self.history(stack) else { return Vec::new() };
        if history.unconfirmed_logins.is_empty() || !self.routed_services().any(has_login) {
            return Vec::new();
        }
        let nodes = history.unconfirmed_logins.keys().filter_map(|id| self.node(id));
        nodes.filter(|node| self.is_edge_node(node)).collect()
    }

    /// False for a stack without releases, because nothing records its confirmations.
    pub fn has_confirmed_logins(&self, stack: &str) -> bool {
        self.history(stack).is_some() && self.nodes_behind_on_logins(stack).is_empty()
    }

    /// The names of the routes that have a login in the release, and that their services now forward without one.
    pub fn routes_opened_since(&self, release: &Release) -> Vec<String> {
        let mut names = Vec::new();
        for released in release.services.values() {
            let Some(service) = self.service(&released.id) else { continue };
            let opened = logins_of(&released.spec).filter(|route| self.becomes_open(route, &service.spec));
            names.extend(opened.map(HttpRoute::name));
        }
        names
    }

    /// `before` has the routes of the spec that `spec` replaces.
    pub fn login_warnings(&self, spec: &StoredSpec, before: &[HttpRoute]) -> Vec<String> {
        let mut warnings = Vec::new();
        for route in
            before.iter().filter(|route| route.basic_auth.is_some() && self.becomes_open(route, spec))
        {
            warnings.push(format!("route \"{}\" loses its login, so anybody can reach it", route.name()));
        }
        for route in spec.routes.iter().filter(|route| route.basic_auth.is_some() && spec.routes != before) {
            let name = route.name();
            if route.scheme == Scheme::Http && self.http_settings().trusted_proxies.is_empty() {
                warnings.push(format!("route \"{name}\" uses http, so its passwords travel in clear text"));
            }
            if let Some(open) = spec.routes.iter().find(|other| bypasses(other, route)) {
                warnings.push(format!(
                    "route \"{}\" has no login, and reaches the same pages as \"{name}\"",
                    open.name()
                ));
            }
        }
        warnings
    }

    fn becomes_open(&self, route: &HttpRoute, spec: &StoredSpec) -> bool {
        let others = self.routed_services().filter(|other| other.spec.name != spec.name);
        let is_moving = others.flat_map(|other| &other.spec.routes).any(|other| other.has_same_match(route));
        // The plan of a deploy warns about a route that moves.
        !is_moving && route.served_by(&spec.routes).is_some_and(HttpRoute::is_open)
    }
}

fn logins_of(spec: &StoredSpec) -> impl Iterator<Item = &HttpRoute> {
    spec.routes.iter().filter(|route| route.basic_auth.is_some())
}

/// True if `strip_path` gives the pages of `protected` a second path on their host. Both routes belong to one service.
fn bypasses(open: &HttpRoute, protected: &HttpRoute) -> bool {
    let strips = |route: &HttpRoute| {
        route.path != "/" && matches!(route.action, RouteAction::Forward { strip_path: true, .. })
    };
    open.basic_auth.is_none()
        && open.host == protected.host
        && open.target() == protected.target()
        && (strips(open) || (strips(protected) && open.path == "/"))
}
