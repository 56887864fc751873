//! Runs `swarmd --proxy`, the process that serves HTTP routes. The worker starts it, with the control socket as its standard input.

use super::helper;
use anyhow::Context;
use std::num::NonZero;
use swarm_proxy::control;
use swarm_worker::PROXY_NAME;
use tokio::runtime::Builder;

/// The remaining CPUs are left to the tasks.
const MAX_THREADS: usize = 4;

/// Runs the proxy in this process, which must not have opened a file or started a thread yet.
///
/// # Errors
/// The standard input is not a control socket.
pub fn run() -> anyhow::Result<()> {
    let socket = helper::control_socket()?;
    if let Err(error) = prepare() {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        return Ok(runtime.block_on(control::report_failure(socket, format!("{error:#}")))?);
    }
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
    let name = PROXY_NAME.to_string_lossy();
    let runtime =
        Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()?;
    runtime.block_on(control::serve(socket)).context("cannot serve the proxy's control socket")
}

fn prepare() -> anyhow::Result<()> {
    helper::switch_user(PROXY_NAME)?;
    helper::drop_capabilities()?;
    helper::set_name_and_log(PROXY_NAME)
}
