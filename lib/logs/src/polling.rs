//! Reads logs piece by piece with `ReadLog`, for nodes and managers whose release has no streams.

use crate::batch::{live, problem};
use crate::cluster::{LogCluster, with_deadline};
use crate::decode::{Decoder, engine_query};
use crate::merge::Merge;
use crate::position::Position;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1::{self, LogBatch, LogOptions, LogSource, answer, question};
use tokio::sync::mpsc::Sender;
use tonic::{Code, Status};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The engine searches the log from its beginning for each piece.
const PIECE_DEADLINE_MS: u64 = 15_000;
const UPGRADE: &str = "upgrade the node and this manager";

pub(crate) struct PolledLogs {
    cluster: Arc<dyn LogCluster>,
    options: LogOptions,
    /// The container that was last opened, by task ID.
    opened: BTreeMap<String, String>,
    pub(crate) merge: Merge,
}

impl PolledLogs {
    pub(crate) fn new(cluster: Arc<dyn LogCluster>, options: LogOptions) -> Self {
        Self { cluster, options, opened: BTreeMap::new(), merge: Merge::default() }
    }

    pub(crate) fn open_new(&mut self, tasks: &[v1::Task]) {
        self.opened.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        for task in tasks {
            let Some(status) = task.status.as_ref().filter(|status| !status.container.is_empty()) else {
                continue;
            };
            let before = self.opened.insert(task.id.clone(), status.container.clone());
            // The status does not show whether there is a previous container: these releases forget failures when a node restarts.
            if before.is_none() {
                previous_names(task).for_each(|name| self.open(task, name, true));
            }
            if before.as_ref() != Some(&status.container) {
                self.open(task, status.container.clone(), false);
            }
        }
        self.options.tail = None;
    }

    fn open(&mut self, task: &v1::Task, reference: String, is_earlier: bool) {
        let container = if is_earlier { "attempt".to_owned() } else { reference.clone() };
        let source =
            LogSource { task: task.id.clone(), slot: task.slot, container, is_earlier, ..Default::default() };
        let (cluster, node, options) = (self.cluster.clone(), task.node.clone(), self.options);
        self.merge.spawn(|output| Poller { cluster, node, reference, source, options, output }.run());
    }
}

/// The names that a task's previous container can have. Jobs count their slots from 0, and slot 0 is named after the node.
fn previous_names(task: &v1::Task) -> impl Iterator<Item = String> {
    (task.slot.saturating_sub(1)..=task.slot).map(|slot| {
        let slot = if slot == 0 { task.node.clone() } else { slot.to_string() };
        format!("{}.{slot}.{}.previous", task.service_name, task.id)
    })
}

struct Poller {
    cluster: Arc<dyn LogCluster>,
    node: String,
    /// The container's ID or name.
    reference: String,
    source: LogSource,
    options: LogOptions,
    output: Sender<LogBatch>,
}

impl Poller {
    async fn run(mut self) {
        let mut is_reported = false;
        loop {
            match self.read_to_end().await {
                Ok(true) => is_reported = false,
                Ok(false) => return,
                Err(status) if status.code() == Code::NotFound => return,
                Err(_) if is_reported => {}
                Err(status) => {
                    is_reported = true;
                    self.send(problem(self.source.clone(), status.message())).await;
                }
            }
            if !self.options.follow {
                return;
            }
            self.send(live()).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the container still runs.
    async fn read_to_end(&mut self) -> Result<bool, Status> {
        loop {
            let piece = self.request_piece().await?;
            let mut decoder = Decoder::new(self.source.clone(), &self.options, Position::default());
            let mut batches = vec![decoder.decode(&piece.data)];
            let is_line_cut = piece.is_cut && decoder.position().latest().is_none();
            batches.extend((is_line_cut || !piece.is_cut).then(|| decoder.finish()));
            let cut = || problem(self.source.clone(), &format!("a long line was cut; {UPGRADE}"));
            batches.extend(is_line_cut.then(cut));
            match decoder.position().latest() {
                Some(time) => self.options.since_ns = time.ns().saturating_add(1),
                None if piece.is_cut => {
                    return Err(Status::aborted(format!("the log is too large; {UPGRADE}")));
                }
                None => {}
            }
            if self.options.tail.take() != Some(0) {
                for batch in batches {
                    self.send(batch).await;
                }
            }
            if !piece.is_cut {
                return Ok(piece.is_running);
            }
        }
    }

    async fn request_piece(&self) -> Result<v1::LogPiece, Status> {
        // Even if no existing line is wanted, the last one shows where the new ones begin.
        let options =
            LogOptions { follow: false, tail: self.options.tail.map(|lines| lines.max(1)), ..self.options };
        let query = engine_query(&options, &Position::default()).to_string();
        let kind = Some(question::Kind::ReadLog(v1::ReadLog { container: self.reference.clone(), query }));
        let question = Some(v1::Question { kind, deadline_ms: PIECE_DEADLINE_MS, ..Default::default() });
        let request = v1::AskNodeRequest { reference: self.node.clone(), question };
        match with_deadline(self.cluster.ask_node(request)).await?.answer.and_then(|answer| answer.kind) {
            Some(answer::Kind::LogPiece(piece)) => Ok(piece),
            _ => Err(Status::internal("unexpected response from the node")),
        }
    }

    async fn send(&self, batch: LogBatch) {
        let _ = self.output.send(batch).await;
    }
}
