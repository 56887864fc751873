//! Checks that the cluster has addresses, ports and table space for a new task, so that a full network shows as a reason instead of as
//! rejected commands.

use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use swarm_model::{NetworkId, Revision, Service, StoredSpec, Task};
use swarm_state::{MAX_ENDPOINTS, MAX_SLOTS, MAX_TASKS, MAX_VOLUMES, Refusal, State, endpoints_of_task};

/// The maximum number of addresses that are set aside for held tasks. It bounds the search for free ones.
const MAX_RESERVED: usize = 16;

/// The task for which endpoints are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForTask {
    /// Not placed yet. It must leave addresses for the held tasks, whose predecessors may have been stopped already.
    New,
    Held,
}

/// Answers once per plan whether there is room for one more task. If a plan places more than fit, `apply` rejects the rest, and the next
/// plan knows why.
pub struct Room<'a> {
    state: &'a State,
    service: &'a Service,
    /// By version, network and number of tasks.
    has_addresses: BTreeMap<(Revision, NetworkId, usize), bool>,
    held_tasks: BTreeMap<NetworkId, usize>,
    /// Whether the names and published ports of each version are free.
    names_and_ports: BTreeMap<Revision, Result<(), Blocked>>,
}

impl<'a> Room<'a> {
    pub fn new(view: &ServiceView<'a>) -> Self {
        Self {
            state: view.state,
            service: view.service,
            has_addresses: BTreeMap::new(),
            held_tasks: BTreeMap::new(),
            names_and_ports: BTreeMap::new(),
        }
    }

    pub fn check_task_limit(&self) -> Result<(), Blocked> {
        if self.state.tasks().len() >= MAX_TASKS {
            return Err(at_limit("tasks", MAX_TASKS));
        }
        Ok(())
    }

    /// `needs_slot`, `volumes`: the records that the task adds besides its own.
    pub fn check_tables(&self, needs_slot: bool, volumes: usize) -> Result<(), Blocked> {
        self.check_task_limit()?;
        if needs_slot && self.state.slot_count() >= MAX_SLOTS {
            return Err(at_limit("slots", MAX_SLOTS));
        }
        if volumes > self.state.room_for_volumes() {
            return Err(at_limit("volumes", MAX_VOLUMES));
        }
        Ok(())
    }

    /// Checks that a task can get its endpoints once the tasks in `freed` have exited.
    pub fn check_endpoints(
        &mut self,
        version: Revision,
        spec: &StoredSpec,
        for_task: ForTask,
        freed: &[&Task],
    ) -> Result<(), Blocked> {
        let (state, service) = (self.state, self.service);
        let taken =
            |refusal: Refusal| Blocked::new(WaitCause::NameOrPort, Prospect::NoRoom, refusal.to_string());
        self.names_and_ports
            .entry(version)
            .or_insert_with(|| state.check_task_endpoints(service, version).map_err(taken))
            .clone()?;
        let freed_endpoints =
            || freed.iter().flat_map(|task| &task.endpoints).filter_map(|id| state.endpoint(id));
        if endpoints_of_task(spec) > state.room_for_endpoints() + freed_endpoints().count() {
            return Err(at_limit("endpoints", MAX_ENDPOINTS));
        }
        for network in state.networks_of_task(spec).map(|network| network.id) {
            let tasks_without_address = if freed_endpoints().any(|endpoint| endpoint.network == network) {
                // The task gets the address of one that exits.
                0
            } else if for_task == ForTask::Held {
                1
            } else {
                1 + *self.held_tasks.entry(network).or_insert_with(|| held_on(state, network))
            };
            let cached = self.has_addresses.entry((version, network, tasks_without_address));
            let has_addresses =
                *cached.or_insert_with(|| state.has_addresses(spec, network, tasks_without_address));
            if !has_addresses {
                return Err(network_full(state, network));
            }
        }
        Ok(())
    }
}

fn network_full(state: &State, id: NetworkId) -> Blocked {
    let reason = match state.network(&id) {
        Some(network) => format!("network {} has no free address", network.name()),
        None => format!("network {id} not found"),
    };
    Blocked::new(WaitCause::NetworkFull, Prospect::NoRoom, reason)
}

fn held_on(state: &State, network: NetworkId) -> usize {
    let specs = state.held_tasks().filter_map(|task| state.service(&task.service)?.spec_of(task.version));
    specs
        .filter(|spec| state.networks_of_task(spec).any(|used| used.id == network))
        .take(MAX_RESERVED)
        .count()
}

fn at_limit(what: &str, limit: usize) -> Blocked {
    Blocked::new(
        WaitCause::Limit,
        Prospect::NoRoom,
        format!("the cluster has reached its limit of {limit} {what}"),
    )
}
