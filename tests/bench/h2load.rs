//! Sends HTTPS requests with `h2load`, and checks its report.

use crate::peers::proxies::{BODY_BYTES, Place, SITE};
use anyhow::{Result, ensure};

pub struct Protocol {
    pub name: &'static str,
    alpn: &'static str,
    flags: &'static str,
}

/// Both keep 32 requests in flight.
pub const PROTOCOLS: [Protocol; 2] = [
    Protocol { name: "HTTP/1.1", alpn: "http/1.1", flags: "-c 32 -m 1" },
    Protocol { name: "HTTP/2", alpn: "h2", flags: "-c 4 -m 8" },
];

impl Protocol {
    /// Sends requests to a port on the loopback address. Fails unless each gets a 2xx response with the whole body.
    pub fn send(&self, from: &Place<'_>, port: u16, requests: usize) -> Result<()> {
        self.run(from, port, self.flags, requests)
    }

    /// Opens up to 1,000 connections per second. Each lasts 30 seconds, and sends a request every 10.
    pub fn hold(&self, from: &Place<'_>, port: u16, connections: usize) -> Result<()> {
        self.run(from, port, &format!("-c {connections} -r 50 --rate-period 50ms --rps 0.1"), 4 * connections)
    }

    fn run(&self, from: &Place<'_>, port: u16, flags: &str, requests: usize) -> Result<()> {
        let report = from.sh(&format!(
            "prlimit --nofile=16384 h2load {} {flags} -n {requests} --tls13-ciphers=TLS_AES_128_GCM_SHA256 \
             --connect-to=127.0.0.1:{port} https://{SITE}/",
            if self.alpn == "h2" { "" } else { "--h1" }
        ))?;
        self.check(&report, requests)
    }

    /// `h2load` exits with 0 even if every request fails.
    fn check(&self, report: &str, requests: usize) -> Result<()> {
        for expected in [
            "TLS Protocol: TLSv1.3".to_owned(),
            format!("Application protocol: {}", self.alpn),
            format!(" {requests} succeeded, 0 failed,"),
            format!("status codes: {requests} 2xx,"),
            format!("({}) data", requests * BODY_BYTES),
        ] {
            ensure!(report.contains(&expected), "expected {expected:?} in the report of h2load:\n{report}");
        }
        Ok(())
    }
}
