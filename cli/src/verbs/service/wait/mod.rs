//! Waits until services have converged, and prints their progress.

mod baseline;
pub mod help;
mod hook;
mod paused;
mod status;

use super::poll::through_outage;
use super::stopping::{Nodes, is_active, warn_unconfirmed};
use crate::client::Client;
use crate::error::{CliError, exit, with_details};
use crate::render::gates::{awaits_hook, failed_hook, promotable_since_ms, running_hook};
use crate::stdio::{print, print_error, print_help, print_warnings, say};
use crate::verbs::poller::Poller;
use baseline::Baseline;
pub use help::undo_or_retry;
use help::{after_failed_hook, for_missing_volume, next_step, promote_or_undo};
pub use hook::HookOutput;
pub use paused::has_paused_update;
use status::{
    Clock, Status, hide_running_hook, on_down_nodes, outdated_on_lost_nodes, status, task_warnings,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_model::{FailureCause, StepFailure};
use swarm_proto::v1::{self, RolloutCause, RolloutPhase};
use tokio::time::Instant;

pub const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// The wait fails after this long without progress. The cluster gives updates the same time.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Watch<'c> {
    client: &'c Client,
    /// The last line printed for each service.
    last_printed: BTreeMap<String, String>,
    /// The services that have failed, so that each failure is reported once.
    failed: BTreeSet<String>,
    nodes: Nodes,
    /// The state of each service before the command, by service name.
    before: BTreeMap<String, Baseline>,
    /// The services whose hooks may still produce output.
    expected_hooks: BTreeSet<String>,
    hooks: BTreeMap<String, HookOutput>,
    /// The cause that is assumed for a rollback if the manager is too old to send one.
    rollback_cause: RolloutCause,
    is_quiet: bool,
}

impl<'c> Watch<'c> {
    /// Call this before the command changes `services`.
    pub async fn new<'s>(
        client: &'c Client,
        services: impl IntoIterator<Item = &'s v1::Service>,
    ) -> Result<Self, CliError> {
        let mut before = BTreeMap::new();
        for service in services {
            let is_stable = service.is_good
                && promotable_since_ms(service).is_none()
                && service.given_up.is_none_or(|slots| slots == 0);
            let tasks = if is_stable { Vec::new() } else { client.tasks(&service.id).await? };
            before.insert(service.name.clone(), Baseline::new(service, tasks));
        }
        Ok(Self {
            client,
            last_printed: BTreeMap::new(),
            failed: BTreeSet::new(),
            nodes: Nodes::read(client).await?,
            before,
            expected_hooks: BTreeSet::new(),
            hooks: BTreeMap::new(),
            rollback_cause: RolloutCause::TaskFailed,
            is_quiet: false,
        })
    }

    /// If `is_quiet`, only errors and warnings are printed.
    pub fn with_quiet(self, is_quiet: bool) -> Self {
        Self { is_quiet, ..self }
    }

    /// For a command that has asked for a rollback.
    pub fn for_rollback(self) -> Self {
        Self { rollback_cause: RolloutCause::Requested, ..self }
    }

    /// For a command that sets the number of replicas, even to what it was. A script may repeat it until it succeeds.
    pub fn for_scaling(mut self) -> Self {
        for before in self.before.values_mut() {
            before.must_confirm_stop = true;
            before.is_scaling = true;
        }
        self
    }

    /// Call this after changing a service. If it has a hook, the output is then also printed while other services are awaited.
    pub fn expect_hook(&mut self, name: &str) {
        self.expected_hooks.insert(name.to_owned());
    }

    /// True if a wait has ended with a failure.
    pub fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Waits until the service has converged or has failed.
    pub async fn until_converged(&mut self, name: &str) -> Result<(), CliError> {
        if self.failed.contains(name) {
            return Ok(());
        }
        let poller = Poller::every(POLL_INTERVAL);
        let began = Instant::now();
        let mut clock = Clock::default();
        loop {
            let (mut service, mut tasks) = self.fetch(name).await?;
            let prints_hook = self.print_hook(&service).await?;
            let is_due = awaits_hook(&service) && failed_hook(&service).is_none();
            let step = if is_due { self.running_step(&service).await? } else { None };
            if step.is_none() {
                hide_running_hook(&mut service);
            }
            let before = self.before.entry(service.name.clone()).or_default();
            before.hide_earlier_results(&mut service, &mut tasks);
            assume_cause(&mut service, self.rollback_cause);
            let is_still_paused = before.scaled_while_paused(&service).is_some();
            clock.waited_ms = began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
            match status(&service, &tasks, &self.nodes, before, &mut clock) {
                Status::Converged(text) => {
                    self.print_if_changed(name, text)?;
                    self.warn(&service, &tasks, is_still_paused);
                    return self.check_for_running_step(&service).await;
                }
                Status::Deferred => {
                    let text = "stored; takes effect after `swarmctl update --scheduling resume`";
                    self.print_if_changed(name, text.to_owned())?;
                    return Ok(());
                }
                Status::Failed(failure) => break self.fail(&service, &tasks, &failure),
                // The managers enforce the timeout of a step.
                Status::Waiting(text) if step.is_some() => {
                    clock = Clock::default();
                    if running_hook(&service).is_none() {
                        // A step that is newer than the service's last change has begun since the service was read.
                        if step.is_some_and(|step| step.version < service.revision) {
                            self.print_if_changed(name, "waiting for a step of an earlier hook".to_owned())?;
                        }
                    } else if !prints_hook {
                        self.print_if_changed(name, text)?;
                    }
                }
                Status::Waiting(text) => self.print_if_changed(name, text)?,
            }
            self.print_other_hooks(name).await?;
            poller.pause().await;
        }
        Ok(())
    }

    async fn fetch(&mut self, name: &str) -> Result<(v1::Service, Vec<v1::Task>), CliError> {
        let client = self.client;
        let found = through_outage(|| client.services(name)).await?.into_iter().next();
        let service = found.ok_or_else(|| {
            CliError::NotFound(format!("service \"{name}\" was removed before it converged"))
        })?;
        let tasks = through_outage(|| client.tasks(&service.id)).await?;
        // During an election, the last list of nodes is good enough.
        match self.nodes.refresh(client).await {
            Err(error) if error.exit_code() != exit::UNAVAILABLE => Err(error),
            _ => Ok((service, tasks)),
        }
    }

    /// A step of a superseded hook counts too, because the next hook begins after it.
    async fn running_step(&self, service: &v1::Service) -> Result<Option<v1::Task>, CliError> {
        let client = self.client;
        let steps = through_outage(|| client.step_tasks(&service.id)).await?;
        Ok(steps.into_iter().find(|task| is_active(task) && self.nodes.can_report(&task.node)))
    }

    async fn check_for_running_step(&self, service: &v1::Service) -> Result<(), CliError> {
        if service.gates.is_some() && self.running_step(service).await?.is_some_and(|step| step.wanted) {
            warn_of_running_step(&service.name, self.client.command());
        }
        Ok(())
    }

    /// Returns false if the service has no hook that began after the command did.
    async fn print_hook(&mut self, service: &v1::Service) -> Result<bool, CliError> {
        let name = &service.name;
        let hook = self.before.entry(name.clone()).or_default().new_hook(service);
        let Some(hook) = hook.filter(|_| !self.is_quiet) else {
            return Ok(false);
        };
        self.hooks.entry(name.clone()).or_default().advance(self.client, name, hook).await?;
        Ok(true)
    }

    /// A service that cannot be read is skipped. The wait for it reports the error, and prints the rest of the output.
    async fn print_other_hooks(&mut self, awaited: &str) -> Result<(), CliError> {
        for name in self.expected_hooks.clone().iter().filter(|name| *name != awaited) {
            let Some(service) = self.client.services(name).await.unwrap_or_default().pop() else { continue };
            self.print_hook(&service).await?;
            if !awaits_hook(&service) || failed_hook(&service).is_some_and(|hook| hook.is_current) {
                self.expected_hooks.remove(name);
            }
        }
        Ok(())
    }

    fn warn(&self, service: &v1::Service, tasks: &[v1::Task], is_still_paused: bool) {
        warn_of_tasks(service, tasks, &self.nodes);
        note_promotion(service, self.client.command());
        if is_still_paused {
            say(&format!(
                "warning: the last update of service \"{}\" failed and is still paused",
                service.name
            ));
            print_help(&undo_or_retry(service));
        }
    }

    fn fail(
        &mut self,
        service: &v1::Service,
        tasks: &[v1::Task],
        StepFailure { cause, error, details }: &StepFailure,
    ) {
        let name = &service.name;
        let help = match cause {
            FailureCause::HookFailed => Some(after_failed_hook(service, self.client.command())),
            FailureCause::MissingVolume => for_missing_volume(tasks, &self.nodes),
            _ => None,
        };
        let is_shown = *cause == FailureCause::HookFailed
            && self.hooks.get(name).is_some_and(|output| output.has_last_lines);
        let reason = if is_shown { error.clone() } else { with_details(error, details) };
        let help = help.unwrap_or_else(|| next_step(service, tasks));
        print_error(&CliError::Failed(format!("service \"{name}\": {reason}")).with_help(help));
        self.failed.insert(name.clone());
    }

    /// Prints the text if it differs from the last one for this service.
    fn print_if_changed(&mut self, name: &str, text: String) -> Result<(), CliError> {
        if self.last_printed.get(name) == Some(&text) {
            return Ok(());
        }
        if !self.is_quiet {
            let width = self.before.keys().map(String::len).max().unwrap_or_default();
            print(&format!("{name:width$}   {text}\n"))?;
        }
        self.last_printed.insert(name.to_owned(), text);
        Ok(())
    }
}

pub fn warn_of_tasks(service: &v1::Service, tasks: &[v1::Task], nodes: &Nodes) {
    print_warnings(&task_warnings(service, tasks));
    warn_unconfirmed(nodes, &on_down_nodes(tasks, nodes));
    let outdated = outdated_on_lost_nodes(service, tasks);
    if !outdated.is_empty() {
        say(&format!(
            "warning: service \"{}\" still has another version in {}, because the node or its Docker engine is down",
            service.name,
            nodes.describe(&outdated)
        ));
    }
}

/// A rollback does not stop a migration, and an operator must not restore the database under it.
pub fn warn_of_running_step(name: &str, command: &str) {
    say(&format!(
        "warning: a pre_start step of service \"{name}\" is still running, and continues until it ends or times out"
    ));
    say(&format!("help: `{command} service logs --follow {name}` shows its output"));
    say(&format!("help: `{command} job stop {name}` stops it"));
}

pub fn note_promotion(service: &v1::Service, command: &str) {
    if promotable_since_ms(service).is_some() {
        let name = &service.name;
        say(&format!(
            "note: the release is incomplete: the canaries of service \"{name}\" wait for promotion"
        ));
        print_help(&promote_or_undo(service, command));
    }
}

/// Managers of older releases do not say why a service was rolled back.
fn assume_cause(service: &mut v1::Service, cause: RolloutCause) {
    if let Some(update) = &mut service.update
        && update.cause() == RolloutCause::Unspecified
        && update.rollout_phase() == RolloutPhase::RolledBack
    {
        update.set_cause(cause);
    }
}

#[cfg(test)]
mod tests;
