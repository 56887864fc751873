//! Reads the log of one container, and follows it across restarts of the engine.

use crate::context::WorkerContext;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::client::container_call::ContainerCall;
use swarm_engine::transport::DockerError;
use swarm_logs::batch::{live, problem};
use swarm_logs::timestamp::Timestamp;
use swarm_logs::{Decoder, Position, engine_query};
use swarm_model::{TaskId, TaskState};
use swarm_proto::v1::{LogBatch, LogOptions, LogSource};
use tokio::sync::mpsc::Sender;
use tokio::time::{sleep, timeout};

/// The engine does not say where the existing lines end. This much silence counts as their end.
const LIVE_AFTER: Duration = Duration::from_millis(300);
/// The pause before the engine is asked again. It is short, because a crashing container is soon removed.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct ContainerLog {
    pub(super) host: Arc<WorkerContext>,
    pub(super) task: TaskId,
    pub(super) source: LogSource,
    pub(super) options: LogOptions,
    pub(super) opened_ns: u64,
    pub(super) position: Position,
    pub(super) output: Sender<LogBatch>,
}

impl ContainerLog {
    pub(super) async fn run(mut self) {
        // A line without a newline is held back, because a later read may complete it.
        let (mut rest, mut is_reported) = (LogBatch::default(), false);
        loop {
            let may_grow = match self.read(&mut rest).await {
                Ok(may_grow) => {
                    is_reported = false;
                    may_grow
                }
                // The container was removed, or is being removed.
                Err(DockerError::Refused { status: 404 | 409, .. }) => false,
                Err(error) => {
                    if !std::mem::replace(&mut is_reported, true) {
                        self.send(problem(self.source.clone(), &error.to_string())).await;
                    }
                    !matches!(error, DockerError::Refused { .. })
                }
            };
            if !self.options.follow || !may_grow {
                return self.send(rest).await;
            }
            self.send(live()).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether the log may have more lines. A followed log is read once more after the exit, because the engine may end it early.
    async fn read(&mut self, rest: &mut LogBatch) -> Result<bool, DockerError> {
        let docker = self.host.task_board.engine_client().ok_or(DockerError::Stopped)?;
        if !self.options.follow {
            *rest = self.copy(&docker).await?;
            return Ok(false);
        }
        let state = docker.inspect_container(&self.source.container).await?.state;
        if state.status == "created" {
            self.options.tail = None;
            return Ok(true);
        }
        *rest = self.copy(&docker).await?;
        // After `docker restart`, a task may keep its container.
        let status =
            self.host.task_board.status(self.task).filter(|status| status.state == TaskState::Running);
        Ok(state.running || status.is_some_and(|status| status.container == self.source.container))
    }

    /// Sends the complete lines, and returns the rest.
    async fn copy(&mut self, docker: &DockerClient) -> Result<LogBatch, DockerError> {
        let call = ContainerCall::Logs(engine_query(&self.options, &self.position));
        let response = docker.call_container(&self.source.container, call, docker.version()).await?;
        let mut response = response.require_success().await?;
        swarm_logs::drop_tail(&mut self.options, self.opened_ns);
        let mut decoder = Decoder::new(self.source.clone(), &self.options, self.position);
        let (opened, mut is_live) = (Timestamp::from_ns(self.opened_ns), false);
        loop {
            let patience = if self.options.follow && !is_live { LIVE_AFTER } else { Duration::MAX };
            let Ok(piece) = timeout(patience, response.next()).await else {
                is_live = true;
                self.send(live()).await;
                continue;
            };
            let Some(piece) = piece? else { return Ok(decoder.finish()) };
            let batch = decoder.decode(&piece);
            self.position = decoder.position();
            is_live |= self.options.follow && self.position.latest() >= Some(opened);
            self.send(LogBatch { is_live, ..batch }).await;
        }
    }

    async fn send(&self, batch: LogBatch) {
        let _ = self.output.send(batch).await;
    }
}
