//! `job run`: starts a run and waits for its result.

use crate::args::job::JobArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, with_details};
use crate::render::time::span;
use crate::verbs::service::poll::{Progress, poll};
use crate::verbs::service::scale::find;
use crate::verbs::service::stopping::is_active;
use swarm_proto::v1::{self, RunState, TaskState};
use swarm_release::MAX_FAILURES;

pub async fn run(target: &Target, args: JobArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let service = find(&client, &args.service).await?;
    let request = v1::JobRequest { reference: service.id.clone(), request_id: request_id()? };
    let id = call(client.control().run_job(request)).await?.run;
    if args.detach {
        return Ok(());
    }
    poll(&client, &service, |service, tasks| progress(id, service, tasks)).await
}

fn progress(id: u64, service: &v1::Service, tasks: &[v1::Task]) -> Result<Progress, CliError> {
    let name = &service.name;
    let error = |text: &str| CliError::Failed(format!("job \"{name}\" {text}"));
    let failure = |text: &str| error(text).with_help(format!("see `swarmctl service logs {name}`"));
    let Some(run) = service.runs().iter().find(|run| run.id == id) else {
        return Err(error("was changed or has run again, so the result of this run is unknown"));
    };
    match run.state() {
        RunState::Succeeded => {
            let took = span(run.ended_ms.saturating_sub(run.started_ms));
            return Ok(Progress::Done(format!("succeeded after {took}")));
        }
        RunState::Stopped => return Err(error("was stopped")),
        RunState::Failed => {
            return Err(failure(&format!("failed: {}", with_details(&run.error, &run.details))));
        }
        RunState::Running | RunState::Unspecified => {}
    }
    let own = || tasks.iter().filter(|task| task.wanted && task.version == run.version);
    let statuses = || own().filter_map(|task| task.status.as_ref());
    let delayed = statuses().find(|status| {
        matches!(status.state(), TaskState::Pending | TaskState::Starting) && !status.message.is_empty()
    });
    // Without a schedule, only the restart policy limits the attempts.
    if let Some(status) =
        delayed.filter(|status| service.schedule().is_none() && status.failures >= MAX_FAILURES)
    {
        return Err(failure(&format!("keeps failing, and is still being retried: {}", status.message)));
    }
    let completed = statuses().filter(|status| status.state() == TaskState::Complete).count();
    let active = own().filter(|task| is_active(task)).count();
    let delay = delayed.map(|status| format!(": {}", status.message)).unwrap_or_default();
    let text = format!("{completed} of {} completed, {active} active{delay}", service.wanted);
    Ok(if service.running > 0 { Progress::Working(text) } else { Progress::Waiting(text) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_success_of_the_own_run_counts() {
        let run = |id, state: RunState| v1::JobRun { id, state: state.into(), ..Default::default() };
        let runs = vec![
            run(2, RunState::Failed),
            run(3, RunState::Stopped),
            run(4, RunState::Succeeded),
            run(5, RunState::Running),
        ];
        let service = v1::Service { job: Some(v1::Job { schedule: None, runs }), ..Default::default() };
        assert!((1..=3).all(|id| progress(id, &service, &[]).is_err()));
        assert!(matches!(progress(4, &service, &[]), Ok(Progress::Done(_))));
        assert!(matches!(progress(5, &service, &[]), Ok(Progress::Waiting(_))));
    }
}
