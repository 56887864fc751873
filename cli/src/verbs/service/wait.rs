//! Waits until services are good, and prints their progress. The cluster defines "good": a container is good once it has run, and been
//! healthy, for the time that the service asks for.

use super::ps::hosts;
use crate::client::Client;
use crate::error::CliError;
use crate::stdio::{print, say};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1::{self, RolloutCause, RolloutPhase, TaskState};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// A service that is not good yet counts as failed once one of its tasks has failed this many times.
const MOST_FAILURES: u32 = 4;
/// The wait fails after this long without progress. The cluster gives updates the same time.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

pub enum Outcome {
    Good,
    Failed,
}

/// The state of a service, with the text that operators see.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    Waits(String),
    Good(String),
    Failed(String),
}

pub struct Watch<'c> {
    client: &'c Client,
    /// The last line printed for each service.
    said: BTreeMap<String, String>,
    /// The services that have failed, so that this is said once.
    failed: BTreeSet<String>,
    /// The last update of each service before this command. Its result is ignored.
    before: BTreeMap<String, v1::ServiceUpdate>,
    /// The cause that is assumed for a rollback if the manager is too old to send one.
    rollback_cause: RolloutCause,
}

impl<'c> Watch<'c> {
    /// `services` are in their state from before this command.
    pub fn new<'s>(client: &'c Client, services: impl IntoIterator<Item = &'s v1::Service>) -> Self {
        let last = |service: &v1::Service| Some((service.name.clone(), service.update.clone()?));
        let before = services.into_iter().filter_map(last).collect();
        Self {
            client,
            said: BTreeMap::new(),
            failed: BTreeSet::new(),
            before,
            rollback_cause: RolloutCause::TaskFailed,
        }
    }

    /// For a command that has asked for a rollback.
    pub fn for_rollback(self) -> Self {
        Self { rollback_cause: RolloutCause::Requested, ..self }
    }

    /// Waits until the service is good or has failed. With `only_until_started`, one running container is enough.
    pub async fn until(&mut self, name: &str, only_until_started: bool) -> Result<Outcome, CliError> {
        if self.failed.contains(name) {
            return Ok(Outcome::Failed);
        }
        let hosts = hosts(self.client).await?;
        let mut last_progress = Instant::now();
        loop {
            let found = self.client.services(name).await?;
            let Some(mut service) = found.into_iter().next() else {
                return Err(CliError::NotFound(format!("service {name} has been removed meanwhile")));
            };
            // The result of an update from before this command is ignored.
            if service.update.as_ref() == self.before.get(name) {
                service.update = None;
            }
            let lacks_cause = |update: &&mut v1::ServiceUpdate| {
                update.cause() == RolloutCause::Unspecified
                    && update.rollout_phase() == RolloutPhase::RolledBack
            };
            service
                .update
                .iter_mut()
                .filter(lacks_cause)
                .for_each(|update| update.set_cause(self.rollback_cause));
            let tasks = self.client.tasks(&service.id).await?;
            let host = |id: &str| hosts.get(id).cloned().unwrap_or_default();
            let status = match standing(&service, &tasks, &host) {
                // As with `--detach`. So a stack can be stored completely before scheduling resumes.
                Standing::Waits(_) if service.is_scheduling_paused => Standing::Good(
                    "stored; takes effect after `swarmctl update --scheduling resume`".to_owned(),
                ),
                status => status,
            };
            match status {
                Standing::Good(text) => {
                    self.print_if_changed(name, text)?;
                    return Ok(Outcome::Good);
                }
                Standing::Failed(reason) => {
                    say(&format!("error: {name}: {reason}"));
                    self.failed.insert(name.to_owned());
                    return Ok(Outcome::Failed);
                }
                Standing::Waits(_) if only_until_started && has_started(&service, &tasks) => {
                    return Ok(Outcome::Good);
                }
                Standing::Waits(text) => {
                    if self.print_if_changed(name, text.clone())? {
                        last_progress = Instant::now();
                    } else if last_progress.elapsed() > STALL_TIMEOUT {
                        let minutes = STALL_TIMEOUT.as_secs() / 60;
                        say(&format!("error: {name}: nothing has changed for {minutes} min: {text}"));
                        self.failed.insert(name.to_owned());
                        return Ok(Outcome::Failed);
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints the text if it differs from the last one for this service. Returns true if it was printed.
    fn print_if_changed(&mut self, name: &str, text: String) -> Result<bool, CliError> {
        if self.said.get(name) == Some(&text) {
            return Ok(false);
        }
        print(&format!("{name}   {text}\n"))?;
        self.said.insert(name.to_owned(), text);
        Ok(true)
    }
}

/// Containers of an earlier version do not count: during an update, they run all the time.
fn has_started(service: &v1::Service, tasks: &[v1::Task]) -> bool {
    let runs =
        |task: &v1::Task| task.status.as_ref().is_some_and(|status| status.state() == TaskState::Running);
    tasks.iter().any(|task| task.version == service.version && runs(task))
}

fn is_job(service: &v1::Service) -> bool {
    super::spec_of(service).is_ok_and(|spec| spec.mode.is_job())
}

fn standing(service: &v1::Service, tasks: &[v1::Task], host: &dyn Fn(&str) -> String) -> Standing {
    let current: Vec<(&v1::Task, &v1::TaskStatus)> = tasks
        .iter()
        .filter(|task| task.wanted && task.version == service.version)
        .filter_map(|task| Some((task, task.status.as_ref()?)))
        .collect();
    let running = current.iter().filter(|(_, status)| status.state() == TaskState::Running).count();
    let between_runs = current.iter().filter(|(_, status)| is_between_runs(status)).count();
    let is_delayed =
        |status: &&v1::TaskStatus| !status.message.is_empty() && status.state() != TaskState::Running;
    let delay = current
        .iter()
        .map(|(_, status)| *status)
        .find(is_delayed)
        .map(|status| format!(": {}", failure_reason(status)));
    let progress =
        |verb| format!("{running} of {} {verb}{}", service.wanted, delay.as_deref().unwrap_or_default());
    // The cluster judges a rollout.
    if let Some(update) = &service.update {
        let has_failed = !matches!(update.cause(), RolloutCause::Requested | RolloutCause::Unspecified);
        return match update.rollout_phase() {
            RolloutPhase::Paused | RolloutPhase::RollbackPaused => Standing::Failed(update.message.clone()),
            RolloutPhase::RolledBack if has_failed => {
                Standing::Failed(format!("it has its previous version again: {}", update.message))
            }
            RolloutPhase::Completed if has_failed => {
                Standing::Failed(format!("{}: {}", update.message, progress("updated")))
            }
            RolloutPhase::Completed | RolloutPhase::RolledBack => Standing::Good(progress("updated")),
            RolloutPhase::RollingBack => Standing::Waits(format!("goes back: {}", update.message)),
            RolloutPhase::Updating | RolloutPhase::Unspecified => Standing::Waits(progress("updated")),
        };
    }
    let will_not_run = |(_, status): &&(&v1::Task, &v1::TaskStatus)| match status.state() {
        TaskState::Starting => status.failures >= MOST_FAILURES && !service.is_good,
        // The task of a slot that is tried again stays in the history.
        state => state == TaskState::Failed && service.given_up != Some(0),
    };
    if let Some((task, status)) = current.iter().filter(will_not_run).max_by_key(|(task, _)| task.revision) {
        return Standing::Failed(format!(
            "a container on {} does not run: {}",
            host(&task.node),
            failure_reason(status)
        ));
    }
    match is_job(service) {
        _ if service.given_up.is_some_and(|slots| slots > 0) => {
            Standing::Failed("a task has failed, and its restart policy allows no further attempt".to_owned())
        }
        // A global job that no node can run has a pending task.
        true if service.completed >= service.wanted && (service.wanted > 0 || current.is_empty()) => {
            Standing::Good(format!("{} of {} completed", service.completed, service.wanted))
        }
        true => Standing::Waits(format!(
            "{} of {} completed{}",
            service.completed,
            service.wanted,
            delay.as_deref().unwrap_or_default()
        )),
        false
            if (service.is_good || service.wanted == 0)
                && running + between_runs + service.completed as usize >= service.wanted as usize =>
        {
            Standing::Good(progress("running"))
        }
        false => Standing::Waits(progress("running")),
    }
}

/// True if a periodic program has exited with 0 and waits for its next run.
fn is_between_runs(status: &v1::TaskStatus) -> bool {
    status.state() == TaskState::Starting && status.last_attempt.as_ref().is_some_and(|end| end.is_periodic)
}

fn failure_reason(status: &v1::TaskStatus) -> String {
    match status.output.as_str() {
        "" => status.message.clone(),
        output => format!("{}: {output}", status.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service() -> v1::Service {
        v1::Service { version: 5, wanted: 2, ..Default::default() }
    }

    fn task(state: TaskState, failures: u32) -> v1::Task {
        let message = if failures > 0 { "task: non-zero exit (3)" } else { "" };
        let status = v1::TaskStatus {
            message: message.into(),
            failures,
            output: "no licence".into(),
            ..Default::default()
        };
        let status = v1::TaskStatus {
            state: state.into(),
            output: if failures > 0 { status.output } else { String::new() },
            ..status
        };
        v1::Task { version: 5, wanted: true, node: "n".into(), status: Some(status), ..Default::default() }
    }

    fn of(service: &v1::Service, tasks: &[v1::Task]) -> Standing {
        standing(service, tasks, &|_| "h1".to_owned())
    }

    #[test]
    fn service_is_good_when_the_cluster_says_so_and_all_run() {
        let both = [task(TaskState::Running, 0), task(TaskState::Running, 0)];
        let good = v1::Service { is_good: true, ..service() };
        assert_eq!(of(&service(), &both), Standing::Waits("2 of 2 running".into()));
        assert_eq!(of(&good, &both), Standing::Good("2 of 2 running".into()));
        assert_eq!(of(&good, &both[..1]), Standing::Waits("1 of 2 running".into()), "it was scaled");
    }

    #[test]
    fn periodic_program_is_good_between_its_runs() {
        let mut idle = task(TaskState::Starting, 0);
        idle.status.as_mut().unwrap().last_attempt =
            Some(v1::AttemptEnd { is_periodic: true, ..Default::default() });
        let good = v1::Service { is_good: true, ..service() };
        assert_eq!(of(&good, &[idle, task(TaskState::Running, 0)]), Standing::Good("1 of 2 running".into()));
    }

    #[test]
    fn container_of_the_last_version_is_no_start() {
        let old = v1::Task { version: 4, ..task(TaskState::Running, 0) };
        assert!(!has_started(&service(), &[old.clone(), task(TaskState::Starting, 0)]));
        assert!(has_started(&service(), &[old, task(TaskState::Running, 0)]));
    }

    #[test]
    fn job_is_known_by_its_mode() {
        let with = |document: &str| is_job(&v1::Service { document: document.into(), ..service() });
        assert!(with(r#"{"Mode": {"GlobalJob": {}}}"#));
        assert!(!with(r#"{"Mode":{"Global":{},"ReplicatedJob":null}}"#));
    }

    #[test]
    fn failure_names_the_host_and_the_last_words() {
        let ill = [task(TaskState::Starting, MOST_FAILURES)];
        let expected = "a container on h1 does not run: task: non-zero exit (3): no licence";
        assert_eq!(of(&service(), &ill), Standing::Failed(expected.into()));
        let first = of(&service(), &[task(TaskState::Starting, 1)]);
        assert_eq!(first, Standing::Waits("0 of 2 running: task: non-zero exit (3): no licence".into()));
    }

    #[test]
    fn rollout_is_judged_by_its_phase_and_cause() {
        for (phase, cause, is_good) in [
            (RolloutPhase::RolledBack, RolloutCause::TaskFailed, false),
            (RolloutPhase::RolledBack, RolloutCause::Requested, true),
            (RolloutPhase::Paused, RolloutCause::NoSuitableNode, false),
            (RolloutPhase::Completed, RolloutCause::TaskFailed, false),
            (RolloutPhase::Completed, RolloutCause::Requested, true),
        ] {
            let message = "run the migration manually".to_owned();
            let update =
                v1::ServiceUpdate { state: phase.into(), cause: cause.into(), message, ..Default::default() };
            let status = of(&v1::Service { update: Some(update), ..service() }, &[]);
            assert!(
                matches!((&status, is_good), (Standing::Good(_), true) | (Standing::Failed(_), false)),
                "{phase:?} {cause:?}: {status:?}"
            );
        }
    }
}
