//! Compares the engine's address pools and networks with the cluster's.
//!
//! The engine allocates a subnet to which the host has no route. The host has no routes to cluster networks, so the engine may take
//! their subnets. It then rejects each container that needs both networks. Nearly all containers need the engine's gateway
//! network, so an overlap with it is broken. An overlap with a pool or with another network is a risk.

use super::{CONFIG_FILE, ClusterNetwork, DEFAULT_NETWORK, DockerNetwork, GATEWAY_NETWORK};
use crate::commands::remove_docker_network;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::gateway_subnet::engine_pools;
use swarm_model::overlaps;

const BRIDGE_HIDES_NODE: &str = "docker-bridge-hides-node";
pub(crate) const DOCKER_SUBNET_OVERLAP: &str = "docker-subnet-overlap";

/// The addresses that the engine and the cluster use on one host.
#[derive(Debug, Clone, Copy, Default)]
pub struct AddressPlan<'a> {
    /// The engine's `default-address-pools`. Empty if none are configured.
    pub engine_pools: &'a [IpNet],
    pub engine_networks: &'a [DockerNetwork],
    /// Empty if the managers are too old to send them.
    pub cluster_pools: &'a [IpNet],
    pub cluster_networks: &'a [ClusterNetwork],
    /// The subnet of `swarm_gwbridge`, while a sandbox uses that bridge.
    pub gateway: Option<IpNet>,
    /// The addresses of other nodes to which this host would send through one of its bridges.
    pub hidden_nodes: &'a [IpAddr],
}

impl AddressPlan<'_> {
    pub fn findings(&self, node: &NodeRef) -> Vec<Finding> {
        let networks = self.cluster_networks.iter().filter_map(|network| self.check_network(node, network));
        let bridges = self.engine_networks.iter().filter_map(|local| self.check_bridge(node, local));
        bridges.chain(networks).chain(self.check_gateway(node)).chain(self.check_pools(node)).collect()
    }

    fn check_bridge(&self, node: &NodeRef, local: &DockerNetwork) -> Option<Finding> {
        let hidden =
            |subnet: &IpNet| Some((*subnet, self.hidden_nodes.iter().find(|ip| subnet.contains(*ip))?));
        let (subnet, address) = local.subnets.iter().filter(|_| local.is_bridge).find_map(hidden)?;
        let (host, name) = (&node.hostname, &local.name);
        Some(Finding {
            object: name.clone(),
            what: format!(
                "The subnet {subnet} of Docker network \"{name}\" on {host} covers {address}, the address of another node."
            ),
            breaks: format!(
                "{host} sends the packets for that node to its own bridge, so the two cannot reach each other."
            ),
            fix: move_network(name, subnet),
            ..Finding::on(node, BRIDGE_HIDES_NODE, Severity::Broken)
        })
    }

    fn check_pools(&self, node: &NodeRef) -> Option<Finding> {
        let (of_engine, of_cluster) = first_overlap(&engine_pools(self.engine_pools), self.cluster_pools)?;
        let host = &node.hostname;
        Some(Finding {
            what: format!(
                "The address pool {of_engine} of the Docker engine on {host} overlaps the cluster's address pool {of_cluster}."
            ),
            breaks: format!(
                "A Docker network on {host} can get the subnet of a cluster network. Containers that need both then fail to start."
            ),
            fix: format!("{}.", set_pools(of_cluster)),
            ..Finding::on(node, "docker-pool-overlap", Severity::Risk)
        })
    }

    /// Names one overlap of the network. An overlap with the engine's gateway network comes first, because it affects all containers.
    fn check_network(&self, node: &NodeRef, network: &ClusterNetwork) -> Option<Finding> {
        let (local, (of_engine, of_cluster)) = self
            .engine_networks
            .iter()
            .filter_map(|local| Some((local, first_overlap(&local.subnets, &network.subnets)?)))
            .min_by_key(|(local, _)| local.name != GATEWAY_NETWORK)?;
        let (host, name, local) = (&node.hostname, &network.name, local.name.as_str());
        let severity = if local == GATEWAY_NETWORK { Severity::Broken } else { Severity::Risk };
        Some(Finding {
            object: name.clone(),
            what: format!(
                "The subnet {of_engine} of Docker network \"{local}\" on {host} overlaps the subnet {of_cluster} of cluster network \"{name}\"."
            ),
            breaks: match local {
                GATEWAY_NETWORK => {
                    format!("Containers with outbound access cannot start on network \"{name}\" on {host}.")
                }
                // No container is on both networks, but tasks route that subnet to `ingress`.
                _ if network.is_ingress => {
                    format!(
                        "Tasks that publish a port on every node cannot reach containers on \"{local}\" by address."
                    )
                }
                _ => format!("Containers on {host} that need both \"{local}\" and \"{name}\" cannot start."),
            },
            fix: move_network(local, self.pool_around(of_cluster)),
            ..Finding::on(node, DOCKER_SUBNET_OVERLAP, severity)
        })
    }

    /// `swarm_gwbridge` moves to a free subnet by itself, so it overlaps only if there is none.
    fn check_gateway(&self, node: &NodeRef) -> Option<Finding> {
        let gateway = self.gateway?;
        let mut bridges = self.engine_networks.iter().filter(|local| local.is_bridge);
        let (local, (of_engine, _)) =
            bridges.find_map(|local| Some((&local.name, first_overlap(&local.subnets, &[gateway])?)))?;
        let host = &node.hostname;
        Some(Finding {
            object: "swarm_gwbridge".into(),
            what: format!(
                "The subnet {of_engine} of Docker network \"{local}\" on {host} overlaps the subnet {gateway} of swarm_gwbridge."
            ),
            breaks: format!("Outbound traffic and published ports on {host} can fail."),
            fix: move_network(local, gateway),
            ..Finding::on(node, DOCKER_SUBNET_OVERLAP, Severity::Broken)
        })
    }

    /// The cluster's pool that contains the subnet, or the subnet itself if an operator chose it elsewhere.
    fn pool_around(&self, subnet: IpNet) -> IpNet {
        self.cluster_pools.iter().copied().find(|pool| pool.contains(&subnet)).unwrap_or(subnet)
    }
}

fn first_overlap(of_engine: &[IpNet], of_cluster: &[IpNet]) -> Option<(IpNet, IpNet)> {
    of_engine.iter().find_map(|one| Some((*one, *of_cluster.iter().find(|other| overlaps(one, other))?)))
}

fn set_pools(avoid: IpNet) -> String {
    format!(
        "Set \"default-address-pools\" in {CONFIG_FILE} to ranges outside {avoid}, and restart the engine"
    )
}

/// Says how the engine's network gets another subnet. The engine keeps a network's subnet when its pools change.
fn move_network(name: &str, avoid: IpNet) -> String {
    let remove = remove_docker_network(name);
    match name {
        DEFAULT_NETWORK => {
            format!("Set \"bip\" in {CONFIG_FILE} to a subnet outside {avoid}, and restart the engine.")
        }
        GATEWAY_NETWORK => format!(
            "{}. Then stop the containers that use \"{name}\", and remove it so that the engine creates it again: `{remove}`",
            set_pools(avoid)
        ),
        _ => format!(
            "Remove the containers that use \"{name}\", run `{remove}`, and create the network again with a subnet outside {avoid}. The engine \
             chooses subnets from \"default-address-pools\" in {CONFIG_FILE}."
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{codes, node};

    fn nets(all: &[&str]) -> Vec<IpNet> {
        all.iter().map(|net| net.parse().unwrap()).collect()
    }

    fn bridge(name: &str, subnet: &str) -> DockerNetwork {
        DockerNetwork { name: name.into(), is_bridge: true, subnets: nets(&[subnet]) }
    }

    /// The findings in a cluster with the default pool and two networks.
    fn found(engine_networks: &[DockerNetwork]) -> Vec<Finding> {
        let network = |name: &str, subnets: &[&str]| ClusterNetwork {
            name: name.into(),
            is_ingress: name == "ingress",
            subnets: nets(subnets),
        };
        let plan = AddressPlan {
            engine_pools: &[],
            hidden_nodes: &[],
            engine_networks,
            cluster_pools: &nets(&["10.0.0.0/8"]),
            cluster_networks: &[
                network("ingress", &["10.0.0.0/24"]),
                network("web", &["10.0.1.0/24", "fd00::/64"]),
            ],
            gateway: "172.18.0.0/16".parse().ok(),
        };
        plan.findings(&node())
    }

    #[test]
    fn defaults_of_engine_and_cluster_do_not_overlap() {
        assert_eq!(
            found(&[bridge("bridge", "172.17.0.0/16"), bridge("docker_gwbridge", "172.19.0.0/16")]),
            []
        );
    }

    #[test]
    fn overlapping_pools_are_a_risk() {
        let severities = |engine: &[&str], cluster: &[&str]| -> Vec<Severity> {
            let (engine, cluster) = (nets(engine), nets(cluster));
            let plan =
                AddressPlan { engine_pools: &engine, cluster_pools: &cluster, ..AddressPlan::default() };
            plan.findings(&node()).iter().map(|finding| finding.severity).collect()
        };
        assert_eq!(severities(&["100.64.0.0/16", "10.200.0.0/16"], &["10.0.0.0/8"]), [Severity::Risk]);
        assert_eq!(severities(&[], &["172.16.0.0/12"]), [Severity::Risk], "the built-in pools count");
        assert_eq!(severities(&["10.0.0.0/8"], &["172.16.0.0/12"]), []);
    }

    #[test]
    fn overlapping_network_names_its_setting_and_only_the_gateway_network_is_broken() {
        for (name, subnet, setting, severity) in [
            ("bridge", "10.0.1.0/24", "\"bip\"", Severity::Risk),
            ("docker_gwbridge", "10.0.1.0/24", "network rm docker_gwbridge`", Severity::Broken),
            ("shop_default", "fd00::/48", "network rm shop_default`", Severity::Risk),
        ] {
            let all = found(&[bridge(name, subnet)]);
            assert_eq!(codes(&all), [DOCKER_SUBNET_OVERLAP], "{name}");
            assert_eq!((all[0].severity, all[0].object.as_str()), (severity, "web"));
            assert!(all[0].fix.contains(setting), "{all:?}");
        }
    }

    #[test]
    fn gateway_network_is_named_first() {
        let all = found(&[bridge("bridge", "10.0.0.0/16"), bridge("docker_gwbridge", "10.0.0.0/23")]);
        assert_eq!(all.len(), 2, "{all:?}");
        assert!(all.iter().all(|one| one.what.contains("docker_gwbridge") && one.fix.contains("10.0.0.0/8")));
    }

    #[test]
    fn default_bridge_on_the_subnet_of_ingress_names_bip() {
        let all = found(&[bridge("bridge", "10.0.0.0/24")]);
        assert_eq!((all.len(), all[0].object.as_str(), all[0].severity), (1, "ingress", Severity::Risk));
        assert!(all[0].fix.contains("bip"), "{all:?}");
    }

    #[test]
    fn only_a_bridge_conflicts_with_swarm_gwbridge() {
        let wide = bridge("wide", "172.16.0.0/12");
        assert_eq!(found(core::slice::from_ref(&wide))[0].object, "swarm_gwbridge");
        assert_eq!(found(&[DockerNetwork { is_bridge: false, ..wide }]), []);
    }

    #[test]
    fn bridge_that_hides_a_node_is_named() {
        let bridge = |name: &str, subnet| DockerNetwork {
            name: name.into(),
            is_bridge: true,
            subnets: nets(&[subnet]),
        };
        let engine_networks = &[bridge("bridge", "172.17.0.0/16"), bridge("shop", "172.18.0.0/16")];
        let plan = AddressPlan {
            engine_networks,
            hidden_nodes: &[[172, 18, 0, 12].into()],
            ..AddressPlan::default()
        };
        let findings = plan.findings(&node());
        assert_eq!(
            Vec::from_iter(findings.iter().map(|one| (one.code.as_str(), one.object.as_str()))),
            [(BRIDGE_HIDES_NODE, "shop")]
        );
    }
}
