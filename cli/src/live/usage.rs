//! Polls the CPU and memory usage of tasks while somebody looks at it.

use super::{INTERVAL, Model, SharedModel};
use crate::client::{allowing_stale, call};
use std::convert::Infallible;
use std::time::Duration;
use swarm_proto::v1;
use tokio::time::sleep;

const MIN_PAUSE: Duration = Duration::from_secs(2);
/// Each measurement costs an engine two requests, so a large cluster is measured less often.
const TASKS_PER_SECOND: usize = 100;

pub async fn poll_usage(model: &SharedModel, is_shown: impl Fn() -> bool) -> Infallible {
    loop {
        let pause = if is_shown() {
            read_usage(model).await;
            let seconds = model.read(|model| model.tasks.len()) / TASKS_PER_SECOND;
            Duration::from_secs(seconds as u64).max(MIN_PAUSE)
        } else {
            model.change(|model| model.set_usage(&[]));
            INTERVAL
        };
        sleep(pause).await;
    }
}

/// Measures all tasks once.
pub async fn read_usage(model: &SharedModel) {
    let Some(client) = model.client() else { return };
    let request = allowing_stale(v1::ReadStatsRequest::default());
    let result = call(client.control().read_stats(request)).await;
    let tasks = match result {
        Ok(response) => response.tasks,
        Err(error) => model.read(|model| unmeasured(model, &error.message().unwrap_or_default())),
    };
    model.change(|model| model.set_usage(&tasks));
}

fn unmeasured(model: &Model, error: &str) -> Vec<v1::TaskStats> {
    let with_error = |task: &v1::Task| v1::TaskStats {
        task: task.id.clone(),
        service: task.service.clone(),
        node: task.node.clone(),
        error: error.to_owned(),
        ..Default::default()
    };
    model.tasks.values().map(with_error).collect()
}
