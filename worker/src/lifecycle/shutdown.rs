//! Stops the worker's tasks in the right order, and removes its files after `leave`.

use crate::WorkerConfig;
use crate::cluster::assignment::{self, SavedAssignment};
use crate::cluster::session::AnnouncedStop;
use crate::context::WorkerContext;
use crate::standby::{RunningStandby, keep_standby};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long running operations may take when the worker stops. Afterwards the files are written.
const STOP_DEADLINE: Duration = Duration::from_secs(5);

pub(crate) struct Shutdown {
    /// Stops the session.
    pub(crate) session: CancellationToken,
    pub(crate) announced: Arc<AnnouncedStop>,
    /// Stops the tasks that write files or update the standby. Used last, when nothing can change the contents anymore.
    flush: CancellationToken,
    writers: TaskTracker,
}

impl Shutdown {
    /// Starts the tasks that write files. `file` gets the assignments.
    pub(crate) fn prepare(host: &WorkerContext, file: SavedAssignment) -> Self {
        let (flush, writers) = (CancellationToken::new(), TaskTracker::new());
        writers.spawn(host.sandboxes.store.clone().write_changes(flush.clone()));
        writers.spawn(assignment::keep(host.cluster.assignments.clone(), file, flush.clone()));
        Self { session: host.tasks.stop.child_token(), announced: Arc::default(), flush, writers }
    }

    /// The standby is updated until the other tasks have ended, so that it serves a container that starts while the daemon stops.
    pub(crate) fn keep_standby(&self, host: &Arc<WorkerContext>, adopted: Option<RunningStandby>) {
        self.writers.spawn(keep_standby(host.clone(), adopted, self.flush.clone()));
    }

    /// Stops all tasks and leaves the kernel as it is. May be called twice.
    pub(crate) async fn run(&self, host: &WorkerContext) {
        host.tasks.end(STOP_DEADLINE).await;
        host.served.delivered().await;
        host.kernel.reconciler.shutdown().await;
        self.flush.cancel();
        self.writers.close();
        self.writers.wait().await;
        // The standby has its own copies.
        host.served.sockets.close(|_| true);
    }
}

/// Removes the worker's files after `leave`. Errors are only logged.
pub(crate) fn remove_files(config: &WorkerConfig) {
    let _ = std::fs::remove_file(config.gossip_keys_file());
    let _ = std::fs::remove_file(config.avoided_nodes_file());
    let _ = std::fs::remove_file(config.task_specs_file());
    crate::service_tasks::remove_project_files_except(&config.project_files_dir(), &[].into());
    let in_memory = [
        config.run_dir.join("sandboxes"),
        config.netns_dir(),
        config.task_files_dir(),
        config.project_files_dir(),
    ];
    for dir in [config.state_dir.join("worker")].into_iter().chain(in_memory) {
        match std::fs::remove_dir_all(&dir) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!("could not remove {}: {e}", dir.display());
            }
            _ => {}
        }
    }
}
