//! Waits until services are good, and prints their progress. The cluster defines "good": a container is good once it has run, and been
//! healthy, for the time that the service asks for.

use super::ps::hosts;
use crate::client::{Client, call};
use crate::error::CliError;
use crate::stdio::{print, say};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1::{self, TaskState};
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
}

impl<'c> Watch<'c> {
    /// `services` are in their state from before this command.
    pub fn new<'s>(client: &'c Client, services: impl IntoIterator<Item = &'s v1::Service>) -> Self {
        let last = |service: &v1::Service| Some((service.name.clone(), service.update.clone()?));
        let before = services.into_iter().filter_map(last).collect();
        Self { client, said: BTreeMap::new(), failed: BTreeSet::new(), before }
    }

    /// Waits until the service is good or has failed. With `only_until_started`, one running container is enough.
    pub async fn until(&mut self, name: &str, only_until_started: bool) -> Result<Outcome, CliError> {
        if self.failed.contains(name) {
            return Ok(Outcome::Failed);
        }
        let hosts = hosts(self.client).await?;
        let mut last_progress = Instant::now();
        loop {
            let request = v1::ListServicesRequest { reference: name.to_owned() };
            let found = call(self.client.control().list_services(request)).await?.services;
            let Some(mut service) = found.into_iter().next() else {
                return Err(CliError::NotFound(format!("service {name} has been removed meanwhile")));
            };
            // The result of an update from before this command is ignored.
            if service.update.as_ref() == self.before.get(name) {
                service.update = None;
            }
            let request = v1::ListTasksRequest { service: service.id.clone(), ..Default::default() };
            let tasks = call(self.client.control().list_tasks(request)).await?.tasks;
            let host = |id: &str| hosts.get(id).cloned().unwrap_or_default();
            match standing(&service, &tasks, &host) {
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
    let update = service.update.as_ref();
    match update.map(|update| (update.phase.as_str(), &update.message)) {
        Some(("paused" | "rollback_paused", message)) => return Standing::Failed(message.clone()),
        // A rollback means that the update failed, unless an operator asked for it. Only the message tells the two apart.
        Some(("rollback_completed", message)) if !message.contains("manually") => {
            return Standing::Failed(format!("it has its previous version again: {message}"));
        }
        Some(("rollback_started", message)) => return Standing::Waits(format!("goes back: {message}")),
        _ => {}
    }
    let current = || tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let status = |task: &v1::Task| task.status.clone().unwrap_or_default();
    let failing = current().find(|task| {
        let status = status(task);
        let will_not_run = status.failures >= MOST_FAILURES && status.state() == TaskState::Starting;
        status.state() == TaskState::Failed || (will_not_run && !service.is_good)
    });
    if let Some(task) = failing {
        return Standing::Failed(format!(
            "a container on {} does not run: {}",
            host(&task.node),
            failure_reason(&status(task))
        ));
    }
    if is_job(service) {
        let text = format!("{} of {} completed", service.completed, service.wanted);
        return if service.completed >= service.wanted {
            Standing::Good(text)
        } else {
            Standing::Waits(text)
        };
    }
    let running = current().filter(|task| status(task).state() == TaskState::Running).count();
    let verb = if update.is_some() { "updated" } else { "running" };
    let text = format!("{running} of {} {verb}", service.wanted);
    let done = current().filter(|task| status(task).state() == TaskState::Complete).count();
    if service.is_good && running + done >= service.wanted as usize {
        return Standing::Good(text);
    }
    let waiting = current()
        .map(status)
        .find(|status| !status.message.is_empty() && status.state() != TaskState::Running);
    match waiting {
        Some(status) => Standing::Waits(format!("{text}: {}", failure_reason(&status))),
        None => Standing::Waits(text),
    }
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
        let update = |phase: &str, message: &str| {
            let update =
                v1::ServiceUpdate { phase: phase.into(), message: message.into(), ..Default::default() };
            of(&v1::Service { update: Some(update), is_good: true, wanted: 0, ..service() }, &[])
        };
        assert!(matches!(
            update("rollback_completed", "rollback completed: update rolled back due to X"),
            Standing::Failed(_)
        ));
        assert!(matches!(
            update("rollback_completed", "rollback completed: manually requested rollback"),
            Standing::Good(_)
        ));
        assert!(matches!(update("paused", "update paused due to X"), Standing::Failed(_)));
    }
}
