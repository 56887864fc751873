//! Follows a release until the cluster has a verdict. This is all of `stack wait`, and the end of a deploy, a rollback or a promotion.

mod display;
mod report;
mod snapshot;

pub use display::Display;
pub use report::Report;
pub use snapshot::Snapshot;

use super::releases::History;
use crate::args::stack::WaitArgs;
use crate::client::{Client, Target};
use crate::error::{CliError, exit};
use crate::signals::interruptible;
use crate::stdio::say;
use crate::verbs::route::wait::until_routes_work;
use std::time::Duration;
use swarm_proto::v1::{self, ReleaseState, ReleaseWait};
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const FIRST_STEPS_INTERVAL: Duration = Duration::from_millis(25);
const FIRST_STEPS_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Follower<'f> {
    pub client: &'f Client,
    pub stack: &'f str,
    pub number: u32,
    /// False if a client carries the release out. The cluster then has only its result.
    pub is_committed: bool,
}

pub async fn run(target: &Target, args: WaitArgs) -> Result<(), CliError> {
    let client = &Client::connect(target).await?;
    let stack = args.stack.as_str();
    let history = client.persist(|| History::read(client, target, stack)).await?;
    let latest = history.releases.last().ok_or_else(|| super::not_found(stack))?;
    announce(stack, latest.number);
    let is_committed = latest.committed > 0;
    if !is_committed && !has_verdict(latest) {
        say("note: the command that began this release carries it out, so only its result is shown");
    }
    Follower { client, stack, number: latest.number, is_committed }.join().await
}

impl Follower<'_> {
    /// Follows and reports a release that another command has begun.
    pub async fn join(&self) -> Result<(), CliError> {
        interruptible(self.follow_and_report(), || say_continues(self.client, self.stack, self.number)).await
    }

    async fn follow_and_report(&self) -> Result<(), CliError> {
        let Self { client, stack, .. } = *self;
        let mut display = Display::start();
        for line in self.progress().await?.services {
            display.skip_hook_if_ended(&line.name, line.hook.as_ref());
        }
        let progress = &self.until_verdict(&mut display).await?;
        let snapshot = &Snapshot::read_or_warn(client, stack).await;
        Report { command: client.command(), stack, progress, snapshot, display: &display }.print()?;
        let routed = snapshot.services.values().filter(|service| !service.urls.is_empty());
        match until_routes_work(client, routed.map(|service| service.name.clone()).collect(), false).await {
            Err(error) if error.exit_code() == exit::NOT_PERMITTED => Ok(()),
            result => result,
        }
    }

    pub async fn until_verdict(&self, display: &mut Display) -> Result<v1::ReleaseProgress, CliError> {
        let mut awaited_nodes = Vec::new();
        let mut point = None;
        loop {
            let progress = display.during(self.progress()).await?;
            if progress.restore_point != point {
                point.clone_from(&progress.restore_point);
                point.iter().for_each(say_restore_point);
            }
            display.show(self.client, &progress.services).await?;
            if progress.release.as_ref().is_none_or(has_verdict) {
                return Ok(progress);
            }
            if !progress.awaited_nodes.is_empty() && progress.awaited_nodes != awaited_nodes {
                awaited_nodes = progress.awaited_nodes;
                say(&format!("waiting for {} to confirm the logins", awaited_nodes.join(", ")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets a script find the services right after a detached deploy. The release continues even if this wait fails.
    pub async fn until_first_steps(&self) {
        let _ = timeout(FIRST_STEPS_TIMEOUT, self.while_steps_are_due()).await;
    }

    async fn while_steps_are_due(&self) {
        while let Ok(progress) = self.progress().await
            && !progress.release.as_ref().is_none_or(has_verdict)
            && progress.services.iter().any(|line| line.is_due)
        {
            sleep(FIRST_STEPS_INTERVAL).await;
        }
    }

    async fn progress(&self) -> Result<v1::ReleaseProgress, CliError> {
        self.client.persist(|| self.fetch()).await.map_err(|error| self.explain(error))
    }

    fn explain(&self, error: CliError) -> CliError {
        if error.exit_code() != exit::UNAVAILABLE {
            return error;
        }
        let context = format!("cannot follow release {}, which continues", self.number);
        error.without_help().with_context(&context).with_help(wait_help(self.client.command(), self.stack))
    }

    async fn fetch(&self) -> Result<v1::ReleaseProgress, CliError> {
        let Self { client, stack, number, is_committed } = *self;
        if is_committed {
            let get = |request| async move { client.control().get_release_progress(request).await };
            return client.read(v1::GetReleaseProgressRequest { stack: stack.to_owned(), number }, get).await;
        }
        let release = client.releases(stack).await?.into_iter().find(|release| release.number == number);
        let removed = || CliError::NotFound(format!("release {number} of stack \"{stack}\" was removed"));
        Ok(v1::ReleaseProgress { release: Some(release.ok_or_else(removed)?), ..Default::default() })
    }
}

fn say_restore_point(v1::RestorePoint { backup, error }: &v1::RestorePoint) {
    say(&match (backup.as_str(), error.as_str()) {
        ("", "") => "making a restore point".to_owned(),
        ("", error) => format!("warning: the release continues without a restore point: {error}"),
        (id, "") => format!("made restore point {id}"),
        (id, error) => format!("warning: restore point {id} is incomplete: {error}"),
    });
}

/// True if the release has ended, or waits for an operator.
fn has_verdict(release: &v1::Release) -> bool {
    release.state() != ReleaseState::Deploying || release.wait() != ReleaseWait::Unspecified
}

pub fn announce(stack: &str, number: u32) {
    say(&format!("release {number} of stack \"{stack}\""));
}

pub fn say_continues(client: &Client, stack: &str, number: u32) {
    say(&format!("note: release {number} continues without this command"));
    say(&format!("help: {}", wait_help(client.command(), stack)));
}

pub fn wait_help(command: &str, stack: &str) -> String {
    format!("`{command} stack wait {stack}` follows the latest release")
}

pub fn elapsed_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}
