//! Promotes canaries, redeploys services, and checks O11 and O12 against the engines' containers. The checks do not read `Service::gates`.

use crate::app::{App, Behavior};
use crate::checks::{image_of, require};
use crate::host::{Attempt, SimContainer};
use crate::world::{Checked, World};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::*;
use swarm_state::{AdvanceHook, Command, Promote, Reply, State};

/// A service, and the tag of one of its images.
type DeployKey = (ServiceId, u64);

#[derive(Default)]
pub struct GateLedger {
    deploys: BTreeMap<DeployKey, Deploy>,
    /// The steps that have started, by their job.
    steps: BTreeMap<ServiceId, StartedStep>,
    /// One entry for each result of a hook and each promotion.
    pub outcomes: Vec<String>,
}

#[derive(Default)]
struct Deploy {
    steps: usize,
    /// How often an operator has asked for the hook.
    requests: usize,
    /// The number of canaries, until the promotion.
    max_slots: Option<usize>,
}

struct StartedStep {
    deploy: DeployKey,
    index: usize,
    task: TaskId,
    daemon_restarts: u32,
    has_succeeded: bool,
}

impl GateLedger {
    fn starts(&self, deploy: DeployKey, index: usize) -> impl Iterator<Item = &StartedStep> {
        self.steps.values().filter(move |step| (step.deploy, step.index) == (deploy, index))
    }

    fn successes(&self, deploy: DeployKey, index: usize) -> usize {
        self.starts(deploy, index).filter(|step| step.has_succeeded).count()
    }
}

fn tag_of(image: &str) -> u64 {
    image.split([':', '.']).nth(1).unwrap().parse().unwrap()
}

impl World {
    pub fn random_steps(&mut self) -> Vec<Behavior> {
        let failures = [Behavior::Crashes, Behavior::Missing, Behavior::Serves, Behavior::Serves];
        let count = self.pick(&[1, 2]);
        (0..count).map(|_| if self.percent(75) { Behavior::Finishes } else { self.pick(&failures) }).collect()
    }

    pub fn random_gate_action(&mut self) -> Checked {
        let gated: Vec<ServiceId> =
            self.apps.iter().filter(|(_, app)| app.has_gates()).map(|(id, _)| *id).collect();
        if gated.is_empty() {
            return Ok(());
        }
        let id = self.pick(&gated);
        let versions: Vec<Revision> =
            self.state.service(&id).unwrap().versions().map(|(version, _)| version).collect();
        let version = match self.below(100) {
            0..20 => return self.deploy(id, self.apps[&id].clone(), true),
            20..50 => self.pick(&versions),
            _ => versions[0],
        };
        self.promote(id, version).map(drop)
    }

    /// Returns false if the promotion was rejected.
    fn promote(&mut self, id: ServiceId, version: Revision) -> Result<bool, String> {
        let service = self.state.service(&id).unwrap().clone();
        let is_accepted = self.ask(Command::Promote(Promote { service: id, version }))? == Reply::Done;
        if version != service.version {
            require(!is_accepted, || format!("O12: the former version {version} was promoted"))?;
            let could_promote = service.promotable_since_ms().is_some();
            self.gate_ledger.outcomes.extend(could_promote.then(|| "late promotion rejected".into()));
        } else if is_accepted {
            self.note(format!("{} v{version} is promoted", service.spec.name));
            self.gate_ledger.outcomes.push("canaries promoted".into());
            let key = (id, tag_of(&image_of(&service, version)));
            self.gate_ledger.deploys.entry(key).or_default().max_slots = None;
        }
        Ok(is_accepted)
    }

    pub fn promotable(&self) -> Vec<Service> {
        self.state.services().filter(|service| service.promotable_since_ms().is_some()).cloned().collect()
    }

    /// The cluster cannot come to rest while slots keep a version whose containers fail.
    pub fn promote_beside_failing_tasks(&mut self) -> Checked {
        for service in self.promotable() {
            let fails = |task: &Task| {
                task.is_live() && Behavior::of(&image_of(&service, task.version)) != Behavior::Serves
            };
            if self.state.tasks_of(&service.id).any(fails) {
                self.promote(service.id, service.version)?;
            }
        }
        Ok(())
    }

    /// Checks that waiting canaries cause no writes (O8), and promotes them.
    pub fn promote_at_rest(&mut self) -> Checked {
        self.check_quiet()?;
        for service in self.promotable() {
            self.seen.insert("canaries waited at rest".into());
            let is_accepted = self.promote(service.id, service.version)?;
            require(is_accepted, || format!("the promotion of {} was rejected", service.spec.name))?;
        }
        Ok(())
    }

    /// Call this before the service gets the spec of `app`.
    pub fn note_deploy(&mut self, id: ServiceId, app: &App, is_redeploy: bool) {
        let (service, deploys) = (self.state.service(&id), &mut self.gate_ledger.deploys);
        let tag = |version: Revision| tag_of(&image_of(service.unwrap(), version));
        let started = || self.state.tasks_of(&id).filter(|task| task.is_live() && !task.is_held);
        let is_current = service.is_some_and(|service| tag(service.version) == app.tag);
        let stable = service.and_then(|service| {
            service.stable_version().filter(|version| service.spec_of(*version).is_some())
        });
        let mut in_use = started().map(|task| task.version).chain(stable);
        let is_new = !is_current && !in_use.any(|version| tag(version) == app.tag);
        // There are canaries only beside a task of a promoted container.
        let has_stable_task = started().any(|task| {
            (task.is_running() || task.was_good) && deploys[&(id, tag(task.version))].max_slots.is_none()
        });
        let deploy = deploys.entry((id, app.tag)).or_default();
        deploy.steps = app.steps.len();
        deploy.requests += usize::from(!is_current || is_redeploy);
        if is_new {
            deploy.max_slots = (app.canaries > 0 && has_stable_task).then_some(app.canaries as usize);
        }
    }

    /// Call this before the host can report or remove a container.
    pub fn note_finished_steps(&mut self, host: usize) {
        for container in self.hosts[host].containers.values() {
            if let Some(step) = self.gate_ledger.steps.get_mut(&container.service) {
                step.has_succeeded |=
                    !container.is_running(self.now_ms) && matches!(container.exit, Some((_, 0)));
            }
        }
    }

    pub fn count_hook_result(&mut self, before: &State, command: &Command) {
        let Command::AdvanceHook(AdvanceHook { service, .. }) = command else { return };
        let hook_in = |state: &State| state.service(service)?.current_hook().cloned();
        let Some(hook) = hook_in(&self.state).filter(|hook| Some(hook) != hook_in(before).as_ref()) else {
            return;
        };
        let job = hook.jobs.last().and_then(|job| self.state.service(job));
        let result = job.and_then(|job| job.runs.recent.last()?.end).map(|end| end.result);
        let outcome = match &hook.state {
            HookState::Running | HookState::Superseded => return,
            HookState::Succeeded => "hook succeeded",
            HookState::Failed(_) if result == Some(RunResult::TimedOut) => "hook timed out",
            HookState::Failed(failure) if failure.error.contains("result unknown") => "hook lost its node",
            HookState::Failed(_) => "hook failed",
        };
        self.note(format!("{outcome}: {hook:?}"));
        self.gate_ledger.outcomes.push(outcome.into());
    }

    /// O11 and O12, for an attempt to start a task on a host.
    pub fn check_gates(&mut self, host: usize, Attempt { task, container, .. }: &Attempt) -> Checked {
        let Some(container) = container else { return Ok(()) };
        let key = (container.step_of.unwrap_or(container.service), tag_of(&container.image));
        if container.step_of.is_some() {
            return self.check_step(host, task.id, container, key);
        }
        let (ledger, name, image) = (&self.gate_ledger, &task.service_name, &container.image);
        let Deploy { steps, max_slots, .. } = ledger.deploys[&key];
        require((0..steps).all(|index| ledger.successes(key, index) > 0), || {
            format!("O11: {name} starts {image} before its steps have succeeded")
        })?;
        let Some(max_slots) = max_slots else { return Ok(()) };
        self.seen.insert("canary started".into());
        let slots = self.slots_running(container).len();
        require(slots <= max_slots, || {
            format!("O12: {slots} slots of {name} run {image} before its promotion")
        })
    }

    /// The slots that run this container's image. A container that has been told to stop does not count.
    fn slots_running(&self, like: &SimContainer) -> BTreeSet<SlotId> {
        let containers = self.hosts.iter().flat_map(|host| &host.containers);
        containers
            .filter(|(_, other)| other.service == like.service && other.image == like.image)
            .filter(|(_, other)| other.is_running(self.now_ms))
            .filter_map(|(task, _)| self.state.task(task).filter(|task| task.wanted))
            .map(Task::slot_id)
            .collect()
    }

    fn check_step(&mut self, host: usize, task: TaskId, new: &SimContainer, deploy: DeployKey) -> Checked {
        let image = &new.image;
        let is_rival =
            |other: &SimContainer| other.step_of == new.step_of && other.id != new.id && !other.was_cut_off;
        require(new.was_cut_off || !self.running_containers().any(is_rival), || {
            format!("O11: step {image} starts beside another step")
        })?;
        let index: usize = image.rsplit('.').next().unwrap().parse().unwrap();
        let (ledger, daemon_restarts) = (&mut self.gate_ledger, self.hosts[host].daemon_restarts);
        let step = StartedStep { deploy, index, task, daemon_restarts, has_succeeded: false };
        // A node that has lost both its memory and the container before it could report cannot know that the step has run.
        let has_forgotten =
            |first: StartedStep| first.task == task && first.daemon_restarts < daemon_restarts;
        require(ledger.steps.insert(new.service, step).is_none_or(has_forgotten), || {
            format!("O11: the job of step {image} starts a second container")
        })?;
        let starts = ledger.starts(deploy, index).count();
        require(starts <= ledger.deploys[&deploy].requests, || {
            format!("O11: step {image} starts without an operator's update")
        })?;
        require(index == 0 || starts <= ledger.successes(deploy, index - 1), || {
            format!("O11: step {image} starts before the previous one has succeeded")
        })
    }

    fn running_containers(&self) -> impl Iterator<Item = &SimContainer> {
        let containers = self.hosts.iter().flat_map(|host| host.containers.values());
        containers.filter(|container| container.is_running(self.now_ms))
    }

    /// At rest no step runs, and each service that no operator has deployed is a step's job of one that exists.
    pub fn check_step_jobs(&self) -> Checked {
        require(self.running_containers().all(|container| container.step_of.is_none()), || {
            "O11: a step runs at rest".into()
        })?;
        self.state.services().try_for_each(|service| {
            let owner = JobOrigin::of_step(&service.spec.labels).map_or(service.id, |origin| origin.service);
            require(self.apps.contains_key(&owner), || {
                format!("{} has outlived its service", service.spec.name)
            })
        })
    }
}
