//! The end of a simulation: without faults, all work must finish. Then every replica, assignment and kernel must
//! match the log.

use crate::replica::Replica;
use crate::worker::Worker;
use crate::world::World;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_model::{
    DATA_PATH_LEVEL, EndpointId, Id, MacAddr, NetworkId, Node, NodeAssignment, NodeId, NodeState,
    REACHABILITY_LEVEL, Vni, mac_for_id,
};
use swarm_overlay::esp::GuardSet;
use swarm_overlay::{OverlayNs, Scope};
use swarm_state::{Command, CreateEndpoints, Entry, NewEndpoint, REST_MS, Refusal, Reply, State, apply};

/// After this many rounds everything must have converged. Usually far fewer are enough.
const ROUNDS: usize = 60;

impl World {
    pub fn converge(&mut self) -> Result<(), String> {
        self.faults = false;
        self.heal()?;
        while !self.delayed.is_empty() {
            self.deliver_delayed_request()?;
        }
        self.close_streams(|stream| stream.lossy);
        for _ in 0..ROUNDS {
            if self.round()? {
                self.check()?;
                self.check_roles()?;
                self.check_label_history()?;
                return self.check_rests_end();
            }
        }
        let without_session =
            |at: &usize| !self.workers[*at].left && self.streams.iter().all(|stream| stream.worker != *at);
        let without_session: Vec<String> =
            (0..self.workers.len()).filter(without_session).map(|at| self.describe(at)).collect();
        let (calls, idle) = (self.calls.len(), self.converge_roles()?);
        Err(format!(
            "not converged after {ROUNDS} rounds: {calls} open requests, roles {}, nodes without a session: \
             {without_session:?}",
            if idle { "converged" } else { "not converged" },
        ))
    }

    fn describe(&self, at: usize) -> String {
        let Worker { node, up, admitted, assignment, .. } = &self.workers[at];
        let record = self.log.truth.node(node).map(|node| (node.role, node.status.state, node.votes()));
        format!(
            "{node} (up: {up}, admitted: {admitted}, role in its assignment {:?}, on record {record:?})",
            assignment.role
        )
    }

    /// Starts every host, connects all managers, and elects a leader.
    fn heal(&mut self) -> Result<(), String> {
        self.replicas.iter_mut().for_each(|replica| replica.partitioned = false);
        let nodes: Vec<NodeId> = self.workers.iter().map(|worker| worker.node).collect();
        nodes.iter().try_for_each(|node| self.start_host(node))?;
        self.elect();
        // A manager from before a recovery erases its data only if there is a quorum.
        match self.has_quorum() {
            true => nodes.iter().try_for_each(|node| self.start_host(node)),
            false => Err("all hosts run, but no leader can be elected".to_owned()),
        }
    }

    /// Brings roles, records and Raft's members into agreement. True if nothing was left to do.
    fn converge_roles(&mut self) -> Result<bool, String> {
        let mut idle = !self.run_leader_tasks()?;
        for at in 0..self.workers.len() {
            idle &= !self.advance_role(at)?;
        }
        self.answer_reads();
        self.check_managers()?;
        Ok(idle)
    }

    /// Lets everything make progress once. True if nothing was left to do.
    fn round(&mut self) -> Result<bool, String> {
        self.now_ms += 1_000;
        let releasing: usize = self.workers.iter().map(|worker| worker.releasing.len()).sum();
        let (calls, sessions) = (self.calls.len(), self.streams.len());
        self.log_event(format_args!(
            "round: {calls} requests, {sessions} sessions, {releasing} endpoints to release"
        ));
        let end = self.log.end();
        let mut idle = self.calls.is_empty();
        while !self.calls.is_empty() {
            self.try_call()?;
        }
        for at in 0..self.replicas.len() {
            self.advance(at, usize::MAX)?;
            // A second time, because the first may only have installed a snapshot.
            self.advance(at, usize::MAX)?;
        }
        for at in 0..self.workers.len() {
            idle &= self.workers[at].releasing.is_empty();
            self.release_of(at);
        }
        idle &= self.converge_roles()?;
        // `connect` picks a worker at random, so it takes several calls for each worker to reach nearly all of them.
        (0..self.workers.len() * 8).for_each(|_| self.connect());
        for at in (0..self.streams.len()).rev() {
            idle &= !self.queue_next(at);
        }
        while let Some(at) = self.streams.iter().position(|stream| !stream.queue.is_empty()) {
            self.deliver_next(at)?;
        }
        for worker in &mut self.workers {
            idle &= worker.reconcile(&mut self.rng, false)? == 0;
        }
        let members = self.workers.iter().filter(|worker| !worker.left).count();
        Ok(idle && self.log.end() == end && self.calls.is_empty() && self.streams.len() == members)
    }

    /// Checks that released addresses can be given out again after their rest period, whatever the clocks did.
    fn check_rests_end(&self) -> Result<(), String> {
        let Some(worker) = self.workers.iter().find(|worker| !worker.left) else { return Ok(()) };
        let mut state = self.log.truth.clone();
        let networks: Vec<_> = state.networks().map(|network| network.id).collect();
        let mut now_ms = self.now_ms.saturating_add_signed(self.leader().map_or(0, |leader| leader.skew_ms));
        for network in networks {
            now_ms += REST_MS;
            let name = "probe".parse().map_err(|e: swarm_model::NameError| e.to_string())?;
            let (id, sandbox) = (Id::from_random([1; 16]), Id::from_random([1; 16]));
            let probe = NewEndpoint {
                id,
                network,
                sandbox,
                name,
                aliases: Vec::new(),
                ip: None,
                mac: None,
                ports: Vec::new(),
                second_ip: None,
                is_router: false,
                existed: false,
                readiness: Default::default(),
                virtuals: Vec::new(),
                labels: None,
                route_target: None,
            };
            let command = CreateEndpoints { node: worker.node, endpoints: vec![probe] };
            let entry = Entry { request: None, now_ms, command: Command::CreateEndpoints(command) };
            let index = state.revision() + 1;
            if let Reply::Refused(refusal @ Refusal::AddressesResting { .. }) =
                apply(&mut state, index, &entry).reply
            {
                return Err(format!("an address still rests after the rest period: {refusal}"));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        self.log.check_invariants()?;
        let truth = &self.log.truth;
        for (at, replica) in self.replicas.iter().enumerate().filter(|(_, replica)| !replica.erased) {
            if replica.state != *truth {
                let Replica { raft_id, up, superseded, state, .. } = replica;
                let (member, revision) = (self.membership.contains(*raft_id), state.revision());
                return Err(format!(
                    "replica {at} is not what the log says: raft {raft_id} (a member: {member}, up: {up}, superseded: \
                     {superseded}) is at {revision}, and the log at {}",
                    truth.revision()
                ));
            }
        }
        for (at, worker) in self.workers.iter().enumerate() {
            check_worker(worker, truth)
                .map_err(|problem| format!("worker {at} ({}): {problem}", worker.node))?;
        }
        let known: BTreeSet<EndpointId> = self.workers.iter().flat_map(Worker::known_endpoints).collect();
        match truth.endpoints().find(|endpoint| !known.contains(&endpoint.id)) {
            Some(leaked) => Err(format!("endpoint {} of {} is known to no worker", leaked.id, leaked.node)),
            None => Ok(()),
        }
    }
}

fn check_worker(worker: &Worker, truth: &State) -> Result<(), String> {
    let assigned = truth.assigned(&worker.node);
    if !worker.left
        && (NodeAssignment { revision: assigned.revision, ..NodeAssignment::clone(&worker.assignment) })
            != assigned
    {
        return Err(format!("holds {:?}\nbut is assigned {assigned:?}", worker.assignment));
    }
    for endpoint in worker.records.values().flat_map(|record| &record.acknowledged) {
        if truth.endpoint(&endpoint.id) != Some(endpoint) {
            return Err(format!("endpoint {} was acknowledged but is missing or different", endpoint.id));
        }
    }
    check_kernel(worker, truth)
}

/// The nodes that are at most four steps from `own` in the ring of node IDs.
fn neighbors(own: NodeId, truth: &State, level: u32) -> Vec<&Node> {
    let members = truth.nodes().filter(|node| node.status.state != NodeState::Disconnected);
    let mut ring: Vec<&Node> =
        members.filter(|node| node.features.min(level) >= REACHABILITY_LEVEL).collect();
    ring.sort_by_key(|node| node.id);
    let Some(position) = ring.iter().position(|node| node.id == own) else { return Vec::new() };
    ring.rotate_left(position);
    (1..ring.len())
        .filter(|steps| *steps <= 4 || ring.len() - steps <= 4)
        .filter_map(|steps| ring.get(steps).copied())
        .collect()
}

/// The MACs and addresses of the nodes to which this one checks the data path.
fn checked_nodes(worker: &Worker, truth: &State) -> BTreeMap<MacAddr, Option<IpAddr>> {
    let level = truth.cluster().map_or(0, |cluster| cluster.feature_level);
    let answers = |node: &Node| node.features.min(level) >= DATA_PATH_LEVEL;
    let networks = |node: &NodeId| -> BTreeSet<NetworkId> {
        truth.endpoints_of(node).map(|endpoint| endpoint.network).collect()
    };
    let own = networks(&worker.node);
    let checks_peers = !own.is_empty() && truth.node(&worker.node).is_some_and(answers);
    let is_predefined = |id: &NetworkId| truth.network(id).is_some_and(|network| network.predefined);
    let is_assigned = |id: &NetworkId| own.contains(id) || is_predefined(id);
    let others = truth.nodes().filter(|node| node.id != worker.node && answers(node));
    let shared = others.filter(|node| checks_peers && networks(&node.id).iter().any(is_assigned));
    shared
        .chain(neighbors(worker.node, truth, level))
        .map(|node| (mac_for_id(node.id), Some(node.data_path_addr)))
        .collect()
}

/// Checks a host's tables without using `Desired`. For each of the host's networks, the tables must have the host's own
/// endpoints as ports, an entry for every endpoint on other hosts, and nothing else.
fn check_kernel(worker: &Worker, truth: &State) -> Result<(), String> {
    let own: BTreeSet<NetworkId> =
        truth.endpoints_of(&worker.node).map(|endpoint| endpoint.network).collect();
    let segments = &worker.kernel.observed.segments;
    let mut scopes: BTreeSet<Scope> =
        own.iter().map(|network| Scope::Overlay(OverlayNs::of(*network))).collect();
    let checked = checked_nodes(worker, truth);
    scopes.extend((!checked.is_empty()).then_some(Scope::Overlay(OverlayNs::PATH_CHECK)));
    if segments.keys().copied().filter(|scope| *scope != Scope::Gateway).collect::<BTreeSet<_>>() != scopes {
        return Err(format!("has {:?} where {scopes:?} should be", segments.keys()));
    }
    let guard = segments.get(&Scope::Gateway).and_then(|segment| segment.guard.as_deref());
    let elements = guard.into_iter().flat_map(|guard| &guard.elements);
    let guarded: BTreeSet<Vni> =
        elements.filter(|one| one.set() != GuardSet::Members).map(|one| one.vni()).collect();
    let path_check = (!checked.is_empty()).then_some(Vni::PATH_CHECK);
    let vnis = own.iter().filter_map(|id| Some(truth.network(id)?.vni)).chain(path_check);
    if guarded != vnis.collect() {
        return Err(format!("guards {guarded:?} where its networks are {own:?}"));
    }
    let path_check = segments.get(&Scope::Overlay(OverlayNs::PATH_CHECK));
    let entries = path_check.into_iter().flat_map(|segment| segment.fdb.iter());
    if entries.map(|(mac, entry)| (*mac, entry.vtep)).collect::<BTreeMap<_, _>>() != checked {
        return Err(format!("checks the data path to {path_check:?} where {checked:?} should be"));
    }
    for network in own {
        let Some(segment) = segments.get(&Scope::Overlay(OverlayNs::of(network))) else { continue };
        let others = || truth.endpoints_on(&network).filter(|endpoint| endpoint.node != worker.node);
        let vtep = |endpoint: &swarm_model::Endpoint| Some(truth.node(&endpoint.node)?.data_path_addr);
        let fdb: BTreeMap<MacAddr, Option<IpAddr>> = others().map(|e| (e.mac, vtep(e))).collect();
        let neighbours: BTreeMap<IpAddr, MacAddr> =
            others().flat_map(|endpoint| endpoint.ips().map(|ip| (ip, endpoint.mac))).collect();
        if segment.fdb.iter().map(|(mac, entry)| (*mac, entry.vtep)).collect::<BTreeMap<_, _>>() != fdb {
            return Err(format!("forwards {:?} where {fdb:?} should be", segment.fdb));
        }
        if !segment.neighbours.iter().eq(&neighbours) {
            return Err(format!("answers for {:?} where {neighbours:?} should be", segment.neighbours));
        }
        // Each interface also has its link-local address.
        let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let addresses = segment.ports.values().flat_map(|port| port.addresses.clone());
        let addresses: BTreeSet<IpNet> = addresses.filter(|net| !is_link_local(net.addr())).collect();
        let here = truth.endpoints_on(&network).filter(|endpoint| endpoint.node == worker.node);
        if addresses != here.flat_map(|endpoint| endpoint.addresses.clone()).collect() {
            return Err(format!("has {addresses:?} on network {network}"));
        }
    }
    Ok(())
}
