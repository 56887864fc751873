//! Decides the next step of a volume move.
//!
//! During a move, the target counts as the home of the volumes, so `plan` places held tasks there. They reserve resources and pull their
//! images, and the old tasks stop only when all of them could start and their `followers` are ready. When the move ends, `plan` releases
//! or replaces them as usual. If they fail on the target, the move turns around.

use crate::absent::{AbsentNodes, Successor};
use crate::followers::{have_gone_ahead, left_behind};
use crate::move_result::{MoveResult, move_result};
use crate::obstacle::{Obstacle, Prospect, mismatch, unavailability};
use crate::presence::Presence;
use crate::slot_version::version_with_old_rules;
use crate::slots::ServiceView;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use swarm_model::{MovePhase, NodeId, NodeState, Task, VOLUME_MOVES_LEVEL, VolumeMove};
use swarm_state::{BeginMove, State, VolumeConflict};

/// How long a move waits for a node or an engine to come back. The service is down in the meantime.
const OUTAGE_MS: u64 = 30_000;
/// How long the target may pull images, and how long the old tasks may take to exit.
const PHASE_MS: u64 = 30 * 60_000;
/// How long the tasks may take to become stable or to fail on the target. Updates of their slots wait that long.
const WATCH_MS: u64 = 10 * 60_000;
/// Attempts to copy, by all leaders together.
pub const MAX_COPY_ATTEMPTS: u32 = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveAction {
    /// Abort for this reason if the action is still the same after `limit_ms`.
    Wait {
        reason: String,
        limit_ms: u64,
    },
    StopTasks,
    /// Begin to copy, or continue.
    Copy,
    Abort(String),
    /// The tasks are starting on the target. Keep the volumes there if the action is still the same after `limit_ms`.
    Watch {
        limit_ms: u64,
    },
    Keep,
    Return(String),
}

/// `None` if the move has ended.
pub fn next_move_action(state: &State, record: &VolumeMove, now_ms: u64) -> Option<MoveAction> {
    if !record.is_active() {
        return record.is_watching().then(|| watch(state, record, now_ms));
    }
    let direction = if record.return_reason.is_some() { Direction::Back } else { Direction::Forward };
    if let Some(hindrance) = hindrance(state, &record.volumes, record.from, record.to, direction) {
        return Some(match hindrance {
            MoveHindrance::Outage(reason) => MoveAction::Wait { reason, limit_ms: OUTAGE_MS },
            MoveHindrance::Permanent(reason) => MoveAction::Abort(reason),
        });
    }
    let mut users = record.volumes.iter().flat_map(|name| state.volume_users(record.from, name));
    if record.phase == MovePhase::Preparing {
        if direction == Direction::Forward
            && let Some(reason) = left_behind(state, &record.volumes, record.from, record.to, now_ms)
        {
            return Some(MoveAction::Abort(reason));
        }
        let actions =
            users.filter(|old| old.wanted).filter_map(|old| await_replacement(state, record, old, now_ms));
        let actions = actions.chain(await_followers(state, record, direction, now_ms));
        let aborts_first = actions.min_by_key(|action| !matches!(action, MoveAction::Abort(_)));
        return Some(aborts_first.unwrap_or(MoveAction::StopTasks));
    }
    Some(users.next().map_or(MoveAction::Copy, |task| MoveAction::Wait {
        reason: format!("task {} of service \"{}\" has not exited", task.id.short(), task.service_name),
        limit_ms: PHASE_MS,
    }))
}

fn watch(state: &State, record: &VolumeMove, now_ms: u64) -> MoveAction {
    let back = BeginMove::back(record);
    // There is nothing to copy back then, and the outdated copy is the last one.
    let is_lost = |task: &Task| record.volumes.iter().any(|name| task.status.data.is_missing_volume(name));
    let can_return = state.check_move(&back).is_ok()
        && !state.tasks_on(&record.to).any(is_lost)
        && !matches!(
            hindrance(state, &back.volumes, back.from, back.to, Direction::Back),
            Some(MoveHindrance::Permanent(_))
        );
    match move_result(state, record, now_ms, |service, slot| record.watched.contains(&(service, slot))) {
        MoveResult::Pending if can_return => MoveAction::Watch { limit_ms: WATCH_MS },
        MoveResult::Failed(reason) if can_return => MoveAction::Return(reason),
        MoveResult::Pending | MoveResult::Failed(_) | MoveResult::Stable => MoveAction::Keep,
    }
}

/// `None` if the linked services are ready on the target. The volumes return even without them.
fn await_followers(
    state: &State,
    record: &VolumeMove,
    direction: Direction,
    now_ms: u64,
) -> Option<MoveAction> {
    match have_gone_ahead(state, record, now_ms) {
        Ok(true) => None,
        Ok(false) => {
            let reason = format!("the linked services have not started on {}", state.hostname(record.to));
            Some(MoveAction::Wait { reason, limit_ms: PHASE_MS })
        }
        Err(reason) => (direction == Direction::Forward).then_some(MoveAction::Abort(reason)),
    }
}

/// `None` if the task may stop, and its replacement could start at once.
fn await_replacement(state: &State, record: &VolumeMove, old: &Task, now_ms: u64) -> Option<MoveAction> {
    let (service, host) = (state.service(&old.service)?, state.hostname(record.to));
    let abort = |why: &str| {
        MoveAction::Abort(format!("service \"{}\" cannot start on {host}: {why}", old.service_name))
    };
    match state
        .tasks_in(&old.service, old.slot_id())
        .find(|task| task.is_live() && task.is_held && task.node == record.to)
    {
        Some(new) if new.status.is_prepared => {
            let view = ServiceView::new(state, service, now_ms);
            let blocked = AbsentNodes::of(&view).check_stop(old, Successor::None).err()?;
            return Some(MoveAction::Wait { reason: blocked.reason, limit_ms: PHASE_MS });
        }
        Some(new) if new.status.data.missing.is_some() => return Some(abort(&new.status.message)),
        Some(new) if new.status.failures > 0 => return Some(abort(&new.status.describe_failure())),
        Some(_) => {}
        None => {
            let mut waiting = crate::waiting::waiting(state, service, now_ms).into_iter();
            if let Some(blocked) = waiting.find(|waiting| waiting.slot == Some(old.slot_id()))
                && blocked.prospect != Prospect::Soon
            {
                return Some(abort(&blocked.reason));
            }
            let slot = state.slot(service.id, old.slot_id());
            if slot.is_some_and(|slot| slot.runs_of(service.container()).result.is_some())
                && !service.is_paused()
            {
                return Some(abort("its restart policy allows no further attempt"));
            }
        }
    }
    let reason = format!("{host} is not ready to start service \"{}\"", old.service_name);
    Some(MoveAction::Wait { reason, limit_ms: PHASE_MS })
}

/// Why volumes cannot move now, as a sentence for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveHindrance {
    /// A node or an engine is away, and may be restarting.
    Outage(String),
    Permanent(String),
}

/// Checked before a move begins, and until it ends. The source may be drained.
pub fn move_hindrance(
    state: &State,
    volumes: &BTreeSet<String>,
    from: NodeId,
    to: NodeId,
    now_ms: u64,
) -> Option<MoveHindrance> {
    hindrance(state, volumes, from, to, Direction::Forward)
        .or_else(|| left_behind(state, volumes, from, to, now_ms).map(MoveHindrance::Permanent))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    /// The tasks may return with the placement rules that they had before the move.
    Back,
}

fn hindrance(
    state: &State,
    volumes: &BTreeSet<String>,
    from: NodeId,
    to: NodeId,
    direction: Direction,
) -> Option<MoveHindrance> {
    let permanent = |reason: String| Some(MoveHindrance::Permanent(reason));
    let member = |id| state.node(&id).filter(|node| node.status.state != NodeState::Disconnected);
    let (Some(source), Some(target)) = (member(from), member(to)) else {
        let gone = if member(from).is_none() { from } else { to };
        return permanent(format!("node {} is no longer a member", state.hostname(gone)));
    };
    if let Some(old) = [source, target].into_iter().find(|node| node.features < VOLUME_MOVES_LEVEL) {
        return permanent(format!("{} runs a swarmd that cannot move volumes; upgrade it", old.hostname));
    }
    if state.is_scheduling_paused() {
        return permanent("scheduling is paused; `swarmctl update --scheduling resume` resumes it".into());
    }
    if let Some(obstacle @ Obstacle::Availability(_)) = unavailability(target) {
        return permanent(obstacle.describe(&target.hostname));
    }
    if !state.can_move_alone(from, volumes) {
        return permanent(VolumeConflict::MountsChanged.to_string());
    }
    for (service, names) in state.mounts_on(from) {
        let old_rules = version_with_old_rules(service).and_then(|version| service.spec_of(version));
        let fits_old_rules = old_rules.is_some_and(|spec| mismatch(state, spec, target).is_none());
        if names.iter().any(|name| volumes.contains(name))
            && !(direction == Direction::Back && fits_old_rules)
            && let Some(obstacle) = mismatch(state, &service.spec, target)
        {
            let (name, why) = (&service.spec.name, obstacle.describe(&target.hostname));
            return permanent(format!(
                "service \"{name}\" cannot run there: {why}; first let the service run on both nodes"
            ));
        }
    }
    [source, target].into_iter().find(|node| !Presence::recorded(state, node).is_present()).map(|node| {
        MoveHindrance::Outage(format!("{} or its Docker engine is not responding", node.hostname))
    })
}
