//! Counts the TCP bytes that one host sends to another, and stalls a transfer at a chosen byte.

use crate::capture::nft;
use crate::{Host, World, eventually};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;

/// One nft table on the wire's bridge.
pub struct Meter {
    net: PathBuf,
    table: String,
}

impl Meter {
    pub fn new(w: &World, from: &Host, to: &Host) -> Result<Self> {
        let (net, table) = (w.wire.net(), format!("bridge from_{}_to_{}", from.number, to.number));
        let rule =
            format!("add rule {table} passed ip saddr {} ip daddr {} meta l4proto tcp", from.ip, to.ip);
        let hook = "{ type filter hook forward priority -300; }";
        let chains = format!("add chain {table} stalled; add chain {table} passed {hook}");
        nft(&net, &format!("add table {table}; {chains}; {rule} jump stalled; {rule} counter"))?;
        Ok(Self { net, table })
    }

    /// The bytes that have passed, with their headers.
    pub fn bytes(&self) -> Result<u64> {
        self.counter("passed")
    }

    /// Lets this many more bytes pass, and then drops every packet until `resume`.
    pub fn stall_after(&self, bytes: u64) -> Result<()> {
        nft(&self.net, &format!("add rule {} stalled quota over {bytes} bytes counter drop", self.table))
            .map(drop)
    }

    pub fn ensure_stalled(&self) -> Result<()> {
        ensure!(self.counter("stalled")? > 0, "only {} bytes have passed", self.bytes()?);
        Ok(())
    }

    pub fn wait_until_stalled(&self) -> Result<()> {
        eventually("the transfer stalls", || self.ensure_stalled())
    }

    pub fn resume(&self) -> Result<()> {
        nft(&self.net, &format!("flush chain {} stalled", self.table)).map(drop)
    }

    fn counter(&self, chain: &str) -> Result<u64> {
        let listed = nft(&self.net, &format!("list chain {} {chain}", self.table))?;
        // A counter is printed as `counter packets N bytes N`.
        let bytes = listed.split_whitespace().skip_while(|word| *word != "counter").nth(4);
        Ok(bytes.with_context(|| format!("no counter in {listed}"))?.parse()?)
    }
}
