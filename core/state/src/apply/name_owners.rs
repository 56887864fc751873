//! Keeps a deployer's tasks from answering to the DNS names of other stacks, whoever makes a change and in whichever order.
//!
//! A change is first checked for conflicts that only a rejection prevents. Once it is stored, the aliases in conflict become private.

use super::Step;
use crate::name_conflicts::changes_names;
use crate::{ConflictCause, NameChange, NameConflict, Refusal};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Alias, DnsName, Endpoint, NetworkId, Service, ServiceId, TASKS_PREFIX, TENANT_LEVEL};

pub fn check(step: &Step<'_>, change: NameChange<'_>) -> Result<(), Refusal> {
    if step.state.feature_level() < TENANT_LEVEL {
        return Ok(());
    }
    let mut conflicts = step.state.new_name_conflicts(change).into_iter();
    let Some(conflict) = conflicts.find(|conflict| !conflict.can_become_private()) else { return Ok(()) };
    let NameConflict { name, service_name: service, network, cause, .. } = conflict;
    let network = step.network_name(network);
    Err(match cause {
        ConflictCause::ExternalName => Refusal::ExternalName { name, service, network },
        ConflictCause::Claimed { by, .. } => Refusal::NameOfTwoStacks { name, service, network, other: by },
    })
}

/// Stores a new or changed service. `before` is its stored record.
pub fn put_service(step: &mut Step<'_>, before: Option<&Service>, mut service: Service) {
    let has_new_names = before.is_none_or(|before| changes_names(before, &service.spec));
    if has_new_names {
        let mut private = core::mem::take(&mut service.private_aliases);
        private.retain(|(network, alias)| has_alias(&service, *network, alias));
        service.private_aliases = private;
    }
    step.state.put_service(service, &mut step.events);
    if has_new_names {
        settle(step);
    }
}

fn has_alias(service: &Service, network: NetworkId, alias: &DnsName) -> bool {
    let mut attachments = service.versions().flat_map(|(_, spec)| &spec.networks);
    attachments.any(|attachment| attachment.network == network && attachment.aliases.contains(alias))
}

/// Makes each alias in conflict private. It stays private, so that it does not get the other stack's traffic while that is redeployed.
pub fn settle(step: &mut Step<'_>) {
    if step.state.feature_level() < TENANT_LEVEL {
        return;
    }
    for conflict in step.state.name_conflicts().into_iter().filter(NameConflict::can_become_private) {
        if let Ok(Alias(alias)) = conflict.name.parse() {
            make_private(step, conflict.service, conflict.network, alias);
        }
    }
}

fn make_private(step: &mut Step<'_>, service: ServiceId, network: NetworkId, alias: DnsName) {
    let state = &*step.state;
    let endpoints =
        state.tasks_of(&service).flat_map(|task| &task.endpoints).filter_map(|id| state.endpoint(id));
    let endpoints =
        endpoints.filter(|endpoint| endpoint.network == network && endpoint.aliases.contains(&alias));
    let renamed: Vec<Endpoint> = endpoints.map(|endpoint| without_alias(endpoint, &alias)).collect();
    for endpoint in renamed {
        step.state.rename_endpoint(Arc::new(endpoint), &mut step.events);
    }
    if let Some(service) = step.state.tables.services.get_mut(&service) {
        Arc::make_mut(service).private_aliases.insert((network, alias));
    }
}

fn without_alias(endpoint: &Endpoint, alias: &DnsName) -> Endpoint {
    let is_of_tasks = |name: &DnsName| name.key().strip_prefix(TASKS_PREFIX) == Some(&alias.key());
    let mut renamed = endpoint.clone();
    renamed.aliases.retain(|name| name != alias && !is_of_tasks(name));
    renamed.virtuals.retain(|vip| vip.alias != *alias);
    renamed
}
