//! Reads services and tasks.

use crate::{Refusal, State};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{
    AssignedTask, DnsName, Endpoint, EndpointId, HostBinding, HostPort, NetworkId, NodeId, NodeState,
    Purpose, Readiness, Revision, SecretOrConfigRef, Service, ServiceId, StoredSpec, Task, TaskId, TaskState,
};

use super::only_prefix_match;

/// How many endpoints each task of a service has: one on each of its overlay networks, and one on `ingress` if it needs that.
pub fn endpoints_of_task(spec: &StoredSpec) -> usize {
    spec.overlays().count() + usize::from(needs_ingress(spec))
}

/// True if routers connect to its tasks, for published ports or HTTP routes.
pub(crate) fn needs_ingress(spec: &StoredSpec) -> bool {
    publishes_on_ingress(spec) || spec.routes.iter().any(|route| route.target().is_some())
}

/// Each port that is not published in host mode is published on `ingress`.
pub(crate) fn publishes_on_ingress(spec: &StoredSpec) -> bool {
    spec.ports.len() > spec.host_ports().count()
}

impl State {
    /// True if its tasks are on an overlay network without IPsec. The data path check says nothing about other networks.
    pub fn uses_plain_overlay(&self, spec: &StoredSpec) -> bool {
        let ingress = self.indices.predefined.first().filter(|_| needs_ingress(spec));
        let ids = spec.overlays().map(|attachment| &attachment.network).chain(ingress);
        ids.filter_map(|id| self.network(id))
            .any(|network| !network.spec.encrypted || self.encryption().phase.uses_tunnels())
    }

    pub fn service(&self, id: &ServiceId) -> Option<&Service> {
        self.tables.services.get(id).map(|service| &**service)
    }

    /// Sorted by id.
    pub fn services(&self) -> impl ExactSizeIterator<Item = &Service> {
        self.tables.services.values().map(|service| &**service)
    }

    pub fn task(&self, id: &TaskId) -> Option<&Task> {
        self.tables.tasks.get(id).map(|task| &**task)
    }

    /// Sorted by id.
    pub fn tasks(&self) -> impl ExactSizeIterator<Item = &Task> {
        self.tables.tasks.values().map(|task| &**task)
    }

    /// The tasks of a service, also of one that has been removed. Sorted by id.
    pub fn tasks_of<'s>(&'s self, service: &ServiceId) -> impl Iterator<Item = &'s Task> + use<'s> {
        let ids = self.indices.tasks_of.get(service).into_iter().flatten();
        ids.filter_map(|id| self.task(id))
    }

    /// The services that have tasks, including removed ones.
    pub fn services_with_tasks(&self) -> impl Iterator<Item = ServiceId> {
        self.indices.tasks_of.keys().copied()
    }

    /// Sorted by id.
    pub fn tasks_on<'s>(&'s self, node: &NodeId) -> impl Iterator<Item = &'s Task> + use<'s> {
        let ids = self.indices.tasks_on.get(node).into_iter().flatten();
        ids.filter_map(|id| self.task(id))
    }

    /// The live tasks that may not start yet.
    pub fn held_tasks(&self) -> impl Iterator<Item = &Task> {
        self.indices.held_tasks.iter().filter_map(|id| self.task(id))
    }

    pub fn is_scheduling_paused(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.settings.is_scheduling_paused)
    }

    /// True if the networks, secrets and configs of a spec exist. Those of an earlier version may have been removed.
    pub fn has_attachments(&self, spec: &StoredSpec) -> bool {
        let has_file = |used: &SecretOrConfigRef| {
            self.file(&used.file).is_some_and(|file| file.data_of(used.version).is_some())
        };
        spec.networks.iter().all(|attachment| self.open_network(&attachment.network).is_some())
            && spec.files.iter().all(has_file)
    }

    /// How many tasks run or will run on a node.
    pub fn live_tasks_on(&self, node: &NodeId) -> usize {
        self.indices.live_tasks.get(node).copied().unwrap_or_default()
    }

    /// Finds a service by full id, name, or unique prefix of its id.
    pub fn resolve_service(&self, reference: &str, purpose: Purpose) -> Result<&Service, Refusal> {
        if let Some(service) = reference.parse().ok().and_then(|id| self.service(&id)) {
            return Ok(service);
        }
        let named = reference.parse().ok().and_then(|name| self.indices.service_names.get(&name));
        if let Some(service) = named.and_then(|id| self.service(id)) {
            return Ok(service);
        }
        let found = only_prefix_match("service", &self.tables.services, reference, purpose)?;
        found.ok_or_else(|| Refusal::ServiceNotFound(reference.into()))
    }

    /// Finds a task by full id or unique prefix of it.
    pub fn resolve_task(&self, reference: &str, purpose: Purpose) -> Result<&Task, Refusal> {
        let found = only_prefix_match("task", &self.tables.tasks, reference, purpose)?;
        found.ok_or_else(|| Refusal::TaskNotFound(reference.into()))
    }

    /// The task that an endpoint belongs to. Its endpoints live as long as the task: its node neither requests nor releases them.
    pub fn task_with(&self, endpoint: &Endpoint) -> Option<&Task> {
        self.task(&endpoint.sandbox.task()).filter(|task| task.endpoints.contains(&endpoint.id))
    }

    /// True if a node's report changes an endpoint's readiness. The endpoints of a task that has to stop stay `Stopping`, although its
    /// container is healthy until it gets the signal.
    pub fn is_readiness_change(&self, node: NodeId, endpoint: &EndpointId, reported: Readiness) -> bool {
        self.endpoint(endpoint).is_some_and(|endpoint| {
            let has_to_stop = self.task_with(endpoint).is_some_and(|task| !task.wanted);
            endpoint.node == node && endpoint.readiness != reported && !has_to_stop
        })
    }

    /// True if the endpoint is on this node, and its record differs from the reported IPv6 setting.
    pub fn is_ipv6_change(&self, node: NodeId, endpoint: &EndpointId, is_disabled: bool) -> bool {
        self.endpoint(endpoint)
            .is_some_and(|endpoint| endpoint.node == node && endpoint.is_ipv6_disabled != is_disabled)
    }

    /// How long a task must run to count as stable.
    pub fn monitor_ms(&self, task: &Task) -> u64 {
        self.service(&task.service).map_or(0, |service| service.update_rules().monitor_ms)
    }

    /// True if another task can serve in place of this one.
    pub fn has_successor(&self, task: &Task) -> bool {
        let can_serve = |other: &Task| {
            let node = self.node(&other.node);
            let runs = other.is_live() && other.status.state == TaskState::Running;
            runs && other.id != task.id && node.is_some_and(|node| node.status.state == NodeState::Ready)
        };
        self.service(&task.service).is_some() && self.tasks_of(&task.service).any(can_serve)
    }

    /// A node that is down never reports the exit of a task.
    pub(crate) fn may_be_running(&self, task: &Task) -> bool {
        let is_node_up = self.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
        task.is_live() || (task.is_stopping() && is_node_up)
    }

    /// The earlier specs that can get new tasks without a request: the target of an automatic rollback, those of the slots that an
    /// unfinished rollout has not reached, and that of the open run of a job.
    pub(crate) fn returning_specs<'s>(
        &self,
        service: &'s Service,
    ) -> impl Iterator<Item = &'s StoredSpec> + use<'s> {
        let mut versions: BTreeSet<Revision> =
            service.runs.open().map(|run| run.version).into_iter().collect();
        if service.is_in_update() || service.is_paused() {
            versions.extend(self.recorded_slots(service.id).map(|slot| slot.version));
        }
        let stable = service.previous.as_ref().filter(|_| service.stable_version().is_some());
        let specs = versions.into_iter().filter_map(|version| service.earlier.get(&version));
        specs.chain(stable.map(|stable| &stable.spec)).map(|spec| &**spec)
    }

    /// The current spec, and the earlier ones that have tasks or can get new ones. May repeat a spec.
    pub(crate) fn specs_in_use<'s>(
        &self,
        service: &'s Service,
    ) -> impl Iterator<Item = &'s StoredSpec> + use<'s> {
        let tasks = self
            .tasks_of(&service.id)
            .filter(|task| task.version != service.version && self.may_be_running(task));
        let versions: BTreeSet<Revision> = tasks.map(|task| task.version).collect();
        let running = versions.into_iter().filter_map(|version| service.earlier.get(&version));
        [&service.spec].into_iter().chain(running).map(|spec| &**spec).chain(self.returning_specs(service))
    }

    /// The stacks that have a deployer, even an expired one, or a service that a removed deployer may have written.
    pub fn deployer_stacks(&self) -> BTreeSet<&str> {
        let of_users = self.users().filter_map(|user| Some(user.grants.as_ref()?.stack.as_str()));
        let marked = self.services().filter(|service| service.had_deployer);
        of_users.chain(marked.filter_map(|service| service.stack.as_deref())).collect()
    }

    /// The services that are attached to a network.
    pub fn services_on(&self, network: &NetworkId) -> impl Iterator<Item = &Service> {
        let network = *network;
        self.services().filter(move |service| {
            service.spec.networks.iter().any(|attachment| attachment.network == network)
        })
    }

    /// The service that publishes this port on every node.
    pub(crate) fn service_with_port(&self, port: HostPort) -> Option<&Service> {
        self.services().find(|service| service.ports.iter().any(|open| open.port.host_port() == port))
    }

    /// The services that bind this port to an address of their nodes.
    pub(crate) fn services_binding(&self, port: HostPort) -> impl Iterator<Item = &Service> {
        let is_bound = move |binding: HostBinding| binding.ip.is_some() && binding.host_port() == port;
        self.services().filter(move |service| service.spec.fixed_host_ports().any(is_bound))
    }

    /// The virtual IP of an alias on a network, with the prefix length of its subnet. An alias keeps it while it has no endpoint.
    pub fn virtual_address(&self, network: &NetworkId, alias: &DnsName) -> Option<IpNet> {
        let in_use = self.indices.virtuals.get(&(*network, alias.clone())).map(|shared| shared.ip);
        let kept = || self.tables.leases.get(network)?.kept.address_of(alias);
        let ip = IpAddr::V4(in_use.or_else(kept)?);
        let mut subnets = self.network(network)?.subnets.iter().map(|subnet| subnet.cidr);
        let subnet = subnets.find(|subnet| subnet.contains(&ip))?;
        IpNet::new(ip, subnet.prefix_len()).ok()
    }

    /// True if the endpoint is left over: its task has to stop, and its node is down and cannot report the exit.
    pub(crate) fn is_left_over(&self, endpoint: &Endpoint) -> bool {
        let is_down = |node: &NodeId| self.node(node).is_none_or(|node| node.status.state == NodeState::Down);
        self.task_with(endpoint).is_some_and(|task| !task.wanted) && is_down(&endpoint.node)
    }

    pub(crate) fn assigned_task(&self, node: &NodeId, id: &TaskId) -> Option<AssignedTask> {
        let task = self.task(id).filter(|task| task.node == *node)?;
        let spec = self.service(&task.service).and_then(|service| service.spec_of(task.version));
        Some(AssignedTask {
            id: task.id,
            service: task.service,
            service_name: task.service_name.clone(),
            service_labels: spec.map(|spec| spec.labels.clone()).unwrap_or_default(),
            slot: task.slot,
            is_job: spec.is_some_and(|spec| spec.mode.is_job()),
            wanted: task.wanted,
            hands_over: task.hands_over,
            earlier_failures: task.earlier_failures,
            status: task.status.clone(),
            endpoints: task.endpoints.clone(),
            host_ports: spec.map(|spec| spec.host_ports().copied().collect()).unwrap_or_default(),
            files: spec.map(|spec| spec.files.clone()).unwrap_or_default(),
            template: spec.map(|spec| spec.template.clone()).unwrap_or_else(|| "".into()),
            login: spec.and_then(|spec| spec.login.clone()),
            is_held: task.is_held || self.is_scheduling_paused(),
            earlier_attempts: task.earlier_attempts,
            checked_volumes: spec.map(|spec| spec.checked_volumes.clone()).unwrap_or_default(),
            macvlans: spec.map(|spec| spec.macvlans().cloned().collect()).unwrap_or_default(),
            is_probed: task.is_probed,
            has_safe_defaults: task.has_safe_defaults,
            must_serve: task.must_serve.clone(),
            is_rechecked: task.is_rechecked,
            expected_volumes: match spec {
                Some(spec) if self.leaves_volumes(task, spec) || !task.is_live() => Vec::new(),
                _ => task.expected_volumes.clone(),
            },
        })
    }

    pub(crate) fn task_ids_on(&self, node: &NodeId) -> BTreeSet<TaskId> {
        self.indices.tasks_on.get(node).cloned().unwrap_or_default()
    }
}
