//! Runs the standby. The worker starts it as `swarmd --daemon-standby`, with the control socket as its standard input. On a host without one,
//! `swarmd-standby.service` runs `swarmd --standby`, which only responds to the Docker engine.

use super::helper;
use crate::args::Config;
use anyhow::Context;
use swarm_worker::{HOST_RESOLV_CONF, STANDBY_NAME, Standby, StandbyServer};

/// Runs the daemon's standby in this process, which must not have opened a file or started a thread yet.
///
/// # Errors
/// The standard input is not a control socket.
pub fn run_for_daemon() -> anyhow::Result<()> {
    let server = helper::control_socket()
        .and_then(StandbyServer::new)
        .context("cannot use the standby's control socket")?;
    let switched = helper::switch_user(STANDBY_NAME);
    helper::drop_capabilities()?;
    helper::set_name_and_log(STANDBY_NAME)?;
    // Containers need their names on such a host too.
    if let Err(error) = switched {
        tracing::warn!("the standby runs as the daemon's user, without capabilities: {error:#}");
    }
    server.run(HOST_RESOLV_CONF.into()).context("cannot serve the standby's control socket")
}

/// Responds to the engine until the daemon runs. Returns at once if the daemon or its standby does that.
///
/// # Errors
/// The plugin's socket or its link cannot be created.
pub fn run_alone(config: &Config) -> anyhow::Result<()> {
    let Some(docker) = &config.docker else { return Ok(()) };
    let standby = Standby {
        state_dir: config.state_dir.clone(),
        run_dir: config.run_dir.clone(),
        plugins: docker.plugins.clone(),
    };
    helper::set_name_and_log(STANDBY_NAME)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served = runtime.block_on(standby.serve());
    served.with_context(|| format!("cannot serve Docker's network plugin in {}", config.run_dir.display()))
}
