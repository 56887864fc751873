//! Lets tasks stop once no node sends them new connections and their requests have finished, and expires their retired addresses a
//! minute later.

use super::open_requests::RequestWatch;
use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::acknowledgements::have_callers_acknowledged;
use futures::StreamExt;
use futures::future::join3;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::TaskId;
use swarm_os::now_ms;
use swarm_planner::{has_absent_caller, paused_hand_overs};
use swarm_state::{Command, MAX_HAND_OVERS_PER_COMMAND, State};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How many batches of tasks wait at a time, so that a slow node does not delay tasks on other networks. Further tasks join the next batch.
const MAX_BATCHES: usize = 8;
/// The pause after a batch could not be written.
const RETRY: Duration = Duration::from_secs(1);
/// The pause after a node could not acknowledge.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// A new leader finds the hand-overs of its predecessor within this time, even if the state does not change.
const RECHECK: Duration = Duration::from_secs(1);
/// Addresses that expire within this time share one write.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until stopped.
pub async fn run_hand_overs(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let requests = RequestWatch::new(&ctx);
    let work = join3(
        finish_hand_overs(&ctx, &requests),
        finish_after_requests(&ctx, &requests),
        expire_addresses(&ctx),
    );
    stop.run_until_cancelled(work).await;
}

async fn finish_hand_overs(ctx: &ManagerContext, requests: &RequestWatch<'_>) {
    let mut changes = ctx.replica.watch_hand_overs();
    let mut batches = FuturesUnordered::new();
    let mut tasks_in_progress = BTreeSet::new();
    loop {
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Some(finished) = batches.next() => {
                let finished: Vec<TaskId> = finished;
                for task in &finished {
                    tasks_in_progress.remove(task);
                }
            }
            () = sleep(RECHECK) => {}
        }
        if batches.len() < MAX_BATCHES && leader_now(&ctx.raft) == Leader::Here {
            let is_new = |task: &TaskId| !tasks_in_progress.contains(task) && !requests.contains(task);
            let groups = ctx.replica.read(|state| new_batches(state, is_new));
            for (wait, tasks) in groups {
                tasks_in_progress.extend(tasks.iter().copied());
                batches.push(finish_batch(ctx, requests, tasks, wait));
            }
        }
    }
}

/// A paused hand-over takes no batch, so that it delays no others. It gets its full time once the node is back.
fn new_batches(state: &State, is_new: impl Fn(&TaskId) -> bool) -> BTreeMap<Duration, Vec<TaskId>> {
    let tasks: Vec<TaskId> = state.tasks_handing_over().filter(is_new).collect();
    let paused = paused_hand_overs(state, &tasks, now_ms());
    state.by_hand_over_wait(tasks.into_iter().filter(|task| !paused.contains_key(task)))
}

/// Waits for the nodes and records the hand-overs, or passes them on to `requests`. Returns `tasks`, also after a failure, so that
/// the caller can put unfinished ones into a new batch.
async fn finish_batch(
    ctx: &ManagerContext,
    requests: &RequestWatch<'_>,
    tasks: Vec<TaskId>,
    wait: Duration,
) -> Vec<TaskId> {
    let begun = Instant::now();
    tokio::select! {
        () = wait_for_nodes(ctx, &tasks) => {}
        () = wait_for_pause(ctx, &tasks) => return tasks,
        () = sleep(wait) => {
            tracing::info!(tasks = tasks.len(), "a node has not acknowledged rules without stopping tasks in time");
        }
    }
    let without_requests = requests.add(&tasks, begun);
    record(ctx, &without_requests).await;
    tasks
}

async fn finish_after_requests(ctx: &ManagerContext, requests: &RequestWatch<'_>) {
    loop {
        let finished = requests.next_finished().await;
        record(ctx, &finished).await;
    }
}

async fn record(ctx: &ManagerContext, tasks: &[TaskId]) {
    for chunk in tasks.chunks(MAX_HAND_OVERS_PER_COMMAND) {
        if let Err(reason) = ctx.write_own(Command::FinishHandOvers(chunk.to_vec())).await {
            tracing::debug!(reason, "could not record the task handover yet");
            sleep(RETRY).await;
            break;
        }
    }
}

/// Waits until the nodes acknowledge that their rules no longer send to `tasks`. A node may move to another manager meanwhile.
async fn wait_for_nodes(ctx: &ManagerContext, tasks: &[TaskId]) {
    let revision = ctx.replica.read(State::revision);
    let awaits_daemon = || ctx.replica.read(|state| has_absent_caller(state, tasks, now_ms()));
    while awaits_daemon() || !have_callers_acknowledged(ctx, revision, tasks).await {
        sleep(ASK_AGAIN).await;
    }
}

async fn wait_for_pause(ctx: &ManagerContext, tasks: &[TaskId]) {
    while ctx.replica.read(|state| paused_hand_overs(state, tasks, now_ms()).is_empty()) {
        sleep(ASK_AGAIN).await;
    }
}

async fn expire_addresses(ctx: &ManagerContext) {
    loop {
        sleep(EXPIRY_INTERVAL).await;
        let is_due = leader_now(&ctx.raft) == Leader::Here
            && ctx.replica.read(|state| state.has_expired_addresses(now_ms()));
        if !is_due {
            continue;
        }
        if let Err(reason) = ctx.write_own(Command::ExpireRetiredAddresses).await {
            tracing::debug!(reason, "could not expire retired addresses yet");
        }
    }
}
