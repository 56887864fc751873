//! The CPU and memory metrics of the tasks on this host. An unknown value, or a limit that is not set, has no sample.

use super::text::{Kind, Metric, number};
use swarm_worker::TaskFigures;

pub fn of_tasks(tasks: &[TaskFigures]) -> Vec<Metric> {
    let metric = |name, kind, help, value: fn(&TaskFigures) -> Option<f64>| {
        let samples = tasks.iter().filter_map(|task| Some((labels(task), value(task)?))).collect();
        Metric { name, kind, help, samples }
    };
    let unmeasured = tasks.iter().filter(|task| task.cpu_time.is_none()).count();
    vec![
        metric("swarmd_task_cpu_seconds_total", Kind::Counter, "CPU time of a task's container.", |task| {
            task.cpu_time.map(|time| time.as_secs_f64())
        }),
        metric("swarmd_task_cpu_limit_cores", Kind::Gauge, "CPU limit of a task.", |task| {
            task.nano_cpus_limit.map(|limit| number(limit) / 1e9)
        }),
        metric(
            "swarmd_task_memory_bytes",
            Kind::Gauge,
            "Memory usage of a task, without inactive page cache.",
            |task| task.memory_bytes.map(number),
        ),
        metric("swarmd_task_memory_limit_bytes", Kind::Gauge, "Memory limit of a task.", |task| {
            task.memory_limit_bytes.map(number)
        }),
        Metric::gauge(
            "swarmd_tasks_unmeasured",
            "Tasks on this host whose usage the engine did not report.",
            number(unmeasured as u64),
        ),
    ]
}

/// The ID is needed because a slot has two tasks during a start-first update.
fn labels(task: &TaskFigures) -> Vec<(&'static str, String)> {
    vec![
        ("stack", task.stack.clone()),
        ("service", task.service.to_string()),
        ("slot", task.slot.to_string()),
        ("task", task.id.to_string()),
    ]
}

#[cfg(test)]
#[test]
fn unmeasured_task_has_only_its_limits() {
    let task = TaskFigures {
        id: swarm_model::Id::from_random([1; 16]),
        service: "web".parse().unwrap(),
        stack: String::new(),
        slot: 1,
        cpu_time: None,
        nano_cpus_limit: Some(500_000_000),
        memory_bytes: None,
        memory_limit_bytes: None,
    };
    let metrics = of_tasks(&[task]);
    let values: Vec<_> =
        metrics.iter().filter_map(|metric| Some((metric.name, metric.samples.first()?.1))).collect();
    assert_eq!(values, [("swarmd_task_cpu_limit_cores", 0.5), ("swarmd_tasks_unmeasured", 1.0)]);
}
