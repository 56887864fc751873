//! Follows an operation on a service that is not a rollout, also through a leader election.

use super::scale::find;
use super::stopping::grace_period;
use super::wait::{POLL_INTERVAL, STALL_TIMEOUT};
use crate::client::{Client, OUTAGE_TIMEOUT};
use crate::error::{CliError, exit};
use crate::stdio::print;
use crate::verbs::poller::Poller;
use swarm_proto::v1;

const CONTINUES: &str = "only the wait has ended, and the cluster continues";

/// The texts are printed when they change.
pub enum Progress {
    /// The wait fails if the text stays the same for too long.
    Waiting(String),
    /// A job's container runs, which may take any time.
    Working(String),
    Done(String),
}

pub async fn poll(
    client: &Client,
    service: &v1::Service,
    progress: impl Fn(&v1::Service, &[v1::Task]) -> Result<Progress, CliError>,
) -> Result<(), CliError> {
    let (name, timeout) = (&service.name, STALL_TIMEOUT + grace_period(service));
    let (mut printed, mut poller) = (String::new(), Poller::every(POLL_INTERVAL));
    loop {
        let (current, tasks) = fetch(client, &service.id).await?;
        let progress = progress(&current, &tasks)?;
        let (Progress::Waiting(text) | Progress::Working(text) | Progress::Done(text)) = &progress;
        if *text != printed {
            print(&format!("{name}   {text}\n"))?;
            printed.clone_from(text);
            poller.note_progress();
        }
        match progress {
            Progress::Done(_) => return Ok(()),
            Progress::Working(_) => poller.note_progress(),
            Progress::Waiting(_) => {}
        }
        if let Some(reason) = poller.stall_reason(timeout, &printed) {
            return Err(CliError::Failed(format!("service \"{name}\": {reason}")).with_help(CONTINUES));
        }
        poller.pause().await;
    }
}

async fn fetch(client: &Client, id: &str) -> Result<(v1::Service, Vec<v1::Task>), CliError> {
    through_outage(|| async move { Ok((find(client, id).await?, client.tasks(id).await?)) }).await
}

/// Repeats a read while the cluster is unavailable, as during an election.
pub async fn through_outage<T, F>(read: impl Fn() -> F) -> Result<T, CliError>
where
    F: Future<Output = Result<T, CliError>>,
{
    let poller = Poller::every(POLL_INTERVAL);
    loop {
        match read().await {
            Err(error) if poller.may_retry(&error, OUTAGE_TIMEOUT) => poller.pause().await,
            Err(error) if error.exit_code() == exit::UNAVAILABLE => return Err(error.with_help(CONTINUES)),
            result => return result,
        }
    }
}
