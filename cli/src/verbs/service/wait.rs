//! Waits until services are good, and prints their progress. The cluster defines "good": a container is good once it has run, and been
//! healthy, for the time that the service asks for.

use super::stopping::{Nodes, grace_period, is_active, unconfirmed, warn_unconfirmed};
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
    nodes: Nodes,
    /// By the name of the service.
    before: BTreeMap<String, Before>,
    /// The cause that is assumed for a rollback if the manager is too old to send one.
    rollback_cause: RolloutCause,
}

/// A service before this command, so that an earlier failure is not reported as a new one.
#[derive(Default)]
struct Before {
    update: Option<v1::ServiceUpdate>,
    wanted: u32,
    /// The state and the number of failures of each task, by its ID. Empty for a stable service.
    tasks: BTreeMap<String, (TaskState, u32)>,
}

impl Before {
    /// True if the task has not failed since the command began.
    fn is_unchanged(&self, task: &v1::Task) -> bool {
        task.status
            .as_ref()
            .is_some_and(|status| self.tasks.get(&task.id) == Some(&(status.state(), status.failures)))
    }

    /// Ignores the result of an earlier rollout, and the failures of a task that is waiting for its next attempt.
    fn forget(&self, service: &mut v1::Service, tasks: &mut [v1::Task]) {
        service.update.take_if(|update| Some(&*update) == self.update.as_ref());
        for task in tasks.iter_mut().filter(|task| is_active(task) && self.is_unchanged(task)) {
            task.status.iter_mut().for_each(|status| status.failures = 0);
        }
    }

    /// True if the service's latest failure is permanent, and happened before the command.
    fn had_failed(&self, service: &v1::Service, tasks: &[v1::Task]) -> bool {
        let has_failed = |status: &v1::TaskStatus| status.state() == TaskState::Failed || status.failures > 0;
        let failed = tasks
            .iter()
            .filter(|task| task.version == service.version && task.status.as_ref().is_some_and(has_failed));
        service.update.is_none()
            && failed.max_by_key(|task| task.revision).is_some_and(|task| self.is_unchanged(task))
    }
}

impl<'c> Watch<'c> {
    /// Call this before the command changes `services`.
    pub async fn new<'s>(
        client: &'c Client,
        services: impl IntoIterator<Item = &'s v1::Service>,
    ) -> Result<Self, CliError> {
        let mut before = BTreeMap::new();
        for service in services {
            let is_stable = service.is_good && service.given_up.is_none_or(|slots| slots == 0);
            let tasks = if is_stable { Vec::new() } else { client.tasks(&service.id).await? };
            let state =
                |task: v1::Task| task.status.map(|status| (task.id, (status.state(), status.failures)));
            let tasks = tasks.into_iter().filter_map(state).collect();
            before.insert(
                service.name.clone(),
                Before { update: service.update.clone(), wanted: service.wanted, tasks },
            );
        }
        Ok(Self {
            client,
            said: BTreeMap::new(),
            failed: BTreeSet::new(),
            nodes: Nodes::read(client).await?,
            before,
            rollback_cause: RolloutCause::TaskFailed,
        })
    }

    /// For a command that has asked for a rollback.
    pub fn for_rollback(self) -> Self {
        Self { rollback_cause: RolloutCause::Requested, ..self }
    }

    /// True if a wait has ended with a failure.
    pub fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Waits until the service is good or has failed. With `only_until_started`, one running container is enough.
    pub async fn until(&mut self, name: &str, only_until_started: bool) -> Result<Outcome, CliError> {
        if self.failed.contains(name) {
            return Ok(Outcome::Failed);
        }
        let mut last_progress = Instant::now();
        loop {
            let found = self.client.services(name).await?;
            let Some(mut service) = found.into_iter().next() else {
                return Err(CliError::NotFound(format!("service {name} was removed during the wait")));
            };
            let mut tasks = self.client.tasks(&service.id).await?;
            self.nodes.refresh(self.client).await?;
            let failure = match self.status(&mut service, &mut tasks) {
                Standing::Good(text) => {
                    if self.print_if_changed(name, text)? {
                        warn_unconfirmed(&self.nodes, &on_down_nodes(&tasks, &self.nodes));
                    }
                    return Ok(Outcome::Good);
                }
                Standing::Failed(reason) => Some(reason),
                Standing::Waits(_) if only_until_started && has_started(&service, &tasks) => {
                    return Ok(Outcome::Good);
                }
                Standing::Waits(text) => {
                    if self.print_if_changed(name, text.clone())? {
                        last_progress = Instant::now();
                    }
                    let timeout = STALL_TIMEOUT + grace_period(&service);
                    (last_progress.elapsed() > timeout)
                        .then(|| format!("no progress for {} min: {text}", timeout.as_secs() / 60))
                }
            };
            if let Some(reason) = failure {
                say(&format!("error: {name}: {reason}"));
                self.failed.insert(name.to_owned());
                return Ok(Outcome::Failed);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn status(&self, service: &mut v1::Service, tasks: &mut [v1::Task]) -> Standing {
        let new_service = Before::default();
        let before = self.before.get(&service.name).unwrap_or(&new_service);
        before.forget(service, tasks);
        let lacks_cause = |update: &&mut v1::ServiceUpdate| {
            update.cause() == RolloutCause::Unspecified && update.rollout_phase() == RolloutPhase::RolledBack
        };
        service
            .update
            .iter_mut()
            .filter(lacks_cause)
            .for_each(|update| update.set_cause(self.rollback_cause));
        let status = match standing(service, tasks, &|id| self.nodes.hostname(id)) {
            Standing::Good(text) => after_stopping(text, service, tasks, before, &self.nodes),
            Standing::Failed(reason) if before.had_failed(service, tasks) => {
                Standing::Failed(format!("failed before this command, and was not retried: {reason}"))
            }
            status => status,
        };
        match status {
            // As with `--detach`. So a stack can be stored completely before scheduling resumes.
            Standing::Waits(_) if service.is_scheduling_paused => {
                Standing::Good("stored; takes effect after `swarmctl update --scheduling resume`".to_owned())
            }
            status => status,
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

/// The status of a service that has all its tasks. It has converged when the containers that it no longer needs have exited.
fn after_stopping(
    text: String,
    service: &v1::Service,
    tasks: &[v1::Task],
    before: &Before,
    nodes: &Nodes,
) -> Standing {
    let active = || tasks.iter().filter(|task| is_active(task) && nodes.can_report(&task.node));
    // Right after scaling down, the scheduler has not yet chosen the tasks to stop. Global services have no slot numbers.
    let slots: BTreeSet<u32> =
        active().filter(|task| task.wanted && task.slot > 0).map(|task| task.slot).collect();
    let stopping =
        active().filter(|task| !task.wanted).count() + slots.len().saturating_sub(service.wanted as usize);
    if stopping > 0 {
        return Standing::Waits(format!("{text}, {stopping} stopping"));
    }
    let lost: Vec<&v1::Task> =
        tasks.iter().filter(|task| is_active(task) && !nodes.can_report(&task.node)).collect();
    // Operators scale to 0 in order to work on a volume.
    match service.wanted == 0 && before.wanted > 0 && !lost.is_empty() {
        true => Standing::Failed(unconfirmed(nodes, &lost)),
        false => Standing::Good(text),
    }
}

/// The tasks that have to stop, but whose nodes cannot confirm it.
fn on_down_nodes<'t>(tasks: &'t [v1::Task], nodes: &Nodes) -> Vec<&'t v1::Task> {
    tasks.iter().filter(|task| !task.wanted && is_active(task) && !nodes.can_report(&task.node)).collect()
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

    fn nodes(state: v1::NodeState) -> Nodes {
        let status = Some(v1::NodeStatus { state: state.into(), ..Default::default() });
        let engine = Some(v1::Engine::default());
        Nodes::new(vec![v1::Node {
            id: "n".into(),
            hostname: "h1".into(),
            status,
            engine,
            ..Default::default()
        }])
    }

    #[test]
    fn scaling_to_zero_ends_only_when_the_container_has_exited() {
        let (service, before) =
            (v1::Service { wanted: 0, ..service() }, Before { wanted: 1, ..Before::default() });
        let status = |wanted, state, node| {
            let task = v1::Task { slot: 1, wanted, ..task(state, 0) };
            after_stopping("0 of 0".into(), &service, &[task], &before, &nodes(node))
        };
        let stopping = Standing::Waits("0 of 0, 1 stopping".into());
        assert_eq!(status(true, TaskState::Running, v1::NodeState::Ready), stopping);
        assert_eq!(status(false, TaskState::Running, v1::NodeState::Ready), stopping);
        assert_eq!(status(false, TaskState::Shutdown, v1::NodeState::Ready), Standing::Good("0 of 0".into()));
        let lost = status(false, TaskState::Running, v1::NodeState::Down);
        assert!(
            matches!(&lost, Standing::Failed(text) if text.starts_with("1 container on h1 may still")),
            "{lost:?}"
        );
    }

    #[test]
    fn failures_before_the_command_count_only_with_a_new_one() {
        let before =
            Before { tasks: [(String::new(), (TaskState::Starting, 9))].into(), ..Before::default() };
        for (failures, has_failed) in [(9, false), (10, true)] {
            let (mut service, mut tasks) = (service(), [task(TaskState::Starting, failures)]);
            before.forget(&mut service, &mut tasks);
            assert_eq!(matches!(of(&service, &tasks), Standing::Failed(_)), has_failed);
            assert!(!before.had_failed(&service, &tasks));
        }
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
