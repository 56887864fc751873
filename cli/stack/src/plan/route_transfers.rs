//! Transfers a route between services without a gap. From `RELEASE_RUNS_LEVEL`, the new service queues for the route, and the old one gives it
//! up once the new one is stable.

use super::{Deployed, DeployedService};
use crate::{Problem, Stack, StackService, route_labels};
use std::collections::BTreeSet;
use swarm_model::{HttpRoute, RELEASE_RUNS_LEVEL};
use swarm_spec::ServiceSpec;

pub struct RouteTransfer<'s> {
    /// As the holder has it.
    pub route: HttpRoute,
    pub holder: &'s String,
    pub taker: &'s StackService,
}

fn has_route(spec: &ServiceSpec, route: &HttpRoute) -> bool {
    route_labels::of_labels(&spec.labels).any(|own| own.has_same_match(route))
}

pub fn served_routes(known: &DeployedService) -> impl Iterator<Item = HttpRoute> {
    route_labels::of_labels(&known.spec.labels).filter(|route| !known.queued_routes.contains(&route.name()))
}

/// The routes that a service of the stack serves, and that the files give to another one.
pub fn find<'s>(name: &str, stack: &'s Stack, deployed: &'s Deployed) -> Vec<RouteTransfer<'s>> {
    let mut transfers = Vec::new();
    if deployed.feature_level < RELEASE_RUNS_LEVEL {
        return transfers;
    }
    for (holder, known) in deployed.services.iter().filter(|(_, known)| known.stack() == Some(name)) {
        for route in served_routes(known) {
            let takers =
                stack.services.iter().filter(|taker| taker.name != *holder && has_route(&taker.spec, &route));
            transfers.extend(takers.map(|taker| RouteTransfer { route: route.clone(), holder, taker }));
        }
    }
    transfers
}

/// Returns the services that may queue. Fails if one of them would stay in the queue, because another service keeps one of its routes.
pub fn takers(
    transfers: &[RouteTransfer<'_>],
    stack: &Stack,
    deployed: &Deployed,
    pruned: &BTreeSet<&String>,
) -> Result<BTreeSet<String>, Vec<Problem>> {
    let is_listed = |name: &String| stack.services.iter().any(|service| service.name == *name);
    let staying = deployed.services.iter().filter(|(name, _)| !is_listed(name) && !pruned.contains(name));
    let listed = stack.services.iter().map(|service| (&service.name, &service.spec));
    let afterward = listed.chain(staying.map(|(name, known)| (name, &known.spec)));
    for transfer @ RouteTransfer { taker, .. } in transfers {
        transfer.check_queue(deployed, pruned)?;
        for route in route_labels::of_labels(&taker.spec.labels) {
            if let Some((other, _)) =
                afterward.clone().find(|(name, spec)| **name != taker.name && has_route(spec, &route))
            {
                let is_in_files = is_listed(other) || stack.inactive_services.contains(other);
                let fix = if is_in_files {
                    "give it to only one of them"
                } else {
                    "`--prune` removes that service"
                };
                let text = format!(
                    "route \"{}\" of service \"{}\" conflicts with service \"{other}\"; {fix}",
                    route.name(),
                    taker.name
                );
                return Err(vec![Problem::new(taker.at, text)]);
            }
        }
    }
    Ok(transfers.iter().map(|transfer| transfer.taker.name.clone()).collect())
}

impl RouteTransfer<'_> {
    /// A failed release can leave another service in the queue. It would get the route first, unless it goes together with the holder.
    fn check_queue(&self, deployed: &Deployed, pruned: &BTreeSet<&String>) -> Result<(), Vec<Problem>> {
        let route = self.route.name();
        let queued = deployed.services.iter().filter(|(_, known)| known.queued_routes.contains(&route));
        let mut others = queued.map(|(name, _)| name).filter(|name| **name != self.taker.name);
        let Some(other) = others.find(|name| !(pruned.contains(name) && pruned.contains(self.holder))) else {
            return Ok(());
        };
        let text = format!(
            "service \"{other}\" still waits for route \"{route}\"; first remove that service, or roll the stack back with `--prune`"
        );
        Err(vec![Problem::new(self.taker.at, text)])
    }

    /// During a gap, a shorter path of the holder gets the route's requests, and its old tasks still have the protected pages.
    pub fn check_gap(&self, stack: &Stack) -> Result<(), Vec<Problem>> {
        let holder = stack.services.iter().filter(|service| service.name == *self.holder);
        let remaining =
            Vec::from_iter(holder.flat_map(|service| route_labels::of_labels(&service.spec.labels)));
        if !self.route.is_stricter_than(&remaining) {
            return Ok(());
        }
        let text = format!(
            "service \"{}\" would serve \"{}\" without its login until service \"{}\" has started, which has to wait for it; \
             move the route in a deploy without that dependency",
            self.holder,
            self.route.name(),
            self.taker.name
        );
        Err(vec![Problem::new(self.taker.at, text)])
    }

    pub fn warn_of_lost_login(&self) -> Option<Problem> {
        self.route.basic_auth.as_ref()?;
        let next =
            route_labels::of_labels(&self.taker.spec.labels).find(|next| next.has_same_match(&self.route))?;
        let text = format!("route \"{}\" loses its login, so anybody can reach it", next.name());
        next.is_open().then(|| Problem::new(self.taker.at, text))
    }

    pub fn warn_of_gap(&self) -> Problem {
        let Self { route, holder, taker } = self;
        let text = format!(
            "route \"{}\" is down until service \"{}\" has started, which has to wait for service \"{holder}\"",
            route.name(),
            taker.name
        );
        Problem::new(taker.at, text)
    }
}
