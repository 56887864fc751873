//! `job stop`: ends the open run of a scheduled job, or the running `pre_start` step of a service.

use crate::args::job::JobArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::verbs::level;
use crate::verbs::service::poll::{Progress, poll};
use crate::verbs::service::scale::find;
use crate::verbs::service::stopping::{Nodes, is_active, warn_unconfirmed};
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_proto::v1;

pub async fn run(target: &Target, args: JobArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    let step = running_step_job(&client, &service).await?;
    let job = step.as_ref().unwrap_or(&service);
    let request = v1::JobRequest { reference: job.id.clone(), request_id: request_id()? };
    call(client.control().stop_job(request)).await?;
    if args.detach {
        return Ok(());
    }
    let nodes = Nodes::read(&client).await?;
    match poll(&client, job, |_, tasks| Ok(progress(&nodes, tasks))).await {
        // The next hook removes the job of a step as soon as its container has exited.
        Err(error) if step.is_some() && error.exit_code() == exit::NOT_FOUND => Ok(()),
        result => result,
    }
}

/// The request names this job, so it cannot stop the step of a hook that begins in the meantime.
async fn running_step_job(client: &Client, service: &v1::Service) -> Result<Option<v1::Service>, CliError> {
    let steps = client.step_tasks(&service.id).await?;
    let Some(step) = steps.iter().find(|task| task.wanted && is_active(task)) else { return Ok(None) };
    level::require(client, RELEASE_RUNS_LEVEL, "stopping a pre_start step").await?;
    find(client, &step.service).await.map(Some)
}

fn progress(nodes: &Nodes, tasks: &[v1::Task]) -> Progress {
    let stopping: Vec<&v1::Task> = tasks.iter().filter(|task| !task.wanted && is_active(task)).collect();
    if stopping.iter().any(|task| nodes.can_report(&task.node)) {
        return Progress::Waiting(format!("stopping {}", nodes.describe(&stopping)));
    }
    warn_unconfirmed(nodes, &stopping);
    Progress::Done("stopped".to_owned())
}
