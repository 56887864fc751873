//! Says how far a service has converged. `swarm_release` judges it, as in a release. This adds what only a single command meets: earlier
//! failures, and the scaling of a service whose update is paused or waits at a gate.

use super::baseline::Baseline;
use crate::error::with_details;
use crate::render::gates::{failed_hook, is_start_held, promotable_since_ms, running_hook, running_step};
use crate::render::time::Time;
use crate::verbs::service::facts::service_facts;
use crate::verbs::service::stopping::{Nodes, is_active};
use std::collections::BTreeSet;
use swarm_model::{FailureCause, StepFailure};
use swarm_proto::v1::{self, TaskState};
use swarm_release::{Patience, ServiceFacts, ServiceResult, judge_service};

/// How far a service has converged. The strings are printed.
#[derive(Debug, PartialEq, Eq)]
pub enum Status {
    Waiting(String),
    Converged(String),
    Failed(StepFailure),
    /// The change is stored, but cannot take effect while scheduling is paused.
    Deferred,
}

/// The timers of one wait.
#[derive(Default)]
pub struct Clock {
    pub patience: Patience,
    pub waited_ms: u64,
}

pub fn status(
    service: &v1::Service,
    tasks: &[v1::Task],
    nodes: &Nodes,
    before: &Baseline,
    clock: &mut Clock,
) -> Status {
    if let Some(schedule) = service.schedule() {
        return Status::Converged(match schedule.next_ms {
            0 => format!("runs on request: `swarmctl job run {}`", service.name),
            next_ms => format!("scheduled, next run {}", Time(next_ms).in_full()),
        });
    }
    // `hook_status` reports the hook, because it may have failed before the command.
    let facts = ServiceFacts { hook: None, ..service_facts(service, tasks, nodes) };
    let status = match (before.scaled_while_paused(service), hook_status(service, before)) {
        (Some(slots), _) => judge(&slots.facts_of_added(facts), before, clock),
        (None, Some(status)) => status,
        (None, None) => match gate_status(service, facts, before, clock) {
            Status::Failed(failure) if before.had_failed(service, tasks) => {
                Status::Failed(not_retried(failure))
            }
            status => status,
        },
    };
    match status {
        // Do not wait, as with `--detach`, so that a whole stack can be stored before scheduling resumes.
        Status::Waiting(_) if service.is_scheduling_paused => Status::Deferred,
        status => status,
    }
}

fn judge(facts: &ServiceFacts, before: &Baseline, clock: &mut Clock) -> Status {
    match judge_service(facts, before.must_confirm_stop, &mut clock.patience, clock.waited_ms) {
        ServiceResult::Waiting { text, details } => Status::Waiting(with_details(&text, &details)),
        ServiceResult::Done(text) => Status::Converged(text),
        ServiceResult::Failed(failure) => Status::Failed(failure),
    }
}

fn not_retried(failure: StepFailure) -> StepFailure {
    StepFailure {
        error: format!("failed before this command, and was not retried: {}", failure.error),
        ..failure
    }
}

/// Call this while no step runs. The hook's next step may never begin, so the rollout and the tasks then decide the status.
pub fn hide_running_hook(service: &mut v1::Service) {
    if running_hook(service).is_some()
        && let Some(gates) = &mut service.gates
    {
        gates.hook = None;
    }
}

/// `None` unless a hook decides the status.
fn hook_status(service: &v1::Service, before: &Baseline) -> Option<Status> {
    if let Some(hook) = failed_hook(service) {
        let failure = StepFailure {
            cause: FailureCause::HookFailed,
            error: hook.error.clone(),
            details: hook.details.clone(),
        };
        // This also covers an automatic rollback, during which the tasks of the restored version would count as started.
        if !before.is_earlier_failure(hook) {
            return Some(Status::Failed(failure));
        }
        if hook.is_current && service.wanted > 0 {
            return Some(Status::Failed(not_retried(failure)));
        }
    }
    let hook = running_hook(service).filter(|hook| hook.is_current)?;
    Some(Status::Waiting(running_step(hook, hook.jobs.len())))
}

fn gate_status(service: &v1::Service, facts: ServiceFacts, before: &Baseline, clock: &mut Clock) -> Status {
    let slots = before.promotable.as_ref();
    if is_start_held(service) {
        // Without an earlier version, its slots stay empty.
        return match slots.filter(|_| !service.previous.is_empty()) {
            Some(slots) => judge(&slots.facts_of_added(facts), before, clock),
            None => Status::Converged("stored; a deploy of its stack starts the tasks".to_owned()),
        };
    }
    let canaries = promotable_since_ms(service).and(service.gates.as_ref()).map(|gates| gates.canaries);
    match (canaries, slots.filter(|slots| slots.replicas != service.wanted)) {
        (Some(_), Some(slots)) => judge(&slots.facts_of_added(facts), before, clock),
        (Some(canaries), None) => {
            Status::Converged(format!("{canaries} of {} updated, waiting for promotion", service.wanted))
        }
        (None, _) => judge(&facts, before, clock),
    }
}

/// The tasks that have to stop, but whose nodes cannot confirm it.
pub fn on_down_nodes<'t>(tasks: &'t [v1::Task], nodes: &Nodes) -> Vec<&'t v1::Task> {
    tasks.iter().filter(|task| !task.wanted && is_active(task) && !nodes.can_report(&task.node)).collect()
}

/// The tasks that an update has skipped, because their slots wait for a lost node.
pub fn outdated_on_lost_nodes<'t>(service: &v1::Service, tasks: &'t [v1::Task]) -> Vec<&'t v1::Task> {
    tasks.iter().filter(|task| task.wanted && task.is_lost && task.version != service.version).collect()
}

/// The distinct messages of the running tasks. A running task has one only if something is wrong, such as an outdated image.
pub fn task_warnings(service: &v1::Service, tasks: &[v1::Task]) -> Vec<String> {
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let running =
        current.filter_map(|task| task.status.as_ref()).filter(|status| status.state() == TaskState::Running);
    let messages: BTreeSet<&str> =
        running.map(|status| status.message.as_str()).filter(|message| !message.is_empty()).collect();
    messages.into_iter().map(|message| format!("a task of service \"{}\": {message}", service.name)).collect()
}
