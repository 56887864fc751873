//! Follows an operation on a service that is not a rollout, also through a leader election.

use super::scale::find;
use super::stopping::grace_period;
use super::wait::{POLL_INTERVAL, STALL_TIMEOUT};
use crate::client::Client;
use crate::error::{CliError, exit};
use crate::stdio::print;
use std::time::Duration;
use swarm_proto::v1;
use tokio::time::{Instant, sleep};

/// How long the cluster may be unavailable.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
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
    let (mut printed, mut last_progress) = (String::new(), Instant::now());
    loop {
        let (current, tasks) = fetch(client, &service.id).await?;
        let progress = progress(&current, &tasks)?;
        let (Progress::Waiting(text) | Progress::Working(text) | Progress::Done(text)) = &progress;
        if *text != printed {
            print(&format!("{name}   {text}\n"))?;
            (printed, last_progress) = (text.clone(), Instant::now());
        }
        match progress {
            Progress::Done(_) => return Ok(()),
            Progress::Working(_) => last_progress = Instant::now(),
            Progress::Waiting(_) if last_progress.elapsed() > timeout => {
                let reason =
                    format!("service \"{name}\": no progress for {} min: {printed}", timeout.as_secs() / 60);
                return Err(CliError::Failed(reason).with_help(CONTINUES));
            }
            Progress::Waiting(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn fetch(client: &Client, id: &str) -> Result<(v1::Service, Vec<v1::Task>), CliError> {
    let started = Instant::now();
    loop {
        let both = async { Ok::<_, CliError>((find(client, id).await?, client.tasks(id).await?)) };
        match both.await {
            Err(error) if error.exit_code() != exit::UNAVAILABLE => return Err(error),
            Err(error) if started.elapsed() > OUTAGE_TIMEOUT => return Err(error.with_help(CONTINUES)),
            Err(_) => sleep(POLL_INTERVAL).await,
            Ok(both) => return Ok(both),
        }
    }
}
