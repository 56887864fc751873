//! The services and tasks behind a table, for the request log. Addresses are reused and hosts change owners, so the proxy notes both
//! with each request.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use swarm_model::{DnsName, NodeAssignment, NodeId, ServiceId, TaskId};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owners {
    /// By `HttpRoute::name`.
    pub routes: BTreeMap<String, ServiceId>,
    /// Also has the tasks that get no new requests.
    pub tasks: BTreeMap<Ipv4Addr, TaskIdentity>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskIdentity {
    pub id: TaskId,
    pub service: ServiceId,
    pub node: NodeId,
    pub endpoint_name: DnsName,
}

impl Owners {
    pub fn of(assigned: &NodeAssignment) -> Self {
        let mut tasks = BTreeMap::new();
        for endpoint in assigned.endpoints.values() {
            let Some((target, ip)) = endpoint.route_target.as_ref().zip(endpoint.ipv4()) else { continue };
            let identity = TaskIdentity {
                id: endpoint.sandbox.task(),
                service: target.service,
                node: endpoint.node,
                endpoint_name: endpoint.name.clone(),
            };
            tasks.insert(ip, identity);
        }
        let routes = assigned.edge.iter().flat_map(|edge| &edge.routes);
        Self { routes: routes.map(|one| (one.route.name(), one.service)).collect(), tasks }
    }
}
