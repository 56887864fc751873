//! Sorts services by `depends_on`.

use crate::fields::Findings;
use crate::stack::StackService;
use std::collections::{BTreeMap, BTreeSet};

/// Each service comes after those that it depends on, and otherwise keeps its order. Returns `None` if there is a cycle.
pub fn by_dependencies(services: Vec<StackService>, findings: &Findings) -> Option<Vec<StackService>> {
    let indexes: BTreeMap<&str, usize> =
        services.iter().map(|service| service.key.as_str()).zip(0..).collect();
    // `waits_for` has (dependent, dependency) pairs and `awaited_by` the reverse,
    // so a range query finds a service's edges in either direction.
    let (mut waits_for, mut awaited_by) = (BTreeSet::new(), BTreeSet::new());
    for (index, service) in services.iter().enumerate() {
        for &other in
            service.depends_on.iter().filter_map(|dependency| indexes.get(dependency.service.as_str()))
        {
            waits_for.insert((index, other));
            awaited_by.insert((other, index));
        }
    }
    let mut ready: BTreeSet<usize> =
        (0..services.len()).filter(|index| neighbors(&waits_for, *index).next().is_none()).collect();
    let mut order = Vec::new();
    while let Some(index) = ready.pop_first() {
        order.push(index);
        for waiting in neighbors(&awaited_by, index) {
            waits_for.remove(&(waiting, index));
            if neighbors(&waits_for, waiting).next().is_none() {
                ready.insert(waiting);
            }
        }
    }
    if let Some(&(start, _)) = waits_for.first() {
        let cycle: Vec<&StackService> =
            cycle(&waits_for, start).into_iter().filter_map(|index| services.get(index)).collect();
        let names: Vec<&str> = cycle.iter().map(|service| service.key.as_str()).collect();
        findings
            .error(cycle.first()?.at, format!("these services depend on each other: {}", names.join(", ")));
        return None;
    }
    let mut services: Vec<_> = services.into_iter().map(Some).collect();
    order.into_iter().map(|index| services.get_mut(index)?.take()).collect()
}

fn neighbors(edges: &BTreeSet<(usize, usize)>, index: usize) -> impl Iterator<Item = usize> {
    edges.range((index, 0)..(index + 1, 0)).map(|(_, other)| *other)
}

/// Every remaining service depends on another remaining one, so each path ends in a cycle.
fn cycle(waits_for: &BTreeSet<(usize, usize)>, start: usize) -> Vec<usize> {
    let mut path = Vec::new();
    let mut seen = BTreeSet::new();
    let mut current = start;
    while seen.insert(current) {
        path.push(current);
        let Some(next) = neighbors(waits_for, current).next() else { return Vec::new() };
        current = next;
    }
    // `current` is the first repeated service. Those before it only lead to the cycle.
    path.into_iter().skip_while(|index| *index != current).collect()
}
