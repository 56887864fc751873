//! Finds the services that give up a port, a route or storage for another one.

use super::claims::{Claim, blocking_routes_of, ports_and_routes};
use super::graph::Graph;
use super::rollout::Rollout;
use super::{Deployed, DeployedService};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::Until;

/// Names them in the last step of each taker. Call this before the graph gets further waits.
pub fn note(graph: &mut Graph, rollouts: &[Rollout<'_>], deployed: &Deployed) {
    let mut dropped = BTreeMap::new();
    for (name, known) in deployed.services.iter().filter(|(name, _)| graph.last_step(name).is_some()) {
        let own = rollouts.iter().find(|rollout| rollout.service.name == *name);
        let kept = own.map(|rollout| ports_and_routes(&rollout.spec)).unwrap_or_default();
        dropped.insert(name, &served(known) - &kept);
    }
    dropped.retain(|_, claims| !claims.is_empty());
    for rollout in rollouts {
        let Some((_, step)) = graph.last_step(&rollout.service.name) else { continue };
        let mut needed = &ports_and_routes(&rollout.spec) - &rollout.known.map(served).unwrap_or_default();
        needed.extend(blocking_routes_of(&rollout.spec, deployed));
        let holders =
            dropped.iter().filter(|(_, claims)| !claims.is_disjoint(&needed)).map(|(name, _)| *name);
        // So far, a step waits for the end of another only if that gives up a mount, or is a removal.
        let writers =
            step.after.iter().filter(|wait| wait.until == Until::Finished).map(|wait| &wait.service);
        let names = BTreeSet::from_iter(holders.chain(writers).filter(|name| **name != step.name).cloned());
        graph.set_takes_from(rollout.id, names.into_iter().collect());
    }
}

fn served(known: &DeployedService) -> BTreeSet<Claim> {
    &ports_and_routes(&known.spec) - &known.queued_routes.iter().cloned().map(Claim::Route).collect()
}
