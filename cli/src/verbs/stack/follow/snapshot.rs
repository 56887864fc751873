//! Reads a stack's services and tasks with three requests, and turns them into the facts for `swarm_release`.

use crate::client::Client;
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::service::facts::{service_facts, task_facts};
use crate::verbs::service::stopping::{Leftovers, Nodes, is_active};
use crate::verbs::stack::cluster::stack_of;
use std::collections::BTreeMap;
use swarm_proto::v1;
use swarm_release::{ServiceFacts, StackFacts};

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
            facts.leftovers.entry(task.service_name.clone()).or_default().push(task_facts(
                task,
                None,
                &self.nodes,
            ));
        }
        facts
    }

    pub fn service_facts(&self, service: &v1::Service) -> ServiceFacts {
        let is_step_running = self.running_step(service).is_some();
        ServiceFacts { is_step_running, ..service_facts(service, self.tasks_of(service), &self.nodes) }
    }
}
