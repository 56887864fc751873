//! Decides which containers belong to this node's tasks.
//!
//! Labels do not show that: `docker commit` copies them to an image, and tools that recreate a container copy its name too. So the node
//! records the IDs. A name counts only where the record cannot have the ID: for a container whose creation was interrupted, and once after
//! the record was lost or restored from a backup, or a release without one has run.

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use swarm_model::TaskId;

/// Labels of a task's container, as in Docker Swarm.
pub const NODE_LABEL: &str = "com.docker.swarm.node.id";
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";
pub const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
/// Has [`TaskContainers::serial`] at the creation of the container. A copy inherits it, so only the node can exceed the recorded number.
pub const SERIAL_LABEL: &str = "swarm.container-serial";

const PREVIOUS_SUFFIX: &str = ".previous";
/// How many unfinished creations of tasks that are gone stay in the record, because the engine may still complete them.
const MAX_ABANDONED: usize = 64;

/// A container with the labels of a task of this node. It may belong to a user.
#[derive(Debug, Clone, Copy)]
pub struct LabeledContainer<'a> {
    pub id: &'a str,
    pub name: &'a str,
    /// In seconds since 1970.
    pub created: i64,
    pub task: TaskId,
    pub task_name: &'a str,
    /// 0 without a [`SERIAL_LABEL`].
    pub serial: u64,
}

impl LabeledContainer<'_> {
    fn role_by_name(&self) -> Option<ContainerRole> {
        role_by_name(self.name, self.task_name)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContainerRole {
    /// The only container of its task that may run.
    Current,
    /// It was replaced, and is kept for its output.
    Previous,
}

/// The record of this node's task containers. The default is a record that is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskContainers {
    by_id: BTreeMap<String, (TaskId, ContainerRole)>,
    /// The names of the containers that the engine was asked to create, until their IDs are known.
    creating: BTreeMap<TaskId, String>,
    serial: u64,
    is_complete: bool,
}

impl TaskContainers {
    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut record = Self { is_complete: true, ..Self::default() };
        for line in text.lines() {
            let (kind, rest) = line.split_once(' ')?;
            if kind == "serial" {
                record.serial = rest.parse().ok()?;
                continue;
            }
            let (task, container) = rest.split_once(' ')?;
            let (task, container): (TaskId, _) = (task.parse().ok()?, container.to_owned());
            if kind == "creating" {
                record.creating.insert(task, container);
            } else {
                let mut roles = [ContainerRole::Current, ContainerRole::Previous].into_iter();
                record.by_id.insert(container, (task, roles.find(|role| role.keyword() == kind)?));
            }
        }
        Some(record)
    }

    /// The task and the role of the container with this full ID. `None` if it is not a container of this node's tasks.
    pub fn find(&self, id: &str) -> Option<(TaskId, ContainerRole)> {
        self.by_id.get(id).copied()
    }

    /// The ID of the task's current container. A user may have removed the container.
    pub fn current(&self, task: TaskId) -> Option<&str> {
        let found = self.by_id.iter().find(|(_, entry)| **entry == (task, ContainerRole::Current));
        found.map(|(id, _)| id.as_str())
    }

    /// All containers, with their tasks and roles.
    pub fn iter(&self) -> impl Iterator<Item = (&str, TaskId, ContainerRole)> {
        self.by_id.iter().map(|(id, (task, role))| (id.as_str(), *task, *role))
    }

    /// How many creations the node has begun.
    pub fn serial(&self) -> u64 {
        self.serial
    }

    /// Call this, and save the record, before the engine creates a container. No container may have the name by then.
    pub fn note_creating(&mut self, task: TaskId, name: &str) {
        self.retire_current(task);
        self.creating.insert(task, name.to_owned());
        self.serial = self.serial.saturating_add(1);
    }

    /// True if the engine may still create a container for a task that is not in `assigned`.
    pub fn has_abandoned_creation(&self, assigned: &BTreeSet<TaskId>) -> bool {
        self.creating.keys().any(|task| !assigned.contains(task))
    }

    pub fn note_created(&mut self, task: TaskId, id: &str) {
        self.retire_current(task);
        self.creating.remove(&task);
        self.by_id.insert(id.to_owned(), (task, ContainerRole::Current));
    }

    fn retire_current(&mut self, task: TaskId) {
        for (_, role) in self.by_id.values_mut().filter(|(owner, _)| *owner == task) {
            *role = ContainerRole::Previous;
        }
    }

    /// Records the containers that the engine has created without this node learning their IDs.
    pub fn claim_created(&mut self, listed: &[LabeledContainer<'_>]) {
        for container in listed {
            let is_awaited = self.creating.get(&container.task).is_some_and(|name| name == container.name);
            if is_awaited && self.find(container.id).is_none() {
                self.note_created(container.task, container.id);
            }
        }
    }

    /// Completes the record. Call this while no task starts. `listed` has all containers with this node's label, and `reported` has the
    /// container IDs in the statuses of the node's tasks.
    pub fn recover(&mut self, listed: &[LabeledContainer<'_>], reported: &BTreeSet<String>) {
        self.claim_created(listed);
        // The record is older than these containers, for example because it was restored from a backup.
        let newer: Vec<_> =
            listed.iter().copied().filter(|container| container.serial > self.serial).collect();
        self.claim_by_name(&newer, reported);
        self.serial = newer.iter().map(|container| container.serial).max().unwrap_or(self.serial);
        // A release without a record has run since this one was written.
        let is_outdated = listed.iter().any(|container| {
            container.role_by_name().is_some()
                && reported.contains(container.id)
                && self.find(container.id).is_none()
        });
        if !self.is_complete || is_outdated {
            self.claim_by_name(listed, reported);
        }
        self.is_complete = true;
    }

    fn claim_by_name(&mut self, listed: &[LabeledContainer<'_>], reported: &BTreeSet<String>) {
        let mut candidates = BTreeSet::new();
        for container in listed {
            let role = container.role_by_name().or(self.find(container.id).map(|(_, role)| role));
            let is_reported = reported.contains(container.id);
            if role == Some(ContainerRole::Previous) {
                self.by_id.insert(container.id.to_owned(), (container.task, ContainerRole::Previous));
            } else if role.is_some() || is_reported {
                // A status alone ranks last. It shows a renamed container, but older releases also reported users' containers.
                let rank = (role.is_some(), is_reported, container.created);
                candidates.insert((container.task, rank, container.id));
            }
        }
        // The last candidate of each task has the highest rank.
        let best: BTreeMap<TaskId, &str> = candidates.into_iter().map(|(task, _, id)| (task, id)).collect();
        for (task, id) in best {
            self.note_created(task, id);
        }
    }

    /// Forgets the containers that no longer exist. `listed` has all containers of the tasks for which `is_covered` is true.
    pub fn forget_missing(&mut self, listed: &[LabeledContainer<'_>], is_covered: impl Fn(TaskId) -> bool) {
        let existing: BTreeSet<&str> = listed.iter().map(|container| container.id).collect();
        self.by_id.retain(|id, (task, _)| !is_covered(*task) || existing.contains(id.as_str()));
        if self.creating.keys().filter(|task| is_covered(**task)).count() > MAX_ABANDONED {
            self.creating.retain(|task, _| !is_covered(*task));
        }
    }
}

impl fmt::Display for TaskContainers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "serial {}", self.serial)?;
        for (id, (task, role)) in &self.by_id {
            writeln!(f, "{} {task} {id}", role.keyword())?;
        }
        self.creating.iter().try_for_each(|(task, name)| writeln!(f, "creating {task} {name}"))
    }
}

impl ContainerRole {
    fn keyword(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Previous => "previous",
        }
    }
}

/// The role for which a node gives a container this name. `None` if only a user can have chosen the name.
pub fn role_by_name(name: &str, task_name: &str) -> Option<ContainerRole> {
    match name.strip_prefix(task_name)? {
        "" => Some(ContainerRole::Current),
        PREVIOUS_SUFFIX => Some(ContainerRole::Previous),
        suffix => suffix.strip_prefix('.')?.parse::<usize>().ok().map(|_| ContainerRole::Current),
    }
}

pub fn previous_container_name(task_name: &str) -> String {
    format!("{task_name}{PREVIOUS_SUFFIX}")
}

/// The name for a task's new container: that of the task, with a number if a user's copy has taken it.
pub fn free_container_name(task_name: &str, taken: &[&str]) -> String {
    let (mut name, mut number) = (task_name.to_owned(), 1_usize);
    while taken.contains(&name.as_str()) {
        number += 1;
        name = format!("{task_name}.{number}");
    }
    name
}

#[cfg(test)]
mod tests;
