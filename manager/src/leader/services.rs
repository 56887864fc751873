//! The orchestrator loop, which reconciles the tasks of services. `swarm_planner` decides; this module asks it after each change, and when
//! something is due, and proposes the commands.

use super::copy_search::{FoundCopies, RunningSearch};
use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{SERVICES_LEVEL, ServiceId, doubled};
use swarm_os::now_ms;
use swarm_planner::{Now, Timers, plan};
use swarm_state::{Command, Reply};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The pause after a rejected command, for example while a released address is not reusable yet.
const RETRY: Duration = Duration::from_millis(250);
/// The pause stays that short for this many rejections in a row, and then doubles up to `RECHECK`.
const QUICK_RETRIES: u32 = 16;
/// How often all services are planned without a change, in case an event was lost.
const RECHECK: Duration = Duration::from_secs(60);
/// A service is not planned again for this multiple of the time that its last plan took. So the many reports of a large service share
/// few plans.
const PAUSE_PER_PLANNING_TIME: u32 = 9;
const MAX_PLANNING_PAUSE: Duration = Duration::from_secs(1);
const QUEUED_RESPONSES: usize = 64;

/// What the leader knows about a service besides its records.
#[derive(Default)]
struct Schedule {
    timers: Timers,
    /// When to plan it next.
    due: Option<Instant>,
    /// The end of the pause after the last plan.
    not_before: Option<Instant>,
    /// The service is planned again when a resource becomes free.
    is_waiting: bool,
    /// It is also planned again when one of these services changes.
    awaited: BTreeSet<ServiceId>,
    /// Rejections in a row.
    rejections: u32,
    copy_search: RunningSearch,
}

impl Schedule {
    /// Makes the service due at `at` or at the end of its pause, whichever is later, unless it is due sooner.
    fn plan_at(&mut self, at: Instant) {
        let after_pause = self.not_before.map_or(at, |not_before| at.max(not_before));
        self.due = Some(self.due.map_or(after_pause, |due| due.min(after_pause)));
    }

    fn retry_after_rejection(&mut self, id: ServiceId, reason: &str) {
        self.rejections = self.rejections.saturating_add(1);
        if self.rejections == QUICK_RETRIES {
            tracing::warn!(service = %id, reason, "cannot update the tasks of a service");
        } else {
            tracing::debug!(service = %id, reason, "could not update the tasks of a service yet");
        }
        let doublings = self.rejections.saturating_sub(QUICK_RETRIES);
        self.plan_at(Instant::now() + doubled(RETRY, doublings, RECHECK));
    }
}

/// Runs until stopped.
pub async fn plan_services(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        let mut changes = ctx.replica.service_changes().watch();
        let clock_origin = Instant::now();
        let mut schedules = BTreeMap::<ServiceId, Schedule>::new();
        let (copies, mut found_copies) = mpsc::channel(QUEUED_RESPONSES);
        let mut leads = false;
        let mut next_recheck = clock_origin + RECHECK;
        loop {
            let wake_at =
                schedules.values().filter_map(|schedule| schedule.due).fold(next_recheck, Instant::min);
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep_until(wake_at) => {}
                Some(found) = found_copies.recv() => note_copies(&mut schedules, found),
            }
            let was_leader = leads;
            leads = leader_now(&ctx.raft) == Leader::Here;
            let (changed, now) = (ctx.replica.service_changes().take(), Instant::now());
            if !leads {
                schedules.clear();
                next_recheck = now + RECHECK;
                continue;
            }
            let awaiting =
                schedules.iter().filter(|(_, schedule)| !schedule.awaited.is_disjoint(&changed.services));
            let mut services = BTreeSet::from_iter(awaiting.map(|(id, _)| *id));
            services.extend(changed.services);
            // A new leader plans all services, because it does not know how far the last one got.
            if changed.all || !was_leader || next_recheck <= now {
                next_recheck = now + RECHECK;
                ctx.replica.read(|state| services.extend(state.services().map(|service| service.id)));
            }
            if changed.has_freed_resources {
                let waiting = schedules.iter().filter(|(_, schedule)| schedule.is_waiting);
                services.extend(waiting.map(|(id, _)| *id));
            }
            for id in services {
                schedules.entry(id).or_default().plan_at(now);
            }
            plan_due_services(&ctx, &mut schedules, now, clock_origin, &copies).await;
        }
    };
    stop.run_until_cancelled(work).await;
}

fn note_copies(schedules: &mut BTreeMap<ServiceId, Schedule>, found: FoundCopies) {
    if let Some(schedule) = schedules.get_mut(&found.service) {
        schedule.timers.copies.note(found.node, found.fingerprints);
        schedule.plan_at(Instant::now());
    }
}

/// Plans the services that are due at `now`, and drops the schedules of removed services.
async fn plan_due_services(
    ctx: &Arc<ManagerContext>,
    schedules: &mut BTreeMap<ServiceId, Schedule>,
    now: Instant,
    clock_origin: Instant,
    copies: &mpsc::Sender<FoundCopies>,
) {
    let mut removed = Vec::new();
    for (id, schedule) in schedules.iter_mut() {
        if schedule.due.is_some_and(|due| due <= now) {
            let exists = plan_service(ctx, *id, schedule, clock_origin, copies).await;
            if !exists {
                removed.push(*id);
            }
        }
    }
    for id in removed {
        schedules.remove(&id);
    }
}

/// Plans a service once and proposes the commands. Returns false if the service is gone.
async fn plan_service(
    ctx: &Arc<ManagerContext>,
    id: ServiceId,
    schedule: &mut Schedule,
    clock_origin: Instant,
    copies: &mpsc::Sender<FoundCopies>,
) -> bool {
    let started = Instant::now();
    let now = Now {
        wall_ms: now_ms(),
        steady_ms: u64::try_from((started - clock_origin).as_millis()).unwrap_or(u64::MAX),
    };
    let planned = ctx.replica.read(|state| {
        if state.feature_level() < SERVICES_LEVEL {
            return None;
        }
        let service = state.service(&id)?;
        Some(plan(state, service, now, &mut schedule.timers, &mut random::bytes))
    });
    let Some(plan) = planned else { return false };
    schedule.not_before =
        Some(Instant::now() + (started.elapsed() * PAUSE_PER_PLANNING_TIME).min(MAX_PLANNING_PAUSE));
    schedule.due = None;
    schedule.is_waiting = plan.is_waiting;
    schedule.awaited = plan.awaited;
    schedule.copy_search.follow(ctx, id, plan.copy_search, copies);
    if let Some(due) =
        plan.due_in_ms.and_then(|due_in_ms| started.checked_add(Duration::from_millis(due_in_ms)))
    {
        schedule.plan_at(due);
    }
    let has_commands = !plan.commands.is_empty();
    match propose_all(ctx, plan.commands).await {
        Ok(()) => {
            schedule.rejections = 0;
            // The commands have changed the state, so the next step may be possible.
            if has_commands {
                schedule.plan_at(Instant::now());
            }
        }
        Err(reason) => schedule.retry_after_rejection(id, &reason),
    }
    true
}

/// Stops at the first command that fails. A command that succeeds may still reject single tasks. That does not hold up the others:
/// such an error is returned after all commands.
async fn propose_all(ctx: &ManagerContext, commands: Vec<Command>) -> Result<(), String> {
    let mut result = Ok(());
    for command in commands {
        let reply = ctx.write_own(command).await?.reply;
        if let Reply::Placed { refused } = reply
            && let Some((_, refusal)) = refused.first()
        {
            result = Err(refusal.to_string());
        }
    }
    result
}
