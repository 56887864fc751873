//! The printed form of CPU and memory usage. An unknown value is `-` in tables and `null` in JSON, never 0.

use super::service::slot_name;
use super::words::{binary_size, short};
use super::{Row, View};
use serde::Serialize;
use std::collections::BTreeMap;
use swarm_proto::v1;

const NANO_CPUS_PER_CPU: u64 = 1_000_000_000;

/// The usage of one task, or the total of several. A total has a limit only if each of its tasks has one.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Usage {
    /// 100 is one busy CPU.
    #[serde(rename = "CPUPercent")]
    pub cpu_percent: Option<f64>,
    #[serde(rename = "CPULimitPercent")]
    cpu_limit_percent: Option<f64>,
    pub memory_bytes: Option<u64>,
    memory_limit_bytes: Option<u64>,
    /// Of the task that is closest to its limit, because the limit applies to each task.
    memory_percent: Option<f64>,
    #[serde(rename = "PIDs")]
    pids: Option<u64>,
    /// Why a task could not be measured, and is missing from the values. Usually empty.
    pub error: String,
}

impl Usage {
    pub fn of(tasks: &[&v1::TaskStats]) -> Self {
        let measured = || tasks.iter().filter_map(|task| task.usage);
        let sum = |value: fn(v1::Usage) -> Option<u64>| {
            measured().map(value).reduce(|a, b| Some(a?.saturating_add(b?))).flatten()
        };
        let of_one_cpu = |nano_cpus| percent(nano_cpus, NANO_CPUS_PER_CPU);
        let memory_percents =
            measured().filter_map(|usage| percent(usage.memory_bytes?, usage.memory_limit_bytes?));
        Self {
            cpu_percent: sum(|usage| Some(usage.nano_cpus)).and_then(of_one_cpu),
            cpu_limit_percent: sum(|usage| usage.nano_cpus_limit).and_then(of_one_cpu),
            memory_bytes: sum(|usage| usage.memory_bytes),
            memory_limit_bytes: sum(|usage| usage.memory_limit_bytes),
            memory_percent: memory_percents.reduce(f64::max),
            pids: sum(|usage| usage.pids),
            error: tasks
                .iter()
                .map(|task| &task.error)
                .find(|error| !error.is_empty())
                .cloned()
                .unwrap_or_default(),
        }
    }

    /// The usage of each task, service and node, by its ID.
    pub fn by_id(tasks: &[v1::TaskStats]) -> BTreeMap<String, Self> {
        let mut groups: BTreeMap<&String, Vec<&v1::TaskStats>> = BTreeMap::new();
        for task in tasks {
            for id in [&task.task, &task.service, &task.node] {
                groups.entry(id).or_default().push(task);
            }
        }
        groups.into_iter().map(|(id, tasks)| (id.clone(), Self::of(&tasks))).collect()
    }

    /// CPU, memory, and memory in percent of the limit. A total that lacks a task ends in `+`.
    pub fn cells(&self) -> [String; 3] {
        let suffix = if self.error.is_empty() { "" } else { "+" };
        let values = [
            self.cpu_percent.map(|percent| format!("{percent:.1}%")),
            self.memory_bytes.map(binary_size),
            self.memory_percent.map(|percent| format!("{percent:.0}%")),
        ];
        values.map(|value| or_dash(value.map(|value| value + suffix)))
    }
}

/// With two decimals.
fn percent(part: u64, whole: u64) -> Option<f64> {
    let hundredths = (u128::from(part) * 10_000).checked_div(whole.into())?;
    Some(f64::from(u32::try_from(hundredths).ok()?) / 100.0)
}

fn or_dash(value: Option<String>) -> String {
    value.unwrap_or_else(|| "-".to_owned())
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct StatsRow {
    #[serde(rename = "ID")]
    id: String,
    pub name: String,
    service: String,
    node: String,
    #[serde(flatten)]
    usage: Usage,
}

impl StatsRow {
    pub fn new(task: v1::TaskStats) -> Self {
        Self {
            usage: Usage::of(&[&task]),
            name: slot_name(&task.service_name, task.slot, &task.hostname),
            id: task.task,
            service: task.service_name,
            node: task.hostname,
        }
    }
}

impl View for StatsRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for StatsRow {
    const HEADERS: &'static [&'static str] =
        &["NAME", "NODE", "CPU / LIMIT", "MEMORY / LIMIT", "MEM %", "PIDS", "MESSAGE"];

    fn cells(&self, _: bool) -> Vec<String> {
        let usage = &self.usage;
        let [cpu, memory, memory_percent] = usage.cells();
        let with_limit = |value: String, limit: Option<String>| match limit {
            Some(limit) => format!("{value} / {limit}"),
            None => value,
        };
        let message = match usage.error.as_str() {
            "" if usage.cpu_percent.is_none() => "not running",
            error => error,
        };
        vec![
            self.name.clone(),
            self.node.clone(),
            with_limit(cpu, usage.cpu_limit_percent.map(|percent| format!("{percent}%"))),
            with_limit(memory, usage.memory_limit_bytes.map(binary_size)),
            memory_percent,
            or_dash(usage.pids.map(|pids| pids.to_string())),
            message.to_owned(),
        ]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(mib: u64, limit_mib: Option<u64>) -> v1::TaskStats {
        let usage = v1::Usage {
            nano_cpus: 250_000_000,
            memory_bytes: Some(mib << 20),
            memory_limit_bytes: limit_mib.map(|mib| mib << 20),
            ..Default::default()
        };
        v1::TaskStats { usage: Some(usage), ..Default::default() }
    }

    #[test]
    fn total_shows_the_task_that_is_closest_to_its_limit() {
        let (full, idle) = (task(90, Some(100)), task(10, Some(100)));
        let total = Usage::of(&[&full, &idle]);
        assert_eq!(total.cells(), ["50.0%", "100MiB", "90%"]);
        assert_eq!(total.memory_limit_bytes, Some(200 << 20));
        assert_eq!(Usage::of(&[&full, &task(1, None)]).memory_limit_bytes, None);
    }

    #[test]
    fn unmeasured_task_is_not_counted_as_zero() {
        let unknown = v1::TaskStats { error: "h2 is down".into(), ..Default::default() };
        assert_eq!(Usage::of(&[&unknown]).cells(), ["-", "-", "-"]);
        assert_eq!(Usage::of(&[&unknown, &task(1536, None)]).cells(), ["25.0%+", "1.5GiB+", "-"]);
    }
}
