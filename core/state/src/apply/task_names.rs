//! Adds the names of a task's container to the aliases of its endpoints: host name, container name and short id.
//!
//! The task's node reports them, because only the node knows the container's id. They get no virtual IPs.

use super::{Step, names};
use crate::name_conflicts::service_alias_count;
use crate::size;
use crate::{NameEndpoint, Refusal, Reply};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{DISCOVERY_LEVEL, DnsName, Endpoint, TENANT_LEVEL};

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
    let service = step.state.task_with(&existing).and_then(|task| step.state.service(&task.service));
    // The engine also reports private aliases, and only the service's record tells which they are.
    if !is_enabled || (service.is_none() && step.state.feature_level() >= TENANT_LEVEL) {
        return Ok(Reply::Endpoints { endpoints: Vec::from([existing]), revision: since });
    }
    size::check_object("the endpoint", size::of_names(&named.name, &named.aliases))?;
    let is_public = |name: &&DnsName| {
        !service.is_some_and(|service| service.is_private_alias(existing.network, name.as_str()))
    };
    let aliases =
        aliases_with(&existing, core::iter::once(&named.name).chain(&named.aliases).filter(is_public));
    if aliases == existing.aliases {
        return Ok(Reply::Endpoints { endpoints: Vec::from([existing]), revision: since });
    }
    size::check_object("the endpoint", size::of_names(&existing.name, &aliases))?;
    names::check(step.state, aliases.iter())?;
    let new = Arc::new(Endpoint { aliases, ..Endpoint::clone(&existing) });
    step.state.rename_endpoint(Arc::clone(&new), &mut step.events);
    Ok(Reply::Endpoints { endpoints: Vec::from([new]), revision: step.index })
}

/// The aliases from the endpoint's service, followed by the container's names.
fn aliases_with<'n>(endpoint: &Endpoint, container_names: impl Iterator<Item = &'n DnsName>) -> Vec<DnsName> {
    let mut aliases: Vec<DnsName> =
        endpoint.aliases.iter().take(service_alias_count(endpoint)).cloned().collect();
    for name in container_names {
        if *name != endpoint.name && !aliases.contains(name) {
            aliases.push(name.clone());
        }
    }
    aliases
}
