//! Asks for new anonymous volumes, and prints what the nodes report about those of the deployed tasks.

use crate::args::stack::DeployArgs;
use crate::client::Client;
use crate::error::CliError;
use crate::stdio::print_warnings;
use crate::verbs::level;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::follow::Snapshot;
use std::collections::BTreeSet;
use swarm_model::{ANONYMOUS_VOLUMES_LEVEL, VolumeNotice};
use swarm_proto::v1;
use swarm_stack::plan::{Action, Plan, hook_output_warnings};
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

/// `printed`: the warnings that the manager gave before the deploy.
pub fn print_notices(plan: &Plan, snapshot: &Snapshot, printed: &BTreeSet<String>) {
    let mut warnings = BTreeSet::new();
    for step in plan.steps.iter().filter(|step| !step.only_releases()) {
        let (Action::CreateService(spec) | Action::UpdateService { spec, .. }) = &step.action else {
            continue;
        };
        let Some(service) = snapshot.services.get(&step.name) else { continue };
        let own = Vec::from_iter(snapshot.tasks_of(service).iter().filter(|task| task.wanted));
        // Nobody knows the volumes of a new image until a node has it.
        let paths = own.iter().flat_map(|task| &task.status).flat_map(|status| &status.anonymous_paths);
        for warning in hook_output_warnings(spec, paths).difference(printed) {
            warnings.insert(format!("{}: {warning}", step.object()));
        }
        for task in own {
            let host = snapshot.nodes.hostname(&task.node);
            warnings.extend(notices(task).map(|notice| notice.describe(&task.service_name, &host)));
        }
    }
    print_warnings(&Vec::from_iter(warnings));
}

fn notices(task: &v1::Task) -> impl Iterator<Item = VolumeNotice> {
    task.status.iter().flat_map(|status| &status.volume_notices).filter_map(v1::VolumeNotice::to_model)
}
