//! Measures the CPU and memory usage of this node's tasks. Nothing is sampled or kept between requests.

use crate::context::WorkerContext;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_engine::client::stats::ContainerStats;
use swarm_model::{AssignedTask, DnsName, Headroom, TaskId, TaskState, UpdateRules, stack_name};
use swarm_proto::v1;
use swarm_services::TaskTemplate;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

/// The time between the two readings from which the CPU usage is computed.
const CPU_WINDOW: Duration = Duration::from_secs(1);
/// The other metrics must be served even if the engine hangs.
const METRICS_DEADLINE: Duration = Duration::from_secs(3);
/// For all callers together. It is high because older engines hold each request for up to a second.
const MAX_ENGINE_REQUESTS: usize = 128;
static ENGINE_REQUESTS: Semaphore = Semaphore::const_new(MAX_ENGINE_REQUESTS);

/// What the daemon exports as metrics for one running task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskFigures {
    pub id: TaskId,
    pub service: DnsName,
    /// Empty if the service belongs to no stack.
    pub stack: String,
    pub slot: u32,
    /// `None` if the engine did not report the container's usage.
    pub cpu_time: Option<Duration>,
    pub nano_cpus_limit: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
}

/// The current container of a task.
struct Measured {
    task: AssignedTask,
    container: String,
    nano_cpus_limit: Option<u64>,
    memory_limit_bytes: Option<u64>,
}

pub(crate) async fn measure_usage(
    host: &WorkerContext,
    request: &v1::MeasureUsage,
    within: Duration,
) -> v1::MeasuredUsage {
    let deadline = Instant::now() + within;
    let wanted: BTreeSet<&str> = request.tasks.iter().map(String::as_str).collect();
    let containers = containers(host, |task| wanted.contains(task.id.as_str()));
    let results = join_all(containers.iter().map(|measured| measured.usage(host, deadline))).await;
    let mut response = v1::MeasuredUsage::default();
    for (measured, result) in containers.iter().zip(results) {
        let id = measured.task.id.to_string();
        match result {
            Ok(usage) => response.usage.extend(usage.map(|usage| (id, usage))),
            Err(error) => response.errors.extend([(id, error)]),
        }
    }
    response
}

pub(crate) async fn task_figures(host: &WorkerContext) -> Vec<TaskFigures> {
    let deadline = Instant::now() + METRICS_DEADLINE;
    let containers = containers(host, |task| !task.status.state.is_final());
    let figures = join_all(containers.iter().map(|measured| measured.figures(host, deadline))).await;
    figures.into_iter().flatten().collect()
}

/// `None` if the host does not say how much memory it has.
pub(super) async fn measure_headroom(host: &WorkerContext, held: &AssignedTask) -> Option<Headroom> {
    let deadline = Instant::now() + METRICS_DEADLINE;
    let is_counted = |task: &AssignedTask| task.service == held.service || is_temporary(task);
    let containers = containers(host, |task| !task.status.state.is_final() && is_counted(task));
    let figures = join_all(containers.iter().map(|measured| measured.figures(host, deadline))).await;
    let mut headroom = Headroom {
        free_bytes: free_bytes(&tokio::fs::read_to_string("/proc/meminfo").await.ok()?)?,
        task_bytes: 0,
    };
    for (Measured { task, .. }, figures) in containers.iter().zip(figures) {
        let bytes = figures.and_then(|figures| figures.memory_bytes).unwrap_or_default();
        if task.wanted && task.service == held.service {
            headroom.task_bytes = headroom.task_bytes.max(bytes);
        } else {
            headroom.free_bytes = headroom.free_bytes.saturating_add(bytes);
        }
    }
    Some(headroom)
}

/// True if the task stops, or probably still runs beside its predecessor. The scheduler counts such a pair itself, until one has exited.
fn is_temporary(task: &AssignedTask) -> bool {
    let is_watched =
        swarm_os::now_ms().saturating_sub(task.status.since_ms) < UpdateRules::default().monitor_ms;
    !task.wanted
        || (task.status.start.headroom.is_some() && (task.status.state == TaskState::Starting || is_watched))
}

fn free_bytes(meminfo: &str) -> Option<u64> {
    let kib = |key| {
        meminfo
            .lines()
            .find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse::<u64>().ok())
    };
    Some(kib("MemAvailable:")?.saturating_add(kib("SwapFree:").unwrap_or_default()).saturating_mul(1024))
}

fn containers(host: &WorkerContext, is_wanted: impl Fn(&AssignedTask) -> bool) -> Vec<Measured> {
    let tasks: Vec<AssignedTask> = host
        .cluster
        .assignments
        .read(|assigned| assigned.tasks.values().filter(|task| is_wanted(task)).cloned().collect());
    let with_container = |task: AssignedTask| {
        let container = host.task_board.containers.current(task.id)?;
        let limits = TaskTemplate::parse(&task.template).unwrap_or_default().resources.limits;
        let [nano_cpus_limit, memory_limit_bytes] =
            [limits.nano_cpus, limits.memory_bytes].map(|limit| (limit > 0).then_some(limit));
        Some(Measured { task, container, nano_cpus_limit, memory_limit_bytes })
    };
    tasks.into_iter().filter_map(with_container).collect()
}

/// Each method returns `None` if the container is not running.
impl Measured {
    async fn usage(&self, host: &WorkerContext, deadline: Instant) -> Result<Option<v1::Usage>, String> {
        let Some(earlier) = self.read(host, deadline).await? else { return Ok(None) };
        if Instant::now() + CPU_WINDOW >= deadline {
            return Err("the Docker engine responded too slowly".to_owned());
        }
        sleep(CPU_WINDOW).await;
        let Some(stats) = self.read(host, deadline).await? else { return Ok(None) };
        Ok(Some(v1::Usage {
            nano_cpus: stats.nano_cpus_since(&earlier).ok_or("the container has just restarted")?,
            nano_cpus_limit: self.nano_cpus_limit,
            memory_bytes: stats.memory_bytes(),
            memory_limit_bytes: self.memory_limit_bytes,
            pids: stats.pids(),
        }))
    }

    async fn figures(&self, host: &WorkerContext, deadline: Instant) -> Option<TaskFigures> {
        let stats = self.read(host, deadline).await.transpose()?.ok();
        Some(TaskFigures {
            id: self.task.id,
            service: self.task.service_name.clone(),
            stack: stack_name(&self.task.service_labels).unwrap_or_default().to_owned(),
            slot: self.task.slot,
            cpu_time: stats.as_ref().map(ContainerStats::cpu_time),
            nano_cpus_limit: self.nano_cpus_limit,
            memory_bytes: stats.as_ref().and_then(ContainerStats::memory_bytes),
            memory_limit_bytes: self.memory_limit_bytes,
        })
    }

    async fn read(&self, host: &WorkerContext, deadline: Instant) -> Result<Option<ContainerStats>, String> {
        let docker = host.task_board.engine_client().ok_or("no Docker engine is running on the node")?;
        let reading = async {
            let _turn = ENGINE_REQUESTS.acquire().await;
            docker.container_stats(&self.container).await.map_err(|error| error.to_string())
        };
        timeout_at(deadline, reading).await.map_err(|_| "the Docker engine did not respond in time")?
    }
}

#[cfg(test)]
#[test]
fn free_memory_includes_swap() {
    assert_eq!(free_bytes("MemFree: 1 kB\nMemAvailable:   2 kB\nSwapFree: 3 kB\n"), Some(5 * 1024));
    assert_eq!(free_bytes("MemFree: 1 kB\n"), None);
}
