//! Adds the names of a task's container to the aliases of its endpoints: host name, container name and short id.
//!
//! The task's node reports them, because only the node knows the container's id. They get no virtual IPs.

use super::{Step, names};
use crate::size;
use crate::{NameEndpoint, Refusal, Reply};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{DISCOVERY_LEVEL, DnsName, Endpoint, TASKS_PREFIX};

/// Replaces the names of the task's previous container. `since`: the revision that created or last renamed the endpoint.
pub fn set(
    step: &mut Step<'_>,
    named: &NameEndpoint,
    existing: Arc<Endpoint>,
    since: u64,
) -> Result<Reply, Refusal> {
    // Endpoints on `ingress` get no container names: they need none, and a shared name there would let two services share a port.
    let is_enabled = step.state.feature_level() >= DISCOVERY_LEVEL
        && !step.state.indices.predefined.contains(&existing.network);
    if !is_enabled {
        return Ok(Reply::Endpoints { endpoints: Vec::from([existing]), revision: since });
    }
    size::check_object("the endpoint", size::of_names(&named.name, &named.aliases))?;
    let aliases = aliases_with(&existing, core::iter::once(&named.name).chain(&named.aliases));
    if aliases == existing.aliases {
        return Ok(Reply::Endpoints { endpoints: Vec::from([existing]), revision: since });
    }
    size::check_object("the endpoint", size::of_names(&existing.name, &aliases))?;
    names::check(step.state, aliases.iter())?;
    let new = Arc::new(Endpoint { aliases, ..Endpoint::clone(&existing) });
    step.state.rename_endpoint(Arc::clone(&new), &mut step.events);
    Ok(Reply::Endpoints { endpoints: Vec::from([new]), revision: step.index })
}

/// The aliases from the endpoint's service, followed by the container's names. The service's aliases end at the last `tasks.` name.
fn aliases_with<'n>(endpoint: &Endpoint, container_names: impl Iterator<Item = &'n DnsName>) -> Vec<DnsName> {
    let is_tasks_name = |name: &DnsName| {
        let rest = name.as_str().strip_prefix(TASKS_PREFIX);
        rest.is_some_and(|rest| endpoint.aliases.iter().any(|alias| alias.as_str() == rest))
    };
    let service_alias_count = endpoint.aliases.iter().rposition(is_tasks_name).map_or(0, |last| last + 1);
    let mut aliases: Vec<DnsName> = endpoint.aliases.iter().take(service_alias_count).cloned().collect();
    for name in container_names {
        if *name != endpoint.name && !aliases.contains(name) {
            aliases.push(name.clone());
        }
    }
    aliases
}
