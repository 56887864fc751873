//! Reads a daemon's metrics.

use crate::host::Host;
use anyhow::{Context, Result, ensure};

/// The value for `--metrics-addr`.
pub const METRICS: &str = "127.0.0.1:9090";

/// The values of one metric, one line each.
pub fn read_metric(host: &Host, name: &str) -> Result<Vec<String>> {
    let (ip, port) = METRICS.split_once(':').context("no port")?;
    let script = format!(
        "exec 3<>/dev/tcp/{ip}/{port}; printf 'GET /metrics HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n' >&3; cat <&3"
    );
    let page = host.sh(&format!("bash -c \"{script}\""))?.ok()?;
    ensure!(page.starts_with("HTTP/1.1 200 OK\r\n"), "{page}");
    ensure!(!page.contains("SWMTKN") && !page.contains("PRIVATE"), "a secret is among the metrics");
    let lines = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    Ok(lines.map(str::to_owned).collect())
}
