//! Reads the facts for a release from the replicated state.

use crate::backend_wait::failed_backend;
use crate::backups::awaited_captures;
use crate::counts::{count_wanted, finished_slots};
use crate::obstacle::WaitCause;
use crate::presence::{Presence, is_status_stale};
use crate::rechecks::broken_site;
use crate::runs::next_run_ms;
use crate::strategy::{Strategy, has_unproven_predecessor};
use crate::waiting::waiting;
use alloc::string::ToString;
use alloc::vec::Vec;
use swarm_model::{HookRun, ReleaseRun, Service, SlotResult, StepKind, StepState, Task};
use swarm_release::{HookFacts, ServiceFacts, StackFacts, TaskFacts};
use swarm_services::TaskTemplate;
use swarm_state::State;

pub fn stack_facts(state: &State, stack: &str, run: &ReleaseRun, now_ms: u64) -> StackFacts {
    let mut facts = StackFacts {
        is_scheduling_paused: state.is_scheduling_paused(),
        awaits_restore_point: !awaited_captures(state, stack).is_empty(),
        behind_on_logins: state
            .nodes_behind_on_logins(stack)
            .iter()
            .map(|node| node.hostname.clone())
            .collect(),
        ..StackFacts::default()
    };
    for step in run.steps.iter().filter(|step| step.kind != StepKind::Provide) {
        let predecessors = step.takeover.iter().flat_map(|takeover| &takeover.predecessors);
        for name in predecessors.chain([&step.name]) {
            let Some(service) = state.service_of_stack(stack, name) else { continue };
            let known =
                facts.services.entry(name.clone()).or_insert_with(|| service_facts(state, service, now_ms));
            // These cost a pass of the scheduler and the parsing of a spec.
            if step.state == StepState::Running && *name == step.name {
                add_waits(known, state, service, now_ms);
                known.site_failure = broken_site(state, service).map(|(_, failure)| failure.to_string());
                // A taker may need what the old containers have until they exit.
                known.is_side_by_side = service.update.is_some()
                    && Strategy::of(state, service).is_side_by_side
                    && !run.steps.iter().any(|other| other.takes_from.contains(name));
                known.max_attempts = TaskTemplate::parse(&service.spec.template)
                    .unwrap_or_default()
                    .restart_policy
                    .max_attempts;
            }
        }
    }
    let stopping = state.tasks().filter(|task| task.is_stopping() && task.stack.as_deref() == Some(stack));
    for task in stopping.filter(|task| state.service(&task.service).is_none()) {
        facts
            .leftovers
            .entry(task.service_name.to_string())
            .or_default()
            .push(task_facts(state, task, now_ms));
    }
    facts
}

pub fn service_facts(state: &State, service: &Service, now_ms: u64) -> ServiceFacts {
    let mut tasks: Vec<&Task> = state.tasks_of(&service.id).collect();
    tasks.sort_by_key(|task| task.revision);
    let mut current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    ServiceFacts {
        has_stable_task: current.any(|task| task.has_recorded_monitor_run(&service.spec, now_ms)),
        is_job: service.spec.mode.is_job(),
        is_scheduled: service.is_scheduled(),
        next_run_ms: next_run_ms(service).unwrap_or_default(),
        is_good: service.is_good,
        has_volumes: !service.spec.local_volumes.is_empty(),
        has_unproven_predecessor: has_unproven_predecessor(state, service),
        update: service.update.clone(),
        wanted: count_wanted(state, service, now_ms),
        completed: finished_slots(state, service, SlotResult::Completed).len(),
        given_up: finished_slots(state, service, SlotResult::GaveUp).len(),
        awaits_hook: service.awaits_hook(),
        awaits_start: service.awaits_start(),
        hook: service.gates.hook.as_ref().map(|hook| hook_facts(service, hook)),
        is_step_running: state
            .step_tasks(service)
            .any(|task| Presence::of_task(state, task, now_ms).may_report()),
        awaits_promotion: service.awaits_promotion(),
        is_promotable: service.promotable_since_ms().is_some(),
        tasks: tasks.into_iter().map(|task| task_facts(state, task, now_ms)).collect(),
        ..ServiceFacts::default()
    }
}

fn hook_facts(service: &Service, hook: &HookRun) -> HookFacts {
    HookFacts {
        is_current: service.current_hook().is_some(),
        state: hook.state.clone(),
        begun: hook.jobs.len(),
        steps: hook.steps,
    }
}

fn task_facts(state: &State, task: &Task, now_ms: u64) -> TaskFacts {
    TaskFacts {
        hostname: state.hostname(task.node),
        is_reachable: Presence::of_task(state, task, now_ms).may_report(),
        is_lost: is_status_stale(state, task, now_ms),
        is_current: state.service(&task.service).is_some_and(|service| service.version == task.version),
        slot: task.slot,
        wanted: task.wanted,
        status_age_ms: now_ms.saturating_sub(task.reported_ms),
        status: task.status.clone(),
    }
}

fn add_waits(facts: &mut ServiceFacts, state: &State, service: &Service, now_ms: u64) {
    let waits = waiting(state, service, now_ms);
    facts.awaits_backend = waits.iter().any(|waiting| waiting.cause == WaitCause::Backend);
    facts.failed_backend =
        facts.awaits_backend.then(|| failed_backend(state, service)).flatten().map(Into::into);
    let obstacle = waits.into_iter().find(|waiting| waiting.cause != WaitCause::Gate);
    facts.awaits_daemon = obstacle.as_ref().is_some_and(|waiting| waiting.cause == WaitCause::Daemon);
    facts.obstacle = obstacle.map(|waiting| waiting.reason);
}
