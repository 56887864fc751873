//! Measures the servers after each round, and finds what keeps growing.

use super::cluster::Cluster;
use super::server::DISK;
use anyhow::{Context, Result, ensure};

struct Gauge {
    name: &'static str,
    /// Prints the value on a server. `$own` has the `/proc` directories of swarmd's processes, and `everywhere` runs a command in the
    /// host's network namespace and those of swarmd.
    script: &'static str,
    /// The growth from one quarter of a run to the next that is still noise.
    slack: u64,
    /// Restarts hide the leaks of a process, so only the spared server counts. Other gauges are sums, because tasks move.
    is_of_processes: bool,
}

const fn of_processes(name: &'static str, slack: u64, script: &'static str) -> Gauge {
    Gauge { name, script, slack, is_of_processes: true }
}

const fn of_servers(name: &'static str, slack: u64, script: &'static str) -> Gauge {
    Gauge { name, script, slack, is_of_processes: false }
}

const PRELUDE: &str = r#"own=$(pgrep swarmd | sed s,^,/proc/,)
everywhere() { for net in /proc/1/ns/net /run/swarmd/netns/*; do nsenter --net=$net "$@"; done; }"#;

const GAUGES: [Gauge; 12] = [
    of_processes(
        "memory in KiB",
        3_000,
        "for p in $own; do cat $p/status; done | awk '/^RssAnon/ {n += $2} END {print n}'",
    ),
    of_processes("descriptors", 8, "for p in $own; do ls $p/fd; done | wc -l"),
    of_processes("threads", 4, "for p in $own; do ls $p/task; done | wc -l"),
    of_servers("processes of swarmd", 1, "echo $own | wc -w"),
    of_servers("state in MiB", 20, "du -sm state | cut -f 1"),
    of_servers("engine data in MiB", 150, "du -xsm engine | cut -f 1"),
    of_servers("containers", 5, "ls engine/containers | wc -l"),
    of_servers("mounts", 6, "wc -l </proc/mounts"),
    of_servers("runtime files", 15, "find /run/swarmd | wc -l"),
    of_servers("links", 6, "everywhere ip -o link | wc -l"),
    of_servers("forwarding entries", 40, "everywhere bridge fdb | wc -l"),
    of_servers("lines of nftables", 100, "everywhere nft list ruleset | wc -l"),
];

/// The values of each gauge, one for each round.
#[derive(Default)]
pub struct Growth([Vec<u64>; GAUGES.len()]);

impl Growth {
    pub fn measure(&mut self, cluster: &Cluster<'_>, spared: usize) -> Result<()> {
        let script = format!("cd {DISK}\n{PRELUDE}\n{}", GAUGES.map(|gauge| gauge.script).join("\n"));
        let mut sums = [0; GAUGES.len()];
        for server in &cluster.servers {
            let printed = server.host.sh(&script)?.ok()?;
            let mut lines = printed.lines();
            for (gauge, sum) in GAUGES.iter().zip(&mut sums) {
                let value: u64 = lines.next().unwrap_or_default().parse().context(gauge.name)?;
                if !gauge.is_of_processes || server.host.number == spared {
                    *sum += value;
                }
            }
        }
        for (values, sum) in self.0.iter_mut().zip(sums) {
            values.push(sum);
        }
        Ok(())
    }

    /// Also prints the figures.
    pub fn check(&self) -> Result<()> {
        let mut growing = Vec::new();
        for (gauge, values) in GAUGES.iter().zip(&self.0) {
            let Some(floors) = floors(values) else { continue };
            println!("{}: at least {floors:?} in the quarters of the run", gauge.name);
            if keeps_growing(floors, gauge.slack) {
                growing.push(format!("{} {values:?}", gauge.name));
            }
        }
        ensure!(growing.is_empty(), "these keep growing: {}", growing.join(", "));
        Ok(())
    }
}

/// The lowest value of each quarter. What is cleaned up now and then does not raise it.
fn floors(values: &[u64]) -> Option<[u64; 4]> {
    let floor =
        |quarter: usize| values[quarter * values.len() / 4..(quarter + 1) * values.len() / 4].iter().min();
    Some([*floor(0)?, *floor(1)?, *floor(2)?, *floor(3)?])
}

fn keeps_growing(floors: [u64; 4], slack: u64) -> bool {
    floors.is_sorted_by(|earlier, later| earlier + slack < *later)
}

#[test]
fn only_a_rising_floor_is_growth() {
    let grows = |values: [u64; 8]| keeps_growing(floors(&values).unwrap(), 2);
    assert!(grows([1, 30, 4, 5, 7, 30, 10, 11]));
    assert!(!grows([1, 5, 9, 13, 17, 18, 18, 19]));
    assert!(!grows([1, 10, 1, 20, 1, 30, 1, 40]));
}
