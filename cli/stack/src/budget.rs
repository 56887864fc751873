//! Limits what services copy from the objects that they refer to. Many references to one large object would exhaust memory.

use crate::At;
use crate::fields::Findings;
use std::cell::Cell;

const MAX_COPIED_BYTES: usize = 64 << 20;
/// The approximate memory overhead of a string.
const OVERHEAD_BYTES: usize = 32;

#[derive(Default)]
pub struct Budget {
    copied_bytes: Cell<usize>,
}

impl Budget {
    /// Counts copies of these lengths. Returns `None` if the limit is exceeded, and reports that the first time.
    pub fn spend(&self, at: At, lengths: impl IntoIterator<Item = usize>, findings: &Findings) -> Option<()> {
        let before = self.copied_bytes.get();
        if before > MAX_COPIED_BYTES {
            return None;
        }
        let after = lengths.into_iter().fold(before, |sum, length| sum + length + OVERHEAD_BYTES);
        self.copied_bytes.set(after);
        if after > MAX_COPIED_BYTES {
            let what = "the volumes, networks, secrets and configs that services use";
            findings.error(at, format!("{what} add up to more than the limit of {MAX_COPIED_BYTES} bytes"));
            return None;
        }
        Some(())
    }
}
