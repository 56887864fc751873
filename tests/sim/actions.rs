//! The random actions of a simulation step: requests, faults, and progress of managers and workers.

use crate::calls::Sender;
use crate::worker::SandboxRecord;
use crate::world::World;
use swarm_model::{
    DnsName, Driver, IpamConfig, Network, NetworkId, NetworkSpec, NodeUpdate, Role, SandboxId,
};
use swarm_state::{Command, CreateEndpoints, CreateNetwork, NewEndpoint, UpdateNode};

const SUBNETS: [&str; 4] = ["172.30.0.0/29", "10.9.0.64/28", "172.30.0.8/29", "172.30.0.0/28"];

impl World {
    /// Performs one random action, and then checks what must be true after every action.
    pub fn run_random_action(&mut self) -> Result<(), String> {
        self.now_ms += self.rng.draw() % 1_500;
        self.choose_action()?;
        self.answer_reads();
        self.check_managers()
    }

    fn choose_action(&mut self) -> Result<(), String> {
        // The width of a range is the weight of its action. The numbers that no arm names, 92 to 99, inject a fault.
        match self.rng.below(125) {
            0..=22 => (0..1 + self.rng.below(4)).try_for_each(|_| self.try_call())?,
            23..=34 => self.advance_one()?,
            35..=44 => self.queue_for_one(),
            45..=56 => self.deliver_to_one()?,
            57..=64 => self.reconcile_one()?,
            65..=75 => self.attach(),
            76..=80 => self.detach(),
            81..=83 => self.release(),
            84..=88 => self.connect(),
            89 => self.create_network(),
            90 if self.rng.percent(40) => self.remove_network(),
            90..=91 => self.deliver_delayed_request()?,
            100..=104 => self.elect(),
            105..=108 => drop(self.run_leader_tasks()?),
            109..=114 => self.advance_one_role()?,
            115..=117 => self.change_role(),
            118..=120 => self.write_label(),
            121..=123 => self.read_label(),
            124 if self.rng.percent(20) => self.remove_node(),
            124 => {}
            _ => self.inject_fault()?,
        }
        Ok(())
    }

    fn advance_one(&mut self) -> Result<(), String> {
        let (at, most) = (self.rng.below(self.replicas.len()), 1 + self.rng.below(6));
        self.advance(at, most)
    }

    /// A host takes the next step towards the role it was given.
    fn advance_one_role(&mut self) -> Result<(), String> {
        let worker = self.rng.below(self.workers.len());
        self.advance_role(worker).map(drop)
    }

    /// An operator promotes or demotes a node.
    fn change_role(&mut self) {
        let at = self.rng.below(self.workers.len());
        let node = self.workers[at].node;
        let role = if self.rng.percent(50) { Role::Manager } else { Role::Worker };
        let update = NodeUpdate { role: Some(role), ..NodeUpdate::default() };
        self.send(Sender::Nobody, Command::UpdateNode(UpdateNode { node, update, if_revision: None }));
    }

    fn remove_node(&mut self) {
        let at = self.rng.below(self.workers.len());
        let (node, force) = (self.workers[at].node, self.rng.percent(70));
        self.send(Sender::Nobody, Command::RemoveNode { node, force });
    }

    fn queue_for_one(&mut self) {
        if !self.streams.is_empty() {
            let at = self.rng.below(self.streams.len());
            self.queue_next(at);
        }
    }

    fn deliver_to_one(&mut self) -> Result<(), String> {
        if self.streams.is_empty() {
            return Ok(());
        }
        let at = self.rng.below(self.streams.len());
        self.deliver_next(at)
    }

    fn reconcile_one(&mut self) -> Result<(), String> {
        let at = self.rng.below(self.workers.len());
        if self.workers[at].up {
            self.workers[at].reconcile(&mut self.rng, self.faults)?;
        }
        Ok(())
    }

    /// True for a running worker that was admitted and has not left.
    pub fn is_member(&self, at: usize) -> bool {
        let worker = &self.workers[at];
        worker.up && !worker.left && self.log.truth.node(&worker.node).is_some()
    }

    /// A worker without a session opens one with a manager that reaches the others.
    pub fn connect(&mut self) {
        let at = self.rng.below(self.workers.len());
        let serves = |at: &usize| {
            self.replicas[*at].is_reached() && self.membership.contains(self.replicas[*at].raft_id)
        };
        let serving: Vec<usize> = (0..self.replicas.len()).filter(serves).collect();
        let without_session = self.is_member(at) && self.streams.iter().all(|stream| stream.worker != at);
        if let Some(replica) = self.rng.pick(&serving).filter(|_| without_session) {
            self.open_stream(at, *replica);
        }
    }

    fn attach(&mut self) {
        // `n7` is chosen even if it is not attachable, so that such requests are made too.
        let attachable = |network: &&Network| network.spec.attachable || network.name().as_str() == "n7";
        let networks = self.log.truth.networks().filter(attachable).map(|network| network.id);
        let networks: Vec<NetworkId> = networks.collect();
        let at = self.rng.below(self.workers.len());
        if networks.is_empty() || !self.is_member(at) {
            return;
        }
        let sandbox: SandboxId = self.rng.id();
        let count = 1 + self.rng.below(2);
        let endpoints: Vec<NewEndpoint> = (0..count).map(|_| self.new_endpoint(sandbox, &networks)).collect();
        let interfaces = endpoints.iter().zip(0..).map(|(new, n)| (new.id, format!("eth{n}").into()));
        let record = SandboxRecord { endpoints: interfaces.collect(), acknowledged: Vec::new() };
        self.workers[at].records.insert(sandbox, record);
        let node = self.workers[at].node;
        let command = Command::CreateEndpoints(CreateEndpoints { node, endpoints });
        self.send(Sender::Attach { worker: at, sandbox }, command);
    }

    fn new_endpoint(&mut self, sandbox: SandboxId, networks: &[NetworkId]) -> NewEndpoint {
        let mut network = networks[self.rng.below(networks.len())];
        let mut ip = None;
        // Sometimes the endpoint asks for an address that was released.
        if self.rng.percent(20)
            && let Some((of, released)) = self.rng.pick(&self.log.ledger.released())
        {
            (network, ip) = (*of, Some(*released));
        }
        let name = dns_name(format!("e{}", self.rng.below(40)));
        let aliases = (0..self.rng.below(2)).map(|n| dns_name(format!("alias{n}"))).collect();
        NewEndpoint {
            id: self.rng.id(),
            network,
            sandbox,
            name,
            aliases,
            ip,
            mac: None,
            ports: Vec::new(),
            second_ip: None,
            is_router: false,
            existed: false,
            readiness: Default::default(),
            virtuals: Vec::new(),
            labels: None,
            route_target: None,
        }
    }

    fn detach(&mut self) {
        let at = self.rng.below(self.workers.len());
        let acknowledged =
            self.workers[at].records.iter().filter(|(_, record)| !record.acknowledged.is_empty());
        let sandboxes: Vec<SandboxId> = acknowledged.map(|(id, _)| *id).collect();
        if let Some(sandbox) = self.rng.pick(&sandboxes).filter(|_| self.workers[at].up) {
            self.workers[at].give_up_sandbox(sandbox);
        }
    }

    /// A worker releases the endpoints that it has given up.
    fn release(&mut self) {
        let at = self.rng.below(self.workers.len());
        self.release_of(at);
    }

    pub fn release_of(&mut self, at: usize) {
        let worker = &self.workers[at];
        if worker.up && !worker.left && !worker.releasing.is_empty() {
            let (node, endpoints) = (worker.node, worker.releasing.iter().copied().take(100).collect());
            self.send(Sender::Release { worker: at }, Command::ReleaseEndpoints { node, endpoints });
        }
    }

    pub fn create_network(&mut self) {
        let ipv6 = self.rng.percent(30);
        let subnet = self.rng.pick(&SUBNETS).copied().filter(|_| self.faults);
        let subnet = subnet.filter(|_| self.rng.percent(40)).and_then(|text| text.parse().ok());
        let spec = NetworkSpec {
            attachable: self.rng.percent(90),
            ipv6,
            ipam: subnet
                .map(|subnet| IpamConfig { subnet: Some(subnet), ..IpamConfig::default() })
                .into_iter()
                .collect(),
            ..NetworkSpec::new(dns_name(format!("n{}", self.rng.below(8))), Driver::Overlay)
        };
        let id = self.rng.id();
        self.send(
            Sender::Nobody,
            Command::CreateNetwork(CreateNetwork { id, spec, avoid: Vec::new(), is_ingress: false }),
        );
    }

    fn remove_network(&mut self) {
        let networks: Vec<NetworkId> = self.log.truth.networks().map(|network| network.id).collect();
        if let Some(network) = self.rng.pick(&networks) {
            self.send(Sender::Nobody, Command::RemoveNetwork { network: *network });
        }
    }
}

fn dns_name(text: String) -> DnsName {
    text.parse().unwrap_or_else(|e| panic!("{e}"))
}
