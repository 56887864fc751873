//! Finds the logins that a rollback adds or removes.

use super::Deployed;
use crate::Stack;
use crate::route_labels::of_labels;
use swarm_model::HttpRoute;
use swarm_spec::ServiceSpec;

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
        for route in super::route_transfers::served_routes(known).filter(|route| route.basic_auth.is_some()) {
            // An unlisted service keeps its route or is removed with its pages, unless the route moves.
            if route
                .served_by(&next)
                .is_some_and(|next| next.is_open() && (is_listed || next.has_same_match(&route)))
            {
                return Some(route.name());
            }
        }
    }
    None
}
