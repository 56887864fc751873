//! Drives the work that replaces a volume's data: moves and restores. The planner decides each step from the work's record, so a new
//! leader continues where the last one stopped.
//!
//! The data travels in numbered attempts, and the state rejects the steps of an earlier one. A transfer loads disks and links, which can
//! cause elections. So a manager finishes its attempt even if it is no longer the leader.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{RequestId, Revision};
use swarm_os::now_ms;
use swarm_state::{Command, State};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

pub const RECHECK: Duration = Duration::from_secs(1);
/// The pause after a failed attempt is this times its number, up to the limit.
const RETRY: Duration = Duration::from_secs(3);
const LONGEST_RETRY: Duration = Duration::from_secs(300);

/// The record of a move or a restore.
pub trait DataWork: Clone + Send + Sync {
    /// A new leader leaves another manager's attempt alone until its record has not changed for this long.
    const ABANDONED_AFTER: Duration;

    /// The first unfinished one that may run beside those that are `driven`.
    fn next_to_drive(state: &State, driven: &BTreeSet<RequestId>) -> Option<RequestId>;
    fn find<'s>(state: &'s State, id: &RequestId) -> Option<&'s Self>;
    /// The number of the current attempt, and the revision of the last change.
    fn progress(&self) -> (u32, Revision);
    /// `None` once it has ended.
    fn next(&self, state: &State, now_ms: u64) -> Option<Next>;
    /// Begins the next attempt, or gives up.
    fn begin_attempt(&self) -> Command;
    fn transfer(&self, ctx: &ManagerContext) -> impl Future<Output = Result<(), Status>> + Send;
    fn after_failure(&self, state: &State, reason: String, is_permanent: bool) -> Option<Command>;
}

#[derive(Clone, PartialEq)]
pub enum Next {
    /// Begin an attempt, or continue it.
    Attempt,
    /// Propose the command once it has been the next step for this long.
    Propose(Box<Command>, Duration),
}

/// Runs until stopped.
pub async fn drive_all<W: DataWork>(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(keep_driving::<W>(&ctx)).await;
}

async fn keep_driving<W: DataWork>(ctx: &ManagerContext) {
    let mut changes = ctx.replica.service_changes().watch();
    let mut driven = BTreeSet::new();
    let mut drivers = FuturesUnordered::new();
    loop {
        while leader_now(&ctx.raft) == Leader::Here
            && let Some(id) = ctx.replica.read(|state| W::next_to_drive(state, &driven))
        {
            driven.insert(id);
            drivers.push(drive::<W>(ctx, id).map(move |_| id));
        }
        tokio::select! {
            _ = timeout(RECHECK, changes.changed()) => {}
            Some(id) = drivers.next() => { driven.remove(&id); }
        }
    }
}

/// A value, and since when it has not changed.
struct Lasting<T>(Option<T>, Instant);

impl<T: PartialEq> Lasting<T> {
    fn new() -> Self {
        Self(None, Instant::now())
    }

    fn age_of(&mut self, value: T) -> Duration {
        if self.0.as_ref() != Some(&value) {
            *self = Self(Some(value), Instant::now());
        }
        self.1.elapsed()
    }
}

/// Returns when the work has ended, or this manager's part in it.
async fn drive<W: DataWork>(ctx: &ManagerContext, id: RequestId) -> Option<()> {
    let mut changes = ctx.replica.service_changes().watch();
    let mut last_step = Lasting::new();
    let mut last_revision = Lasting::new();
    let mut own_attempt = 0;
    let mut running = Fuse::<BoxFuture<'_, ()>>::terminated();
    loop {
        let (record, next) = ctx.replica.read(|state| read::<W>(state, &id))?;
        let (number, revision) = record.progress();
        let waited = last_step.age_of(next.clone());
        let is_abandoned = last_revision.age_of(revision) >= W::ABANDONED_AFTER;
        let is_taken_over = number > own_attempt;
        if is_taken_over {
            running = Fuse::terminated();
        }
        let leads = leader_now(&ctx.raft) == Leader::Here;
        match next {
            _ if !leads && running.is_terminated() => return None,
            _ if !leads => {}
            // If this fails, the next round repeats it.
            Next::Propose(command, after) if waited >= after => {
                if write(ctx, *command).await.is_ok() {
                    own_attempt = own_attempt.max(number);
                }
            }
            Next::Attempt if running.is_terminated() && (!is_taken_over || is_abandoned) => {
                own_attempt = number.saturating_add(1);
                running = attempt(ctx, id, record).boxed().fuse();
            }
            Next::Attempt | Next::Propose(..) => {}
        }
        tokio::select! {
            () = &mut running, if !running.is_terminated() => {}
            _ = timeout(RECHECK, changes.changed()) => {}
        }
    }
}

fn read<W: DataWork>(state: &State, id: &RequestId) -> Option<(W, Next)> {
    let record = W::find(state, id)?;
    Some((record.clone(), record.next(state, now_ms())?))
}

async fn attempt<W: DataWork>(ctx: &ManagerContext, id: RequestId, before: W) {
    let number = before.progress().0.saturating_add(1);
    let current = |state: &State| W::find(state, &id).filter(|now| now.progress().0 == number).cloned();
    let has_begun = write(ctx, before.begin_attempt()).await.is_ok();
    let Some(record) = ctx.replica.read(current).filter(|_| has_begun) else { return sleep(RECHECK).await };
    let Err(failure) = record.transfer(ctx).await else { return };
    tracing::warn!(%id, attempt = number, reason = failure.message(), "the transfer of volumes has failed");
    let decide = |state: &State| {
        current(state)?.after_failure(state, failure.message().to_owned(), is_permanent(&failure))
    };
    if let Some(command) = ctx.replica.read(decide) {
        // If this fails, another attempt follows.
        let _ = write(ctx, command).await;
    }
    sleep(RETRY.saturating_mul(number).min(LONGEST_RETRY)).await;
}

/// True if another attempt would fail in the same way.
fn is_permanent(failure: &Status) -> bool {
    matches!(
        failure.code(),
        Code::FailedPrecondition
            | Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::DataLoss
    )
}

/// A rejected step is no reason to give up: another leader may have taken over.
pub async fn write(ctx: &ManagerContext, command: Command) -> Result<(), Status> {
    ctx.write_own(command).await.map(drop).map_err(Status::unavailable)
}
