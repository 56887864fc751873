//! The scheduler: decides which tasks a service gets next, on which nodes, and which have to stop.
//!
//! The leader calls [`plan`] after each change that concerns a service, proposes the commands, and calls it again until nothing is left
//! to do. Each plan is only the next step and depends on the replicated state alone, so a new leader continues where the last one stopped.
//!
//! One plan reads in this order:
//!
//! 1. `slots`: which slots the service should have. `surplus` empties the others. `slot_version`: which version each should have, within the
//!    limits of `gate`.
//! 2. `classify`: sorts the tasks of each slot into named sets, after `adopt` has found those that a new version keeps.
//! 3. `pass` visits the slots, and `replace` decides the next step for each. Updates, drains and failing nodes all take this path, within
//!    one `budget`. The `strategy` of a rollout may be to replace all tasks `side_by_side`. `place` and `choose` find the nodes. `drain_order` stops the tasks that get none.
//! 4. `hook`: whether a `pre_start` step begins or has ended.
//! 5. `rollout`: whether the current version is stable or has failed, from the `status` of each slot. A backend also has to pass
//!    its `site_trial`, for which the sites in front of it get `rechecks`. A site that changes meanwhile is in a `joint_update`, or
//!    in a `backend_wait` if it has to stop first.
//!
//! A scheduled job has `runs` instead of rollouts. `rebalance` chooses tasks for `replace` to move. `certificates` decides when to
//! order the certificates of sites, and `image_cleanup` when to remove unused images. `release` has `swarm_release` decide for the leader.
//! `presence` says whether a node is there, and `grace` probes its host. `absent` decides whether a task may start or stop while a node
//! is away, with the help of `callers` and `admission`. `patience` decides when the tasks of a lost node are replaced, `lost` when they
//! stop, and `outage` whether the leader may be the one that was cut off. `copies` finds other nodes with their files.
//! `linked` keeps services that share files on one node, `reunion` brings them back there, and `followers` takes them along with a volume.
//! `departure` orders their starts and stops when they leave it.
//! `writers` finds the stacks that must not share any.
//! `open_requests` decides when a stopping task has finished its requests. `backups` schedules backups, and plans restores.
//!
//! The crate is `no_std`, so it has no I/O, clocks or randomness.
#![no_std]

extern crate alloc;

mod absent;
mod admission;
mod adopt;
mod backend_wait;
pub mod backups;
mod budget;
mod callers;
mod certificates;
mod choose;
mod classify;
mod commands;
mod copies;
mod counts;
mod departure;
mod drain;
mod drain_order;
mod followers;
mod gate;
mod grace;
mod hook;
mod image_cleanup;
mod joint_update;
mod linked;
mod load;
mod local_data;
mod lost;
mod memory;
mod move_result;
mod node_removal;
mod obstacle;
mod open_requests;
mod outage;
mod pace;
mod pass;
mod patience;
mod place;
mod prerequisites;
mod presence;
mod rebalance;
mod reboot;
mod rechecks;
mod rehearsal;
mod release;
mod release_backends;
mod replace;
mod reunion;
mod revival;
mod rollout;
mod room;
mod runs;
mod side_by_side;
mod site_findings;
mod site_gap;
mod site_trial;
mod slot_version;
mod slots;
mod status;
mod steps;
mod strategy;
mod surplus;
mod target;
mod task_result;
mod timers;
mod unstable;
mod volume_move;
mod volumes;
mod waiting;
mod writers;

pub use admission::{Dependency, awaited_dependencies};
pub use callers::{has_absent_caller, paused_hand_overs};
pub use certificates::{
    AcmeSettings, CertificateStep, HostPlan, OrderError, SiteWatch, begin_attempt, plan_certificates,
    record_failure, record_issue, renewal_time, retry_for_deploy,
};
pub use commands::Plan;
pub use copies::{Copies, CopySearch};
pub use counts::{count_running, count_wanted, finished_slots, is_down};
pub use drain::{DrainPhase, DrainSlot, drain_status};
use drain_order::DrainOrder;
pub use followers::{followers, volumes_moving_with};
pub use grace::HostWatch;
pub use image_cleanup::ImageCleanup;
pub use linked::{Tie, holding_tie, link_warnings, split_groups};
pub use move_result::{MoveResult, move_result};
pub use node_removal::{must_stay_worker, removal_losses};
pub use obstacle::{Prospect, UnsuitableNodes, WaitCause, Waiting, mismatch, unavailability};
pub use open_requests::{BusyTasks, OpenRequests, RequestPoll};
use pass::Pass;
pub use patience::would_wait_for_local_data;
pub use presence::{Presence, is_status_stale, is_task_lost};
pub use rebalance::{TaskMove, Unmovable, moves_back, rebalance};
pub use reboot::{RebootFate, RebootTask, down_during_reboot, reboot_tasks, work_before_reboot};
pub use rechecks::{broken_site, has_witness};
pub use release::{Admit, plan_release, stack_facts, step_rejected};
pub use revival::revival;
pub use runs::{job_result, next_run_ms};
pub use site_gap::why_site_stops;
use slots::ServiceView;
pub use strategy::Strategy;
use swarm_model::Service;
use swarm_state::State;
pub use timers::{Now, Timers};
pub use volume_move::{MAX_COPY_ATTEMPTS, MoveAction, MoveHindrance, move_hindrance, next_move_action};
pub use waiting::{next_run_obstacle, waiting};
pub use writers::{new_clashes, shared_databases, twin_warning};

/// No event tells a migration that another service has become stable.
const PREREQUISITE_POLL_MS: u64 = 500;
/// Nor does one tell a site that the update behind it has ended.
const RECHECK_POLL_MS: u64 = 1_000;

/// Returns the next step. `timers` belongs to this service and lives as long as the leadership. `random` returns the bytes for an id.
pub fn plan(
    state: &State,
    service: &Service,
    now: Now,
    timers: &mut Timers,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Plan {
    if state.is_scheduling_paused() {
        *timers = Timers::default();
        return Plan::default();
    }
    if service.is_scheduled() {
        return runs::plan(state, service, now, timers, random);
    }
    let view = ServiceView::new(state, service, now.wall_ms);
    timers.observe(&view, now);
    timers.observe_sites(&view);
    let mut steps = Pass::run(&view, timers, random);
    let judgment = rollout::judge(&view, &steps, timers);
    let hook =
        hook::plan(&view, steps.prepared_for_hook.filter(|_| judgment.verdict.is_none()), timers, random);
    let last_stops = DrainOrder::new(state, now.wall_ms).stop(&steps.unreplaced);
    steps.changes.extend(last_stops.changes);
    let lost_in_ms = view.lost_in_ms(&steps.waiting);
    let awaits_others = !steps.waiting.is_empty() || service.awaits_hook();
    let prerequisites_in_ms =
        (awaits_others && !service.gates.prerequisites.is_empty()).then_some(PREREQUISITE_POLL_MS);
    let ended_rechecks = rechecks::end_rechecks(state, service);
    let rechecks_in_ms = ended_rechecks.is_none().then_some(RECHECK_POLL_MS);
    steps.changes.extend(ended_rechecks.unwrap_or_default());
    steps.changes.extend_from_slice(&timers.site_findings().changes);
    let mut commands = commands::from_decisions(&view, steps.changes, judgment.verdict);
    commands.extend(hook.command);
    if commands.is_empty() {
        commands = reunion::plan(&view, &mut timers.asked_moves, now.steady_ms);
    }
    Plan {
        due_in_ms: [
            steps.due_in_ms,
            hook.due_in_ms,
            judgment.due_in_ms,
            last_stops.due_in_ms,
            lost_in_ms,
            prerequisites_in_ms,
            rechecks_in_ms,
            timers.site_findings().due_in_ms,
        ]
        .into_iter()
        .flatten()
        .min(),
        is_waiting: !steps.waiting.is_empty() || last_stops.is_waiting,
        awaited: steps.awaited,
        copy_search: timers.copies.search_for(&view, steps.wanted_paths),
        commands,
    }
}

#[cfg(test)]
mod tests;
