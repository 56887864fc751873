//! Starts and ends the runs of a scheduled job. In between, a run is planned like any other job.

use crate::commands::{self, Plan};
use crate::counts::finished_slots;
use crate::pass::Pass;
use crate::slots::{ServiceView, SlotView};
use crate::timers::{Now, Timers};
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::{RunResult, Service, SlotResult, Task};
use swarm_services::next_due_ms;
use swarm_state::{ChangeRun, Command, RunChange, State, TaskChange};

/// A clock that goes back by less than this repeats no due time. A larger step corrects a wrong clock, and the schedule follows it.
const MAX_CLOCK_SETBACK_MS: u64 = 3 * 3_600_000;
/// How long a run waits for a lost node to return with the result of its task.
const LOST_NODE_MS: u64 = 5 * 60_000;

/// The first due time that has not started a run yet. It is in the past while something delays that run.
pub fn next_run_ms(service: &Service) -> Option<u64> {
    next_due_ms(service.spec.schedule.as_ref()?, service.runs.handled_until_ms)
}

pub fn plan(
    state: &State,
    service: &Service,
    now: Now,
    timers: &mut Timers,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Plan {
    let (Some(run), Some(in_effect)) = (service.runs.open(), service.in_effect()) else {
        return await_due_time(service, now.wall_ms);
    };
    let view = ServiceView::new(state, &in_effect, now.wall_ms);
    timers.observe(&view, now);
    let timeout_ms = service.spec.schedule.as_ref().and_then(|schedule| schedule.timeout_ms);
    let times_out_in_ms = timeout_ms.map(|timeout_ms| timers.until_timeout(run, timeout_ms, now));
    let abandoned_in_ms =
        timers.lost_for(awaits_only_lost_nodes(&view)).map(|ms| LOST_NODE_MS.saturating_sub(ms));
    let result = result_of_slots(&view)
        .or((times_out_in_ms == Some(0)).then_some(RunResult::TimedOut))
        .or((abandoned_in_ms == Some(0)).then_some(RunResult::NodeLost));
    if let Some(result) = result {
        return propose(service, RunChange::End { run: run.id, result });
    }
    let due_in_ms = [times_out_in_ms, abandoned_in_ms, view.lost_in_ms(&[])].into_iter().flatten().min();
    let is_left_from_last_run =
        |task: &Task| task.version != run.version && task.is_stopping() && !view.is_lost(task);
    if state.tasks_of(&service.id).any(is_left_from_last_run) {
        return Plan { due_in_ms, ..Plan::default() };
    }
    let mut steps = Pass::run(&view, timers, random);
    // These tasks have no container, so no other task depends on them.
    steps.changes.extend(steps.unreplaced.iter().map(|task| TaskChange::Stop(task.id)));
    Plan {
        due_in_ms: due_in_ms.into_iter().chain(steps.due_in_ms).min(),
        is_waiting: !steps.waiting.is_empty(),
        commands: commands::from_decisions(&view, steps.changes, None),
        ..Plan::default()
    }
}

/// All due times that have passed share one run.
fn await_due_time(service: &Service, now_ms: u64) -> Plan {
    let from_ms = service.runs.handled_until_ms;
    let advance = |due_ms| propose(service, RunChange::Advance { from_ms, to_ms: now_ms, due_ms });
    match next_run_ms(service) {
        _ if from_ms.saturating_sub(now_ms) > MAX_CLOCK_SETBACK_MS => advance(None),
        Some(due_ms) if due_ms <= now_ms => advance(Some(due_ms)),
        due_ms => Plan { due_in_ms: due_ms.map(|due_ms| due_ms - now_ms), ..Plan::default() },
    }
}

fn propose(service: &Service, change: RunChange) -> Plan {
    Plan { commands: vec![Command::ChangeRun(ChangeRun { service: service.id, change })], ..Plan::default() }
}

fn open_slots<'v, 'a>(view: &'v ServiceView<'a>) -> Vec<&'v SlotView<'a>> {
    view.wanted.iter().filter(|slot| slot.result(view.service, view.service.version).is_none()).collect()
}

/// The result of a job's current version. `None` while it has work left.
pub fn job_result(state: &State, service: &Service, now_ms: u64) -> Option<RunResult> {
    result_of_slots(&ServiceView::new(state, service, now_ms))
}

fn result_of_slots(view: &ServiceView<'_>) -> Option<RunResult> {
    let (state, service) = (view.state, view.service);
    let has_no_node = service.spec.mode.is_global() && view.wanted.is_empty();
    // A task may be in a surplus slot, if the job was scaled down during the run.
    if has_no_node || state.tasks_of(&service.id).any(|task| task.is_live() && !view.is_lost(task)) {
        return None;
    }
    if !open_slots(view).is_empty() {
        return (!state.has_attachments(&service.spec)).then_some(RunResult::AttachmentRemoved);
    }
    let has_failed = service.runs.open().is_some_and(|run| run.failure.is_some())
        || !finished_slots(state, service, SlotResult::GaveUp).is_empty();
    Some(if has_failed { RunResult::TaskFailed } else { RunResult::Succeeded })
}

fn awaits_only_lost_nodes(view: &ServiceView<'_>) -> bool {
    let open = open_slots(view);
    !open.is_empty()
        && open.iter().all(|slot| slot.live().next().is_some() && slot.live().all(|task| view.is_lost(task)))
}
