//! Counts packets on the wire or in a network namespace, with nftables counters.

use crate::poll::DEFAULT_LIMIT;
use crate::run::run;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

static NEXT: AtomicU32 = AtomicU32::new(0);

/// Counts the packets that match an nft expression at one hook.
pub struct Counter {
    net: PathBuf,
    table: String,
}

impl Counter {
    /// Frames that the bridge in that namespace forwards. An expression is for example `ip saddr 10.88.0.1 udp dport
    /// 4789`.
    pub fn on_bridge(net: &Path, expression: &str) -> Result<Self> {
        Self::new(net, "bridge", "forward", expression)
    }

    /// Packets delivered to that namespace.
    pub fn at_input(net: &Path, expression: &str) -> Result<Self> {
        Self::new(net, "inet", "input", expression)
    }

    /// Packets that leave that namespace.
    pub fn at_output(net: &Path, expression: &str) -> Result<Self> {
        Self::new(net, "inet", "postrouting", expression)
    }

    fn new(net: &Path, family: &str, hook: &str, expression: &str) -> Result<Self> {
        let table = format!("{family} seen{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let counter = Self { net: net.to_owned(), table };
        let t = &counter.table;
        counter.nft(&format!(
            "add table {t}; add chain {t} c {{ type filter hook {hook} priority -300; }}; add rule {t} c {expression} counter"
        ))?;
        Ok(counter)
    }

    /// The packets counted so far.
    pub fn packets(&self) -> Result<u64> {
        self.number_after("packets")
    }

    /// The bytes of the counted packets, without the Ethernet headers.
    pub fn bytes(&self) -> Result<u64> {
        self.number_after("bytes")
    }

    fn number_after(&self, word: &str) -> Result<u64> {
        let shown = self.nft(&format!("list table {}", self.table))?;
        let number = shown.split_whitespace().skip_while(|w| *w != word).nth(1);
        Ok(number.with_context(|| shown.clone())?.parse()?)
    }

    fn nft(&self, rules: &str) -> Result<String> {
        nft(&self.net, rules)
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        // The namespace may be gone already, and the counter with it.
        let _ = self.nft(&format!("delete table {}", self.table));
    }
}

/// Runs `nft` in a network namespace.
pub fn nft(net: &Path, rules: &str) -> Result<String> {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", net.display())).arg("nft").arg(rules);
    run(command, DEFAULT_LIMIT)?.ok()
}
