//! Reports differences between the kernel and the desired state, programs that keep changing swarmd's interfaces,
//! and kernels that cannot encrypt.
//!
//! swarmd repairs differences within two seconds. A difference is reported if two readings have it
//! (`confirm.rs`), and clears when the kernel matches. A single repair is not reported. Repairs are reported if
//! they were needed in three readings within a minute and a half, and clear after half a minute without one.

use super::KernelReading;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The fix if a kernel cannot encrypt.
pub(crate) const NEEDS_MODULES: &str = "Load the kernel modules xfrm_user, esp4, esp6 and gcm, now and at boot. If they are missing, install a \
    kernel that has them.";

/// The finding fires if this many readings within [`WITHIN_MS`] have found new repairs.
const MIN_READINGS: usize = 3;
const WITHIN_MS: u64 = 90_000;
/// The finding clears after this time without a repair.
const CLEARS_MS: u64 = 30_000;
/// Examinations may follow each other quickly. Repairs within this time count once.
const APART_MS: u64 = 8_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repairs {
    /// The number of repairs since the daemon started.
    pub count: u64,
    /// The last repair, and where it was made.
    pub last: String,
}

#[derive(Debug, Clone, Default)]
pub(super) struct RepairCheck {
    /// [`Repairs::count`] at the previous reading.
    previous_count: Option<u64>,
    /// When readings found new repairs, the latest last.
    repaired_ms: Vec<u64>,
}

impl RepairCheck {
    pub(super) fn check(&mut self, node: &NodeRef, repairs: &Repairs, now_ms: u64) -> Option<Finding> {
        let has_new_repairs = self.previous_count.is_some_and(|before| before < repairs.count);
        self.previous_count = Some(repairs.count);
        self.repaired_ms.retain(|at_ms| now_ms.saturating_sub(*at_ms) < WITHIN_MS);
        if has_new_repairs && !self.was_repaired_within(APART_MS, now_ms) {
            self.repaired_ms.push(now_ms);
        }
        let keeps_changing =
            self.repaired_ms.len() >= MIN_READINGS && self.was_repaired_within(CLEARS_MS, now_ms);
        if !keeps_changing {
            return None;
        }
        let host = &node.hostname;
        Some(Finding {
            what: format!(
                "Another program on {host} keeps changing swarmd's network configuration (last repair: {}).",
                repairs.last
            ),
            breaks: "Packets are lost after each change until swarmd repairs it.".into(),
            fix: "Find the program, such as a network manager or a firewall script, and exclude swarmd's \
                   interfaces from it."
                .into(),
            ..Finding::on(node, "repeated-repairs", Severity::Risk)
        })
    }

    fn was_repaired_within(&self, period_ms: u64, now_ms: u64) -> bool {
        self.repaired_ms.last().is_some_and(|last_ms| now_ms.saturating_sub(*last_ms) < period_ms)
    }
}

/// `error`: the first difference that remains; empty if the kernel matches.
pub(super) fn check_difference(node: &NodeRef, error: &str) -> Option<Finding> {
    let host = &node.hostname;
    (!error.is_empty()).then(|| Finding {
        what: format!("swarmd cannot configure networking on {host}: {error}."),
        breaks: format!("Some sandboxes on {host} may be unable to reach other sandboxes."),
        fix: "Fix the reported error. swarmd retries at least every 30 seconds.".into(),
        ..Finding::on(node, "kernel-differs", Severity::Broken)
    })
}

pub(super) fn check_encryption(node: &NodeRef, kernel: &KernelReading) -> Option<Finding> {
    let KernelReading { lacks_encryption: lacks, encrypted_networks: networks, is_translated, .. } = kernel;
    let host = &node.hostname;
    // A host without encrypted networks does not need encryption.
    let first = networks.first()?;
    (!lacks.is_empty()).then(|| Finding {
        what: format!("{host} cannot encrypt: {lacks}."),
        breaks: match networks.len() {
            1 => format!("Sandboxes on {host} cannot use the encrypted network \"{first}\"."),
            count => {
                format!(
                    "Sandboxes on {host} cannot use the encrypted networks \"{first}\" and {} more.",
                    count - 1
                )
            }
        },
        fix: match is_translated {
            true => "Run these sandboxes on a host that is not behind a NAT gateway.".into(),
            false => NEEDS_MODULES.into(),
        },
        ..Finding::on(node, "no-encryption", Severity::Broken)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    #[test]
    fn repairs_that_repeat_are_reported_until_they_stop() {
        let mut check = RepairCheck::default();
        let mut fires = |count, seconds: u64| {
            check.check(&node(), &Repairs { count, last: "x".into() }, seconds * 1000).is_some()
        };
        assert!(!fires(7, 0), "repairs from before the first reading");
        assert!(!fires(8, 10) && !fires(9, 20));
        assert!(fires(12, 30));
        assert!(fires(12, 50) && !fires(12, 60));
    }

    #[test]
    fn single_repairs_are_not_reported() {
        let mut check = RepairCheck::default();
        for (count, seconds) in [(0, 0), (9, 10), (9, 20), (20, 60), (20, 70), (21, 110)] {
            assert_eq!(check.check(&node(), &Repairs { count, last: "x".into() }, seconds * 1000), None);
        }
        // Examinations a second apart see one burst of repairs.
        let mut check = RepairCheck::default();
        for (count, seconds) in [(0, 0), (1, 1), (2, 2), (3, 3), (4, 4)] {
            assert_eq!(check.check(&node(), &Repairs { count, last: "x".into() }, seconds * 1000), None);
        }
    }

    #[test]
    fn kernel_without_ipsec_matters_only_with_encrypted_networks() {
        let check = |networks: &[&str], lacks: &str| {
            let encrypted_networks = networks.iter().map(|name| (*name).into()).collect();
            let lacks_encryption = lacks.into();
            check_encryption(
                &node(),
                &KernelReading { encrypted_networks, lacks_encryption, ..Default::default() },
            )
        };
        assert_eq!(check(&[], "no ESP"), None);
        assert_eq!(check(&["a"], ""), None);
        let found = check(&["a", "b"], "no ESP").unwrap();
        assert!(found.breaks.contains("\"a\" and 1 more"), "{}", found.breaks);
    }

    #[test]
    fn remaining_difference_is_reported_with_its_reason() {
        assert_eq!(check_difference(&node(), ""), None);
        assert!(check_difference(&node(), "no port is left").unwrap().what.contains("no port is left"));
    }
}
