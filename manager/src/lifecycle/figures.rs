//! The values that the daemon exports as this manager's metrics.

use crate::clock::now_ms;
use crate::rpc::ManagerContext;
use crate::rpc::health::FindingList;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_model::NodeState;
use swarm_planner::{count_running, count_wanted};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    pub term: u64,
    pub leads: bool,
    /// Whether any leader is known.
    pub has_leader: bool,
    pub voters: usize,
    pub applied: u64,
    pub last_index: u64,
    /// Worker sessions that are open with this manager.
    pub sessions: usize,
    pub nodes: BTreeMap<NodeState, usize>,
    /// How long the last response of each other node took, by hostname. Of nodes with the same name, the slowest.
    pub round_trips: BTreeMap<String, Duration>,
    pub networks: usize,
    pub endpoints: usize,
    /// For each service, `[running, desired]` containers.
    pub services: BTreeMap<String, [usize; 2]>,
    pub audit_lines: u64,
    pub audit_lines_lost: u64,
    /// The findings of the whole cluster.
    pub findings: FindingList,
}

pub fn figures(ctx: &ManagerContext) -> Figures {
    use NodeState::{Disconnected, Down, Pending, Ready, Unknown};
    let raft = ctx.raft.status();
    let (audit_lines, audit_lines_lost) = ctx.audit.counts();
    let mut nodes: BTreeMap<_, _> = [Pending, Ready, Unknown, Down, Disconnected].map(|s| (s, 0)).into();
    let round_trips_by_id = ctx.local_gossip.round_trips();
    let mut round_trips = BTreeMap::new();
    let now_ms = now_ms();
    let (networks, endpoints, services) = ctx.replica.read(|state| {
        for node in state.nodes() {
            *nodes.entry(node.status.state).or_default() += 1;
            if let Some(took) = round_trips_by_id.get(&node.id) {
                let slowest: &mut Duration = round_trips.entry(node.hostname.clone()).or_default();
                *slowest = (*slowest).max(*took);
            }
        }
        let services = state.services().map(|service| {
            let containers = [count_running(state, service, now_ms), count_wanted(state, service, now_ms)];
            (service.spec.name.to_string(), containers)
        });
        (state.networks().len(), state.endpoints().len(), services.collect())
    });
    Figures {
        term: raft.term,
        leads: raft.role == swarm_raft::Role::Leader,
        has_leader: raft.leader.is_some(),
        voters: raft.voters.len(),
        applied: raft.applied,
        last_index: raft.last_index,
        sessions: ctx.replica.sessions().count(),
        nodes,
        round_trips,
        networks,
        endpoints,
        services,
        audit_lines,
        audit_lines_lost,
        findings: ctx.health.findings(),
    }
}
