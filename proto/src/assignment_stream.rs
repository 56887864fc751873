//! Encodes a stream of assignments so that it carries a spec once, however many tasks have it and however often they change.
//!
//! A task whose spec the receiver already has names a task with that spec instead. Both sides forget a spec with its last task, and all
//! specs with each complete assignment, so they need no further messages to agree.

use crate::assignment::without_tasks;
use crate::convert::{ConvertError, ID, parse};
use crate::v1::change::Change as WireChange;
use crate::v1::manager_message::Message;
use crate::v1::{self};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use swarm_model::{
    AssignedTask, Assignment, Change, NodeAssignment, RegistryLogin, Revision, SecretOrConfigRef, ServiceId,
    TaskId,
};

/// The parts of a task that come from its service, and that may be large.
#[derive(Clone)]
struct SharedSpec {
    labels: Arc<BTreeMap<String, String>>,
    files: Arc<[SecretOrConfigRef]>,
    template: Arc<str>,
    login: Option<Arc<RegistryLogin>>,
}

impl SharedSpec {
    fn take_from(task: &mut AssignedTask) -> Self {
        Self {
            labels: take(&mut task.service_labels),
            files: take(&mut task.files),
            template: take(&mut task.template),
            login: task.login.take(),
        }
    }

    fn put_into(self, task: &mut AssignedTask) {
        task.service_labels = self.labels;
        task.files = self.files;
        task.template = self.template;
        task.login = self.login;
    }

    fn is_same(&self, other: &Self) -> bool {
        (Arc::ptr_eq(&self.template, &other.template) || self.template == other.template)
            && (&self.labels, &self.files, &self.login) == (&other.labels, &other.files, &other.login)
    }
}

/// The sending side of one stream. The receiver must get every message, in order.
#[derive(Default)]
pub struct AssignmentEncoder {
    /// The specs that the receiver has, each with its tasks.
    specs: BTreeMap<ServiceId, Vec<(SharedSpec, BTreeSet<TaskId>)>>,
    services: BTreeMap<TaskId, ServiceId>,
}

impl AssignmentEncoder {
    pub fn encode(&mut self, assignment: &Assignment) -> v1::ManagerMessage {
        let message = match assignment {
            Assignment::Complete(assigned) => Message::Complete(self.complete(assigned)),
            Assignment::Incremental { applies_to, results_in, changes } => {
                Message::Incremental(self.incremental(*applies_to, *results_in, changes))
            }
        };
        v1::ManagerMessage { message: Some(message) }
    }

    pub fn complete(&mut self, assigned: &NodeAssignment) -> v1::CompleteAssignment {
        *self = Self::default();
        let tasks = assigned.tasks.values().map(|task| self.task(task)).collect();
        v1::CompleteAssignment { tasks, ..without_tasks(assigned) }
    }

    pub fn incremental(
        &mut self,
        applies_to: Revision,
        results_in: Revision,
        changes: &[Change],
    ) -> v1::IncrementalAssignment {
        let changes = changes.iter().map(|change| self.change(change)).collect();
        v1::IncrementalAssignment { applies_to, results_in, changes }
    }

    fn change(&mut self, change: &Change) -> v1::Change {
        match change {
            Change::PutTask(task) => v1::Change { change: Some(WireChange::PutTask(self.task(task))) },
            Change::DropTask(id) => {
                self.forget(*id);
                change.into()
            }
            other => other.into(),
        }
    }

    fn task(&mut self, task: &AssignedTask) -> v1::AssignedTask {
        let mut bare = task.clone();
        let spec = SharedSpec::take_from(&mut bare);
        // A task that was sent before may refer to its own earlier spec. So the holder is looked up before that spec is forgotten.
        let holder = self.holder_of(task.service, &spec);
        self.forget(task.id);
        self.remember(task, spec);
        match holder {
            Some(holder) => v1::AssignedTask { spec_of_task: holder.to_string(), ..(&bare).into() },
            None => task.into(),
        }
    }

    /// The holder of a spec: a task that has it, and that the receiver knows.
    fn holder_of(&self, service: ServiceId, spec: &SharedSpec) -> Option<TaskId> {
        let (_, tasks) = self.specs.get(&service)?.iter().find(|(sent, _)| sent.is_same(spec))?;
        tasks.first().copied()
    }

    fn remember(&mut self, task: &AssignedTask, spec: SharedSpec) {
        self.services.insert(task.id, task.service);
        let known = self.specs.entry(task.service).or_default();
        match known.iter_mut().find(|(sent, _)| sent.is_same(&spec)) {
            Some((_, tasks)) => {
                tasks.insert(task.id);
            }
            None => known.push((spec, [task.id].into())),
        }
    }

    fn forget(&mut self, task: TaskId) {
        let Some(service) = self.services.remove(&task) else { return };
        let Some(known) = self.specs.get_mut(&service) else { return };
        for (_, tasks) in known.iter_mut() {
            tasks.remove(&task);
        }
        known.retain(|(_, tasks)| !tasks.is_empty());
        if known.is_empty() {
            self.specs.remove(&service);
        }
    }
}

/// The receiving side of one stream. It also reads streams in which each task has its own spec. After an error the stream cannot continue.
#[derive(Default)]
pub struct AssignmentDecoder {
    specs: BTreeMap<TaskId, SharedSpec>,
}

impl AssignmentDecoder {
    /// `None` for a message that is not an assignment.
    pub fn decode(&mut self, message: v1::ManagerMessage) -> Option<Result<Assignment, ConvertError>> {
        match message.message? {
            Message::Complete(complete) => Some(self.complete(complete).map(Assignment::Complete)),
            Message::Incremental(step) => Some(self.incremental(step)),
            Message::Welcome(_) | Message::Heartbeat(_) | Message::Question(_) => None,
        }
    }

    pub fn complete(&mut self, mut complete: v1::CompleteAssignment) -> Result<NodeAssignment, ConvertError> {
        self.specs.clear();
        let tasks =
            take(&mut complete.tasks).into_iter().map(|task| self.task(task).map(|task| (task.id, task)));
        Ok(NodeAssignment { tasks: tasks.collect::<Result<_, _>>()?, ..complete.try_into()? })
    }

    pub fn incremental(&mut self, step: v1::IncrementalAssignment) -> Result<Assignment, ConvertError> {
        let changes = step.changes.into_iter().map(|change| self.change(change)).collect::<Result<_, _>>()?;
        Ok(Assignment::Incremental { applies_to: step.applies_to, results_in: step.results_in, changes })
    }

    fn change(&mut self, change: v1::Change) -> Result<Change, ConvertError> {
        if let Some(WireChange::PutTask(task)) = change.change {
            return Ok(Change::PutTask(Box::new(self.task(task)?)));
        }
        let change = Change::try_from(change)?;
        if let Change::DropTask(id) = &change {
            self.specs.remove(id);
        }
        Ok(change)
    }

    fn task(&mut self, mut task: v1::AssignedTask) -> Result<AssignedTask, ConvertError> {
        let holder = take(&mut task.spec_of_task);
        let mut task = AssignedTask::try_from(task)?;
        let spec = if holder.is_empty() { SharedSpec::take_from(&mut task) } else { self.spec_of(&holder)? };
        self.specs.insert(task.id, spec.clone());
        spec.put_into(&mut task);
        Ok(task)
    }

    fn spec_of(&self, holder: &str) -> Result<SharedSpec, ConvertError> {
        let known = self.specs.get(&parse("spec_of_task", holder, ID)?).cloned();
        known.ok_or_else(|| ConvertError::new("spec_of_task", &holder, "a task that was sent before"))
    }
}
