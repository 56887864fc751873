//! `job stop`: ends the open run of a scheduled job.

use crate::args::job::JobArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::verbs::service::poll::{Progress, poll};
use crate::verbs::service::scale::find;
use crate::verbs::service::stopping::{Nodes, is_active, warn_unconfirmed};
use swarm_proto::v1;

pub async fn run(target: &Target, args: JobArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    let request = v1::JobRequest { reference: service.id.clone(), request_id: request_id()? };
    call(client.control().stop_job(request)).await?;
    if args.detach {
        return Ok(());
    }
    let nodes = Nodes::read(&client).await?;
    poll(&client, &service, |_, tasks| {
        let stopping: Vec<&v1::Task> = tasks.iter().filter(|task| !task.wanted && is_active(task)).collect();
        if stopping.iter().any(|task| nodes.can_report(&task.node)) {
            return Ok(Progress::Waiting(format!("stopping {}", nodes.describe(&stopping))));
        }
        warn_unconfirmed(&nodes, &stopping);
        Ok(Progress::Done("stopped".to_owned()))
    })
    .await
}
