//! Keeps a port of the routing mesh and a port in mode `host` from sharing a number, because the mesh would take all connections.
//!
//! Only a port that a service does not have yet is checked, so a collision from before `TENANT_LEVEL` blocks no other change.

use super::{Step, ownership, ports};
use crate::{Refusal, State};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{HostBinding, HostPort, PublishMode, Service, StoredSpec, TENANT_LEVEL};

/// A port with the mode in which it is published.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Mesh(HostPort),
    Host(HostBinding),
}

impl Claim {
    fn port(self) -> HostPort {
        match self {
            Self::Mesh(port) => port,
            Self::Host(binding) => binding.host_port(),
        }
    }
}

/// Another service that has a port.
struct Holder<'s> {
    service: &'s Service,
    claim: Claim,
    is_of_same_stack: bool,
}

/// Decides which ports one service or sandbox can take. Below `TENANT_LEVEL` it accepts all.
#[derive(Default)]
pub struct PortCheck<'s> {
    holders: BTreeMap<HostPort, Vec<Holder<'s>>>,
    /// The ports in mode `host` of the new spec.
    wanted: Vec<HostBinding>,
    /// The ports that the service has now.
    current: BTreeSet<Claim>,
    /// The ports that its tasks still have.
    running: BTreeSet<Claim>,
    is_by_deployer: bool,
}

impl<'s> PortCheck<'s> {
    /// `before` is the service that gets the spec; `None` for a new one.
    pub fn for_service(step: &'s Step<'_>, spec: &StoredSpec, before: Option<&Service>) -> Self {
        let state = &*step.state;
        if state.feature_level() < TENANT_LEVEL || spec.ports.is_empty() {
            return Self::default();
        }
        let stack = before.and_then(|service| service.stack.clone());
        let stack = stack.or_else(|| ownership::first_owner(state, &spec.labels));
        Self {
            holders: find_holders(state, before, &stack),
            wanted: spec.fixed_host_ports().collect(),
            current: before.map(current_claims).unwrap_or_default(),
            running: before.map(|service| running_claims(state, service)).unwrap_or_default(),
            is_by_deployer: step.deployer.is_some(),
        }
    }

    pub fn for_sandbox(state: &'s State) -> Self {
        if state.feature_level() < TENANT_LEVEL {
            return Self::default();
        }
        Self { holders: find_holders(state, None, &None), ..Self::default() }
    }

    pub fn check_mesh_port(&self, port: HostPort) -> Result<(), Refusal> {
        let is_new = |claim| !self.current.contains(&claim);
        let mut twins = self.wanted.iter().filter(|binding| binding.host_port() == port);
        if twins.any(|binding| is_new(Claim::Host(*binding)) || is_new(Claim::Mesh(port))) {
            return Err(Refusal::PortTwice(port));
        }
        self.check(Claim::Mesh(port))
    }

    pub fn check_host_ports(&self, state: &State) -> Result<(), Refusal> {
        for claim in self.wanted.iter().copied().map(Claim::Host) {
            self.check(claim)?;
            if !self.current.contains(&claim) {
                ports::check_not_of_sandbox(state, claim.port())?;
            }
        }
        Ok(())
    }

    fn check(&self, claim: Claim) -> Result<(), Refusal> {
        let port = claim.port();
        let mut holders = self.holders.get(&port).into_iter().flatten();
        let Some(holder) = holders.find(|holder| self.is_blocked_by(claim, holder)) else { return Ok(()) };
        let service = holder.service.spec.name.clone();
        Err(match holder.claim {
            Claim::Mesh(_) => Refusal::PortOfService { port, service, id: holder.service.id },
            Claim::Host(_) => Refusal::PortInHostMode { port, service },
        })
    }

    fn is_blocked_by(&self, claim: Claim, holder: &Holder<'_>) -> bool {
        // Another stack cannot have taken a port of running tasks, so that collision is from before `TENANT_LEVEL`.
        if self.current.contains(&claim) || (self.running.contains(&claim) && !holder.is_of_same_stack) {
            return false;
        }
        match (claim, holder.claim) {
            (Claim::Mesh(_), Claim::Host(_)) | (Claim::Host(_), Claim::Mesh(_)) => true,
            // The deployer's pending task would get the port as soon as the other stack's task is replaced.
            (Claim::Host(own), Claim::Host(other)) => {
                self.is_by_deployer && !holder.is_of_same_stack && own.overlaps(&other)
            }
            // `service::check_port` covers the current ports. Only an admin can take one that a rollout is dropping.
            (Claim::Mesh(_), Claim::Mesh(_)) => self.is_by_deployer && !holder.is_of_same_stack,
        }
    }
}

/// The earlier versions of a service do not count against its own stack, so that one deploy can move a port between two services.
fn find_holders<'s>(
    state: &'s State,
    own: Option<&Service>,
    stack: &Option<Arc<str>>,
) -> BTreeMap<HostPort, Vec<Holder<'s>>> {
    let mut holders: BTreeMap<HostPort, Vec<Holder<'s>>> = BTreeMap::new();
    for service in state.services().filter(|service| own.is_none_or(|own| own.id != service.id)) {
        let is_of_same_stack = stack.is_some() && service.stack == *stack;
        let mut claims = current_claims(service);
        if !is_of_same_stack {
            claims.extend(running_claims(state, service));
            claims.extend(state.returning_specs(service).flat_map(numbered_claims));
        }
        for claim in claims {
            holders.entry(claim.port()).or_default().push(Holder { service, claim, is_of_same_stack });
        }
    }
    holders
}

fn current_claims(service: &Service) -> BTreeSet<Claim> {
    let on_mesh = service.ports.iter().map(|open| Claim::Mesh(open.port.host_port()));
    on_mesh.chain(service.spec.fixed_host_ports().map(Claim::Host)).collect()
}

/// The ports of the tasks that have not exited, whatever their version.
fn running_claims(state: &State, service: &Service) -> BTreeSet<Claim> {
    let mut claims = BTreeSet::new();
    if service.versions().all(|(_, spec)| spec.ports.is_empty()) {
        return claims;
    }
    for task in state.tasks_of(&service.id).filter(|task| state.may_be_running(task)) {
        let endpoints = task.endpoints.iter().filter_map(|id| state.endpoint(id));
        let on_mesh = endpoints.flat_map(|endpoint| &endpoint.ports);
        claims.extend(on_mesh.map(|port| Claim::Mesh(port.host_port())));
        claims.extend(task.host_ports.iter().copied().map(Claim::Host));
    }
    claims
}

fn numbered_claims(spec: &StoredSpec) -> impl Iterator<Item = Claim> {
    let on_mesh = spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress);
    let on_mesh =
        on_mesh.filter_map(|port| Some(HostPort { protocol: port.protocol, port: port.published? }));
    on_mesh.map(Claim::Mesh).chain(spec.fixed_host_ports().map(Claim::Host))
}
