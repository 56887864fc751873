//! Keeps deployers from using up a limit of the cluster.
//!
//! A deployer can fill a part of each limit with its stack, and no deployer can use the last part. The commands of other users, and
//! changes that need no more room, are not checked.

use super::Step;
use crate::limits::{
    ADMIN_RESERVE_DIVISOR, MAX_ENDPOINTS, MAX_FILE_BYTES, MAX_IMAGES, MAX_NETWORKS, MAX_SECRETS_AND_CONFIGS,
    MAX_SERVICES, MAX_SLOTS, MAX_SPEC_BYTES, MAX_TASKS, MAX_VOLUMES, STACK_QUOTA_DIVISOR,
};
use crate::name_conflicts::count_names;
use crate::{Refusal, State, endpoints_of_task, size};
use alloc::sync::Arc;
use ipnet::IpNet;
use swarm_model::{
    ImageRef, MAX_ROUTES, Network, PortRange, SecretOrConfigId, Service, ServiceMode, StoredSpec,
    TENANT_LEVEL,
};

/// Admins have no such limit. It bounds the time that deployers can add to each search for conflicting names.
const MAX_NAMES: usize = 40_000;

/// An object's owner, and how much of a limit the object uses.
type Usage<'s> = (&'s Option<Arc<str>>, usize);

/// The quotas of the stack whose deployer has sent the command.
struct Quota<'s> {
    state: &'s State,
    stack: &'s str,
}

/// Returns how much of one limit a spec needs at a given scale.
type Demand = fn(&StoredSpec, Scale) -> usize;

#[derive(Clone, Copy)]
struct Scale {
    tasks: usize,
    slots: usize,
}

const DEMANDS: [(&str, usize, Demand); 5] = [
    ("services", MAX_SERVICES, |spec, _| with_step_jobs(spec)),
    ("HTTP routes", MAX_ROUTES, |spec, _| spec.routes.len()),
    ("replicas", MAX_TASKS, |_, scale| scale.tasks),
    ("replicas and job completions", MAX_SLOTS, |_, scale| scale.slots),
    ("endpoints", MAX_ENDPOINTS, |spec, scale| scale.tasks.saturating_mul(endpoints_of_task(spec))),
];

/// `before` is the stored record of the service; `None` for a new one.
pub fn check_service(step: &Step<'_>, service: &Service, before: Option<&Service>) -> Result<(), Refusal> {
    check_tasks(step, service, before)?;
    let added = spec_bytes(service).saturating_sub(before.map_or(0, spec_bytes));
    Quota::of(step).map_or(Ok(()), |quota| quota.check_spec_bytes(added))
}

/// As [`check_service`], without the size of the specs. A rollback returns to a spec that is already stored.
pub fn check_tasks(step: &Step<'_>, service: &Service, before: Option<&Service>) -> Result<(), Refusal> {
    let Some(quota) = Quota::of(step) else { return Ok(()) };
    let nodes = step.state.nodes().filter(|node| node.engine.is_some()).count();
    for (what, limit, demand) in DEMANDS {
        let amount = |service: &Service| quota.amount(service, nodes, demand);
        let added = amount(service).saturating_sub(before.map_or(0, amount));
        quota.check(what, limit, added, quota.state.services().map(|other| (&other.stack, amount(other))))?;
    }
    quota.check_volumes(service, before, nodes)?;
    let names = |service: &Service| count_names(quota.state, service);
    let added = names(service).saturating_sub(before.map_or(0, names));
    quota.check(
        "DNS names",
        MAX_NAMES,
        added,
        quota.state.services().map(|other| (&other.stack, names(other))),
    )?;
    let added = chosen_ports(service).saturating_sub(before.map_or(0, chosen_ports));
    let limit = usize::from(PortRange::CHOSEN.last - PortRange::CHOSEN.first) + 1;
    let usage = quota.state.services().map(|other| (&other.stack, chosen_ports(other)));
    quota.check("ports from 30000 to 32767", limit, added, usage)
}

pub fn check_network(step: &Step<'_>, network: &Network) -> Result<(), Refusal> {
    let (Some(quota), Some(cluster)) = (Quota::of(step), step.state.cluster()) else { return Ok(()) };
    quota.check("networks", MAX_NETWORKS, 1, quota.state.networks().map(|other| (&other.stack, 1)))?;
    let (pools, prefix) = (&cluster.settings.default_addr_pools, cluster.settings.subnet_prefix);
    let blocks = |length: u8| 2_usize.saturating_pow(prefix.saturating_sub(length).into());
    let is_pooled = |subnet: &IpNet| pools.iter().any(|pool| IpNet::V4(*pool).contains(subnet));
    let amount = |network: &Network| -> usize {
        let pooled = network.subnets.iter().map(|subnet| subnet.cidr).filter(is_pooled);
        pooled.map(|subnet| blocks(subnet.prefix_len())).sum()
    };
    let limit = pools.iter().map(|pool| blocks(pool.prefix_len())).sum();
    let usage = quota.state.networks().map(|other| (&other.stack, amount(other)));
    quota.check("subnets of the address pools", limit, amount(network), usage)
}

pub fn check_new_image(step: &Step<'_>, removed: &[&ImageRef]) -> Result<(), Refusal> {
    let Some(quota) = Quota::of(step) else { return Ok(()) };
    let usage = quota.state.images_without(None, removed).map(|image| (&image.stack, 1));
    quota.check("images", MAX_IMAGES, 1, usage)
}

pub fn check_new_file(step: &Step<'_>, bytes: usize) -> Result<(), Refusal> {
    let Some(quota) = Quota::of(step) else { return Ok(()) };
    let usage = quota.state.files().map(|file| (&file.stack, 1));
    quota.check("secrets and configs", MAX_SECRETS_AND_CONFIGS, 1, usage)?;
    quota.check_file_bytes(bytes)
}

/// New data also gives each service that uses it another spec.
pub fn check_new_data(step: &Step<'_>, file: SecretOrConfigId, bytes: usize) -> Result<(), Refusal> {
    let Some(quota) = Quota::of(step) else { return Ok(()) };
    quota.check_file_bytes(bytes)?;
    quota.check_spec_bytes(quota.state.services_using(file).map(|user| size::of_service(&user.spec)).sum())
}

impl<'s> Quota<'s> {
    /// `None` if no quota applies to the command.
    fn of(step: &'s Step<'_>) -> Option<Self> {
        let grants = step.deployer.as_ref().filter(|_| step.state.feature_level() >= TENANT_LEVEL)?;
        Some(Self { state: &*step.state, stack: &grants.stack })
    }

    /// `limit` is that of the cluster, and `usage` lists the objects of all stacks.
    fn check(
        &self,
        what: &str,
        limit: usize,
        added: usize,
        usage: impl Iterator<Item = Usage<'s>>,
    ) -> Result<(), Refusal> {
        if added == 0 {
            return Ok(());
        }
        let (mut wanted, mut total) = (added, added);
        for (stack, amount) in usage {
            total = total.saturating_add(amount);
            if stack.as_deref() == Some(self.stack) {
                wanted = wanted.saturating_add(amount);
            }
        }
        let quota = limit.div_ceil(STACK_QUOTA_DIVISOR);
        if wanted > quota {
            return Err(Refusal::StackQuota { stack: self.stack.into(), what: what.into(), wanted, quota });
        }
        let limit = limit - limit / ADMIN_RESERVE_DIVISOR;
        if total > limit {
            return Err(Refusal::AdminReserve { what: what.into(), limit });
        }
        Ok(())
    }

    fn check_spec_bytes(&self, added: usize) -> Result<(), Refusal> {
        let usage = self.state.services().map(|service| (&service.stack, spec_bytes(service)));
        self.check("bytes of service specs", MAX_SPEC_BYTES, added, usage)
    }

    fn check_file_bytes(&self, added: usize) -> Result<(), Refusal> {
        let usage = self.state.files().map(|file| (&file.stack, file.bytes()));
        self.check("bytes of secrets and configs", MAX_FILE_BYTES, added, usage)
    }

    /// Records outlive their services, and pending replicas have none yet. So both the records and the specs count.
    fn check_volumes(
        &self,
        service: &Service,
        before: Option<&Service>,
        nodes: usize,
    ) -> Result<(), Refusal> {
        let demand: Demand = |spec, scale| scale.slots.saturating_mul(spec.local_volumes.len());
        let slots = |service: &Service| self.scale(service, &service.spec, nodes).slots;
        let kept = before.map_or(0, |before| {
            let names = service.spec.local_volumes.iter();
            names.filter(|name| before.spec.local_volumes.contains(name)).count() * slots(before)
        });
        let added = slots(service).saturating_mul(service.spec.local_volumes.len()).saturating_sub(kept);
        let records = self.state.volumes().chain(self.state.global_volumes());
        let planned = self.state.services().map(|other| (&other.stack, self.amount(other, nodes, demand)));
        let usage = records.map(|volume| (&volume.stack, 1)).chain(planned);
        self.check("volume records", MAX_VOLUMES, added, usage)
    }

    /// An automatic rollback is never rejected, so its target counts for as long as it can happen.
    fn amount(&self, service: &Service, nodes: usize, demand: Demand) -> usize {
        if self.state.step_owner(service).is_some() {
            return 0;
        }
        let may_roll_back = service.spec.may_roll_back(service.has_safe_defaults)
            && (!service.is_good || service.is_paused() || service.is_in_update());
        let of_spec = |spec: &StoredSpec| demand(spec, self.scale(service, spec, nodes));
        let target = service.previous.as_ref().filter(|_| may_roll_back);
        of_spec(&service.spec).max(target.map_or(0, |target| of_spec(&target.spec)))
    }

    /// A global service of the deployer's stack counts all `nodes` that take tasks, because it has no tasks yet when it is checked.
    fn scale(&self, service: &Service, spec: &StoredSpec, nodes: usize) -> Scale {
        let (tasks, slots) = match spec.mode {
            ServiceMode::Replicated { replicas } => (replicas as usize, replicas as usize),
            ServiceMode::ReplicatedJob { concurrent, completions } => {
                (concurrent.min(completions) as usize, completions as usize)
            }
            ServiceMode::Global | ServiceMode::GlobalJob if service.stack.as_deref() == Some(self.stack) => {
                (nodes, nodes)
            }
            ServiceMode::Global | ServiceMode::GlobalJob => {
                let slots = self.state.recorded_slots(service.id).count();
                (slots, slots)
            }
        };
        Scale { tasks, slots }
    }
}

/// The leader creates the jobs of steps without a quota, so their service is charged for them in advance.
fn with_step_jobs(spec: &StoredSpec) -> usize {
    1 + spec.hook_steps as usize
}

fn spec_bytes(service: &Service) -> usize {
    size::of_versions(service).saturating_mul(with_step_jobs(&service.spec))
}

/// The service's ports in the range from which the cluster chooses.
fn chosen_ports(service: &Service) -> usize {
    let on_mesh = service.ports.iter().map(|open| open.port.published);
    let numbers = on_mesh.chain(service.spec.fixed_host_ports().map(|binding| binding.port));
    numbers.filter(|number| (PortRange::CHOSEN.first..=PortRange::CHOSEN.last).contains(number)).count()
}
