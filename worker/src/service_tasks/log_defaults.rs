//! Finds out which log settings the engine gives a container by default.

use crate::context::WorkerContext;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_services::LogDefaults;

/// `image` is one that the engine has. `None` if the engine rejects the container that would show them.
pub(super) async fn log_defaults(
    host: &WorkerContext,
    docker: &DockerClient,
    image: &str,
) -> Result<Option<LogDefaults>, DockerError> {
    let mut known = host.task_board.log_defaults.lock().await;
    // The engine reads them only when it starts.
    if let Some((_, defaults)) = known.as_ref().filter(|(run, _)| run == docker.engine_run()) {
        return Ok(Some(defaults.clone()));
    }
    let config = match docker
        .default_log_config(image, &format!("swarmd-log-check-{}", host.config.node.short()))
        .await
    {
        Ok(config) => config,
        Err(e @ DockerError::Refused { .. }) => {
            tracing::warn!(
                "cannot read the engine's log settings, so a container's log may grow without limit: {e}"
            );
            return Ok(None);
        }
        Err(e) => return Err(e),
    };
    let defaults = LogDefaults { driver: config.driver, options: config.options.into_iter().collect() };
    *known = Some((docker.engine_run().to_owned(), defaults.clone()));
    Ok(Some(defaults))
}
