//! Polls the nodes for the open requests of stopping tasks. All tasks share one poll, because a node handles few requests at a time.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::ask;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::time::Duration;
use swarm_model::{NodeId, TaskId};
use swarm_planner::{BusyTasks, OpenRequests, RequestPoll};
use swarm_proto::v1::{self, answer, question};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const NODE_DEADLINE_MS: u64 = 1_000;
const MAX_CONCURRENT_NODES: usize = 256;

pub(super) struct RequestWatch<'c> {
    ctx: &'c ManagerContext,
    /// It is locked after the state.
    open: Mutex<OpenRequests>,
    added: Notify,
    clock_start: Instant,
}

impl<'c> RequestWatch<'c> {
    pub(super) fn new(ctx: &'c ManagerContext) -> Self {
        Self { ctx, open: Mutex::default(), added: Notify::new(), clock_start: Instant::now() }
    }

    /// Watches the tasks that may have requests, and returns the others.
    pub(super) fn add(&self, tasks: &[TaskId], begun: Instant) -> Vec<TaskId> {
        let since = begun.duration_since(self.clock_start);
        let mut others = Vec::new();
        for task in tasks {
            if self.ctx.replica.read(|state| self.open.lock().add(state, *task, since)) {
                self.added.notify_one();
            } else {
                others.push(*task);
            }
        }
        others
    }

    pub(super) fn contains(&self, task: &TaskId) -> bool {
        self.open.lock().contains(task)
    }

    /// Waits until some tasks may get their stop signal. They are returned again until their hand-over is recorded.
    pub(super) async fn next_finished(&self) -> Vec<TaskId> {
        loop {
            if leader_now(&self.ctx.raft) != Leader::Here {
                *self.open.lock() = OpenRequests::default();
            }
            let Some(poll) = self.ctx.replica.read(|state| self.open.lock().next_poll(state)) else {
                self.added.notified().await;
                continue;
            };
            let finished = self.run_poll(&poll).await;
            if !finished.is_empty() {
                return finished;
            }
            let _ = timeout(POLL_INTERVAL, self.added.notified()).await;
        }
    }

    async fn run_poll(&self, poll: &RequestPoll) -> Vec<TaskId> {
        let requests: Vec<_> = poll.nodes.iter().map(|node| self.ask_node(poll, *node)).collect();
        stream::iter(requests).buffer_unordered(MAX_CONCURRENT_NODES).collect::<()>().await;
        let now = self.clock_start.elapsed();
        self.ctx.replica.read(|state| self.open.lock().end_poll(poll, state, now))
    }

    async fn ask_node(&self, poll: &RequestPoll, node: NodeId) {
        let readable = poll.readable.iter().map(|address| address.to_bits()).collect();
        let kind = Some(question::Kind::ListBusyTasks(v1::ListBusyTasks { readable }));
        match ask(self.ctx, node, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
            Ok(answer::Kind::BusyTasks(v1::BusyTasks { addresses, is_complete })) => {
                let addresses = addresses.into_iter().map(Ipv4Addr::from_bits).collect();
                self.open.lock().note_report(poll, node, &BusyTasks { addresses, is_complete });
            }
            Ok(_) => tracing::debug!(%node, "a node has sent another response than its open requests"),
            Err(reason) => tracing::debug!(%node, %reason, "a node has not reported its open requests"),
        }
    }
}
