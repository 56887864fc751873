//! Orders the services of a deploy: each one comes after its prerequisites, and after the services whose published ports or routes it takes
//! over.
//!
//! If that is impossible, as when two services swap ports, the holder of a port first releases it in an update of its own.

use super::claims::{Claim, exclusive, ports_and_routes, proxy_conflicts};
use super::graph::required;
use super::prerequisites::Prerequisites;
use super::{Deployed, DeployedService};
use crate::StackService;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{StepWait, Until};

pub enum Turn<'s> {
    Deploy {
        service: &'s StackService,
        after: Vec<StepWait>,
    },
    Release {
        service: &'s StackService,
        known: &'s DeployedService,
        claims: BTreeSet<Claim>,
        after: Vec<StepWait>,
    },
}

/// A service in the graph of what waits for what. It refers to other services by their index.
struct Node<'s> {
    service: &'s StackService,
    known: Option<&'s DeployedService>,
    dependencies: Vec<StepWait>,
    /// The services whose ports or routes it takes over.
    holders: BTreeSet<usize>,
    /// Other services take over these ports and routes.
    given: BTreeSet<Claim>,
    /// The services that take over `given`.
    takers: BTreeSet<usize>,
    dependents: Vec<usize>,
    /// How many of its dependencies and holders are not ordered yet.
    blockers: usize,
}

pub fn turns<'s>(sorted: Vec<Prerequisites<'s>>, deployed: &'s Deployed) -> Vec<Turn<'s>> {
    let services: Vec<&StackService> = sorted.iter().map(|entry| entry.service).collect();
    let mut nodes = graph(sorted, deployed);
    let mut remaining: BTreeSet<usize> = nodes.keys().copied().collect();
    let mut ready: BTreeSet<usize> =
        nodes.iter().filter(|(_, node)| node.blockers == 0).map(|(n, _)| *n).collect();
    let mut turns = Vec::new();
    while let Some(&first) = remaining.first() {
        let unblocked = match ready.pop_first() {
            Some(index) => {
                remaining.remove(&index);
                deploy(index, &mut nodes, &services, &mut turns)
            }
            // No service is ready, so they wait for each other. The dependencies of the first remaining one have had their turns, so
            // only the holders of its ports block it.
            None => release_for(first, &mut nodes, &mut turns),
        };
        for index in unblocked {
            let Some(node) = nodes.get_mut(&index) else { continue };
            node.blockers = node.blockers.saturating_sub(1);
            if node.blockers == 0 {
                ready.insert(index);
            }
        }
    }
    turns
}

/// Adds the turn that deploys this service. Returns the services that lose a blocker.
fn deploy<'s>(
    index: usize,
    nodes: &mut BTreeMap<usize, Node<'s>>,
    services: &[&StackService],
    turns: &mut Vec<Turn<'s>>,
) -> Vec<usize> {
    let Some(node) = nodes.remove(&index) else { return Vec::new() };
    let holders = node.holders.iter().filter_map(|holder| services.get(*holder));
    let holders = holders.map(|holder| required(&holder.name, Until::Converged));
    turns.push(Turn::Deploy {
        service: node.service,
        after: node.dependencies.into_iter().chain(holders).collect(),
    });
    node.dependents.into_iter().chain(node.takers).collect()
}

/// Adds the turns that release the ports and routes that `taker` needs. Returns the services that lose a blocker.
fn release_for<'s>(
    taker: usize,
    nodes: &mut BTreeMap<usize, Node<'s>>,
    turns: &mut Vec<Turn<'s>>,
) -> Vec<usize> {
    let Some(taker) = nodes.get(&taker) else { return Vec::new() };
    // A release waits for the taker's dependencies, so the ports stay open if the taker will not be deployed.
    let (holders, after) = (taker.holders.clone(), taker.dependencies.clone());
    let mut unblocked = Vec::new();
    for holder in holders {
        // A holder without takers has released its ports already.
        let Some(node) = nodes.get_mut(&holder).filter(|node| !node.takers.is_empty()) else { continue };
        let Some(known) = node.known else { continue };
        let (service, claims) = (node.service, node.given.clone());
        turns.push(Turn::Release { service, known, claims, after: after.clone() });
        unblocked.extend(std::mem::take(&mut node.takers));
    }
    unblocked
}

fn graph<'s>(sorted: Vec<Prerequisites<'s>>, deployed: &'s Deployed) -> BTreeMap<usize, Node<'s>> {
    let mut nodes: BTreeMap<usize, Node<'_>> = BTreeMap::new();
    let mut dropped_by: BTreeMap<Claim, Vec<usize>> = BTreeMap::new();
    let mut added: Vec<(usize, Claim)> = Vec::new();
    let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, Prerequisites { service, waits: dependencies }) in sorted.into_iter().enumerate() {
        let known = deployed.services.get(&service.name);
        let had = known.map(|known| ports_and_routes(&known.spec)).unwrap_or_default();
        let wanted = exclusive(&service.spec, deployed);
        for claim in &had - &ports_and_routes(&service.spec) {
            dropped_by.entry(claim).or_default().push(index);
        }
        let needed = wanted.difference(&had).cloned().chain(proxy_conflicts(&service.spec, deployed));
        added.extend(needed.map(|claim| (index, claim)));
        for wait in &dependencies {
            if let Some(other) = by_name.get(wait.service.as_str()).and_then(|other| nodes.get_mut(other)) {
                other.dependents.push(index);
            }
        }
        let node = Node {
            service,
            known,
            blockers: dependencies.len(),
            dependencies,
            holders: BTreeSet::new(),
            given: BTreeSet::new(),
            takers: BTreeSet::new(),
            dependents: Vec::new(),
        };
        nodes.insert(index, node);
        by_name.insert(&service.name, index);
    }
    for (taker, claim) in added {
        // A service needs no turn for its own claims, as when it replaces published port 80 with a route.
        for &holder in dropped_by.get(&claim).into_iter().flatten().filter(|holder| **holder != taker) {
            if let Some(node) = nodes.get_mut(&holder) {
                node.given.insert(claim.clone());
                node.takers.insert(taker);
            }
            if let Some(node) = nodes.get_mut(&taker)
                && node.holders.insert(holder)
            {
                node.blockers += 1;
            }
        }
    }
    nodes
}
