//! Reads the memory of processes from `/proc`.

use anyhow::{Context, Result};
use std::fs;

/// The resident memory of a process, in MB.
pub fn resident(pid: i32) -> Result<f64> {
    field(pid, "VmRSS:")
}

/// The part of it that the kernel cannot read again from a file, in MB.
pub fn anonymous(pid: i32) -> Result<f64> {
    field(pid, "RssAnon:")
}

/// The most resident memory of a process since [`forget_peak`], in MB.
pub fn peak(pid: i32) -> Result<f64> {
    field(pid, "VmHWM:")
}

pub fn forget_peak(pid: i32) -> Result<()> {
    // 5 resets the peak: see proc_pid_clear_refs(5).
    Ok(fs::write(format!("/proc/{pid}/clear_refs"), "5")?)
}

fn field(pid: i32, name: &str) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let value = line.and_then(|line| line.split_whitespace().next()).with_context(|| format!("no {name}"))?;
    Ok(value.parse::<f64>()? * 1024.0 / 1e6)
}
