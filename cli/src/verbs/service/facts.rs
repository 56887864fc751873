//! Turns a service and its tasks, as the API shows them, into the facts for `swarm_release`.

use super::spec_of;
use super::stopping::Nodes;
use crate::render::gates::{awaits_hook, awaits_promotion, last_hook, promotable_since_ms};
use swarm_model::{HookFailure, HookState};
use swarm_proto::v1;
use swarm_release::{HookFacts, ServiceFacts, TaskFacts};

/// Leaves `is_step_running` unset, because the steps are not among a service's tasks.
pub fn service_facts(service: &v1::Service, tasks: &[v1::Task], nodes: &Nodes) -> ServiceFacts {
    let spec = spec_of(service).unwrap_or_default();
    let (pending, mut placed): (Vec<_>, Vec<_>) = tasks.iter().partition(|task| is_pending(task));
    placed.sort_by_key(|task| task.revision);
    // A running task may say why its predecessor is not stopped yet.
    let waiting = pending.into_iter().chain(placed.iter().copied().filter(|task| task.awaits_daemon));
    let mut reasons = waiting.flat_map(|task| &task.status).map(|status| &status.message);
    ServiceFacts {
        is_job: spec.mode.is_job(),
        is_scheduled: service.schedule().is_some(),
        next_run_ms: service.schedule().map_or(0, |schedule| schedule.next_ms),
        is_good: service.is_good,
        update: service.update.as_ref().and_then(v1::ServiceUpdate::to_model),
        wanted: service.wanted as usize,
        completed: service.completed as usize,
        given_up: service.given_up.map_or_else(|| failed_tasks(service, tasks), |slots| slots as usize),
        max_attempts: spec.task.restart_policy.max_attempts,
        awaits_hook: awaits_hook(service),
        hook: last_hook(service).map(hook_facts),
        awaits_promotion: awaits_promotion(service),
        is_promotable: promotable_since_ms(service).is_some(),
        obstacle: reasons.find(|reason| !reason.is_empty()).cloned(),
        awaits_daemon: tasks.iter().any(|task| task.awaits_daemon),
        has_volumes: !spec.task.local_volumes().is_empty(),
        is_side_by_side: service.is_side_by_side,
        tasks: placed.iter().map(|task| task_facts(task, Some(service.version), nodes)).collect(),
        ..ServiceFacts::default()
    }
}

/// Managers that do not count the slots which have given up leave their tasks wanted.
fn failed_tasks(service: &v1::Service, tasks: &[v1::Task]) -> usize {
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    current.flat_map(|task| &task.status).filter(|status| status.state() == v1::TaskState::Failed).count()
}

pub fn task_facts(task: &v1::Task, current_version: Option<u64>, nodes: &Nodes) -> TaskFacts {
    let status = task.status.clone().unwrap_or_default();
    TaskFacts {
        hostname: nodes.hostname(&task.node),
        is_reachable: nodes.can_report(&task.node),
        is_lost: task.is_lost,
        is_current: current_version == Some(task.version),
        slot: task.slot,
        wanted: task.wanted,
        // The API has only the time at which the state began.
        status_age_ms: swarm_os::now_ms().saturating_sub(status.since_ms),
        status: status.into(),
    }
}

fn is_pending(task: &v1::Task) -> bool {
    task.status.as_ref().is_none_or(|status| status.state() == v1::TaskState::Pending)
}

fn hook_facts(hook: &v1::Hook) -> HookFacts {
    let state = match hook.state() {
        v1::HookState::Running => HookState::Running,
        v1::HookState::Succeeded => HookState::Succeeded,
        v1::HookState::Failed => {
            HookState::Failed(HookFailure { error: hook.error.clone(), details: hook.details.clone() })
        }
        v1::HookState::Unspecified => HookState::Superseded,
    };
    HookFacts { is_current: hook.is_current, state, begun: hook.jobs.len(), steps: hook.steps }
}
