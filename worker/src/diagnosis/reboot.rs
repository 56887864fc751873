//! Finds out whether an update of this host waits for a reboot.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Ubuntu and Debian's unattended upgrades create a file. Elsewhere, a kernel that was installed after the boot shows it.
pub fn needs_reboot() -> bool {
    Path::new("/run/reboot-required").exists() || boot_time_s().is_some_and(has_kernel_since)
}

fn boot_time_s() -> Option<i64> {
    let statistics = fs::read_to_string("/proc/stat").ok()?;
    statistics.lines().find_map(|line| line.strip_prefix("btime ")?.parse().ok())
}

/// The time of modification is that of the package's build, so the time of the last change counts.
fn has_kernel_since(time_s: i64) -> bool {
    let files = fs::read_dir("/boot").into_iter().flatten().flatten();
    let kernels = files.filter(|file| file.file_name().to_string_lossy().starts_with("vmlinuz-"));
    kernels.filter_map(|file| file.metadata().ok()).any(|kernel| kernel.ctime() > time_s)
}
