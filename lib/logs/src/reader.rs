//! Reads the logs of a set of tasks from all their nodes.

use crate::cluster::{LogCluster, with_deadline};
use crate::merge::Merge;
use crate::node_reader::{NodeReader, NodeTasks};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_proto::v1::{self, LogBatch, TaskState};
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

/// How often to look for tasks on further nodes.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
/// A long list is requested less often, to spare the manager.
const MAX_LIST_INTERVAL: Duration = Duration::from_secs(10);

/// By service ID and node ID.
type Placement = BTreeMap<(String, String), NodeTasks>;

/// Dropping it closes all its streams.
pub struct LogReader {
    cluster: Arc<dyn LogCluster>,
    request: v1::ServiceLogs,
    readers: BTreeMap<(String, String), watch::Sender<NodeTasks>>,
    merge: Merge,
    /// New placements, and the errors that end the whole log.
    updates: mpsc::Receiver<Result<Placement, Status>>,
    update_sender: mpsc::Sender<Result<Placement, Status>>,
    /// Runs while new tasks are expected.
    lister: Option<AbortOnDropHandle<()>>,
}

impl LogReader {
    /// Sends `request` to each node that has one of the cluster's tasks, once for each service.
    pub async fn open(cluster: Arc<dyn LogCluster>, request: v1::ServiceLogs) -> Result<Self, Status> {
        let follow = request.options.is_some_and(|options| options.follow);
        let (is_single_task, hostnames) = (!request.task.is_empty(), BTreeMap::new());
        let mut lister =
            Lister { cluster: cluster.clone(), follow, is_single_task, has_ended: false, hostnames };
        let placement = lister.list().await?;
        let (update_sender, updates) = mpsc::channel(1);
        let lister = follow.then(|| AbortOnDropHandle::new(tokio::spawn(lister.run(update_sender.clone()))));
        let (readers, merge) = Default::default();
        let mut reader = Self { cluster, request, readers, merge, updates, update_sender, lister };
        reader.update(placement);
        // The tasks on any further node are new, so all their lines are wanted.
        reader.request.options.get_or_insert_default().tail = None;
        Ok(reader)
    }

    /// `None` at the end. A node that fails does not end the log: it gets a line on `Channel::Server`. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Result<Option<LogBatch>, Status> {
        while self.lister.is_some() || !self.merge.is_drained() || !self.updates.is_empty() {
            tokio::select! {
                batch = self.merge.next(), if !self.merge.is_drained() => {
                    if let Some(batch) = batch.filter(|batch| !batch.lines.is_empty()) {
                        return Ok(Some(batch));
                    }
                }
                Some(update) = self.updates.recv() => match update {
                    Err(status) if status.code() == Code::NotFound => {
                        self.lister = None;
                        self.readers.clear();
                    }
                    update => self.update(update?),
                },
            }
        }
        Ok(None)
    }

    fn update(&mut self, mut placement: Placement) {
        // A reader stays until its stream has ended. A second one for the same node would repeat lines.
        self.readers.retain(|_, reader| !reader.is_closed());
        for (key, reader) in &self.readers {
            reader.send_modify(|known| match placement.remove(key) {
                Some(tasks) => *known = tasks,
                None => known.are_gone = true,
            });
        }
        for ((service, node), tasks) in placement {
            let (sender, tasks) = watch::channel(tasks);
            self.readers.insert((service.clone(), node), sender);
            let request = v1::ServiceLogs { service, ..self.request.clone() };
            let (cluster, errors) = (self.cluster.clone(), self.update_sender.clone());
            self.merge.spawn(|output| async move {
                // The reader keeps its input of the merge open until the error is queued.
                let mut reader = NodeReader::new(cluster, request, tasks, output);
                if let Err(status) = reader.run().await {
                    let _ = errors.send(Err(status)).await;
                }
            });
        }
    }
}

struct Lister {
    cluster: Arc<dyn LogCluster>,
    follow: bool,
    is_single_task: bool,
    /// That single task has ended, so its log is complete.
    has_ended: bool,
    hostnames: BTreeMap<String, String>,
}

impl Lister {
    async fn run(mut self, updates: mpsc::Sender<Result<Placement, Status>>) {
        let mut pause = LIST_INTERVAL;
        while !self.has_ended {
            tokio::time::sleep(pause).await;
            let begun = Instant::now();
            let listed = self.list().await;
            pause = (begun.elapsed() * 10).clamp(LIST_INTERVAL, MAX_LIST_INTERVAL);
            match listed {
                // Open streams need no quorum. An error with a source means that the connection to the manager is lost.
                Err(e)
                    if matches!(e.code(), Code::Unavailable | Code::DeadlineExceeded)
                        && e.source().is_none() => {}
                update => drop(updates.send(update).await),
            }
        }
        let _ = updates.send(Err(Status::not_found("the task has ended"))).await;
    }

    async fn list(&mut self) -> Result<Placement, Status> {
        let mut tasks = with_deadline(self.cluster.tasks()).await?;
        let has_ended = self.is_single_task && tasks.iter().all(is_final);
        tasks.retain(|task| !task.node.is_empty() && (has_started(task) || (self.follow && task.wanted)));
        if tasks.iter().any(|task| !self.hostnames.contains_key(&task.node)) {
            let nodes = with_deadline(self.cluster.nodes()).await?;
            self.hostnames = nodes.into_iter().map(|node| (node.id, node.hostname)).collect();
        }
        tasks.sort_by_key(|task| task.created_ms);
        let newest: BTreeMap<_, _> = tasks.iter().map(|task| (slot_of(task), &task.id)).collect();
        let mut placement = Placement::new();
        for task in &tasks {
            let on_node = placement.entry((task.service.clone(), task.node.clone())).or_default();
            on_node
                .hostname
                .clone_from(self.hostnames.entry(task.node.clone()).or_insert_with(|| task.node.clone()));
            let is_earlier = match task.status.as_ref().map(v1::TaskStatus::state) {
                Some(TaskState::Shutdown) => true,
                Some(TaskState::Complete | TaskState::Failed) => {
                    newest.get(&slot_of(task)) != Some(&&task.id)
                }
                _ => false,
            };
            on_node.earlier.extend(is_earlier.then(|| task.id.clone()));
            on_node.tasks.push(task.clone());
        }
        self.has_ended = has_ended;
        Ok(placement)
    }
}

fn is_final(task: &v1::Task) -> bool {
    task.status.as_ref().is_some_and(|status| swarm_model::TaskState::from(status.state()).is_final())
}

fn has_started(task: &v1::Task) -> bool {
    task.status.as_ref().is_some_and(|status| !status.container.is_empty() || status.exit_code.is_some())
}

/// The slots of a global service are its nodes.
fn slot_of(task: &v1::Task) -> (&str, u32, &str) {
    (&task.service, task.slot, if task.slot == 0 { &task.node } else { "" })
}
