//! Finds the logins that a deploy adds, changes or removes.

use super::{Comparison, Deployed};
use crate::Stack;
use crate::route_labels::of_labels;
use std::collections::BTreeSet;
use swarm_model::{HttpRoute, SecretOrConfigKind};
use swarm_spec::ServiceSpec;

/// The services with a route on which an edge node that missed the deploy would admit more users. A deploy without changes may be
/// the retry of one whose login was not confirmed, so all its logins count.
pub fn find_stricter(stack: &Stack, deployed: &Deployed, is_unchanged: bool) -> BTreeSet<String> {
    let served = deployed.services.values().flat_map(super::route_moves::served_routes);
    let before: Vec<HttpRoute> = served.collect();
    let is_stricter = |route: HttpRoute| {
        (is_unchanged && route.basic_auth.is_some())
            || route.is_stricter_than(&before)
            || has_new_users(route, deployed)
    };
    let stricter = stack.services.iter().filter(|service| of_labels(&service.spec.labels).any(is_stricter));
    stricter.map(|service| service.name.clone()).collect()
}

fn has_new_users(route: HttpRoute, deployed: &Deployed) -> bool {
    let secret = route.basic_auth.and_then(|name| deployed.files.get(&(SecretOrConfigKind::Secret, name)));
    secret.is_some_and(|secret| secret.data != Comparison::Same)
}

/// True if `next` has a login for requests that `before` forwards without it.
pub fn has_stricter_login(before: &ServiceSpec, next: &ServiceSpec) -> bool {
    let before: Vec<HttpRoute> = of_labels(&before.labels).collect();
    of_labels(&next.labels).any(|route| route.is_stricter_than(&before))
}

/// The name of a route that has a login now, and whose requests the stack's files forward without one.
pub fn opened_route(name: &str, stack: &Stack, deployed: &Deployed) -> Option<String> {
    let next = Vec::from_iter(stack.services.iter().flat_map(|service| of_labels(&service.spec.labels)));
    for known in deployed.services.values().filter(|known| known.stack() == Some(name)) {
        let is_listed = stack.services.iter().any(|service| service.name == known.spec.name);
        for route in super::route_moves::served_routes(known).filter(|route| route.basic_auth.is_some()) {
            // An unlisted service keeps its route or is removed with its pages, unless the route moves.
            if route
                .served_by(&next)
                .is_some_and(|next| is_open(next) && (is_listed || next.has_same_match(&route)))
            {
                return Some(route.name());
            }
        }
    }
    None
}

/// Warns of the logins in `wanted` that a service lacks after a failed release.
pub fn lost_login_warnings(wanted: &ServiceSpec, current: &ServiceSpec) -> Vec<String> {
    let current = Vec::from_iter(of_labels(&current.labels));
    let lost = of_labels(&wanted.labels)
        .filter(|route| route.basic_auth.is_some() && route.served_by(&current).is_some_and(is_open));
    lost.map(|route| {
        format!("route \"{}\" loses its login with the failed release, so anybody can reach it", route.name())
    })
    .collect()
}

fn is_open(route: &HttpRoute) -> bool {
    route.target().is_some() && route.basic_auth.is_none()
}
