//! The orchestrator loop, which reconciles the tasks of services. `swarm_planner` decides; this module asks it after each change, and when
//! something is due, and proposes the commands.

use crate::clock::now_ms;
use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{SERVICES_LEVEL, ServiceId};
use swarm_planner::{Now, Timers, plan};
use swarm_state::{Command, Reply};
use tokio::time::Instant;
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

/// What the leader knows about a service besides its records.
#[derive(Default)]
struct Schedule {
    timers: Timers,
    /// When to plan it next.
    due: Option<Instant>,
    not_before: Option<Instant>,
    is_waiting: bool,
    rejections: u32,
}

impl Schedule {
    fn plan_at(&mut self, at: Instant) {
        let at = self.not_before.map_or(at, |not_before| at.max(not_before));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

/// Runs until stopped.
pub async fn plan_services(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        let (mut changes, begun) = (ctx.replica.service_changes().watch(), Instant::now());
        let (mut schedules, mut leads, mut recheck) =
            (BTreeMap::<ServiceId, Schedule>::new(), false, begun + RECHECK);
        loop {
            let next = schedules.values().filter_map(|schedule| schedule.due).fold(recheck, Instant::min);
            // An error means that nothing has changed, but something is due.
            let _ = tokio::time::timeout_at(next, changes.changed()).await;
            let was_leader = std::mem::replace(&mut leads, leader_now(&ctx.raft) == Leader::Here);
            let (changed, now) = (ctx.replica.service_changes().take(), Instant::now());
            if !leads {
                (schedules, recheck) = (BTreeMap::new(), now + RECHECK);
                continue;
            }
            let mut services = changed.services;
            // A new leader plans all services, because it does not know how far the last one got.
            if changed.all || !was_leader || recheck <= now {
                recheck = now + RECHECK;
                ctx.replica.read(|state| services.extend(state.services().map(|service| service.id)));
            }
            services.extend(
                schedules
                    .iter()
                    .filter(|(_, schedule)| changed.room && schedule.is_waiting)
                    .map(|(id, _)| *id),
            );
            services.into_iter().for_each(|id| schedules.entry(id).or_default().plan_at(now));
            let mut removed = Vec::new();
            for (id, schedule) in
                schedules.iter_mut().filter(|(_, schedule)| schedule.due.is_some_and(|due| due <= now))
            {
                removed.extend((!advance(&ctx, *id, schedule, begun).await).then_some(*id));
            }
            removed.iter().for_each(|id| drop(schedules.remove(id)));
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Plans a service once and proposes the commands. Returns false if the service is gone. `begun` is the origin of the monotonic clock.
async fn advance(ctx: &ManagerContext, id: ServiceId, schedule: &mut Schedule, begun: Instant) -> bool {
    let started = Instant::now();
    let now = Now {
        wall_ms: now_ms(),
        steady_ms: u64::try_from((started - begun).as_millis()).unwrap_or(u64::MAX),
    };
    let plan = ctx.replica.read(|state| {
        let service = state.service(&id).filter(|_| state.feature_level() >= SERVICES_LEVEL)?;
        Some(plan(state, service, now, &mut schedule.timers, &mut random::bytes))
    });
    let Some(plan) = plan else { return false };
    schedule.not_before =
        Some(Instant::now() + (started.elapsed() * PAUSE_PER_PLANNING_TIME).min(MAX_PLANNING_PAUSE));
    (schedule.due, schedule.is_waiting) = (None, plan.is_waiting);
    if let Some(due) =
        plan.due_in_ms.and_then(|due_in_ms| started.checked_add(Duration::from_millis(due_in_ms)))
    {
        schedule.plan_at(due);
    }
    let has_acted = !plan.commands.is_empty();
    match propose_all(ctx, plan.commands).await {
        Ok(()) if has_acted => {
            schedule.rejections = 0;
            schedule.plan_at(Instant::now());
        }
        Ok(()) => schedule.rejections = 0,
        Err(reason) => {
            schedule.rejections = schedule.rejections.saturating_add(1);
            match schedule.rejections {
                QUICK_RETRIES => {
                    tracing::warn!(service = %id, reason, "cannot update the tasks of a service")
                }
                _ => tracing::debug!(service = %id, reason, "could not update the tasks of a service yet"),
            }
            let doublings = schedule.rejections.saturating_sub(QUICK_RETRIES).min(8);
            schedule.plan_at(Instant::now() + (RETRY * (1 << doublings)).min(RECHECK));
        }
    }
    true
}

/// A task that is rejected does not hold up the others: the error is returned after all commands.
async fn propose_all(ctx: &ManagerContext, commands: Vec<Command>) -> Result<(), String> {
    let mut result = Ok(());
    for command in commands {
        if let Reply::Placed { refused } = ctx.write_own(command).await?.reply
            && let Some((_, refusal)) = refused.first()
        {
            result = Err(refusal.to_string());
        }
    }
    result
}
