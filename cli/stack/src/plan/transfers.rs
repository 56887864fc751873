//! Finds the services that give up a port, a route or storage for another one.

use super::claims::{Claim, ports_and_routes, proxy_conflicts};
use super::graph::Graph;
use super::rollout::Rollout;
use super::route_transfers::RouteTransfer;
use super::{Deployed, DeployedService};
use crate::{Problem, Stack, StackService};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::Until;
use swarm_services::{NewWriter, PredecessorKind};

/// Names them in the last step of each taker. Call this before the graph gets further waits.
pub fn note(
    graph: &mut Graph,
    rollouts: &[Rollout<'_>],
    deployed: &Deployed,
    route_transfers: &[RouteTransfer<'_>],
) {
    // The holder of a route has no step if it is pruned at the end.
    let may_give = |name: &String| {
        graph.last_step(name).is_some() || route_transfers.iter().any(|transfer| transfer.holder == name)
    };
    let mut dropped = BTreeMap::new();
    for (name, known) in deployed.services.iter().filter(|(name, _)| may_give(name)) {
        let own = rollouts.iter().find(|rollout| rollout.service.name == *name);
        let kept = own.map(|rollout| ports_and_routes(&rollout.service.spec)).unwrap_or_default();
        dropped.insert(name, &served(known) - &kept);
    }
    dropped.retain(|_, claims| !claims.is_empty());
    for rollout in rollouts {
        let Some((_, step)) = graph.last_step(&rollout.service.name) else { continue };
        let mut needed = &ports_and_routes(&rollout.spec) - &rollout.known.map(served).unwrap_or_default();
        needed.extend(proxy_conflicts(&rollout.spec, deployed));
        let holders =
            dropped.iter().filter(|(_, claims)| !claims.is_disjoint(&needed)).map(|(name, _)| *name);
        // So far, a step waits for the end of another only if that gives up a mount, or is a removal.
        let writers =
            step.after.iter().filter(|wait| wait.until == Until::Finished).map(|wait| &wait.service);
        let names = BTreeSet::from_iter(holders.chain(writers).filter(|name| **name != step.name).cloned());
        graph.set_takes_from(rollout.id, names.into_iter().collect());
    }
}

/// Rejects a swap of ports or routes in which one side also gives storage away. If its new version hung, a rollback would have to
/// restart that version to get the ports back, before the former one could have its data.
pub fn check_swaps(stack: &Stack, deployed: &Deployed, writers: &[NewWriter]) -> Result<(), Vec<Problem>> {
    let takes = |taker: &StackService, holder: &StackService| {
        let held = deployed.services.get(&holder.name).map(served).unwrap_or_default();
        taker.name != holder.name && !held.is_disjoint(&ports_and_routes(&taker.spec))
    };
    let predecessors = writers.iter().flat_map(|writer| &writer.predecessors);
    let holders =
        predecessors.filter(|other| other.kind == PredecessorKind::Updated && stack.restores.is_none());
    for holder in
        holders.filter_map(|holder| stack.services.iter().find(|service| service.name == holder.service))
    {
        if let Some(other) = stack.services.iter().find(|other| takes(holder, other) && takes(other, holder))
        {
            let text = format!(
                "service \"{}\" swaps ports or routes with \"{}\" and also gives a volume away, which no rollback could undo; make \
                 these changes in two deploys",
                holder.name, other.name
            );
            return Err(vec![Problem::new(holder.at, text)]);
        }
    }
    Ok(())
}

fn served(known: &DeployedService) -> BTreeSet<Claim> {
    &ports_and_routes(&known.spec) - &known.queued_routes.iter().cloned().map(Claim::Route).collect()
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::{cluster_with, plan_for};
    use crate::plan::{Action, plan};
    use crate::tests::one;

    #[test]
    fn holder_whose_only_change_is_a_release_is_named() {
        let deployed = cluster_with("services: {a: {image: a, ports: ['1:1']}}");
        let steps =
            plan_for("services: {a: {image: a, depends_on: [b]}, b: {image: b, ports: ['1:1']}}", &deployed)
                .steps;
        assert_eq!(steps.iter().rfind(|step| step.name == "shop_b").unwrap().takes_from, ["shop_a"]);
    }

    #[test]
    fn pruned_holder_of_a_route_is_named() {
        let file = |name: &str| format!("services: {{{name}: {{image: a, x-ports: ['a.test:80']}}}}");
        let steps = plan("shop", &one(&file("b")), &cluster_with(&file("a")), true).unwrap().steps;
        assert_eq!(steps.last().unwrap().takes_from, ["shop_a"]);
    }

    #[test]
    fn rollback_that_would_wait_for_a_broken_holder_is_rejected() {
        let file = |a: &str, b: &str| {
            format!("{{volumes: {{v: {{}}}}, services: {{a: {{image: a, {a}}}, b: {{image: b, {b}}}}}}}")
        };
        for (former, reason) in [
            ("ports: ['2:1'], volumes: ['v:/v']", "take data back"),
            ("depends_on: [a], deploy: {mode: replicated-job}", "change its mode"),
        ] {
            let mut deployed = cluster_with(&file("ports: ['2:1'], volumes: ['v:/v']", "ports: ['1:1']"));
            let mut target = one(&file("ports: ['1:1']", former));
            target.restores = Some(1);
            plan("shop", &target, &deployed, false).unwrap();
            deployed.services.get_mut("shop_b").unwrap().has_not_come_up = true;
            let problems = plan("shop", &target, &deployed, false).unwrap_err();
            assert!(problems[0].text.contains(reason), "{problems:?}");
            deployed.services.remove("shop_b");
            plan("shop", &target, &deployed, false).unwrap();
        }
    }

    #[test]
    fn swap_of_ports_that_also_transfers_a_volume_is_rejected() {
        let file = |a: &str, b: &str| {
            format!("{{volumes: {{v: {{}}}}, services: {{a: {{image: a, {a}}}, b: {{image: b, {b}}}}}}}")
        };
        let deployed = cluster_with(&file("ports: ['1:1']", "ports: ['2:1'], volumes: ['v:/v']"));
        let deploy = |a, b| plan("shop", &one(&file(a, b)), &deployed, false);
        let problems = deploy("ports: ['2:1'], volumes: ['v:/v']", "ports: ['1:1']").unwrap_err();
        assert!(problems[0].text.contains("in two deploys"), "{problems:?}");
        deploy("ports: ['2:1']", "ports: ['1:1'], volumes: ['v:/v']").unwrap();
        deploy("ports: ['2:1'], volumes: ['v:/v']", "ports: ['3:1']").unwrap();
    }

    #[test]
    fn rollback_of_a_swap_does_not_restart_a_broken_version() {
        let mut deployed =
            cluster_with("services: {a: {image: a, ports: ['2:1']}, b: {image: 'b:2', ports: ['1:1']}}");
        let mut target = one("services: {a: {image: a, ports: ['1:1']}, b: {image: 'b:1', ports: ['2:1']}}");
        target.restores = Some(1);
        for (is_broken, image) in [(false, "b:2"), (true, "b:1")] {
            deployed.services.get_mut("shop_b").unwrap().has_not_come_up = is_broken;
            let steps = plan("shop", &target, &deployed, false).unwrap().steps;
            let release = steps.iter().find(|step| step.is_release()).unwrap();
            let Action::UpdateService { spec, .. } = &release.action else { panic!() };
            assert_eq!((spec.task.container.image.as_str(), spec.endpoint.ports.len()), (image, 0));
        }
    }
}
