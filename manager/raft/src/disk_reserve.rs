//! Rations the space that is left on a disk that counts as full.
//!
//! A node that reboots serves again only after a few small entries, so a full disk must not reject all of them. They are written and
//! synced like any other entry. The log takes at most half of the remaining space, which leaves some for the next start.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::disk_space::RESERVE_BYTES;

/// Never given to commands. Votes and a leader's first entry need it, and the log's files grow in steps.
const FLOOR_BYTES: u64 = 2 * 1024 * 1024;
/// An upper bound for an entry's header, seal and frame.
const ENTRY_OVERHEAD_BYTES: u64 = 256;
/// With each write, the journal may also move 64 KiB of older entries to sled, where they take more space.
const MOVED_BYTES_PER_WRITE: u64 = 128 * 1024;

/// Clones share the same budget.
#[derive(Debug, Clone, Default)]
pub struct DiskReserve(Arc<Mutex<Budget>>);

#[derive(Debug, Default)]
struct Budget {
    /// The last measurement.
    usable_bytes: u64,
    limit_bytes: u64,
    /// Since the disk became full or the process started.
    spent_bytes: u64,
    /// Until the next measurement.
    writes_left: u64,
}

impl DiskReserve {
    /// Notes how much this process can still write. A failed write stops the manager, so a disk that is filling up is assumed to
    /// lose twice as much again until the next measurement.
    pub fn set_usable(&self, usable_bytes: u64) {
        let mut budget = self.0.lock();
        let expected_loss = budget.usable_bytes.saturating_sub(usable_bytes).saturating_mul(2);
        let spare = usable_bytes.saturating_sub(expected_loss).saturating_sub(FLOOR_BYTES);
        budget.limit_bytes = spare.min(RESERVE_BYTES);
        budget.writes_left = spare / MOVED_BYTES_PER_WRITE;
        budget.usable_bytes = usable_bytes;
    }

    /// Call this while the disk is not full.
    pub fn refill(&self) {
        self.0.lock().spent_bytes = 0;
    }

    /// Takes the space for one write of commands with these sizes. Takes nothing and returns false unless all of them fit.
    pub fn try_take(&self, command_bytes: &[usize]) -> bool {
        let needed: u64 = command_bytes.iter().map(|bytes| *bytes as u64 + ENTRY_OVERHEAD_BYTES).sum();
        let mut budget = self.0.lock();
        let fits = budget.writes_left > 0 && budget.spent_bytes + needed <= budget.limit_bytes;
        if fits {
            budget.spent_bytes += needed;
            budget.writes_left -= 1;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn log_takes_half_of_the_space_above_the_floor() {
        let reserve = DiskReserve::default();
        let mut usable = FLOOR_BYTES + 20 * MIB;
        reserve.set_usable(usable);
        while reserve.try_take(&[1000]) {
            usable -= 1000 + ENTRY_OVERHEAD_BYTES;
            reserve.set_usable(usable);
        }
        assert_eq!((usable - FLOOR_BYTES) / MIB, 10);
        reserve.refill();
        assert!(reserve.try_take(&[1000]));
    }

    #[test]
    fn writes_between_two_measurements_are_limited() {
        let reserve = DiskReserve::default();
        for _ in 0..2 {
            reserve.set_usable(FLOOR_BYTES + MIB);
            assert_eq!((0..100).filter(|_| reserve.try_take(&[1])).count(), 8);
        }
    }

    #[test]
    fn nothing_is_taken_at_the_floor_or_while_the_disk_fills_fast() {
        let reserve = DiskReserve::default();
        for (usable, fits) in [(FLOOR_BYTES, false), (60 * MIB, true), (30 * MIB, false), (30 * MIB, true)] {
            reserve.set_usable(usable);
            assert_eq!(reserve.try_take(&[1]), fits, "{usable}");
        }
    }
}
