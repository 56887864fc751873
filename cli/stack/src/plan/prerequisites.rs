//! Sorts the services of a deploy: each one comes after its `depends_on`, and after the services whose storage it takes over.
//!
//! Unlike a port, storage cannot be released in an extra update, because its holder would then run without its data. A cycle is
//! therefore a conflict.

use super::data;
use super::graph::required;
use crate::{Condition, Problem, Stack, StackService};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use swarm_model::{StepWait, Until};
use swarm_services::{NewWriter, PredecessorKind};

pub struct Prerequisites<'s> {
    pub service: &'s StackService,
    pub waits: Vec<StepWait>,
}

pub fn sort<'s>(stack: &'s Stack, writers: &[NewWriter]) -> Result<Vec<Prerequisites<'s>>, Vec<Problem>> {
    let mut all = of_all(stack, writers);
    // Services without prerequisites go first, so that they do not wait for the others.
    all.sort_by_key(|entry| !entry.waits.is_empty());
    let mut remaining = VecDeque::from(all);
    let mut sorted = Vec::new();
    let mut done = BTreeSet::new();
    while let Some(index) = remaining.iter().position(|entry| entry.first_blocker(&done).is_none())
        && let Some(entry) = remaining.remove(index)
    {
        done.insert(&entry.service.name);
        sorted.push(entry);
    }
    if remaining.is_empty() {
        return Ok(sorted);
    }
    let blockers =
        remaining.iter().filter_map(|entry| Some((&entry.service.name, entry.first_blocker(&done)?)));
    Err(Vec::from_iter(cycle(&blockers.collect(), stack, writers)))
}

impl Prerequisites<'_> {
    fn first_blocker(&self, done: &BTreeSet<&String>) -> Option<&String> {
        self.waits.iter().map(|wait| &wait.service).find(|service| !done.contains(service))
    }
}

fn of_all<'s>(stack: &'s Stack, writers: &[NewWriter]) -> Vec<Prerequisites<'s>> {
    let predecessors = writers.iter().flat_map(|writer| &writer.predecessors);
    let holders: BTreeSet<&String> = predecessors.map(|other| &other.service).collect();
    let mut all = Vec::new();
    for service in &stack.services {
        // Nobody can edit the dependencies of a rollback, so they must not cause a cycle.
        let goes_first = stack.restores.is_some() && holders.contains(&service.name);
        let mut waits = if goes_first { Vec::new() } else { depends_on(service, stack) };
        for (holder, _) in data::predecessors(writers, &service.name, PredecessorKind::Updated) {
            waits.push(required(holder, Until::Finished));
        }
        all.push(Prerequisites { service, waits });
    }
    all
}

pub fn depends_on(service: &StackService, stack: &Stack) -> Vec<StepWait> {
    let mut waits = Vec::new();
    for dependency in &service.depends_on {
        let mut earlier = stack.services.iter().take_while(|other| other.key != service.key);
        let Some(other) = earlier.find(|other| other.key == dependency.service) else { continue };
        let until =
            if dependency.condition == Condition::Started { Until::Started } else { Until::Converged };
        waits.push(StepWait { service: other.name.clone(), until, is_required: dependency.is_required });
    }
    waits
}

/// `blockers` maps each blocked service to one that it waits for. Following it ends in a cycle, and `depends_on` alone has none.
fn cycle(blockers: &BTreeMap<&String, &String>, stack: &Stack, writers: &[NewWriter]) -> Option<Problem> {
    let path = std::iter::successors(blockers.first_key_value(), |(_, next)| blockers.get_key_value(*next));
    let (holder, writer) =
        path.skip(blockers.len()).take(blockers.len()).find_map(|(service, blocker)| {
            data::predecessors(writers, service, PredecessorKind::Updated)
                .find(|(holder, _)| holder == blocker)
        })?;
    Some(data::cycle(writer, holder, stack))
}
