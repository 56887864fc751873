//! A host: a model of its engine and of its task runners, around the real `TaskHistory`.

use crate::app::{Behavior, Data};
use crate::disk::Disk;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_model::{AssignedTask, FailureReason, Headroom, JobOrigin, NodeId, ServiceId, TaskId, TaskStatus};
use swarm_services::{Action, Container, ContainerState, ExitCause, Health, TaskHistory, TaskTemplate};

const PULL_MS: u64 = 1_500;
/// On h1, a healthy server needs this long to become ready.
const SLOW_START_MS: u64 = 10_000;
const STOP_MS: u64 = 2_000;
const RECHECK_DATA: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub struct SimContainer {
    pub id: String,
    pub service: ServiceId,
    /// Set for the container of a step: the service that has the hook.
    pub step_of: Option<ServiceId>,
    pub slot: u32,
    pub image: String,
    pub data: Data,
    pub started_ms: u64,
    ready_ms: u64,
    /// When it exits, and with which code.
    pub exit: Option<(u64, i32)>,
    /// True if the managers could not reach it at some time, so that they may have replaced it without waiting.
    pub was_cut_off: bool,
}

impl SimContainer {
    pub fn is_running(&self, now_ms: u64) -> bool {
        self.exit.is_none_or(|(at_ms, _)| at_ms > now_ms)
    }
}

struct Runner {
    task: AssignedTask,
    template: TaskTemplate,
    history: TaskHistory,
    status: Option<TaskStatus>,
}

pub struct Host {
    number: usize,
    pub disk: Disk,
    pub node: NodeId,
    pub is_member: bool,
    pub is_connected: bool,
    /// Set while it is cut off for only a few seconds.
    pub returns_ms: Option<u64>,
    pub daemon_restarts: u32,
    /// When each image is, or will be, on the host.
    images: BTreeMap<String, u64>,
    /// The last container of each task.
    pub containers: BTreeMap<TaskId, SimContainer>,
    runners: BTreeMap<TaskId, Runner>,
    /// When something happens here without a new assignment.
    pub due_ms: Option<u64>,
}

/// An attempt to start a task. `container` is `None` if it failed.
pub struct Attempt {
    pub task: AssignedTask,
    pub container: Option<SimContainer>,
    /// True if its local volume had no files.
    pub is_on_empty_volume: bool,
}

impl Host {
    pub fn new(number: usize, node: NodeId) -> Self {
        let (disk, images, containers, runners) = Default::default();
        Self {
            number,
            disk,
            node,
            is_member: true,
            is_connected: true,
            returns_ms: None,
            daemon_restarts: 0,
            images,
            containers,
            runners,
            due_ms: None,
        }
    }

    pub fn has_image(&self, image: &str, now_ms: u64) -> bool {
        self.images.get(image).is_some_and(|at_ms| *at_ms <= now_ms)
    }

    pub fn assign(&mut self, tasks: BTreeMap<TaskId, AssignedTask>) {
        let ids: BTreeSet<TaskId> = tasks.keys().copied().collect();
        self.runners.retain(|id, _| ids.contains(id));
        self.containers.retain(|id, _| ids.contains(id));
        for (id, task) in tasks {
            let parse = |task: &AssignedTask| TaskTemplate::parse(&task.template).unwrap_or_default();
            match self.runners.get_mut(&id) {
                Some(runner) if runner.task.template == task.template => runner.task = task,
                Some(runner) => (runner.template, runner.task) = (parse(&task), task),
                None => drop(self.runners.insert(
                    id,
                    Runner { template: parse(&task), task, history: TaskHistory::default(), status: None },
                )),
            }
        }
    }

    /// The daemon forgets everything but its assignment.
    pub fn restart_daemon(&mut self) {
        self.daemon_restarts += 1;
        self.runners.values_mut().for_each(|runner| (runner.history, runner.status) = Default::default());
    }

    /// The statuses that differ from the managers' records.
    pub fn reports(&self, level: u32) -> Vec<(TaskId, TaskStatus)> {
        let outdated = |runner: &Runner| {
            Some((runner.task.id, runner.status.as_ref()?.to_record(&runner.task.status, level)?))
        };
        self.runners.values().filter_map(outdated).collect()
    }

    /// Lets each runner take one step.
    pub fn work(&mut self, now_ms: u64) -> Vec<Attempt> {
        let (now, mut attempts, mut due) = (Duration::from_millis(now_ms), Vec::new(), Vec::new());
        for Runner { task, template, history, status } in self.runners.values_mut() {
            let last = self.containers.get_mut(&task.id);
            let seen = last.as_deref().map(|container| inspect(container, now_ms));
            let (action, reported) = history.next(task, &template.restart_policy, seen.as_ref(), now);
            *status = Some(reported);
            let (image, policy) = (&template.container.image, &template.restart_policy);
            match (action, last) {
                (Action::WaitUntil(at), _) => due.push(u64::try_from(at.as_millis()).unwrap() + 1),
                (Action::Stop, Some(container)) => {
                    container.exit = container.exit.into_iter().chain([(now_ms + STOP_MS, 143)]).min()
                }
                (Action::Wait | Action::Stop, _) => {}
                (action, _) => {
                    let (behavior, data) = (Behavior::of(image), Data::of(template));
                    if let Data::Local(name) = data
                        && let Err(missing) = self.disk.check(task, name)
                    {
                        history.note_missing_data(missing, now + RECHECK_DATA);
                        due.push(now_ms + 1);
                        continue;
                    }
                    let pulled_ms = (behavior != Behavior::Missing)
                        .then(|| *self.images.entry(image.clone()).or_insert(now_ms + PULL_MS));
                    due.push(pulled_ms.unwrap_or_default().max(now_ms + 1));
                    match pulled_ms {
                        Some(at_ms) if at_ms > now_ms => continue,
                        None => history.note_refusal(
                            task,
                            policy,
                            (FailureReason::ImagePull, "no such image".into()),
                            now,
                        ),
                        Some(_) if action == Action::Prepare => {
                            history.note_prepared(Some(headroom(self.number)))
                        }
                        Some(_) if behavior == Behavior::CannotStart => history.note_refusal(
                            task,
                            policy,
                            (FailureReason::StartError, "no such file".into()),
                            now,
                        ),
                        Some(_) => history.note_start(now),
                    }
                    if action == Action::Start {
                        let container =
                            (pulled_ms.is_some() && behavior != Behavior::CannotStart).then(|| {
                                SimContainer {
                                    id: format!("{}-{now_ms}", task.id.short()),
                                    service: task.service,
                                    step_of: JobOrigin::of_step(&task.service_labels)
                                        .map(|origin| origin.service),
                                    slot: task.slot,
                                    image: image.clone(),
                                    data,
                                    started_ms: now_ms,
                                    ready_ms: now_ms + start_ms(self.number, behavior),
                                    exit: behavior
                                        .exit(self.number)
                                        .map(|(after_ms, code)| (now_ms + after_ms, code)),
                                    was_cut_off: !self.is_connected,
                                }
                            });
                        self.containers.extend(container.clone().map(|container| (task.id, container)));
                        let mut is_on_empty_volume = false;
                        if let (Data::Local(name), Some(_)) = (data, &container) {
                            is_on_empty_volume = !self.disk.has_files(name);
                            self.disk.write(name);
                        }
                        attempts.push(Attempt { task: task.clone(), container, is_on_empty_volume });
                    }
                }
            }
        }
        let exits = self.containers.values().filter_map(|container| container.exit).map(|(at_ms, _)| at_ms);
        let starts = self.containers.values().map(|container| container.ready_ms);
        self.due_ms = exits.chain(starts).filter(|at_ms| *at_ms > now_ms).chain(due).min();
        attempts
    }
}

fn start_ms(host: usize, behavior: Behavior) -> u64 {
    if host == 1 && behavior == Behavior::Serves { SLOW_START_MS } else { 0 }
}

/// One host has memory for a single further task, and one for none.
fn headroom(host: usize) -> Headroom {
    Headroom { free_bytes: [9, 1, 9, 0].get(host).copied().unwrap_or(9), task_bytes: 1 }
}

fn inspect(container: &SimContainer, now_ms: u64) -> Container {
    let state = match container.exit.filter(|_| !container.is_running(now_ms)) {
        Some((_, exit_code)) => ContainerState::Ended { exit_code, cause: ExitCause::Process },
        None if now_ms < container.ready_ms => ContainerState::Running(Health::Starting),
        None => ContainerState::Running(Health::Healthy),
    };
    Container {
        id: container.id.clone(),
        state,
        output: String::new(),
        ports: Vec::new(),
        lost_network: None,
    }
}
