//! Rules for HTTP routes: a host belongs to one stack, its routes agree with each other, and no published port shadows the proxy.

use super::ports;
use crate::{Refusal, State};
use alloc::string::ToString;
use swarm_model::{
    HostPort, HttpRoute, HttpSettings, MAX_ROUTES, Protocol, Revision, Scheme, SecretOrConfigKind, Service,
    ServiceId, SiteName,
};

/// Lets a service wait for those of its new routes that another one has, if `since` is set. Call this before [`check_service`].
pub fn queue(state: &State, service: &mut Service, since: Option<Revision>) {
    let Service { id, spec, route_claims, .. } = service;
    route_claims.retain(|name, _| spec.routes.iter().any(|route| route.name() == *name));
    let Some(since) = since else { return };
    let new =
        spec.routes.iter().filter(|route| !state.service(id).is_some_and(|stored| has_route(stored, route)));
    let taken = new.filter(|route| state.routed_services().any(|other| has_route(other, route)));
    route_claims.extend(taken.map(|route| (route.name(), since)));
}

fn has_route(service: &Service, route: &HttpRoute) -> bool {
    service.spec.routes.iter().any(|own| own.has_same_match(route))
}

/// Checks a service as it is about to be stored.
pub fn check_service(state: &State, service: &Service) -> Result<(), Refusal> {
    // Outgoing routes do not count, so that one release can replace them with a published port 80.
    let others =
        || state.routed_services().filter(|other| other.id != service.id && !other.spec.routes.is_empty());
    let routes = &service.spec.routes;
    if routes.is_empty() && others().next().is_none() {
        return Ok(());
    }
    let settings = state.http_settings();
    if let Some(port) = proxy_ports(&settings).into_iter().find(|port| publishes(service, *port)) {
        return Err(Refusal::PortOfProxy { port });
    }
    if routes.is_empty() {
        return Ok(());
    }
    if routes.len() + others().map(|other| other.spec.routes.len()).sum::<usize>() > MAX_ROUTES {
        return Err(Refusal::Limit { what: "HTTP routes".into(), limit: MAX_ROUTES });
    }
    check_ports_are_free(state, &settings, Some(service.id))?;
    for (position, route) in routes.iter().enumerate() {
        routes.iter().take(position).try_for_each(|own| check_own_pair(route, own, service))?;
        others().try_for_each(|other| check_against(state, route, service, other))?;
        check_secrets(state, route, others().chain([service]))?;
    }
    Ok(())
}

/// Checks settings that are about to replace the current ones.
pub fn check_settings(state: &State, settings: &HttpSettings) -> Result<(), Refusal> {
    for port in proxy_ports(settings) {
        if let Some(what) = ports::reserved_for(state, port) {
            return Err(Refusal::PortReserved { port, what: what.into() });
        }
    }
    if state.edge().is_some() { check_ports_are_free(state, settings, None) } else { Ok(()) }
}

/// True if the proxy listens on the port, or will once there are routes.
pub fn is_proxy_port(state: &State, port: HostPort) -> bool {
    state.cluster().is_some_and(|cluster| proxy_ports(&cluster.settings.http).contains(&port))
}

fn proxy_ports(settings: &HttpSettings) -> [HostPort; 2] {
    [settings.http_port, settings.https_port].map(|port| HostPort { protocol: Protocol::Tcp, port })
}

fn publishes(service: &Service, port: HostPort) -> bool {
    service.ports.iter().any(|open| open.port.host_port() == port)
        || service.spec.fixed_host_ports().any(|binding| binding.host_port() == port)
}

fn check_ports_are_free(
    state: &State,
    settings: &HttpSettings,
    own: Option<ServiceId>,
) -> Result<(), Refusal> {
    for port in proxy_ports(settings) {
        if let Some(other) = state.services().find(|other| Some(other.id) != own && publishes(other, port)) {
            return Err(Refusal::ProxyPortTaken { port, user: other.spec.name.clone() });
        }
        if let Some(sandbox) = ports::sandbox_with_port(state, port) {
            return Err(Refusal::ProxyPortTaken { port, user: ports::sandbox_name(sandbox) });
        }
    }
    Ok(())
}

fn routes_of<'s>(service: &'s Service, host: &'s SiteName) -> impl Iterator<Item = &'s HttpRoute> {
    service.spec.routes.iter().filter(move |route| route.host == *host)
}

fn check_against(
    state: &State,
    route: &HttpRoute,
    service: &Service,
    other: &Service,
) -> Result<(), Refusal> {
    for theirs in routes_of(other, &route.host) {
        if other.stack != service.stack {
            return Err(Refusal::HostOfOtherStack {
                host: route.host.clone(),
                service: other.spec.name.clone(),
            });
        }
        let is_in_queue = service.route_claims.contains_key(&route.name())
            || state.service(&service.id).is_some_and(|stored| has_route(stored, route));
        if !is_in_queue {
            check_pair(route, theirs, other)?;
        }
    }
    Ok(())
}

/// Only the routes of one service must agree on the protocol and the secret, because a deploy changes them in one service after the other.
fn check_own_pair(route: &HttpRoute, other: &HttpRoute, service: &Service) -> Result<(), Refusal> {
    check_pair(route, other, service)?;
    if route.host == other.host && route.scheme != other.scheme {
        return Err(conflict(route, "the routes of a host must all be https, or all http", service));
    }
    let secrets = route.certificate.as_ref().zip(other.certificate.as_ref());
    if route.host == other.host && secrets.is_some_and(|(first, second)| first != second) {
        return Err(conflict(route, "the routes of a host must name the same certificate", service));
    }
    Ok(())
}

/// `other` is a route of `holder`.
fn check_pair(route: &HttpRoute, other: &HttpRoute, holder: &Service) -> Result<(), Refusal> {
    if route.has_same_match(other) {
        Err(conflict(route, "both have the same host and path", holder))
    } else {
        Ok(())
    }
}

fn conflict(route: &HttpRoute, reason: &str, holder: &Service) -> Refusal {
    Refusal::RouteConflict { route: route.name(), reason: reason.into(), service: holder.spec.name.clone() }
}

fn check_secrets<'s>(
    state: &State,
    route: &HttpRoute,
    mut services: impl Iterator<Item = &'s Service>,
) -> Result<(), Refusal> {
    if let Some(name) = route.secrets().find(|name| state.secret_named(name).is_none()) {
        return Err(Refusal::FileNotFound { kind: SecretOrConfigKind::Secret, reference: name.to_string() });
    }
    let needs_secret = route.host.is_wildcard() && route.scheme == Scheme::Https;
    let names_secret = |service| routes_of(service, &route.host).any(|route| route.certificate.is_some());
    if needs_secret && !services.any(names_secret) {
        return Err(Refusal::WildcardWithoutCertificate(route.host.clone()));
    }
    Ok(())
}
