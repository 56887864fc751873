//! Reads a container's cgroup counters, and derives CPU and memory usage from them as `docker stats` does.

use super::{DockerClient, checked_id};
use crate::api::null_as_default;
use crate::transport::DockerError;
use serde::Deserialize;
use std::time::Duration;

impl DockerClient {
    /// `None` if the container is not running. Older engines sample once a second, and respond only then.
    pub async fn container_stats(&self, id: &str) -> Result<Option<ContainerStats>, DockerError> {
        let path = format!("/containers/{}/stats?stream=false&one-shot=true", checked_id(id)?);
        Ok(self.find::<ContainerStats>(&path).await?.filter(ContainerStats::is_running))
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ContainerStats {
    cpu_stats: CpuStats,
    memory_stats: MemoryStats,
    pids_stats: PidsStats,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CpuStats {
    cpu_usage: CpuUsage,
    /// The time of all the host's CPUs, idle time included, in nanoseconds.
    system_cpu_usage: u64,
    online_cpus: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CpuUsage {
    /// In nanoseconds.
    total_usage: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MemoryStats {
    usage: Option<u64>,
    #[serde(deserialize_with = "null_as_default")]
    stats: PageCache,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PageCache {
    /// Only in cgroup v1, where `inactive_file` leaves out child cgroups.
    total_inactive_file: Option<u64>,
    inactive_file: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PidsStats {
    current: Option<u64>,
}

impl ContainerStats {
    /// The engine responds with zeros for a stopped container.
    fn is_running(&self) -> bool {
        self.cpu_stats.system_cpu_usage > 0
    }

    /// Since the container was started.
    pub fn cpu_time(&self) -> Duration {
        Duration::from_nanos(self.cpu_stats.cpu_usage.total_usage)
    }

    /// The average CPU usage, where 10^9 is one busy CPU. `None` if the counters were reset, or no time has passed.
    pub fn nano_cpus_since(&self, earlier: &Self) -> Option<u64> {
        let used = self.cpu_time().checked_sub(earlier.cpu_time())?.as_nanos();
        let available = self.cpu_stats.system_cpu_usage.checked_sub(earlier.cpu_stats.system_cpu_usage)?;
        let capacity = u128::from(self.cpu_stats.online_cpus) * 1_000_000_000;
        u64::try_from((used * capacity).checked_div(available.into())?).ok()
    }

    /// Without the page cache that the kernel reclaims first. `None` if the host has no memory cgroup.
    pub fn memory_bytes(&self) -> Option<u64> {
        let (usage, cache) = (self.memory_stats.usage?, &self.memory_stats.stats);
        // The counters are not read at the same instant, so the cache can exceed the usage.
        let inactive = cache.total_inactive_file.or(cache.inactive_file).filter(|bytes| *bytes < usage);
        Some(usage - inactive.unwrap_or_default())
    }

    /// Processes and threads.
    pub fn pids(&self) -> Option<u64> {
        self.pids_stats.current
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn inactive_page_cache_is_not_counted_in_either_cgroup_version() {
        for (memory, expected) in [
            (
                json!({ "usage": 100, "stats": { "cache": 50, "total_inactive_file": 30, "inactive_file": 10 } }),
                Some(70),
            ),
            (json!({ "usage": 100, "stats": { "file": 50, "inactive_file": 10 } }), Some(90)),
            (json!({ "usage": 100, "stats": { "inactive_file": 101 } }), Some(100)),
            (json!({ "usage": 100, "stats": null }), Some(100)),
            (json!({}), None),
        ] {
            let stats: ContainerStats = from_value(json!({ "memory_stats": memory })).unwrap();
            assert_eq!(stats.memory_bytes(), expected, "{memory}");
        }
    }

    #[test]
    fn cpu_usage_is_relative_to_one_cpu_and_unknown_after_a_reset() {
        let at = |used: u64, system: u64| -> ContainerStats {
            let cpu =
                json!({ "cpu_usage": { "total_usage": used }, "system_cpu_usage": system, "online_cpus": 4 });
            from_value(json!({ "cpu_stats": cpu })).unwrap()
        };
        assert_eq!(at(250, 1400).nano_cpus_since(&at(100, 1000)), Some(1_500_000_000));
        assert_eq!(at(50, 1400).nano_cpus_since(&at(100, 1000)), None);
        assert_eq!(at(100, 1000).nano_cpus_since(&at(100, 1000)), None);
        assert!(at(0, 1000).is_running() && !at(0, 0).is_running());
    }
}
