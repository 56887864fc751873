//! Holds back new code until its group has migrated and is promoted, and a transfer until the taker can start.
//!
//! Waits are added in order of importance, after those for `depends_on` and takeovers. One that would close a cycle is left out.

use super::graph::{Graph, StepId};
use super::groups::{self, Hook};
use super::rollout::Rollout;
use super::route_transfers::RouteTransfer;
use super::{Deployed, Step, prepare, transfers};
use crate::{Problem, Stack};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{RELEASE_RUNS_LEVEL, Until};

/// Some services should start only when another one has got far enough. Each is given by its last step.
struct Hold {
    held: Vec<StepId>,
    target: StepId,
    until: Until,
}

/// Takes the steps of the services. Returns them with warnings about the waits that were left out.
pub fn add(
    steps: Vec<Step>,
    stack: &Stack,
    deployed: &Deployed,
    route_transfers: &[RouteTransfer<'_>],
) -> Result<(Vec<Step>, Vec<Problem>), Vec<Problem>> {
    let mut graph = Graph::new(steps);
    let rollouts =
        Vec::from_iter(stack.services.iter().filter_map(|service| Rollout::of(service, &graph, deployed)));
    transfers::note(&mut graph, &rollouts, deployed, route_transfers);
    let is_rollback = stack.restores.is_some();
    let due = if is_rollback { Vec::new() } else { groups::hooks(&rollouts, stack, &graph) };
    let (hooks, idle): (Vec<_>, Vec<_>) = due.into_iter().partition(|hook| hook.owner.has_replicas());
    let groups = groups::merge(&hooks);
    let hooks = Vec::from_iter(hooks.into_iter().filter(|hook| hook.owner.is_hook_due()));
    // Below that level, nobody would take a step after the promotion.
    let promoted = groups.iter().filter(|_| deployed.feature_level >= RELEASE_RUNS_LEVEL);
    let promotions = promoted.flat_map(|group| until_promoted(group, &rollouts, &graph));
    let transfers = route_transfers.iter().filter_map(|transfer| until_taken(transfer, &graph));
    let holders = rollouts.iter().filter(|_| deployed.feature_level >= RELEASE_RUNS_LEVEL);
    let ports = holders.filter_map(|holder| until_ports_are_free(holder, &rollouts, &graph));
    let holds =
        Vec::from_iter(hooks.iter().map(until_migrated).chain(transfers).chain(ports).chain(promotions));

    let delayed = delayed(&holds, &graph);
    for rollout in &rollouts {
        let is_successor = graph.removals_for(rollout.id).next().is_some()
            || prepare::shortens_gap(&graph, rollout, route_transfers);
        // A preparation runs the hook, which a rollback must not do.
        let skips_hook = is_rollback && rollout.has_hook();
        if (is_successor && !skips_hook) || (delayed.contains(&rollout.id) && rollout.is_hook_due()) {
            prepare::split(&mut graph, rollout, deployed, route_transfers);
        }
    }
    for hold in &holds {
        graph.hold_back(&hold.held, hold.awaited_step(&graph), hold.until);
    }
    make_way_late(&mut graph, &rollouts, &holds);
    for (number, group) in (1..).zip(&groups) {
        group.iter().for_each(|member| graph.set_group(*member, number));
    }
    let gaps = route_transfers.iter().filter(|transfer| has_gap(transfer, &graph));
    gaps.clone().try_for_each(|transfer| transfer.check_gap(stack))?;
    let gaps = gaps.map(RouteTransfer::warn_of_gap);
    let warnings =
        hooks.iter().chain(&idle).flat_map(|hook| early_starts(hook, &graph)).chain(gaps).collect();
    Ok((graph.into_steps(), warnings))
}

impl Hold {
    fn awaited_step(&self, graph: &Graph) -> StepId {
        if self.until == Until::Migrated { graph.hook_step(self.target) } else { self.target }
    }
}

fn starting(members: &[&Rollout<'_>]) -> Vec<StepId> {
    members.iter().filter(|member| member.starts_version()).map(|member| member.id).collect()
}

fn until_migrated(hook: &Hook<'_>) -> Hold {
    Hold { held: starting(&hook.followers), target: hook.owner.id, until: Until::Migrated }
}

/// `None` if the holder is pruned, which happens last anyway.
fn until_taken(transfer: &RouteTransfer<'_>, graph: &Graph) -> Option<Hold> {
    let (holder, _) = graph.last_step(transfer.holder)?;
    let (taker, _) = graph.last_step(&transfer.taker.name)?;
    Some(Hold { held: vec![holder], target: taker, until: Until::Finished })
}

/// The tasks that are no canaries keep their ports until the promotion.
fn until_ports_are_free(holder: &Rollout<'_>, rollouts: &[Rollout<'_>], graph: &Graph) -> Option<Hold> {
    if !holder.drops_port() || !holder.has_canaries() || graph.has_release(&holder.service.name) {
        return None;
    }
    let takers =
        rollouts.iter().map(|taker| taker.id).filter(|id| graph.making_way_for(*id).contains(&holder.id));
    Some(Hold { held: takers.collect(), target: holder.id, until: Until::Promoted })
}

fn has_gap(transfer: &RouteTransfer<'_>, graph: &Graph) -> bool {
    until_taken(transfer, graph)
        .is_some_and(|hold| hold.held.iter().any(|holder| !graph.needed_by(*holder).contains(&hold.target)))
}

fn until_promoted(group: &BTreeSet<StepId>, rollouts: &[Rollout<'_>], graph: &Graph) -> Vec<Hold> {
    let members = rollouts.iter().filter(|rollout| group.contains(&rollout.id));
    let (with_canaries, mut others): (Vec<_>, Vec<_>) = members.partition(|member| member.has_canaries());
    // A port or route that its holder has given up must not stay closed until a promotion.
    others.retain(|member| graph.holders_for(member.id).all(|(_, holder)| holder.is_removal()));
    let held = starting(&others);
    with_canaries
        .iter()
        .map(|member| Hold { held: held.clone(), target: member.id, until: Until::Promoted })
        .collect()
}

/// The services that the holds make wait longer than their dependencies do.
fn delayed(holds: &[Hold], graph: &Graph) -> BTreeSet<StepId> {
    let mut needed = BTreeMap::new();
    let mut delayed = BTreeSet::new();
    for Hold { held, target, until } in holds {
        let earlier = graph.needed_by(*target);
        for &id in held.iter().filter(|id| !earlier.contains(id)) {
            let waits_anyway = needed.entry(id).or_insert_with(|| graph.needed_by(id)).contains(target);
            delayed.extend((*until != Until::Migrated || !waits_anyway).then_some(id));
        }
    }
    delayed
}

/// Nothing is removed, and no port is closed, for a service that may never start.
fn make_way_late(graph: &mut Graph, rollouts: &[Rollout<'_>], holds: &[Hold]) {
    for &Rollout { id, .. } in rollouts {
        let preparation = graph.hook_step(id);
        if preparation != id {
            graph.hold_back(&graph.making_way_for(id), preparation, Until::Converged);
        }
    }
    for hold in holds {
        let mut making_way = Vec::from_iter(hold.held.iter().flat_map(|id| graph.making_way_for(*id)));
        making_way.retain(|id| *id != hold.target);
        graph.hold_back(&making_way, hold.awaited_step(graph), hold.until);
    }
}

fn early_starts(hook: &Hook<'_>, graph: &Graph) -> Vec<Problem> {
    let needed = graph.needed_by(graph.hook_step(hook.owner.id));
    let early =
        hook.followers.iter().filter(|other| !hook.owner.has_replicas() || needed.contains(&other.id));
    early.filter_map(|follower| hook.warn_of_early_start(follower)).collect()
}

#[cfg(test)]
mod tests;
