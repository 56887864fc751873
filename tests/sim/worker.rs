//! One worker: its sandboxes, its assignment and the model of its kernel. It saves a sandbox once the managers have
//! answered, reconciles the kernel, and releases endpoints that are assigned to it but belong to none of its sandboxes.

use crate::kernel::Kernel;
use crate::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{Assignment, Endpoint, EndpointId, FEATURE_LEVEL, NodeAssignment, NodeId, SandboxId};
use swarm_overlay::local::HostObjects;
use swarm_overlay::{Desired, HostFacts, IndexedAssignment, LocalSandbox, PortMemo, diff};
use swarm_state::RegisterNode;

/// A sandbox of this worker.
pub struct SandboxRecord {
    pub endpoints: BTreeMap<EndpointId, Arc<str>>,
    /// The endpoints in the managers' answer. Empty until the answer is there; until then, the record is not on disk.
    pub acknowledged: Vec<Arc<Endpoint>>,
}

pub struct Worker {
    pub node: NodeId,
    pub up: bool,
    pub left: bool,
    /// The managers have admitted it to the cluster.
    pub admitted: bool,
    /// The feature level of its daemon.
    pub features: u32,
    pub data_path_addr: IpAddr,
    /// The worker's assignment. It is on disk.
    pub assignment: IndexedAssignment,
    pub records: BTreeMap<SandboxId, SandboxRecord>,
    /// Endpoints to be released. Each stays here until the managers have confirmed its release. This list is on disk.
    pub releasing: BTreeSet<EndpointId>,
    pub kernel: Kernel,
}

impl Worker {
    pub fn new(node: NodeId, data_path_addr: IpAddr) -> Self {
        Self {
            node,
            up: true,
            left: false,
            admitted: false,
            features: FEATURE_LEVEL,
            data_path_addr,
            assignment: IndexedAssignment::new(node, NodeAssignment::default()),
            records: BTreeMap::new(),
            releasing: BTreeSet::new(),
            kernel: Kernel::default(),
        }
    }

    pub fn registration(&self, session: swarm_model::SessionId, manager: NodeId) -> RegisterNode {
        RegisterNode {
            node: self.node,
            session,
            manager,
            hostname: format!("host-{}", self.node.short()),
            addr: self.data_path_addr,
            data_path_addr: self.data_path_addr,
            version: "0.1.0".to_owned(),
            features: self.features,
        }
    }

    /// The worker has left the cluster and deletes its records.
    pub fn leave_cluster(&mut self) {
        (self.left, self.up) = (true, true);
        self.records.clear();
        self.releasing.clear();
    }

    /// The endpoints of all its sandboxes, including those without an answer yet.
    pub fn known_endpoints(&self) -> BTreeSet<EndpointId> {
        self.records.values().flat_map(|record| record.endpoints.keys().copied()).collect()
    }

    /// Applies a message from a manager. `Ok(false)` means that a message is missing before it, so the session must
    /// start again.
    pub fn apply_message(&mut self, assignment: Assignment) -> Result<bool, String> {
        if let Assignment::Complete(whole) = &assignment
            && whole.revision < self.assignment.revision
        {
            let (from, to) = (self.assignment.revision, whole.revision);
            return Err(format!(
                "the complete assignment of a new session went back from revision {from} to {to}"
            ));
        }
        let before = self.assignment.clone();
        let fits = self.assignment.apply(assignment).is_ok();
        if !fits && self.assignment != before {
            return Err("a message after a gap changed the assignment".to_owned());
        }
        let known = self.known_endpoints();
        self.releasing.extend(self.assignment.own_endpoints().filter(|id| !known.contains(id)));
        Ok(fits)
    }

    pub fn give_up_sandbox(&mut self, sandbox: &SandboxId) {
        if let Some(record) = self.records.remove(sandbox) {
            self.releasing.extend(record.endpoints.into_keys());
        }
    }

    /// Restarts after a crash. Sandboxes without an answer were not on disk and are lost.
    pub fn start(&mut self) {
        self.up = true;
        self.records.retain(|_, record| !record.acknowledged.is_empty());
    }

    pub fn desired(&self) -> Desired {
        if self.left {
            return Desired::nothing();
        }
        let sandboxes: Vec<Arc<LocalSandbox>> =
            self.records.iter().map(to_local_sandbox).map(Arc::new).collect();
        let facts = HostFacts {
            node: self.node,
            data_path_addr: self.data_path_addr,
            underlay_mtu: 1500,
            smaller_mtus: Arc::default(),
            outside_mtu: 1500,
            lacks_esp: None,
            gateway_cidr: None,
            interfaces: Arc::default(),
        };
        let (networks, endpoints) = Default::default();
        let here = HostObjects { sandboxes: &sandboxes, networks: &networks, endpoints: &endpoints };
        Desired::derive_with_host_networks(&self.assignment, here, &facts, &mut PortMemo::default())
    }

    /// Applies the desired state to the kernel and returns the number of operations. With `failing`, an operation may
    /// fail, which ends the pass.
    pub fn reconcile(&mut self, rng: &mut Rng, failing: bool) -> Result<usize, String> {
        let steps = diff(&self.kernel.observed, &self.desired());
        for step in &steps {
            if failing && rng.percent(3) {
                return Ok(steps.len());
            }
            self.kernel.execute(step)?;
        }
        let rest = diff(&self.kernel.observed, &self.desired());
        if rest.is_empty() { Ok(steps.len()) } else { Err(format!("a second pass would still do {rest:?}")) }
    }

    /// Somebody deletes kernel objects by hand.
    pub fn damage(&mut self, rng: &mut Rng) {
        let segments: Vec<_> = self.kernel.observed.segments.values_mut().collect();
        let count = segments.len();
        let Some(segment) = segments.into_iter().nth(if count == 0 { 0 } else { rng.below(count) }) else {
            return;
        };
        match rng.below(4) {
            0 => segment.fdb.clear(),
            1 => segment.neighbours.clear(),
            2 => segment.ports.clear(),
            _ => segment.ports_mut().for_each(|port| port.addresses.clear()),
        }
    }
}

fn to_local_sandbox((id, record): (&SandboxId, &SandboxRecord)) -> LocalSandbox {
    let netns = format!("/run/swarmd/netns/sb-{}", id.short()).into();
    LocalSandbox { interfaces: record.endpoints.clone(), ..LocalSandbox::new(*id, netns) }
}
