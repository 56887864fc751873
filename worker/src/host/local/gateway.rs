//! Keeps the subnet of `swarm_gwbridge` apart from other networks, and stores it. Packets of sandboxes leave the host by that bridge.

use crate::context::WorkerContext;
use crate::store::Contents;
use ipnet::{IpNet, Ipv4Net};
use swarm_model::gateway_subnet::node_neighborhoods;
use swarm_overlay::gateway::assign;

/// Reports the subnets of all networks on this host, and the ranges of the nodes, to
/// [`FactsWatch`](swarm_kernel::FactsWatch), which keeps the gateway's subnet apart from them. Stores the gateway's subnet when it has changed.
pub(crate) fn keep_gateway_clear(host: &WorkerContext) {
    let of_cluster = host.cluster.assignments.read(|assigned| {
        let subnets = assigned.networks.values().flat_map(|network| &network.subnets);
        let around_nodes = node_neighborhoods(&assigned.node_addresses());
        subnets.map(|subnet| subnet.cidr).chain(around_nodes).collect::<Vec<IpNet>>()
    });
    let (own, stored) = host.sandboxes.store.read(|contents| {
        let subnets = contents.networks.values().flat_map(|network| &network.subnets);
        (subnets.map(|subnet| subnet.cidr).collect::<Vec<IpNet>>(), contents.gateway)
    });
    let networks = [of_cluster, own].concat();
    host.kernel.facts.networks.send_if_modified(|reported| {
        let changed = *reported != networks;
        *reported = networks;
        changed
    });
    let Some(subnet) = host.kernel.facts.facts.borrow().gateway_cidr else { return };
    if stored == Some(subnet) {
        return;
    }
    if let Some(stored) = stored {
        tracing::info!(
            "moving swarm_gwbridge from {} to {} because another network overlaps with its old subnet",
            stored.trunc(),
            subnet.trunc()
        );
    }
    host.sandboxes.store.change(|contents| assign_addresses(contents, subnet));
}

/// Gives each sandbox an address on the gateway bridge. A sandbox keeps its address when others are created or removed. An engine's containers
/// get none, because they reach the external network by the engine's bridges.
fn assign_addresses(contents: &mut Contents, gateway: Ipv4Net) {
    let sandboxes = || contents.sandboxes.values().filter(|sandbox| !sandbox.origin.is_managed_by_engine());
    let given = assign(gateway, sandboxes().map(|sandbox| (sandbox.id, sandbox.gateway)));
    for (id, address) in given {
        if let Some(sandbox) = contents.sandboxes.get_mut(&id) {
            sandbox.gateway = Some(address);
        }
    }
    contents.gateway = Some(gateway);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Earlier releases write no gateway, and must be able to read a file that has none.
    #[test]
    fn sandbox_files_are_read_with_and_without_a_gateway() {
        let mut contents = Contents::default();
        let without = serde_json::to_string(&contents).unwrap();
        assert!(!without.contains("gateway"), "{without}");
        assign_addresses(&mut contents, "172.19.0.1/16".parse().unwrap());
        let with = serde_json::to_string(&contents).unwrap();
        assert_eq!(serde_json::from_str::<Contents>(&with).unwrap(), contents);
        assert_eq!(serde_json::from_str::<Contents>(&without).unwrap(), Contents::default());
    }
}
