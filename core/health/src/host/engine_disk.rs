//! Checks that the Docker engine has room for images and containers.
//!
//! The check fires if less than a tenth of the file system and less than 5 GiB are free, because one image can take gigabytes. It also
//! fires if less than a twentieth of the inodes and fewer than 100,000 are free. It clears when a quarter more than that is free.

use super::disk::MIB;
use crate::commands::show_docker_disk_usage;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;

const NEARLY_FULL_BYTES: u64 = 5 << 30;
const BYTES_DIVISOR: u64 = 10;
const NEARLY_FULL_INODES: u64 = 100_000;
const INODES_DIVISOR: u64 = 20;
/// With less than this, the engine may fail to create a container.
const NEEDED_BYTES: u64 = 4 * MIB;
const NEEDED_INODES: u64 = 64;

/// The fullest file system under the engine's data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LowEngineDisk {
    pub directory: String,
    pub total_bytes: u64,
    pub available_bytes: u64,
    /// 0 if the file system does not limit the number of files.
    pub total_inodes: u64,
    pub available_inodes: u64,
    /// swarmd's state directory is on the same file system.
    pub is_shared: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct EngineDiskCheck {
    /// The last check found a lack of space or inodes.
    is_reported: bool,
}

impl EngineDiskCheck {
    /// `own`: the finding about swarmd's own disk. If that is the same disk, the finding gets the advice about the engine, and there is
    /// no second one.
    pub(super) fn check(
        &mut self,
        node: &NodeRef,
        disk: Option<&LowEngineDisk>,
        own: Option<&mut Finding>,
    ) -> Option<Finding> {
        let left = disk.and_then(|disk| disk.shortage(self.is_reported));
        self.is_reported = left.is_some();
        let (disk, left) = disk.zip(left)?;
        let advice =
            format!("To see what the Docker engine stores there, run `{}`", show_docker_disk_usage());
        if let Some(own) = own.filter(|_| disk.is_shared) {
            own.fix = format!("{}. {advice}", own.fix.trim_end_matches('.'));
            return None;
        }
        let (host, directory) = (&node.hostname, &disk.directory);
        let breaks =
            format!("{host} cannot pull images or start containers, and running containers cannot write.");
        let (state, code, severity, breaks) = match disk.is_full() {
            true => ("full", "docker-disk-full", Severity::Broken, breaks),
            false => (
                "nearly full",
                "docker-disk-nearly-full",
                Severity::Risk,
                format!("When the disk is full: {breaks}"),
            ),
        };
        Some(Finding {
            object: directory.clone(),
            what: format!("The Docker engine's disk under {directory} on {host} is {state}: {left}."),
            breaks,
            fix: format!(
                "Free up space on that disk, or enlarge it. swarmd removes only the unused images that it pulled itself. {advice}"
            ),
            ..Finding::on(node, code, severity)
        })
    }
}

impl LowEngineDisk {
    /// Says what is left, if that is too little. The limits are higher while the disk is reported, so that the finding does not flap.
    fn shortage(&self, is_reported: bool) -> Option<String> {
        let limit = |fires_below: u64| if is_reported { fires_below + fires_below / 4 } else { fires_below };
        if self.available_inodes < limit((self.total_inodes / INODES_DIVISOR).min(NEARLY_FULL_INODES)) {
            return Some(format!("{} inodes are free", self.available_inodes));
        }
        let lacks_space =
            self.available_bytes < limit((self.total_bytes / BYTES_DIVISOR).min(NEARLY_FULL_BYTES));
        lacks_space.then(|| format!("{} MiB are free", self.available_bytes / MIB))
    }

    fn is_full(&self) -> bool {
        self.available_bytes < NEEDED_BYTES
            || (self.total_inodes > 0 && self.available_inodes < NEEDED_INODES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    fn disk(available_mib: u64, total_mib: u64) -> LowEngineDisk {
        LowEngineDisk {
            available_bytes: available_mib * MIB,
            total_bytes: total_mib * MIB,
            ..LowEngineDisk::default()
        }
    }

    #[test]
    fn disk_is_reported_before_it_is_full_and_does_not_flap() {
        let mut check = EngineDiskCheck::default();
        let mut severity =
            |disk: LowEngineDisk| check.check(&node(), Some(&disk), None).map(|found| found.severity);
        assert_eq!(severity(disk(5120, 4_000_000)), None);
        assert_eq!(severity(disk(2000, 20_000)), None);
        assert_eq!(severity(disk(1999, 20_000)), Some(Severity::Risk));
        assert_eq!(severity(disk(3, 20_000)), Some(Severity::Broken));
        assert_eq!(severity(disk(2499, 20_000)), Some(Severity::Risk));
        assert_eq!(severity(disk(2500, 20_000)), None);
    }

    #[test]
    fn lack_of_inodes_is_named() {
        let found = |available_inodes| {
            let disk = LowEngineDisk { total_inodes: 20_000, available_inodes, ..disk(9000, 10_000) };
            EngineDiskCheck::default().check(&node(), Some(&disk), None)
        };
        assert_eq!(found(1000), None);
        assert!(found(999).unwrap().what.ends_with("nearly full: 999 inodes are free."));
        assert_eq!(found(0).unwrap().severity, Severity::Broken);
    }

    #[test]
    fn disk_that_swarmd_shares_has_one_finding() {
        let mut check = EngineDiskCheck::default();
        let mut own = Finding::on(&node(), "disk-nearly-full", Severity::Risk);
        let (separate, shared) = (disk(50, 20_000), LowEngineDisk { is_shared: true, ..disk(50, 20_000) });
        assert!(check.check(&node(), Some(&separate), Some(&mut own)).is_some() && own.fix.is_empty());
        assert!(
            check.check(&node(), Some(&shared), None).is_some(),
            "swarmd needs less room than the engine"
        );
        assert_eq!(check.check(&node(), Some(&shared), Some(&mut own)), None);
        assert!(own.fix.ends_with("system df`"), "{own:?}");
    }
}
