//! Gives the services of a rollback their dependencies, and sorts them so that dependencies come first.

use super::RecordedRelease;
use crate::plan::{Comparison, Deployed, exact_changes, files_of};
use crate::{Condition, Dependency, StackService};
use std::collections::{BTreeSet, VecDeque};
use swarm_model::Until;

/// A service waits only for those that the rollback changes. Any other one may be down, and must not block the way back.
pub fn sort(services: &mut [StackService], release: &RecordedRelease, deployed: &Deployed) {
    if release.dependencies.values().all(Vec::is_empty) {
        create_first(services, deployed);
        return;
    }
    // A service has more direct and indirect dependencies than any of these has.
    services.sort_by_cached_key(|service| reachable(release, &service.name, &BTreeSet::new()).len());
    let changing = services.iter().filter(|service| is_changing(service, deployed));
    let changing: BTreeSet<String> = changing.map(|service| service.name.clone()).collect();
    for service in services {
        service.depends_on = reachable(release, &service.name, &changing);
        service.depends_on.retain(|dependency| changing.contains(&dependency.service));
    }
}

/// The direct and indirect dependencies of a service. The search does not continue past `ends`.
fn reachable(release: &RecordedRelease, service: &str, ends: &BTreeSet<String>) -> Vec<Dependency> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::from([service]);
    let mut queue = VecDeque::from([(service, true)]);
    while let Some((dependent, is_required)) = queue.pop_front() {
        for wait in release.dependencies.get(dependent).into_iter().flatten() {
            if !seen.insert(wait.service.as_str()) {
                continue;
            }
            let is_required = is_required && wait.is_required;
            let condition =
                if wait.until == Until::Started { Condition::Started } else { Condition::Healthy };
            found.push(Dependency { service: wait.service.clone(), condition, is_required });
            if !ends.contains(&wait.service) {
                queue.push_back((wait.service.as_str(), is_required));
            }
        }
    }
    found
}

/// An open update counts, because an earlier attempt at this rollback may have started it.
fn is_changing(service: &StackService, deployed: &Deployed) -> bool {
    let Some(known) = deployed.services.get(&service.name) else { return true };
    let mut files = files_of(&service.spec)
        .into_iter()
        .filter_map(|(kind, name)| deployed.files.get(&(kind, name.clone())));
    (known.has_unfinished_update && !known.is_rollout_paused)
        || files.any(|file| file.data != Comparison::Same || known.outdated_files.contains(&file.id))
        || !exact_changes(&known.spec, &service.spec).is_empty()
}

/// Without recorded dependencies, the services that have been removed since start first, because the others may need them.
fn create_first(services: &mut [StackService], deployed: &Deployed) {
    services.sort_by_key(|service| deployed.services.contains_key(&service.name));
    let created = services.partition_point(|service| !deployed.services.contains_key(&service.name));
    let (created, others) = services.split_at_mut(created);
    let dependency = |service: &StackService| Dependency {
        service: service.key.clone(),
        condition: Condition::Healthy,
        is_required: false,
    };
    for service in others {
        service.depends_on = created.iter().map(dependency).collect();
    }
}
