//! Pauses containers for a backup, so that no failure leaves them paused.
//!
//! A separate process, the guard, pauses and resumes them. It resumes them at its deadline or when the daemon is gone. If the guard dies,
//! the daemon resumes them from a record in its run directory, also after a restart.

mod guard;

pub use guard::{PAUSE_GUARD_NAME, run_pause_guard};

use crate::cluster::task_board::VolumeLock;
use crate::context::WorkerContext;
use crate::helper_process;
use futures::future::join_all;
use guard::{DONE, Order};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::Status;

/// Among the locks of volumes, this one says that the record belongs to a running pause.
const LOCK: &str = "/pause";
const REPLY_DEADLINE: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(1);

/// Dropping it ends the pause too.
pub(crate) struct Pause<'h> {
    host: &'h WorkerContext,
    order: Order,
    guard: BufReader<UnixStream>,
    _lock: Arc<VolumeLock>,
}

impl<'h> Pause<'h> {
    /// Returns when the guard is ready.
    pub(crate) async fn prepare(
        host: &'h WorkerContext,
        containers: Vec<String>,
        limit: Duration,
    ) -> Result<Self, Status> {
        let lock = host.task_board.volume_locks.lock(LOCK).await;
        if !resume_recorded(host).await {
            return Err(Status::aborted("the containers of an earlier backup are still paused"));
        }
        let failed = |e: io::Error| Status::failed_precondition(format!("cannot prepare the pause: {e}"));
        std::fs::write(host.config.paused_containers_file(), containers.join("\n")).map_err(failed)?;
        let socket = host.config.docker.as_ref().map(|docker| docker.socket.clone()).unwrap_or_default();
        let order = Order { socket: std::path::absolute(socket).map_err(failed)?, containers, limit };
        let mut pause =
            Self { host, order, guard: BufReader::new(start_guard().map_err(failed)?), _lock: lock };
        pause.reply("pause").await?;
        Ok(pause)
    }

    /// The limit counts from a moment after this call begins.
    pub(crate) async fn begin(&mut self) -> Result<(), Status> {
        self.host.task_board.own_pauses.expect(&self.order.containers, self.order.limit);
        let order = serde_json::to_string(&self.order).unwrap_or_default() + "\n";
        // The missing reply shows a failure.
        let _ = self.guard.write_all(order.as_bytes()).await;
        self.reply("pause").await
    }

    pub(crate) async fn end(mut self) -> Result<(), Status> {
        let _ = self.guard.shutdown().await;
        self.reply("resume").await?;
        self.host.task_board.own_pauses.expect(&self.order.containers, Duration::ZERO);
        let _ = std::fs::remove_file(self.host.config.paused_containers_file());
        Ok(())
    }

    async fn reply(&mut self, verb: &str) -> Result<(), Status> {
        let mut line = String::new();
        let _ = timeout(REPLY_DEADLINE, self.guard.read_line(&mut line)).await;
        match line.trim() {
            DONE => Ok(()),
            "" => Err(Status::aborted(format!(
                "cannot {verb} the containers: the helper process is not responding"
            ))),
            error => Err(Status::aborted(format!("cannot {verb} the containers: {error}"))),
        }
    }
}

fn start_guard() -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    helper_process::spawn(PAUSE_GUARD_NAME, "--pause-guard", theirs.into_std()?)?;
    Ok(ours)
}

/// Resumes the containers of pauses that have not ended in order. Runs until the worker stops.
pub(crate) async fn keep_resuming(host: Arc<WorkerContext>) {
    host.tasks.stop.run_until_cancelled(watch_record(&host)).await;
}

async fn watch_record(host: &WorkerContext) {
    let locks = &host.task_board.volume_locks;
    let mut changes = locks.watch();
    loop {
        if host.config.paused_containers_file().exists() {
            let lock = locks.lock(LOCK).await;
            resume_recorded(host).await;
            drop(lock);
            tokio::time::sleep(RETRY).await;
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

/// False if some may still be paused.
async fn resume_recorded(host: &WorkerContext) -> bool {
    let record = host.config.paused_containers_file();
    let Ok(containers) = std::fs::read_to_string(&record) else { return true };
    let Some(docker) = host.task_board.engine_client() else { return false };
    let resumed = join_all(containers.lines().map(|id| docker.unpause_container(id))).await;
    resumed.iter().all(Result::is_ok) && std::fs::remove_file(record).is_ok()
}
