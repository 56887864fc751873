//! Reads the processor time of processes from `/proc`.

use anyhow::{Context, Result};
use std::fs;

/// The length of a clock tick in `/proc/PID/stat`, in ms.
const TICK_MS: f64 = 10.0;

/// The CPU time of a process so far, in ms.
pub fn of(pid: i32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields = stat.rsplit(") ").next().context("no fields")?;
    // `utime` and `stime` are the 12th and 13th field after the program's name: see proc_pid_stat(5).
    let times: Vec<f64> = fields.split(' ').skip(11).take(2).filter_map(|ticks| ticks.parse().ok()).collect();
    Ok(times.iter().sum::<f64>() * TICK_MS)
}

/// The CPU time of this process so far, in ms.
pub fn own() -> Result<f64> {
    of(i32::try_from(std::process::id())?)
}
