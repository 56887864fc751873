//! Measures the CPU, memory and disks of this host, for `swarmctl ui`.

use crate::context::WorkerContext;
use nix::sys::statvfs::statvfs;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use swarm_engine::disk::EngineDisk;
use swarm_engine::info::EngineInfo;
use swarm_proto::v1;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const CPU_SAMPLE: Duration = Duration::from_secs(1);

/// A file system that hangs blocks one thread, not one for each request.
static DISK_READER: Semaphore = Semaphore::const_new(1);

pub(crate) async fn measure_host(host: &WorkerContext, within: Duration) -> v1::HostUsage {
    let read_cpu = || CpuTimes::parse(&fs::read_to_string("/proc/stat").ok()?);
    let before = read_cpu();
    let (disks, ()) = tokio::join!(timeout(within / 2, read_disks(host)), sleep(CPU_SAMPLE.min(within / 2)));
    let after = read_cpu();
    v1::HostUsage {
        busy_permille: before.zip(after).and_then(|(before, after)| after.busy_permille_since(before)),
        cpus: after.map_or(0, |times| times.cpus),
        memory: fs::read_to_string("/proc/meminfo").ok().and_then(|text| parse_memory(&text)),
        disks: disks.ok().flatten().unwrap_or_default(),
    }
}

async fn read_disks(host: &WorkerContext) -> Option<Vec<v1::HostDisk>> {
    let permit = DISK_READER.acquire().await.ok()?;
    let state_dir = host.config.state_dir.clone();
    let engine = host.engine.setup();
    let read = move || {
        let _permit = permit;
        disks(&state_dir, engine.as_deref().map(|engine| &engine.info))
    };
    spawn_blocking(read).await.ok()
}

/// A file system that holds both the engine's data and the state is listed once.
fn disks(state_dir: &Path, engine: Option<&EngineInfo>) -> Vec<v1::HostDisk> {
    let of_engine = engine.and_then(|info| EngineDisk::fullest(info).ok());
    let state_device = fs::metadata(state_dir).ok().map(|metadata| metadata.dev());
    let is_shared = of_engine.as_ref().is_some_and(|engine| Some(engine.device) == state_device);
    let mut disks =
        Vec::from_iter(of_engine.map(|one| disk(&one.path, one.total_bytes, one.available_bytes)));
    if !is_shared && let Ok(system) = statvfs(state_dir) {
        let bytes = |blocks: u64| blocks.saturating_mul(system.fragment_size());
        disks.push(disk(state_dir, bytes(system.blocks()), bytes(system.blocks_available())));
    }
    disks
}

fn disk(directory: &Path, total_bytes: u64, available_bytes: u64) -> v1::HostDisk {
    let capacity = Some(v1::Capacity { total_bytes, available_bytes });
    v1::HostDisk { directory: directory.display().to_string(), capacity }
}

fn parse_memory(meminfo: &str) -> Option<v1::Capacity> {
    let bytes = |key: &str| {
        let value = meminfo.lines().find_map(|line| line.strip_prefix(key))?;
        value.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    };
    Some(v1::Capacity { total_bytes: bytes("MemTotal:")?, available_bytes: bytes("MemAvailable:")? })
}

/// In clock ticks since the host started, over all CPUs.
#[derive(Clone, Copy)]
struct CpuTimes {
    total: u64,
    idle: u64,
    cpus: u32,
}

impl CpuTimes {
    fn parse(stat: &str) -> Option<Self> {
        // The fields after these eight repeat the time of guests.
        let fields = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
        let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        let [_user, _nice, _system, idle, iowait, ..] = ticks.as_slice() else { return None };
        let cpus = stat.lines().skip(1).filter(|line| line.starts_with("cpu")).count();
        Some(Self { total: ticks.iter().sum(), idle: idle + iowait, cpus: cpus.try_into().ok()? })
    }

    fn busy_permille_since(self, before: Self) -> Option<u32> {
        let total = self.total.checked_sub(before.total)?;
        // The kernel's count of iowait can decrease.
        let busy = total.saturating_sub(self.idle.saturating_sub(before.idle));
        (busy * 1000).checked_div(total)?.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_disk_is_not_busy_and_guests_count_once() {
        let before = CpuTimes::parse("cpu  100 0 50 800 50 0 0 0 10 0\ncpu0 1\ncpu1 1\nintr 5\n").unwrap();
        let after = CpuTimes::parse("cpu  140 0 60 900 100 0 0 0 50 0\ncpu0 1\ncpu1 1\nintr 5\n").unwrap();
        assert_eq!((after.cpus, after.busy_permille_since(before)), (2, Some(250)));
        assert_eq!(after.busy_permille_since(after), None);
    }

    #[test]
    fn memory_is_unknown_without_both_values() {
        let memory = parse_memory("MemTotal:     4 kB\nMemFree:   1 kB\nMemAvailable:   3 kB\n");
        assert_eq!(memory, Some(v1::Capacity { total_bytes: 4096, available_bytes: 3072 }));
        assert_eq!(parse_memory("MemTotal:     4 kB\n"), None);
    }
}
