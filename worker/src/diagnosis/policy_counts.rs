//! Reads the counters of this host's network policies, for `swarmctl policy ls`.

use crate::cluster::assignment::FormerCallers;
use crate::context::WorkerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use swarm_kernel::{DeniedCount, KernelError, RuleCount, denied_counts, rule_counts};
use swarm_model::{Endpoint, EndpointId, MacAddr, NetworkId, NodeAssignment};
use swarm_netns::{NetNs, NsError};
use swarm_overlay::policy::RuleId;
use swarm_overlay::{OverlayNs, PortName};
use swarm_proto::v1;
use tonic::Status;

/// For each endpoint.
const MAX_DENIED_CALLERS: usize = 20;

#[derive(Default)]
struct Counts {
    rules: Vec<RuleCount>,
    denied: Vec<DeniedCount>,
}

pub(super) async fn read_policy_counts(host: &WorkerContext) -> Result<v1::PolicyCounts, Status> {
    let ports: BTreeMap<EndpointId, PortName> = host.sandboxes.store.read(|contents| {
        let links = contents
            .sandboxes
            .values()
            .flat_map(|sandbox| sandbox.links.iter().map(move |link| (sandbox, link)));
        links.map(|(sandbox, link)| (link.endpoint, sandbox.port_name(link))).collect()
    });
    let networks: BTreeSet<NetworkId> = host
        .cluster
        .assignments
        .read(|assigned| protected(assigned, &ports).map(|(endpoint, _)| endpoint.network).collect());
    let netns_dir = host.config.netns_dir();
    let reading = tokio::task::spawn_blocking(move || read_networks(&netns_dir, &networks));
    let mut counts = reading
        .await
        .map_err(|e| Status::internal(e.to_string()))?
        .map_err(|e| Status::internal(e.to_string()))?;
    counts.denied.sort_by_key(|count| count.age_ms);
    let endpoints = host.cluster.assignments.read(|assigned| {
        let callers =
            assigned.endpoints.values().map(|caller| ((caller.network, caller.mac), caller)).collect();
        let describe = |(endpoint, port): (&Endpoint, PortName)| {
            (
                endpoint.id.to_string(),
                counts.of(endpoint, port, &callers, &host.cluster.assignments.former_callers),
            )
        };
        protected(assigned, &ports).map(describe).collect()
    });
    Ok(v1::PolicyCounts { endpoints })
}

fn protected<'a>(
    assigned: &'a NodeAssignment,
    ports: &'a BTreeMap<EndpointId, PortName>,
) -> impl Iterator<Item = (&'a Endpoint, PortName)> {
    let own = ports.iter().filter_map(|(id, port)| Some((assigned.endpoints.get(id)?, *port)));
    own.filter(|(endpoint, _)| endpoint.policy().is_some())
}

fn read_networks(netns_dir: &Path, networks: &BTreeSet<NetworkId>) -> Result<Counts, KernelError> {
    let mut counts = Counts::default();
    for network in networks {
        let namespace = match NetNs::open(&netns_dir.join(OverlayNs::of(*network).to_string())) {
            // The network is being built or removed.
            Err(NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. }) => continue,
            opened => opened?,
        };
        counts.rules.extend(namespace.run(rule_counts)??);
        counts.denied.extend(namespace.run(denied_counts)??);
    }
    Ok(counts)
}

impl Counts {
    fn of(
        &self,
        endpoint: &Endpoint,
        port: PortName,
        callers: &BTreeMap<(NetworkId, MacAddr), &Endpoint>,
        former: &FormerCallers,
    ) -> v1::EndpointCounts {
        let packets = |rule: RuleId| {
            self.rules
                .iter()
                .find(|count| (count.receiver, count.rule) == (port, rule))
                .map_or(0, |count| count.packets)
        };
        let describe = |count: &DeniedCount| {
            let caller = callers.get(&(endpoint.network, count.caller));
            let name = caller
                .map(|caller| caller.name.clone())
                .or_else(|| former.name(endpoint.network, count.caller));
            v1::DeniedCaller {
                name: name.map(|name| name.to_string()).unwrap_or_default(),
                address: caller
                    .and_then(|caller| caller.ips().next())
                    .map_or_else(|| count.caller.to_string(), |ip| ip.to_string()),
                port: count.port.to_string(),
                packets: count.packets,
                age_ms: count.age_ms,
            }
        };
        let rules = endpoint.policy().into_iter().flat_map(|policy| &policy.rules);
        v1::EndpointCounts {
            allowed: rules.map(|rule| (rule.to_string(), packets(RuleId::of(rule)))).collect(),
            denied: packets(RuleId::NO_RULE),
            denied_callers: self
                .denied
                .iter()
                .filter(|count| count.receiver == port)
                .take(MAX_DENIED_CALLERS)
                .map(describe)
                .collect(),
        }
    }
}
