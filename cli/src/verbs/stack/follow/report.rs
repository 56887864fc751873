//! Explains the verdict on a release, and turns it into the command's result.

use super::{Display, Snapshot, wait_help};
use crate::error::{CliError, exit, with_details};
use crate::render::time::Time;
use crate::stdio::{print_error, say};
use crate::verbs::service::stopping::warn_unconfirmed;
use crate::verbs::service::wait::help::{after_failed_hook, for_missing_volume, next_step};
use crate::verbs::service::wait::{note_promotion, warn_of_running_step, warn_of_tasks};
use swarm_proto::v1::{self, FailureCause, ReleaseState, ReleaseWait, ServicePhase};

const NODE_HELP: &str = "bring that node back, or shut it down and remove it\nthen deploy again";

pub struct Report<'r> {
    /// The start of a command for the same cluster.
    pub command: &'r str,
    pub stack: &'r str,
    /// Has no release if there was nothing to do.
    pub progress: &'r v1::ReleaseProgress,
    pub snapshot: &'r Snapshot,
    pub display: &'r Display,
}

impl Report<'_> {
    pub fn print(&self) -> Result<(), CliError> {
        let Self { command, progress, snapshot, display, .. } = *self;
        display.finish()?;
        progress.services.iter().for_each(|line| self.warn(line));
        let unconfirmed = snapshot.leftovers.iter().filter(|task| !snapshot.nodes.can_report(&task.node));
        warn_unconfirmed(&snapshot.nodes, &Vec::from_iter(unconfirmed));
        let failed =
            Vec::from_iter(progress.services.iter().filter(|line| line.cause() != FailureCause::Unspecified));
        failed.iter().for_each(|line| self.print_failure(line));
        // The culprit of a superseded release is a service that another command has changed.
        let has_culprit = progress.release.as_ref().is_some_and(|release| !release.culprit.is_empty());
        if !failed.is_empty() || has_culprit {
            self.warn_of_removals();
        }
        for line in progress.services.iter().filter(|line| line.phase() == ServicePhase::Skipped) {
            say(&format!("note: service \"{}\" was {}", line.name, line.text));
        }
        for line in progress.services.iter().filter(|line| !line.handback.is_empty()) {
            say(&format!("note: service \"{}\" {}", line.name, line.handback));
        }
        progress.services.iter().for_each(|line| self.note_next_run(&line.name));
        for route in &progress.opened_routes {
            say(&format!(
                "warning: route \"{route}\" loses its login with the failed release, so anybody can reach it"
            ));
        }
        let Some(release) = &progress.release else { return Ok(()) };
        match release.state() {
            ReleaseState::Succeeded => {}
            ReleaseState::Failed if !failed.is_empty() => return Err(CliError::Reported(exit::FAILED)),
            ReleaseState::Failed | ReleaseState::Unspecified => {
                let help = match release.cause() {
                    FailureCause::LoginUnconfirmed => format!("`{command} doctor` shows why; {NODE_HELP}"),
                    _ => self.tasks_help(),
                };
                let error =
                    CliError::Failed(format!("the release failed: {}", release.error)).with_help(help);
                return Err(self.with_restore_point(error));
            }
            ReleaseState::Superseded => return Err(self.superseded(release)),
            _ if release.wait() == ReleaseWait::SchedulingPaused => {
                say("note: the release is stored, and waits because scheduling is paused");
                say(&format!("help: it takes effect after `{command} update --scheduling resume`"));
            }
            ReleaseState::Deploying | ReleaseState::AwaitingPromotion => self.note_canaries(),
        }
        Ok(())
    }

    fn note_next_run(&self, name: &str) {
        let schedule = self.snapshot.services.get(name).and_then(|service| service.schedule());
        if let Some(schedule) = schedule.filter(|schedule| schedule.next_ms > swarm_os::now_ms()) {
            say(&format!("note: job \"{name}\" runs next {}", Time(schedule.next_ms).relative()));
        }
    }

    fn warn_of_removals(&self) {
        let Self { command, stack, .. } = *self;
        for line in self.progress.services.iter().filter(|line| line.phase() == ServicePhase::Removed) {
            say(&format!(
                "warning: service \"{}\" was removed, although the release has not succeeded",
                line.name
            ));
            say(&format!("help: `{command} stack rollback --prune {stack}` restores the last good release"));
        }
    }

    fn note_canaries(&self) {
        let Self { command, stack, .. } = *self;
        self.snapshot.services.values().for_each(|service| note_promotion(service, command));
        say(&format!("help: `{command} stack promote {stack}` promotes all canaries of the stack"));
    }

    fn superseded(&self, release: &v1::Release) -> CliError {
        match release.culprit.as_str() {
            "" => CliError::Failed(format!("release {} was superseded by a later change", release.number))
                .with_help(wait_help(self.command, self.stack)),
            name if !self.snapshot.services.contains_key(name) => CliError::Failed(format!(
                "another command removed service \"{name}\", and so superseded the release"
            )),
            name => CliError::Failed(format!(
                "another command changed service \"{name}\", and so superseded the release"
            ))
            .with_help("deploy again to make the stack match its files"),
        }
    }

    fn warn(&self, line: &v1::ServiceProgress) {
        let Self { command, snapshot, .. } = *self;
        let name = &line.name;
        let Some(service) = snapshot.services.get(name) else { return };
        warn_of_tasks(service, snapshot.tasks_of(service), &snapshot.nodes);
        if snapshot.running_step(service).is_some_and(|step| step.wanted) {
            warn_of_running_step(name, command);
        }
        if line.phase() == ServicePhase::Unchanged && !snapshot.service_facts(service).is_up() {
            say(&format!("warning: service \"{name}\" is unchanged, and is down"));
            say(&format!("help: `{command} service ps --all {name}` shows the error of each task"));
        }
    }

    fn print_failure(&self, line: &v1::ServiceProgress) {
        // A network, a secret or a config can be rejected too.
        let kind = if line.cause() == FailureCause::Rejected { "" } else { "service " };
        let cause = format!("{kind}\"{}\": {}", line.name, line.text);
        let is_shown =
            line.cause() == FailureCause::HookFailed && self.display.has_shown_hook_output(&line.name);
        let message = if is_shown { cause } else { with_details(&cause, &line.details) };
        let error = CliError::Failed(message).with_help(self.help(line).unwrap_or_else(|| self.tasks_help()));
        print_error(&self.with_restore_point(error));
    }

    fn with_restore_point(&self, error: CliError) -> CliError {
        let Self { command, stack, .. } = *self;
        match self.progress.restore_point.as_ref().map(|point| &point.backup).filter(|id| !id.is_empty()) {
            Some(id) => error.with_help(format!(
                "if the release has damaged data, roll it back, and then return to its restore point: `{command} stack restore {stack} --at {id}`"
            )),
            None => error,
        }
    }

    fn help(&self, line: &v1::ServiceProgress) -> Option<String> {
        let Self { command, snapshot, .. } = *self;
        let service = snapshot.services.get(&line.name);
        Some(match line.cause() {
            FailureCause::Rejected => {
                "the cluster or your rights have changed since the validation, so deploy again".into()
            }
            FailureCause::RolledBack => "deploy again to repeat the update".into(),
            FailureCause::NodeDown => NODE_HELP.into(),
            FailureCause::NoSuitableNode => {
                format!(
                    "compare the service's constraints, reservations and ports with the nodes in `{command} node ls`"
                )
            }
            FailureCause::HookFailed => after_failed_hook(service?, command),
            FailureCause::MissingVolume => for_missing_volume(snapshot.tasks_of(service?), &snapshot.nodes)?,
            _ => next_step(service?, snapshot.tasks_of(service?)),
        })
    }

    fn tasks_help(&self) -> String {
        format!("`{} stack ps {}` shows the stack's tasks", self.command, self.stack)
    }
}
