//! Measures the HTTP proxy's memory while it holds nearly as many connections as it allows.

use crate::h2load::{PROTOCOLS, Protocol};
use crate::memory_cap::MemoryCap;
use crate::peers::proxies::Place;
use crate::report::Row;
use crate::{interrupt, memory};
use anyhow::{Result, anyhow, ensure};
use std::time::Duration;
use std::{fs, thread};

/// At the limit of 10,000, the manager's routine check of the port would evict one of these.
const CONNECTIONS: usize = 9_950;
/// 1 GiB, which includes the kernel's memory for the sockets.
const CAP_MB: f64 = 1074.0;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// `place` is where the proxy with this process id listens.
pub fn rows(place: &Place<'_>, port: u16, pid: i32) -> Result<Vec<Row>> {
    let _cap = MemoryCap::new(pid, CAP_MB)?;
    let mut rows = Vec::new();
    for protocol in &PROTOCOLS {
        memory::forget_peak(pid)?;
        let held = thread::scope(|scope| hold(scope, protocol, place, port))?;
        ensure!(held >= CONNECTIONS, "the proxy held {held} connections at once");
        let peak = memory::peak(pid)?;
        let what = format!("HTTPS proxy with 9,950 connections, {}: peak memory (RSS)", protocol.name);
        rows.push(Row::new(&what, format!("{peak:.0} MB")));
    }
    Ok(rows)
}

/// Returns the most connections that were open at once.
fn hold<'s>(
    scope: &'s thread::Scope<'s, '_>,
    protocol: &'s Protocol,
    place: &'s Place<'_>,
    port: u16,
) -> Result<usize> {
    let clients = scope.spawn(move || protocol.hold(place, port, CONNECTIONS));
    let mut most = 0;
    while !clients.is_finished() {
        most = most.max(established(place, port)?);
        interrupt::wait(SAMPLE_INTERVAL)?;
    }
    clients.join().map_err(|_| anyhow!("the clients' thread has panicked"))??;
    Ok(most)
}

fn established(place: &Place<'_>, port: u16) -> Result<usize> {
    let sockets = fs::read_to_string(format!("/proc/{}/net/tcp", place.space.pid()))?;
    // The remote port and the state.
    Ok(sockets.matches(&format!(":{port:04X} 01 ")).count())
}
