//! Turns the last pass and the probes into this node's report for the switch, and into its status and findings.

use super::pass::PassResult;
use super::prober::Prober;
use crate::context::WorkerContext;
use crate::context::tunnel_board::TunnelStatus;
use std::collections::BTreeSet;
use swarm_health::tunnels::{PathEnd, PathStates, TunnelPath, TunnelState, identity_taken, no_device};
use swarm_health::{Finding, NodeRef};
use swarm_model::{EncryptionPhase, NodeAssignment, NodeId, NodeTunnel, TunnelFault, TunnelIdentity};
use swarm_overlay::esp::PeerState;
use swarm_overlay::path_check::path_target;
use swarm_overlay::tunnels::TunnelTarget;

pub(super) struct Reading<'a> {
    pub host: &'a WorkerContext,
    pub target: &'a TunnelTarget,
    pub pass: &'a PassResult,
    pub prober: &'a Prober,
}

impl Reading<'_> {
    pub fn report(&self) -> NodeTunnel {
        self.confirmation().unwrap_or_else(|| self.interim_report()).bounded()
    }

    fn interim_report(&self) -> NodeTunnel {
        let key = self.pass.key.as_ref().filter(|_| self.pass.knows_nat).map(|key| key.public);
        NodeTunnel {
            identity: key.map(|key| TunnelIdentity {
                key,
                addr: self.target.addr,
                nat_gateway: self.pass.nat_gateway,
            }),
            step: 0,
            faults: Vec::from_iter(self.pass.failure.clone().map(TunnelFault::NoDevice)),
        }
    }

    /// The phase must be on disk too, or a reboot would return to an earlier one.
    fn has_carried_out_step(&self) -> bool {
        let step = self.target.encryption.step;
        let cluster = &self.host.cluster;
        self.pass.has_phase
            && self.pass.knows_nat
            && *cluster.report.programmed.borrow() >= step
            && cluster.assignments.is_saved(step)
    }

    /// `None` until the step is carried out, and its probes are decided.
    fn confirmation(&self) -> Option<NodeTunnel> {
        let phase = self.target.encryption.phase;
        let step = self.has_carried_out_step().then_some(self.target.encryption.step)?;
        let mut report = NodeTunnel { step, ..self.interim_report() };
        if phase == EncryptionPhase::ProbeClear
            && let Some(reason) = self.missing_esp()
        {
            return Some(NodeTunnel { faults: vec![TunnelFault::NoEsp(reason)], ..report });
        }
        let paths = PathStates {
            tunnels: &self.prober.tunnels.states(),
            clear: &self.prober.clear.states(),
            gossip: &self.prober.gossip.states(),
            without_esp: &self.peers_without_esp(),
        };
        report.faults.extend(paths.faults(phase)?);
        if let Some(identity) = report.identity.as_mut().filter(|own| own.nat_gateway.is_some())
            && phase == EncryptionPhase::Probe
            && report.faults.is_empty()
            && paths.is_reached_directly()?
        {
            identity.nat_gateway = None;
        }
        Some(report)
    }

    fn missing_esp(&self) -> Option<String> {
        let kernel = &self.host.kernel;
        let is_needed = kernel.esp_target.borrow().as_ref()?.wanted.has_encrypted_network;
        kernel.facts.facts.borrow().lacks_esp.as_deref().filter(|_| is_needed).map(str::to_owned)
    }

    fn peers_without_esp(&self) -> BTreeSet<NodeId> {
        let target = self.host.kernel.esp_target.borrow().clone();
        let status = self.host.kernel.esp.status.borrow();
        let works = |node: &NodeId| {
            matches!(status.peers.get(node), Some(PeerState::Verified { .. } | PeerState::Moving))
        };
        target
            .iter()
            .flat_map(|target| target.wanted.peers.keys().copied())
            .filter(|node| !works(node))
            .collect()
    }

    pub fn status(&self) -> TunnelStatus {
        let phase = self.target.encryption.phase;
        let mut status = TunnelStatus { phase, ..TunnelStatus::default() };
        if !phase.uses_tunnels() {
            return status;
        }
        status.peers = self.prober.tunnels.states();
        status.unreachable = self.prober.tunnels.unreachable();
        for node in self.target.keyless.keys().filter(|_| phase.is_on()) {
            status.peers.insert(*node, TunnelState::Keyless);
            status.unreachable.insert(*node);
        }
        status.findings = self.host.cluster.assignments.read(|assigned| self.findings(assigned, &status));
        status
    }

    fn findings(&self, assigned: &NodeAssignment, status: &TunnelStatus) -> Vec<Finding> {
        let node = &self.host.health.node;
        let of_device = self.pass.failure.as_ref().map(|reason| no_device(node, reason));
        let of_address = self.owner_of_address(assigned).map(|owner| identity_taken(node, owner));
        let of_paths =
            status.peers.iter().filter_map(|(peer, state)| self.path_finding(assigned, *peer, *state));
        of_device.into_iter().chain(of_address).chain(of_paths).collect()
    }

    /// The node because of which the managers have not accepted this node's key.
    fn owner_of_address<'a>(&self, assigned: &'a NodeAssignment) -> Option<&'a str> {
        if self.target.own.is_some() {
            return None;
        }
        let others = assigned.members.values().filter(|member| member.node != self.host.config.node);
        let owner = others
            .filter_map(|member| member.path_target.as_ref())
            .find(|other| other.data_path_addr == self.target.addr)?;
        Some(&owner.hostname)
    }

    fn path_finding(&self, assigned: &NodeAssignment, id: NodeId, state: TunnelState) -> Option<Finding> {
        let TunnelState::Failed(fault) = state else { return None };
        let peer = self.target.peers.get(&id)?;
        let node = NodeRef { id, hostname: path_target(assigned, &id)?.hostname };
        let path = TunnelPath {
            here: PathEnd { node: self.host.health.node.clone(), addr: self.target.addr_seen_by(peer) },
            there: PathEnd { node, addr: peer.reached_at(self.target.nat_gateway()) },
            tunnel_port: self.target.encryption.port,
            data_path_port: self.target.data_path_port,
        };
        Some(path.finding(fault))
    }
}
