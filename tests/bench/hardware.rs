//! Describes the machine without naming it.

use anyhow::{Context, Result};
use std::fs;

/// CPU, memory and kernel.
pub fn description() -> Result<String> {
    let cores = std::thread::available_parallelism()?;
    let cpuinfo = fs::read_to_string("/proc/cpuinfo")?;
    let model = field(&cpuinfo, "model name").unwrap_or("unknown CPU");
    let memory: f64 = field(&fs::read_to_string("/proc/meminfo")?, "MemTotal")
        .and_then(|total| total.split_whitespace().next()?.parse().ok())
        .context("no MemTotal in /proc/meminfo")?;
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.trim().split('-').next().unwrap_or_default().to_owned();
    let virtual_machine = if cpuinfo.contains(" hypervisor") { ", a virtual machine" } else { "" };
    Ok(format!(
        "{cores} cores ({model}){virtual_machine}, {:.0} GiB of memory, Linux {kernel}.",
        memory / 1024.0 / 1024.0
    ))
}

fn field<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix(':').map(str::trim))
}
