//! Carries out the open releases, on the leader. `swarm_release` decides; this module proposes its steps with the rights of their user.

use crate::audit::ReleaseChange;
use crate::consensus::ProposeFailed;
use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_model::{RequestId, StackHistory};
use swarm_os::now_ms;
use swarm_planner::{Now, plan_release, step_rejected};
use swarm_release::Patience;
use swarm_state::{AdvanceRelease, Command, Refusal, RunStep, State};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Timers and a new leadership are noticed after this time.
const TICK: Duration = Duration::from_secs(1);
/// A round is followed by a pause of this multiple of the time that its decisions took, so that many reports share one.
const PAUSE_PER_PLANNING_TIME: u32 = 9;
/// Abandoned stages expire by the state's own clock, which only entries advance.
const CLOCK_INTERVAL: Duration = Duration::from_secs(50);

/// Runs until stopped.
pub async fn run_releases(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let runner =
        Runner { ctx: &ctx, origin: Instant::now(), clock_advanced: Instant::now(), timers: BTreeMap::new() };
    stop.run_until_cancelled(runner.run()).await;
}

struct Runner<'c> {
    ctx: &'c ManagerContext,
    origin: Instant,
    clock_advanced: Instant,
    /// By the stage of each release.
    timers: BTreeMap<RequestId, Patience>,
}

impl Runner<'_> {
    async fn run(mut self) {
        let mut changes = self.ctx.replica.service_changes().watch();
        loop {
            let _ = timeout(TICK, changes.changed()).await;
            if leader_now(&self.ctx.raft) != Leader::Here {
                self.timers.clear();
                continue;
            }
            let started = Instant::now();
            let plans = self.plan();
            let pause = (started.elapsed() * PAUSE_PER_PLANNING_TIME).min(TICK);
            futures::future::join_all(plans.into_iter().map(|plan| propose_all(self.ctx, plan))).await;
            self.let_stages_expire().await;
            sleep(pause).await;
        }
    }

    fn plan(&mut self) -> Vec<Vec<AdvanceRelease>> {
        let now = Now {
            wall_ms: now_ms(),
            steady_ms: u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX),
        };
        let open = self.ctx.replica.read(open_releases);
        self.timers.retain(|stage, _| open.contains_key(stage));
        let mut plans = Vec::new();
        for (stage, stack) in open {
            let patience = self.timers.entry(stage).or_default();
            plans.push(self.ctx.replica.read(|state| plan_stack(state, &stack, now, patience)));
        }
        plans
    }

    async fn let_stages_expire(&mut self) {
        let has_uncommitted =
            self.ctx.replica.read(|state| state.stages().any(|stage| stage.staged_ms.is_some()));
        if has_uncommitted && self.clock_advanced.elapsed() > CLOCK_INTERVAL {
            self.clock_advanced = Instant::now();
            let _ = self.ctx.write_own(Command::NoOp).await;
        }
    }
}

fn open_releases(state: &State) -> BTreeMap<RequestId, Arc<str>> {
    state
        .stages()
        .filter(|stage| stage.staged_ms.is_none())
        .map(|stage| (stage.id, Arc::clone(&stage.stack)))
        .collect()
}

fn plan_stack(state: &State, stack: &str, now: Now, patience: &mut Patience) -> Vec<AdvanceRelease> {
    let admit = |command: &Command| {
        scope_of(state, stack).is_ok_and(|scope| scope.admit(state, command.clone()).is_ok())
    };
    plan_release(state, stack, now, patience, &admit)
}

/// The rights that the user of the open release has now.
fn scope_of(state: &State, stack: &str) -> Result<StackScope, Refusal> {
    let (_, run) = state.history(stack).and_then(StackHistory::running).ok_or(Refusal::StepOutdated)?;
    let Some(user) = run.user else { return Ok(StackScope::Cluster) };
    state
        .user(&user)
        .map(StackScope::of)
        .ok_or_else(|| Refusal::NotPermitted("the user of this release was removed".into()))
}

/// Each change wakes the loop again, and so does its next tick after an error.
async fn propose_all(ctx: &ManagerContext, plan: Vec<AdvanceRelease>) {
    for advance in plan {
        let change = ctx.replica.read(|state| ReleaseChange::of(state, &advance));
        match propose(ctx, &advance).await {
            Ok(()) => change.into_iter().for_each(|change| ctx.audit.note_release(change, None)),
            Err(ProposeFailed::Refused(refusal)) => {
                return record_rejection(ctx, &advance, refusal, change).await;
            }
            Err(reason) => {
                return tracing::debug!(stack = advance.stack, %reason, "could not advance a release yet");
            }
        }
    }
}

async fn propose(ctx: &ManagerContext, advance: &AdvanceRelease) -> Result<(), ProposeFailed> {
    let confined =
        ctx.replica.read(|state| confine(state, advance.clone())).map_err(ProposeFailed::Refused)?;
    ctx.propose_own(Command::AdvanceRelease(Box::new(confined))).await.map(drop)
}

fn confine(state: &State, mut advance: AdvanceRelease) -> Result<AdvanceRelease, Refusal> {
    if let RunStep::Take { step, command } = advance.change {
        advance.change = RunStep::Take {
            step,
            command: Box::new(scope_of(state, &advance.stack)?.admit(state, *command)?),
        };
    }
    Ok(advance)
}

async fn record_rejection(
    ctx: &ManagerContext,
    rejected: &AdvanceRelease,
    refusal: Refusal,
    change: Option<ReleaseChange>,
) {
    let refusal = ctx.replica.read(|state| redact(state, &rejected.stack, refusal));
    let Some(record) = ctx.replica.read(|state| step_rejected(state, rejected, &refusal)) else { return };
    if propose(ctx, &record).await.is_ok()
        && let Some(change) = change
    {
        ctx.audit.note_release(change, Some(refusal.to_string()));
    }
}

/// The stack's deployers read the history, whoever has made the release.
fn redact(state: &State, stack: &str, refusal: Refusal) -> Refusal {
    let deployer = state.users().map(StackScope::of).find(|scope| scope.stack() == Some(stack));
    deployer.unwrap_or(StackScope::Cluster).redact(state, refusal)
}
