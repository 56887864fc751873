//! Reads the memory of processes from `/proc`.

use anyhow::{Context, Result};
use nix::unistd::{SysconfVar, sysconf};
use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::process::Command;
use swarm_tests::run::{COMMAND_LIMIT, run};
use swarm_tests::space::Space;

/// The processes in these namespaces whose names match the pattern.
pub fn processes(space: &Space, pattern: &str) -> Result<Vec<i32>> {
    let mut list = Command::new("pgrep");
    list.args(["--ns", &space.pid().to_string(), "--nslist", "pid", pattern]);
    run(list, COMMAND_LIMIT)?.ok()?.lines().map(|pid| Ok(pid.parse()?)).collect()
}

/// The resident memory of a process, in MB.
pub fn resident(pid: i32) -> Result<f64> {
    field(pid, "VmRSS:")
}

/// The part of it that the kernel cannot read again from a file, in MB.
pub fn anonymous(pid: i32) -> Result<f64> {
    field(pid, "RssAnon:")
}

/// The proportional set size (PSS) of each of these processes, in MB: a page counts in equal parts for those of them that map it.
///
/// The kernel's own figure would also divide a program's code among the processes of all other hosts on this machine.
pub fn proportional(pids: &[i32]) -> Result<Vec<f64>> {
    let frames = pids.iter().map(|pid| page_frames(*pid)).collect::<Result<Vec<_>>>()?;
    let mut users: HashMap<u64, f64> = HashMap::new();
    for frame in frames.iter().flatten() {
        *users.entry(*frame).or_default() += 1.0;
    }
    let page_mb = page_bytes()? as f64 / 1e6;
    Ok(frames.iter().map(|own| own.iter().map(|frame| page_mb / users[frame]).sum()).collect())
}

/// The physical pages that a process maps. See proc_pid_pagemap(5).
fn page_frames(pid: i32) -> Result<Vec<u64>> {
    const PRESENT: u64 = 1 << 63;
    const FRAME: u64 = (1 << 55) - 1;
    let pagemap = File::open(format!("/proc/{pid}/pagemap"))?;
    let page = page_bytes()?;
    let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
    let mut frames = Vec::new();
    for line in maps.lines() {
        let (range, permissions) = line.split_once(' ').context("no permissions")?;
        if !permissions.starts_with('r') || line.ends_with("[vsyscall]") {
            continue;
        }
        let (start, end) = range.split_once('-').context("no address range")?;
        let first_page = u64::from_str_radix(start, 16)? / page;
        let pages = u64::from_str_radix(end, 16)? / page - first_page;
        let mut entries = vec![0; usize::try_from(pages * 8)?];
        pagemap.read_exact_at(&mut entries, first_page * 8)?;
        let entries = entries.as_chunks().0.iter().copied().map(u64::from_ne_bytes);
        frames.extend(entries.filter(|entry| entry & PRESENT != 0).map(|entry| entry & FRAME));
    }
    Ok(frames)
}

fn page_bytes() -> Result<u64> {
    Ok(sysconf(SysconfVar::PAGE_SIZE)?.context("no page size")?.try_into()?)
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
