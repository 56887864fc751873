//! Checks that the file system under the state directory can be written and has room.
//!
//! A manager rejects changes while it has less than [`MANAGER_BYTES`]; a worker needs hardly anything. The check fires
//! before that: below one and a half times as much, or if less than 1 GiB is left on a file system that is 95 % full.
//! It clears when a quarter more than that is free.

use crate::commands::remount_writable;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;

/// A full disk under the Raft log. It has its own code, because `crate::merge` leaves it out if the quorum is lost: the
/// finding `quorum-lost` already names the full disks.
pub const MANAGER_DISK_FULL: &str = "manager-disk-full";
pub(super) const MIB: u64 = 1 << 20;
/// `RESERVE_BYTES` of `manager/raft`.
const MANAGER_BYTES: u64 = 64 * MIB;
const WORKER_BYTES: u64 = 4 * MIB;
/// A file system is nearly full if less than this is free, and less than 1/20 of it.
const NEARLY_FULL_BYTES: u64 = 1 << 30;
const NEARLY_FULL_DIVISOR: u64 = 20;
/// Inodes that the daemon may need at once.
const NEEDED_FILES: u64 = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Disk {
    /// The state directory.
    pub directory: String,
    pub is_manager: bool,
    pub free_bytes: u64,
    pub all_bytes: u64,
    pub free_files: u64,
    /// 0 if the file system does not limit the number of files.
    pub all_files: u64,
    /// The file system is mounted read-only.
    pub is_read_only: bool,
    /// A file cannot be opened for writing. After a disk error, ext4 and XFS refuse that, and still count as mounted writable.
    pub refuses_writes: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct DiskCheck {
    /// The last check reported a lack of space or inodes.
    is_reported: bool,
}

impl DiskCheck {
    /// `disk`: `None` if the file system does not answer.
    pub(super) fn check(&mut self, node: &NodeRef, disk: Option<&Disk>) -> Option<Finding> {
        let disk = disk?;
        let (host, directory) = (&node.hostname, &disk.directory);
        let finding =
            |code, severity| Finding { object: directory.clone(), ..Finding::on(node, code, severity) };
        if disk.is_read_only {
            return Some(Finding {
                what: format!("The file system under {directory} on {host} is read-only."),
                breaks: disk.breaks(host),
                fix: format!(
                    "Check the kernel log on {host}. If it shows disk errors, check the file system before anything writes to it, or replace the \
                     disk. If it was mounted read-only by hand, run `{}`",
                    remount_writable(directory)
                ),
                ..finding("disk-read-only", Severity::Broken)
            });
        }
        if disk.refuses_writes {
            return Some(Finding {
                what: format!("The file system under {directory} on {host} is read-only after an error."),
                breaks: disk.breaks(host),
                fix: format!(
                    "Check the kernel log on {host} for the error. Unmount and check the file system, or replace the disk. It cannot be made \
                     writable while it is mounted."
                ),
                ..finding("disk-read-only", Severity::Broken)
            });
        }
        let lacks_inodes = disk.all_files > 0 && disk.free_files < NEEDED_FILES;
        let warning_bytes = disk.warning_bytes(self.is_reported);
        self.is_reported = lacks_inodes || disk.free_bytes < warning_bytes;
        if !self.is_reported {
            return None;
        }
        let left = match lacks_inodes {
            true => "no inodes are free".into(),
            false => format!("{} MiB are free", disk.free_bytes / MIB),
        };
        let lacks_space = disk.free_bytes < disk.needed_bytes();
        let is_full = lacks_space || lacks_inodes;
        let (state, code) = if lacks_space && disk.is_manager {
            ("full", MANAGER_DISK_FULL)
        } else if is_full {
            ("full", "disk-full")
        } else {
            ("nearly full", "disk-nearly-full")
        };
        let severity = if is_full { Severity::Broken } else { Severity::Risk };
        let breaks = disk.breaks(host);
        Some(Finding {
            what: format!("The disk under {directory} on {host} is {state}: {left}."),
            breaks: if is_full { breaks } else { format!("When the disk is full: {breaks}") },
            fix: format!("Free up space on that disk, or enlarge it. Do not delete anything in {directory}."),
            ..finding(code, severity)
        })
    }
}

impl Disk {
    fn needed_bytes(&self) -> u64 {
        if self.is_manager { MANAGER_BYTES } else { WORKER_BYTES }
    }

    /// Less free space than this is reported. The limit is higher while it is reported, so that the finding does not flap.
    fn warning_bytes(&self, is_reported: bool) -> u64 {
        let nearly_full = (self.all_bytes / NEARLY_FULL_DIVISOR).min(NEARLY_FULL_BYTES);
        let needed_with_margin = self.needed_bytes() * 3 / 2;
        let fires_below = nearly_full.max(needed_with_margin);
        if is_reported { fires_below + fires_below / 4 } else { fires_below }
    }

    fn breaks(&self, host: &str) -> String {
        match self.is_manager {
            true => {
                format!("The manager on {host} stores changes only until its reserve is used up.")
            }
            false => format!("{host} cannot save its state, so no new sandboxes can start there."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    fn disk(free_mib: u64, all_mib: u64) -> Disk {
        let (free_bytes, all_bytes) = (free_mib * MIB, all_mib * MIB);
        Disk {
            directory: "/var/lib/swarmd".into(),
            is_manager: true,
            free_bytes,
            all_bytes,
            ..Disk::default()
        }
    }

    fn severity(check: &mut DiskCheck, disk: &Disk) -> Option<Severity> {
        check.check(&node(), Some(disk)).map(|found| found.severity)
    }

    #[test]
    fn disk_is_reported_before_the_manager_rejects_changes() {
        let mut check = DiskCheck::default();
        assert_eq!(severity(&mut check, &disk(96, 160)), None);
        assert_eq!(severity(&mut check, &disk(95, 160)), Some(Severity::Risk));
        assert_eq!(severity(&mut check, &disk(63, 160)), Some(Severity::Broken));
        assert_eq!(severity(&mut check, &disk(119, 160)), Some(Severity::Risk));
        assert_eq!(severity(&mut check, &disk(120, 160)), None);
    }

    #[test]
    fn large_disk_with_much_room_left_is_healthy_at_any_percentage() {
        let mut check = DiskCheck::default();
        assert_eq!(severity(&mut check, &disk(1025, 4_000_000)), None);
        assert_eq!(severity(&mut check, &disk(1000, 4_000_000)), Some(Severity::Risk));
    }

    #[test]
    fn worker_needs_hardly_any_disk() {
        let worker = |free| Disk { is_manager: false, ..disk(free, 40) };
        assert_eq!(severity(&mut DiskCheck::default(), &worker(6)), None);
        assert_eq!(severity(&mut DiskCheck::default(), &worker(3)), Some(Severity::Broken));
    }

    #[test]
    fn missing_inodes_and_read_only_disks_are_named() {
        let mut check = DiskCheck::default();
        let found =
            check.check(&node(), Some(&Disk { all_files: 1000, free_files: 3, ..disk(9000, 10_000) }));
        assert!(found.unwrap().what.contains("no inodes"));
        let found = check.check(&node(), Some(&Disk { is_read_only: true, ..disk(9000, 10_000) }));
        assert_eq!(found.unwrap().code, "disk-read-only");
        let found = check.check(&node(), Some(&Disk { refuses_writes: true, ..disk(9000, 10_000) })).unwrap();
        assert!(found.code == "disk-read-only" && !found.fix.contains("remount"), "{found:?}");
        assert_eq!(check.check(&node(), None), None, "the file system does not answer");
    }
}
