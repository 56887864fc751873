//! Reads a stack's services and tasks with three requests, and turns them into the facts for `swarm_release`.

use crate::client::Client;
use crate::error::CliError;
use crate::render::gates::{awaits_hook, awaits_promotion, last_hook, promotable_since_ms};
use crate::stdio::say;
use crate::verbs::service::spec_of;
use crate::verbs::service::stopping::{Leftovers, Nodes, is_active};
use crate::verbs::stack::cluster::stack_of;
use std::collections::BTreeMap;
use swarm_model::{HookFailure, HookState};
use swarm_proto::v1;
use swarm_release::{HookFacts, ServiceFacts, StackFacts, TaskFacts};

pub struct Snapshot {
    /// By name.
    pub services: BTreeMap<String, v1::Service>,
    pub nodes: Nodes,
    /// The tasks of the stack's removed services that have not exited.
    pub leftovers: Vec<v1::Task>,
    /// By the service's ID, the most recently changed one last.
    tasks: BTreeMap<String, Vec<v1::Task>>,
    steps: Vec<v1::Task>,
}

impl Snapshot {
    pub async fn read(client: &Client, stack: &str) -> Result<Self, CliError> {
        let services = client.services("").await?;
        let (tasks, nodes) = tokio::try_join!(client.tasks_and_steps(), client.nodes())?;
        Ok(Self::new(stack, services, tasks, nodes))
    }

    /// For the warnings after a verdict, which a failed read must not change.
    pub async fn read_or_warn(client: &Client, stack: &str) -> Self {
        match client.persist(|| Self::read(client, stack)).await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                say(&format!("warning: cannot check the stack's tasks: {}", error.without_help()));
                Self::new(stack, Vec::new(), Vec::new(), Vec::new())
            }
        }
    }

    fn new(stack: &str, services: Vec<v1::Service>, mut tasks: Vec<v1::Task>, nodes: Vec<v1::Node>) -> Self {
        let leftovers = Leftovers::new(stack, &services);
        let own =
            services.into_iter().filter(|service| stack_of(&service.document).as_deref() == Some(stack));
        let mut snapshot = Self {
            services: own.map(|service| (service.name.clone(), service)).collect(),
            nodes: Nodes::new(nodes),
            leftovers: Vec::new(),
            tasks: BTreeMap::new(),
            steps: Vec::new(),
        };
        tasks.sort_by_key(|task| task.revision);
        for task in tasks {
            if !task.step_of.is_empty() {
                snapshot.steps.push(task);
            } else if leftovers.contains(&task) {
                snapshot.leftovers.push(task);
            } else {
                snapshot.tasks.entry(task.service.clone()).or_default().push(task);
            }
        }
        snapshot
    }

    pub fn tasks_of(&self, service: &v1::Service) -> &[v1::Task] {
        self.tasks.get(&service.id).map_or(&[], Vec::as_slice)
    }

    pub fn running_step(&self, service: &v1::Service) -> Option<&v1::Task> {
        let mut own = self.steps.iter().filter(|task| task.step_of == service.id);
        own.find(|task| is_active(task) && self.nodes.can_report(&task.node))
    }

    pub fn facts(&self) -> StackFacts {
        let mut facts = StackFacts::default();
        for (name, service) in &self.services {
            facts.is_scheduling_paused |= service.is_scheduling_paused;
            facts.services.insert(name.clone(), self.service_facts(service));
        }
        for task in &self.leftovers {
            facts.leftovers.entry(task.service_name.clone()).or_default().push(self.task_facts(task, None));
        }
        facts
    }

    pub fn service_facts(&self, service: &v1::Service) -> ServiceFacts {
        let spec = spec_of(service).unwrap_or_default();
        let (pending, placed): (Vec<_>, Vec<_>) =
            self.tasks_of(service).iter().partition(|task| is_pending(task));
        let mut reasons = pending.iter().flat_map(|task| &task.status).map(|status| &status.message);
        ServiceFacts {
            is_job: spec.mode.is_job(),
            is_scheduled: service.schedule().is_some(),
            next_run_ms: service.schedule().map_or(0, |schedule| schedule.next_ms),
            is_good: service.is_good,
            update: service.update.as_ref().and_then(v1::ServiceUpdate::to_model),
            wanted: service.wanted as usize,
            completed: service.completed as usize,
            given_up: service.given_up.map_or_else(|| self.failed_tasks(service), |slots| slots as usize),
            max_attempts: spec.task.restart_policy.max_attempts,
            awaits_hook: awaits_hook(service),
            hook: last_hook(service).map(hook_facts),
            is_step_running: self.running_step(service).is_some(),
            awaits_promotion: awaits_promotion(service),
            is_promotable: promotable_since_ms(service).is_some(),
            obstacle: reasons.find(|reason| !reason.is_empty()).cloned(),
            tasks: placed.iter().map(|task| self.task_facts(task, Some(service.version))).collect(),
            ..ServiceFacts::default()
        }
    }

    /// Managers that do not count the slots which have given up leave their tasks wanted.
    fn failed_tasks(&self, service: &v1::Service) -> usize {
        let current =
            self.tasks_of(service).iter().filter(|task| task.wanted && task.version == service.version);
        current.flat_map(|task| &task.status).filter(|status| status.state() == v1::TaskState::Failed).count()
    }

    fn task_facts(&self, task: &v1::Task, current_version: Option<u64>) -> TaskFacts {
        TaskFacts {
            hostname: self.nodes.hostname(&task.node),
            is_reachable: self.nodes.can_report(&task.node),
            is_current: current_version == Some(task.version),
            slot: task.slot,
            wanted: task.wanted,
            status: task.status.clone().unwrap_or_default().into(),
        }
    }
}

fn is_pending(task: &v1::Task) -> bool {
    task.status.as_ref().is_none_or(|status| status.state() == v1::TaskState::Pending)
}

fn hook_facts(hook: &v1::Hook) -> HookFacts {
    let state = match hook.state() {
        v1::HookState::Running => HookState::Running,
        v1::HookState::Succeeded => HookState::Succeeded,
        v1::HookState::Failed => {
            HookState::Failed(HookFailure { error: hook.error.clone(), details: hook.details.clone() })
        }
        v1::HookState::Unspecified => HookState::Superseded,
    };
    HookFacts { is_current: hook.is_current, state, begun: hook.jobs.len(), steps: hook.steps }
}
