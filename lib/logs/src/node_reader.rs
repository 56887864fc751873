//! Reads the logs of one service from one node, and resumes them after an interruption.

use crate::batch::{lines, live, problem};
use crate::cluster::{LogCluster, with_deadline};
use crate::polling::PolledLogs;
use crate::position::{Position, drop_tail};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::doubled;
use swarm_proto::stream::Operation;
use swarm_proto::v1::{self, LogBatch, LogSource, log_message};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::{Code, Status};

/// The pause before a stream is opened again. It doubles while the node is unreachable, because each attempt is audited.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(16);
/// A large stack needs more streams than a caller may have at once, so some wait for others to end.
const MAX_WAIT_FOR_STREAM: Duration = Duration::from_secs(60);
/// Far more containers of one service than a node can have.
const MAX_POSITIONS: usize = 16_384;

/// The tasks of one service on one node, oldest first.
#[derive(Default)]
pub(crate) struct NodeTasks {
    pub(crate) hostname: String,
    pub(crate) tasks: Vec<v1::Task>,
    /// The IDs of those that were replaced or shut down.
    pub(crate) earlier: BTreeSet<String>,
    /// The managers no longer list any of them.
    pub(crate) are_gone: bool,
}

impl NodeTasks {
    /// Adds what the managers know. A source without a task stands for the node, and gets its newest task.
    fn complete(&self, source: &mut LogSource) {
        let Some(task) = self.tasks.last() else { return };
        if source.task.is_empty() {
            (source.task, source.slot) = (task.id.clone(), task.slot);
        }
        source.is_earlier |= self.earlier.contains(&source.task);
        source.service.clone_from(&task.service);
        source.service_name.clone_from(&task.service_name);
        source.node.clone_from(&task.node);
        source.hostname.clone_from(&self.hostname);
    }
}

pub(crate) struct NodeReader {
    cluster: Arc<dyn LogCluster>,
    request: v1::ServiceLogs,
    /// Closed once no more tasks are expected.
    tasks: watch::Receiver<NodeTasks>,
    output: mpsc::Sender<LogBatch>,
    positions: BTreeMap<String, Position>,
    /// Since a stream last worked.
    failures: u32,
    /// When a limit first rejected or ended a stream, since lines last arrived.
    limited_since: Option<Instant>,
}

impl NodeReader {
    pub(crate) fn new(
        cluster: Arc<dyn LogCluster>,
        request: v1::ServiceLogs,
        tasks: watch::Receiver<NodeTasks>,
        output: mpsc::Sender<LogBatch>,
    ) -> Self {
        Self { cluster, request, tasks, output, positions: BTreeMap::new(), failures: 0, limited_since: None }
    }

    /// Fails only if the caller may not read the logs.
    pub(crate) async fn run(&mut self) -> Result<(), Status> {
        let follow = self.request.options.is_some_and(|options| options.follow);
        loop {
            if let Err(status) = self.read_stream().await {
                match status.code() {
                    Code::Unimplemented => break,
                    Code::PermissionDenied | Code::Unauthenticated => return Err(status),
                    Code::ResourceExhausted if !follow && self.may_wait_for_stream() => {
                        tokio::time::sleep(FIRST_PAUSE).await;
                        continue;
                    }
                    // The node or the service was removed, and so were the logs.
                    Code::NotFound => {}
                    _ if self.failures > 0 => {}
                    _ => self.send(problem(LogSource::default(), status.message())).await,
                }
                self.failures += 1;
            }
            if !follow || !self.pause().await {
                return Ok(());
            }
        }
        self.poll().await;
        Ok(())
    }

    fn may_wait_for_stream(&mut self) -> bool {
        self.limited_since.get_or_insert_with(Instant::now).elapsed() < MAX_WAIT_FOR_STREAM
    }

    /// Returns false as soon as the node has no more tasks.
    async fn pause(&mut self) -> bool {
        self.send(live()).await;
        let pause = doubled(FIRST_PAUSE, self.failures.saturating_sub(1), MAX_PAUSE);
        tokio::time::timeout(pause, self.tasks.wait_for(|tasks| tasks.are_gone)).await.is_err()
    }

    async fn read_stream(&mut self) -> Result<(), Status> {
        let resume = self.positions.iter().map(|(id, position)| (id.clone(), position.into())).collect();
        let operation = Some(Operation::ServiceLogs(v1::ServiceLogs { resume, ..self.request.clone() }));
        let node = self.tasks.borrow().tasks.last().map(|task| task.node.clone()).unwrap_or_default();
        let open = v1::StreamOpen { node, operation, ..Default::default() };
        let mut stream = with_deadline(self.cluster.open_stream(open)).await?;
        while let Some(message) = stream.rx.message::<v1::LogMessage>().await? {
            self.failures = 0;
            match message.kind {
                Some(log_message::Kind::Batch(batch)) => {
                    self.limited_since = None;
                    self.note_delivered(&batch);
                    self.send(batch).await;
                }
                Some(log_message::Kind::Containers(containers)) => self.note_containers(containers),
                None => {}
            }
        }
        Ok(())
    }

    fn note_containers(&mut self, containers: v1::LoggedContainers) {
        let existing = BTreeSet::from_iter(containers.ids);
        self.positions.retain(|id, _| existing.contains(id));
        // Any other tail applies until its lines have arrived.
        if let Some(options) = self.request.options.as_mut().filter(|options| options.tail == Some(0)) {
            drop_tail(options, containers.opened_ns);
        }
    }

    fn note_delivered(&mut self, batch: &LogBatch) {
        if batch.is_live {
            self.request.options.get_or_insert_default().tail = None;
        }
        let known = |source: &LogSource| self.positions.get(&source.container).copied().unwrap_or_default();
        let mut positions: Vec<Position> = batch.sources.iter().map(known).collect();
        for line in lines(batch) {
            if let Some(position) = positions.get_mut(line.source) {
                position.advance(&line);
            }
        }
        if self.positions.len() < MAX_POSITIONS {
            self.positions.extend(batch.sources.iter().map(|source| source.container.clone()).zip(positions));
        }
    }

    /// Reads from a node, or through a manager, whose release has no streams.
    async fn poll(&mut self) {
        let mut options = self.request.options.unwrap_or_default();
        if let Some(delivered) = self.positions.values().filter_map(Position::latest).max() {
            options.since_ns = delivered.ns().saturating_add(1);
        }
        let mut logs = PolledLogs::new(self.cluster.clone(), options);
        logs.open_new(&self.tasks.borrow().tasks);
        let mut expects_tasks = options.follow;
        while expects_tasks || !logs.merge.is_drained() {
            tokio::select! {
                batch = logs.merge.next(), if !logs.merge.is_drained() => self.send(batch.unwrap_or_default()).await,
                changed = self.tasks.changed(), if expects_tasks => {
                    expects_tasks = changed.is_ok();
                    logs.open_new(&self.tasks.borrow().tasks);
                }
            }
        }
    }

    async fn send(&self, mut batch: LogBatch) {
        for source in &mut batch.sources {
            self.tasks.borrow().complete(source);
        }
        let _ = self.output.send(batch).await;
    }
}
