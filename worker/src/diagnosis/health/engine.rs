//! Reports what keeps containers of this host's Docker engine off the cluster's networks, or off the external network.
//! `crate::docker` reads the engine.

use super::engine_egress::EgressCheck;
use super::{CONFIRM, CONFIRM_NOW, INTERVAL, task_resolvers};
use crate::context::WorkerContext;
use crate::context::engine_setup::EngineSetup;
use crate::context::health_board::Due;
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_health::engine_network::AddressPlan;
use swarm_health::{Area, Confirmation, Finding};
use swarm_kernel::{RouteTo, outgoing};

/// Runs until the worker stops.
pub(crate) async fn check_engine(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::Engine);
    let (mut confirmation, mut wait) = (Confirmation::default(), INTERVAL);
    let mut egress = EgressCheck::default();
    while let Some(due) = host.tasks.stop.run_until_cancelled(check.due(wait)).await {
        if due == Due::Examination {
            host.engine.check_now().await;
        }
        egress.refresh(&host, due).await;
        let mut found = confirmation.confirm(findings(&host, &egress));
        if due == Due::Examination && confirmation.is_pending() {
            tokio::time::sleep(CONFIRM_NOW).await;
            found = confirmation.confirm(findings(&host, &egress));
        }
        check.report(found);
        wait = if confirmation.is_pending() { CONFIRM } else { INTERVAL };
    }
}

fn findings(host: &WorkerContext, egress: &EgressCheck) -> Vec<Finding> {
    let node = &host.health.node;
    let mut found: Vec<Finding> =
        host.engine.troubles().iter().map(|trouble| trouble.finding(node)).collect();
    if host.engine.is_served() {
        found.extend(overlaps(host));
        found.extend(host.task_board.paused_tasks().iter().map(|task| task.finding(node)));
        found.extend(task_resolvers::findings(host));
        found.extend(egress.bridges.iter().filter_map(|bridge| bridge.finding(node)));
    }
    found
}

fn overlaps(host: &WorkerContext) -> Vec<Finding> {
    let Some(setup) = host.engine.setup() else { return Vec::new() };
    let cluster_pools: Vec<IpNet> = host
        .cluster
        .assignments
        .read(|assigned| assigned.settings.address_pools.iter().copied().map(IpNet::V4).collect());
    let is_gateway_used = host
        .sandboxes
        .store
        .read(|contents| contents.sandboxes.values().any(|sandbox| sandbox.gateway.is_some()));
    let gateway = host.kernel.facts.facts.borrow().gateway_cidr.filter(|_| is_gateway_used);
    let engine_pools = setup.address_pools();
    let plan = AddressPlan {
        hidden_nodes: &hidden_nodes(host, &setup),
        engine_pools: &engine_pools,
        engine_networks: &setup.own_networks,
        cluster_pools: &cluster_pools,
        cluster_networks: &setup.cluster_networks,
        gateway: gateway.map(|subnet| IpNet::V4(subnet.trunc())),
    };
    plan.findings(&host.health.node)
}

/// A more specific route may lead to a node although a bridge covers its address.
fn hidden_nodes(host: &WorkerContext, setup: &EngineSetup) -> Vec<IpAddr> {
    let Some(gateway) = &setup.gateway else { return Vec::new() };
    let is_bridge = |name: &String| *name == gateway.bridge || gateway.other_bridges.contains(name);
    let is_covered = |ip: &IpAddr| {
        setup.own_networks.iter().flat_map(|local| &local.subnets).any(|subnet| subnet.contains(ip))
    };
    let is_hidden =
        |ip: &IpAddr| matches!(outgoing(*ip), Ok(RouteTo::Leads(route)) if is_bridge(&route.interface));
    let nodes = host.cluster.assignments.read(|assigned| assigned.node_addresses());
    nodes.into_iter().filter(is_covered).filter(is_hidden).collect()
}
