//! Reports hosts that need a reboot, and reboots that have not finished.

use crate::commands::{reboot_host, reboot_hosts_if_needed};
use crate::{Finding, NodeRef, Severity, name_some};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::duration::approximate_ms;

/// A reboot explains problems for this long after it was announced.
pub(crate) const MAX_REBOOT_MS: u64 = 10 * 60_000;
const MAX_NAMED: usize = 5;

/// True while an announced reboot explains its host's absence.
pub fn is_reboot_current(announced_ms: u64, now_ms: u64) -> bool {
    now_ms.abs_diff(announced_ms) < MAX_REBOOT_MS
}

/// It is no finding, because the hosts work, and updates are frequent.
pub fn reboot_note<'a>(hosts: impl Iterator<Item = &'a str>) -> Option<String> {
    let hosts = name_some(hosts, MAX_NAMED);
    (!hosts.is_empty())
        .then(|| format!("updates on {hosts} wait for a reboot; run `{}`", reboot_hosts_if_needed()))
}

/// Says why these hosts get no tasks, before that is a finding.
pub fn paused_for_reboot_note<'a>(hosts: impl Iterator<Item = &'a str>) -> Option<String> {
    let hosts: Vec<&str> = hosts.collect();
    let command = reboot_host(hosts.first()?);
    let hosts = name_some(hosts.into_iter(), MAX_NAMED);
    Some(format!(
        "a reboot keeps {hosts} paused; if its command was interrupted, repeat it, or run `{command}`"
    ))
}

/// Replaces the advice for a host that is lost.
pub(crate) fn advise_waiting(finding: &mut Finding, host: &str) {
    finding.fix = format!("Wait until {host} has booted. Its reboot was planned.");
}

pub(crate) fn unfinished_reboot(node: &NodeRef, announced_ms: u64, now_ms: u64) -> Option<Finding> {
    let host = &node.hostname;
    (now_ms.saturating_sub(announced_ms) >= MAX_REBOOT_MS).then(|| Finding {
        what: format!("A reboot of {host} has not finished within {}.", approximate_ms(MAX_REBOOT_MS)),
        breaks: format!("{host} gets no new tasks."),
        fix: format!("Finish it from the computer that began it: `{}`", reboot_host(host)),
        since_ms: announced_ms,
        ..Finding::on(node, "reboot-unfinished", Severity::Risk)
    })
}
