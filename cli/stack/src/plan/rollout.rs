//! Predicts what the step of a service will do: whether it starts containers, runs a hook or waits at canaries.

use super::changes::{Change, comparable, exact_changes, has_other_container};
use super::claims::{Claim, ports_and_routes};
use super::graph::{Graph, StepId};
use super::{Action, Deployed, DeployedService};
use crate::StackService;
use swarm_model::{PRE_START_LABEL, ServiceMode};
use swarm_spec::{ServiceSpec, canaries};

pub struct Rollout<'s> {
    /// The service's last step.
    pub id: StepId,
    pub service: &'s StackService,
    /// `None` if the step creates the service.
    pub known: Option<&'s DeployedService>,
    /// The spec after the step.
    pub spec: ServiceSpec,
    changes: Vec<Change>,
}

impl<'s> Rollout<'s> {
    pub fn of(service: &'s StackService, graph: &Graph, deployed: &'s Deployed) -> Option<Self> {
        let (id, step) = graph.last_step(&service.name)?;
        let known = deployed.services.get(&service.name);
        let (known, spec, changes) = match &step.action {
            Action::CreateService(spec) => (None, spec.as_ref(), Vec::new()),
            Action::UpdateService { spec, changes, .. } => (known, spec.as_ref(), changes.clone()),
            _ => (known, &known?.spec, Vec::new()),
        };
        Some(Self { id, service, known, spec: spec.clone(), changes })
    }

    pub fn has_replicas(&self) -> bool {
        has_replicas(&self.spec)
    }

    pub fn changes_image(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, Change::Image { .. }))
    }

    /// True if no task runs the container of `spec`. Only such a container passes the gates, and can be held.
    pub fn is_new_container(&self, spec: &ServiceSpec) -> bool {
        let Some(known) = self.known else { return true };
        let current = (!known.is_start_held && !known.has_failed_hook).then_some(&known.spec);
        let stable = known.previous.as_ref().filter(|_| known.has_unfinished_update && known.has_started());
        let mut in_use = current.into_iter().chain(stable);
        self.changes.iter().any(|change| matches!(change, Change::SecretOrConfigData(..)))
            || in_use.all(|old| has_other_container(old, spec, &exact_changes(old, spec)))
    }

    /// False if the step starts at most further replicas of a version that runs already.
    pub fn starts_version(&self) -> bool {
        let Some(known) = self.known else { return true };
        if self.changes.is_empty() {
            return false;
        }
        let resumes = known.is_rollout_paused || known.has_given_up || !has_replicas(&known.spec);
        resumes
            || self.is_new_container(&self.spec)
            || comparable(known.spec.clone()).task != comparable(self.spec.clone()).task
    }

    /// True if this release or an earlier one rolls out a version.
    pub fn is_under_way(&self) -> bool {
        self.starts_version() || self.known.is_some_and(|known| known.is_gated || known.has_unfinished_update)
    }

    /// The hook runs only if the service has replicas.
    pub fn is_hook_due(&self) -> bool {
        self.has_hook() && self.is_gated()
    }

    pub fn has_hook(&self) -> bool {
        self.spec.labels.contains_key(PRE_START_LABEL)
    }

    pub fn drops_port(&self) -> bool {
        let had = self.known.map(|known| ports_and_routes(&known.spec)).unwrap_or_default();
        had.difference(&ports_and_routes(&self.spec)).any(|claim| matches!(claim, Claim::Port { .. }))
    }

    pub fn has_canaries(&self) -> bool {
        canaries(&self.spec.labels).is_ok_and(|count| count > 0)
            && self.known.is_some_and(|known| known.has_started() && has_replicas(&known.spec))
            && self.has_replicas()
            && self.is_gated()
    }

    fn is_gated(&self) -> bool {
        let stays_gated = |known: &DeployedService| {
            known.is_gated && !has_other_container(&known.spec, &self.spec, &self.changes)
        };
        self.is_new_container(&self.spec) || self.known.is_some_and(stays_gated)
    }
}

fn has_replicas(spec: &ServiceSpec) -> bool {
    spec.mode.resolve() != Some(ServiceMode::Replicated { replicas: 0 })
}
