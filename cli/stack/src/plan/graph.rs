//! Adds waits to the steps of a plan without causing a cycle, and sorts the steps again.

use super::{Part, Step};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{StepWait, Until};

/// A step's position before sorting.
pub type StepId = usize;

#[derive(Default)]
pub struct Graph {
    steps: BTreeMap<StepId, Step>,
    /// The steps that each one waits for directly, including the previous one of its service.
    awaited: BTreeMap<StepId, BTreeSet<StepId>>,
    last_steps: BTreeMap<String, StepId>,
    /// For the last step of a service that was split, the step that prepares it.
    preparations: BTreeMap<StepId, StepId>,
}

pub fn required(service: &str, until: Until) -> StepWait {
    StepWait { service: service.into(), until, is_required: true }
}

impl Graph {
    /// Each step must come after those that it waits for.
    pub fn new(steps: Vec<Step>) -> Self {
        let mut graph = Self::default();
        for (id, step) in steps.into_iter().enumerate() {
            let names = step.after.iter().map(|wait| &wait.service).chain([&step.name]);
            let awaited = names.filter_map(|name| graph.last_steps.get(name).copied()).collect();
            graph.awaited.insert(id, awaited);
            graph.last_steps.insert(step.name.clone(), id);
            graph.steps.insert(id, step);
        }
        graph
    }

    pub fn last_step(&self, service: &str) -> Option<(StepId, &Step)> {
        let id = *self.last_steps.get(service)?;
        Some((id, self.steps.get(&id)?))
    }

    /// The step that runs the hook of the service with this last step.
    pub fn hook_step(&self, last: StepId) -> StepId {
        self.preparations.get(&last).copied().unwrap_or(last)
    }

    fn awaited_by(&self, id: StepId) -> impl Iterator<Item = (StepId, &Step)> {
        self.awaited.get(&id).into_iter().flatten().filter_map(|id| Some((*id, self.steps.get(id)?)))
    }

    /// The removals that make way for a step.
    pub fn removals_for(&self, id: StepId) -> impl Iterator<Item = (StepId, &Step)> {
        self.awaited_by(id).filter(|(_, step)| step.is_removal())
    }

    /// The step itself, and all that it waits for, directly or not.
    pub fn needed_by(&self, id: StepId) -> BTreeSet<StepId> {
        let mut found = BTreeSet::from([id]);
        let mut open = vec![id];
        while let Some(next) = open.pop() {
            open.extend(self.awaited.get(&next).into_iter().flatten().filter(|other| found.insert(**other)));
        }
        found
    }

    /// Makes steps wait for `target`. Leaves out those that `target` waits for.
    pub fn hold_back(&mut self, ids: &[StepId], target: StepId, until: Until) {
        let Some(wait) = self.steps.get(&target).map(|step| required(&step.name, until)) else {
            return;
        };
        let needed = self.needed_by(target);
        for &id in ids.iter().filter(|id| !needed.contains(id)) {
            self.awaited.entry(id).or_default().insert(target);
            if let Some(step) = self.steps.get_mut(&id).filter(|step| !step.after.contains(&wait)) {
                step.after.push(wait.clone());
            }
        }
    }

    /// The steps with which other services give up ports, routes or storage for this one, before or after it.
    pub fn holders_for(&self, id: StepId) -> impl Iterator<Item = (StepId, &Step)> {
        let names = self.steps.get(&id).into_iter().flat_map(|taker| &taker.takes_from);
        let steps = names.flat_map(|name| self.steps.iter().filter(move |(_, step)| step.name == *name));
        steps.filter(|(_, step)| step.part != Part::Prepare).map(|(id, step)| (*id, step))
    }

    /// The removals, the releases of ports and the updates of holders that must precede a step.
    pub fn making_way_for(&self, id: StepId) -> Vec<StepId> {
        let needed = LazyCell::new(|| self.needed_by(id));
        let holders = self.holders_for(id).filter(|(holder, _)| needed.contains(holder));
        let releases = self.awaited_by(id).filter(|(_, step)| step.is_release());
        holders.chain(releases).chain(self.removals_for(id)).map(|(id, _)| id).collect()
    }

    /// True if the service gives up ports or routes in a step of their own.
    pub fn has_release(&self, service: &str) -> bool {
        self.steps.values().any(|step| step.name == service && step.is_release())
    }

    /// Replaces a step with two. The first one does not wait for the services that make way, directly or not, unless they are `needed`.
    pub fn split(&mut self, id: StepId, mut prepare: Step, start: Step, needed: &BTreeSet<String>) {
        let making_way = BTreeSet::from_iter(self.making_way_for(id));
        let mut awaited = BTreeSet::new();
        for (other, step) in self.awaited_by(id) {
            let is_needed = !step.is_removal() && (step.name == start.name || needed.contains(&step.name));
            if is_needed || self.needed_by(other).is_disjoint(&making_way) {
                awaited.insert(other);
            } else {
                prepare.after.retain(|wait| wait.service != step.name);
            }
        }
        let first = self.steps.len();
        self.steps.extend([(first, prepare), (id, start)]);
        self.awaited.insert(first, awaited);
        self.awaited.entry(id).or_default().insert(first);
        self.preparations.insert(id, first);
    }

    /// Also applies to the preparation of the step, and to the removals that make way for it.
    pub fn set_group(&mut self, last: StepId, group: u32) {
        let removals = Vec::from_iter(self.removals_for(last).map(|(id, _)| id));
        for id in removals.into_iter().chain([self.hook_step(last), last]) {
            if let Some(step) = self.steps.get_mut(&id) {
                step.group.get_or_insert(group);
            }
        }
    }

    pub fn set_takes_from(&mut self, id: StepId, services: Vec<String>) {
        self.steps.entry(id).and_modify(|step| step.takes_from = services);
    }

    /// Keeps the order, except that a step moves ahead of the first one that waits for it.
    pub fn into_steps(mut self) -> Vec<Step> {
        let mut sorted = Vec::new();
        let mut open = Vec::from_iter(self.steps.keys().rev().copied());
        while let Some(id) = open.pop() {
            match self.awaited.remove(&id) {
                Some(awaited) => open.extend([id].into_iter().chain(awaited.into_iter().rev())),
                None => sorted.extend(self.steps.remove(&id)),
            }
        }
        sorted
    }
}
