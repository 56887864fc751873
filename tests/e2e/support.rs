//! Helpers for mock servers and pings that must not depend on the speed of the machine.

use anyhow::Result;
use std::net::{TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use swarm_tests::poll::pause;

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
