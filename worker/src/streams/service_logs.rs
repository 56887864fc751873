//! Sends the logs of a service's containers on this node, merged by time.

use super::container_log::ContainerLog;
use super::engine::engine;
use crate::context::WorkerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_logs::{Merge, Position};
use swarm_model::TaskId;
use swarm_os::now_ns;
use swarm_proto::stream::{Stream, StreamSender};
use swarm_proto::v1::{self, log_message::Kind};
use swarm_services::ContainerRole;
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;

/// How often to look for new containers. A container is kept until its task has restarted twice, which takes longer.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn serve(
    host: &Arc<WorkerContext>,
    request: v1::ServiceLogs,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    engine(host)?;
    let options = request.options.unwrap_or_default();
    let (tx, opened_ns) = (&stream.tx, now_ns());
    let mut logs = NodeLogs { host, tx, request, options, opened_ns, opened: None, merge: Merge::default() };
    let mut expects_more = logs.open_new().await?;
    // Later containers are read from their beginning.
    logs.options.tail = None;
    let mut scans = interval(SCAN_INTERVAL);
    scans.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while (options.follow && expects_more) || !logs.merge.is_drained() {
        tokio::select! {
            batch = logs.merge.next(), if !logs.merge.is_drained() => {
                if let Some(batch) = batch {
                    tx.message(&v1::LogMessage { kind: Some(Kind::Batch(batch)) }).await?;
                }
            }
            _ = scans.tick(), if options.follow => expects_more = logs.open_new().await?,
        }
    }
    Ok(v1::StreamEnd::default())
}

struct NodeLogs<'a> {
    host: &'a Arc<WorkerContext>,
    tx: &'a StreamSender,
    request: v1::ServiceLogs,
    options: v1::LogOptions,
    opened_ns: u64,
    /// The containers that the last scan found.
    opened: Option<BTreeSet<String>>,
    merge: Merge,
}

impl NodeLogs<'_> {
    /// Returns whether more containers may follow.
    async fn open_new(&mut self) -> Result<bool, Status> {
        let (request, mut found) = (&self.request, BTreeSet::new());
        let (slots, has_ended) = self.host.cluster.assignments.read(|assigned| {
            let of_service = assigned.tasks.values().filter(|task| task.service.as_str() == request.service);
            let tasks = of_service.filter(|task| [0, task.slot].contains(&request.slot));
            let slots: BTreeMap<TaskId, u32> = tasks.clone().map(|task| (task.id, task.slot)).collect();
            let mut unfinished = tasks.filter(|task| !task.status.state.is_final());
            (slots, !request.task.is_empty() && !unfinished.any(|task| task.id.as_str() == request.task))
        });
        for (container, task, role) in
            self.host.task_board.containers.of_tasks(|task| slots.contains_key(&task))
        {
            if !["", task.as_str()].contains(&request.task.as_str()) && container != request.container {
                continue;
            }
            found.insert(container.clone());
            if self.opened.as_ref().is_some_and(|opened| opened.contains(&container)) {
                continue;
            }
            let position = request.resume.get(&container).map(Position::from).unwrap_or_default();
            let source = v1::LogSource {
                task: task.to_string(),
                slot: slots.get(&task).copied().unwrap_or_default(),
                container,
                is_earlier: role == ContainerRole::Previous,
                ..Default::default()
            };
            let (host, options, opened_ns) = (self.host.clone(), self.options, self.opened_ns);
            self.merge.spawn(|output| {
                ContainerLog { host, task, source, options, opened_ns, position, output }.run()
            });
        }
        if self.opened.as_ref() != Some(&found) {
            let containers =
                v1::LoggedContainers { ids: found.iter().cloned().collect(), opened_ns: self.opened_ns };
            self.tx.message(&v1::LogMessage { kind: Some(Kind::Containers(containers)) }).await?;
            self.opened = Some(found);
        }
        Ok(!slots.is_empty() && !has_ended)
    }
}
