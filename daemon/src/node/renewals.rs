//! Counts the renewals of this host's certificate, and says why the last one failed.

use parking_lot::RwLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Results of this host's renewals.
#[derive(Default)]
pub struct Renewals {
    /// Why the last renewal failed; empty if it succeeded.
    last_error: RwLock<String>,
    done: AtomicU64,
    failed: AtomicU64,
}

impl Renewals {
    pub fn last_error(&self) -> String {
        self.last_error.read().clone()
    }

    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Called when the certificate was updated successfully.
    pub fn clear_error(&self) {
        self.last_error.write().clear();
    }

    pub fn add_failure(&self, why: &str) {
        why.clone_into(&mut self.last_error.write());
        self.failed.fetch_add(1, Ordering::Relaxed);
    }

    pub fn add_renewal(&self) {
        self.done.fetch_add(1, Ordering::Relaxed);
    }
}
