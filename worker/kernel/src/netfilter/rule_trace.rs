//! Follows packets through the firewall rules of a namespace, with the trace function of nftables.

use super::nft;
use crate::KernelError;
use std::io::Read;
use std::process::Child;

/// Reports beyond this are not read, because those about the first packet already show which rule drops it.
const MAX_BYTES: u64 = 1 << 20;

/// Runs `nft monitor trace`. Call [`RuleTrace::begin`] and [`RuleTrace::end`] in the same namespace.
pub struct RuleTrace {
    monitor: Child,
}

impl RuleTrace {
    /// Loads `rules`, which choose the packets, and begins to collect the reports about them.
    pub fn begin(rules: &str) -> Result<Self, KernelError> {
        let monitor = nft::monitor_traces()?;
        let trace = Self { monitor };
        nft::load(rules)?;
        Ok(trace)
    }

    /// Loads `rules`, which remove those that [`RuleTrace::begin`] loaded, and returns the reports.
    pub fn end(mut self, rules: &str) -> Result<String, KernelError> {
        let removed = nft::load(rules);
        let _ = self.monitor.kill();
        let mut reports = Vec::new();
        if let Some(stdout) = self.monitor.stdout.take() {
            stdout
                .take(MAX_BYTES)
                .read_to_end(&mut reports)
                .map_err(|e| KernelError::io("read the output of nft", e))?;
        }
        removed.map(|()| String::from_utf8_lossy(&reports).into_owned())
    }
}

impl Drop for RuleTrace {
    fn drop(&mut self) {
        // Both fail only if the program has already exited.
        let _ = self.monitor.kill();
        let _ = self.monitor.wait();
    }
}
