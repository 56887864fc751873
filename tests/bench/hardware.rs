//! Describes the machine without naming it, and the build that runs on it.

use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::process::Command;
use swarm_tests::host::binary;
use swarm_tests::run::{COMMAND_LIMIT, run};

pub fn description() -> Result<String> {
    Ok(format!("{} The rows are from {}.", machine()?, version_of(Path::new(&binary("swarmd")?))?))
}

/// The program's name, version and commit.
pub fn version_of(program: &Path) -> Result<String> {
    let mut command = Command::new(program);
    command.arg("--version");
    Ok(run(command, COMMAND_LIMIT)?.ok()?.trim().to_owned())
}

/// CPU, memory and kernel.
fn machine() -> Result<String> {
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
