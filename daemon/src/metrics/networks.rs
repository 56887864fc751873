//! The metrics of the networks that have endpoints on this host. Endpoints have no series of their own, because they come and go.

use super::text::{Kind, Metric, number};
use swarm_model::Scope;
use swarm_worker::{NetworkFigures, Traffic};

/// What was received and sent on a network.
struct Flow<'a> {
    network: &'a NetworkFigures,
    received: Traffic,
    sent: Traffic,
}

impl<'a> Flow<'a> {
    /// As the endpoints on this host see it.
    fn at_endpoints(network: &'a NetworkFigures) -> Self {
        Self { network, received: network.traffic.to_endpoints, sent: network.traffic.from_endpoints }
    }

    /// As this host sees it.
    fn between_hosts(network: &'a NetworkFigures) -> Self {
        Self { network, received: network.traffic.from_other_hosts, sent: network.traffic.to_other_hosts }
    }
}

pub fn of_networks(networks: &[NetworkFigures]) -> Vec<Metric> {
    let at_endpoints: Vec<Flow<'_>> = networks.iter().map(Flow::at_endpoints).collect();
    let of_cluster = networks.iter().filter(|network| network.scope == Scope::Swarm);
    let between_hosts: Vec<Flow<'_>> = of_cluster.map(Flow::between_hosts).collect();
    let count = |network: &NetworkFigures| (labels(network), number(network.traffic.endpoints as u64));
    vec![
        Metric {
            samples: networks.iter().map(count).collect(),
            ..Metric::gauge("swarmd_network_endpoints", "Endpoints on this host, by network.", 0.0)
        },
        counter(
            "swarmd_endpoint_bytes_total",
            "Bytes that endpoints on this host received and sent.",
            &at_endpoints,
            |traffic| traffic.bytes,
        ),
        counter(
            "swarmd_endpoint_packets_total",
            "Packets that endpoints on this host received and sent.",
            &at_endpoints,
            |traffic| traffic.packets,
        ),
        counter(
            "swarmd_endpoint_dropped_packets_total",
            "Packets to and from endpoints on this host that were dropped at their interfaces.",
            &at_endpoints,
            |traffic| traffic.dropped,
        ),
        counter(
            "swarmd_vxlan_bytes_total",
            "Bytes that this host received from other hosts and sent to them.",
            &between_hosts,
            |traffic| traffic.bytes,
        ),
        counter(
            "swarmd_vxlan_packets_total",
            "Packets that this host received from other hosts and sent to them.",
            &between_hosts,
            |traffic| traffic.packets,
        ),
        counter(
            "swarmd_vxlan_dropped_packets_total",
            "Packets from and to other hosts that were dropped on this host.",
            &between_hosts,
            |traffic| traffic.dropped,
        ),
    ]
}

/// A counter with one sample for each network and direction.
fn counter(name: &'static str, help: &'static str, flows: &[Flow<'_>], value: fn(Traffic) -> u64) -> Metric {
    let mut samples = Vec::new();
    for flow in flows {
        for (direction, traffic) in [("received", flow.received), ("sent", flow.sent)] {
            let mut labels = labels(flow.network);
            labels.push(("direction", direction.to_owned()));
            samples.push((labels, number(value(traffic))));
        }
    }
    Metric { name, kind: Kind::Counter, help, samples }
}

fn labels(network: &NetworkFigures) -> Vec<(&'static str, String)> {
    vec![("network", network.name.to_string()), ("scope", network.scope.as_str().to_owned())]
}

#[cfg(test)]
mod tests {
    use super::super::text::page;
    use super::*;
    use swarm_worker::NetworkTraffic;

    #[test]
    fn traffic_is_labeled_with_network_and_direction() {
        let traffic = |bytes| Traffic { bytes, packets: 1, dropped: 0 };
        let network = |scope| NetworkFigures {
            name: "web".parse().unwrap(),
            scope,
            traffic: NetworkTraffic {
                endpoints: 2,
                to_endpoints: traffic(10),
                from_endpoints: traffic(20),
                to_other_hosts: traffic(30),
                from_other_hosts: traffic(40),
            },
        };
        let page = page(&of_networks(&[network(Scope::Swarm), network(Scope::Local)]));
        let values = |start: &str| page.lines().filter(|line| line.starts_with(start)).collect::<Vec<_>>();
        assert_eq!(
            values("swarmd_endpoint_bytes_total"),
            [
                r#"swarmd_endpoint_bytes_total{network="web",scope="swarm",direction="received"} 10"#,
                r#"swarmd_endpoint_bytes_total{network="web",scope="swarm",direction="sent"} 20"#,
                r#"swarmd_endpoint_bytes_total{network="web",scope="local",direction="received"} 10"#,
                r#"swarmd_endpoint_bytes_total{network="web",scope="local",direction="sent"} 20"#,
            ]
        );
        assert_eq!(
            values("swarmd_vxlan_bytes_total"),
            [
                r#"swarmd_vxlan_bytes_total{network="web",scope="swarm",direction="received"} 40"#,
                r#"swarmd_vxlan_bytes_total{network="web",scope="swarm",direction="sent"} 30"#,
            ],
            "a network of one host has no traffic to others"
        );
        assert_eq!(
            values("swarmd_network_endpoints{"),
            [
                r#"swarmd_network_endpoints{network="web",scope="swarm"} 2"#,
                r#"swarmd_network_endpoints{network="web",scope="local"} 2"#
            ]
        );
    }
}
