//! Helpers for mock servers and pings that must not depend on the speed of the machine.

use anyhow::Result;
use std::net::{TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use swarm_tests::Sandbox;
use swarm_tests::poll::{DEFAULT_LIMIT, pause};

const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// Passes each connection to `respond` for as long as `test` runs.
pub fn with_server(
    listener: &TcpListener,
    respond: impl Fn(&mut TcpStream) -> std::io::Result<()> + Sync,
    test: impl FnOnce() -> Result<()>,
) -> Result<()> {
    listener.set_nonblocking(true)?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                match listener.accept() {
                    Ok((mut stream, _)) => drop(respond(&mut stream)),
                    Err(_) => pause(ACCEPT_PAUSE),
                }
            }
        });
        // The scope waits for the server, so the server must stop after a panic too.
        let result = catch_unwind(AssertUnwindSafe(test));
        is_over.store(true, Relaxed);
        result.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Sends one ping. The reply may be late, but it must not be lost.
pub fn ping_once(from: &Sandbox<'_>, address: &str) -> Result<()> {
    from.sh(&format!("ping -n -c 1 -W {} {address}", DEFAULT_LIMIT.as_secs()))?.ok().map(drop)
}

/// Like [`ping_once`], with a name that the sandbox's own resolver looks up.
pub fn ping_name_once(from: &Sandbox<'_>, name: &str) -> Result<()> {
    from.exec(&format!("ping -n -c 1 -W {} {name}", DEFAULT_LIMIT.as_secs()))?.ok().map(drop)
}
