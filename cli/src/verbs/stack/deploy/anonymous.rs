//! Asks for new anonymous volumes.

use crate::args::stack::DeployArgs;
use crate::client::Client;
use crate::error::CliError;
use crate::verbs::level;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use swarm_model::ANONYMOUS_VOLUMES_LEVEL;
use swarm_stack::{Stack, StackService};

/// Applies `--renew-anon-volumes`.
pub async fn renew(
    client: &Client,
    args: &DeployArgs,
    cluster: &Cluster,
    stack: &mut Stack,
) -> Result<(), CliError> {
    let Some(names) = &args.renew_anon_volumes else { return Ok(()) };
    level::require(client, ANONYMOUS_VOLUMES_LEVEL, "`--renew-anon-volumes`").await?;
    let has_name = |service: &StackService, name: &String| *name == service.key || *name == service.name;
    if let Some(name) =
        names.iter().find(|name| !stack.services.iter().any(|service| has_name(service, name)))
    {
        let text = format!("cannot renew the anonymous volumes of {name:?}: the stack has no such service");
        return Err(CliError::from_message(CliError::Failed, &text));
    }
    // Each run of a job gets new volumes anyway.
    for service in stack.services.iter_mut().filter(|service| !service.spec.mode.is_job()) {
        if (names.is_empty() || names.iter().any(|name| has_name(service, name)))
            && let Some(known) = cluster.services.get(&service.name)
        {
            // A counter would repeat a number that nodes have seen before a rollback.
            let next = spec_of(known)?.task.container.renewal().saturating_add(1);
            service.spec.task.container.set_renewal(next.max(swarm_os::now_ms()));
        }
    }
    Ok(())
}
