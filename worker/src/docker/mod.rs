//! Connects the Docker engine on this host to the cluster. The engine gets every attachable network of the cluster, and asks this plugin
//! for the addresses and interfaces of its containers there.
//!
//! The engine holds locks while it asks. So code that answers the engine must not wait for the engine, except for answers that need none of
//! these locks (`restarts`). Only the engine knows a container's name: an endpoint is made under a name that swarmd chooses, and renamed when
//! an event of the engine names the container (`NameEndpoint`).

mod call;
mod containers;
mod dns_setting;
mod follow;
mod gateway;
mod handler;
mod health;
mod labels;
mod macvlan;
mod names;
mod networks;
mod offers;
mod plugin;
mod plugin_link;
mod plugin_socket;
mod pool;
mod ports;
mod reconnect;
mod restarts;
mod retry_pause;
mod standby;
mod swarm_leave;
mod task_addresses;
#[cfg(test)]
mod tests;

use crate::DockerConfig;
use crate::context::WorkerContext;
use client::DockerClient;
pub use plugin_link::move_plugin_link;
use process::{EngineProcess, EngineSearch};
use restarts::{EngineApi, Restarts};
use retry_pause::RetryPause;
pub use standby::Standby;
pub(crate) use standby::stand_in;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_engine::{DRIVER, MAC_OPTION, NETWORK_OPTION, api, client, process, transport};
#[cfg(test)]
use swarm_engine_mock as client_tests;
use swarm_health::{EngineTrouble, IN_SWARM_MODE};
use swarm_netns::{NetNs, NsId};

/// How often to look for an engine.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);
/// After this time everything is checked again, whether there were events or not.
const RECHECK: Duration = Duration::from_secs(60);
/// The pause before a failed step is repeated.
const RETRY: Duration = Duration::from_secs(3);

/// Serves the engine of this host whenever there is one.
pub(crate) async fn run(host: Arc<WorkerContext>) {
    let Some(config) = host.config.docker.clone() else { return host.task_board.set_no_engine() };
    let restarts = Arc::new(Restarts::default());
    let serving = async {
        while let Err(e) = plugin::serve(&host, &restarts).await {
            let socket = host.config.plugin_socket();
            let reason = format!("could not listen on {}: {e}", socket.display());
            host.engine.set_troubles(vec![EngineTrouble::NoPlugin { reason }]);
            tokio::time::sleep(RETRY).await;
        }
        let (mut search, mut pause) = (EngineSearch::default(), RetryPause::default());
        loop {
            match find(&mut search, &config, host.sandboxes.live.own_netns).await {
                None => note_no_engine(&host),
                Some(engine) => match plugin_link::create(&host.config.plugin_socket(), &config.plugins) {
                    Err(reason) => host.engine.set_troubles(vec![EngineTrouble::NoPlugin { reason }]),
                    Ok(()) => {
                        let begun = Instant::now();
                        follow::follow(&host, &engine, &restarts).await;
                        if begun.elapsed() > RECHECK {
                            pause = RetryPause::default();
                        }
                        wait_while_it_runs(&engine, &mut pause).await;
                        if !engine.listens() {
                            restarts.set_engine_api(EngineApi::Starting);
                        }
                    }
                },
            }
            tokio::time::sleep(SEARCH_PAUSE).await;
        }
    };
    tokio::select! {
        () = serving => {}
        () = host.engine.withdrawing.cancelled() => {}
        () = host.tasks.stop.cancelled() => {}
    }
}

/// A host need not have an engine. A missing one is a problem only if it has left tasks behind.
fn note_no_engine(host: &WorkerContext) {
    host.task_board.note_no_engine();
    let has_tasks = || {
        host.cluster
            .assignments
            .read(|assigned| assigned.tasks.values().any(|task| !task.status.state.is_final()))
    };
    let is_missed = host.task_board.has_no_engine() && has_tasks();
    host.engine.set_troubles(if is_missed { vec![EngineTrouble::NoAnswer] } else { Vec::new() });
}

/// Waits before an engine that has refused a request is asked again. An engine that was started again is served at once.
async fn wait_while_it_runs(engine: &EngineProcess, pause: &mut RetryPause) {
    let until = Instant::now() + pause.after(false);
    while engine.listens() {
        if Instant::now() >= until {
            return;
        }
        tokio::time::sleep(SEARCH_PAUSE).await;
    }
    *pause = RetryPause::default();
}

/// Searches on a blocking thread, because there may be thousands of processes.
async fn find(search: &mut EngineSearch, config: &DockerConfig, own: NsId) -> Option<EngineProcess> {
    let (mut state, socket) = (std::mem::take(search), config.socket.clone());
    let searching = tokio::task::spawn_blocking(move || {
        let found = state.find(&socket, own);
        (state, found)
    });
    let (updated, found) = searching.await.unwrap_or_default();
    *search = updated;
    found
}

/// A warning for operators who create a cluster on a host whose engine is in swarm mode; `None` if it is not, or does not answer.
pub async fn swarm_mode_conflict(config: &DockerConfig) -> Option<&'static str> {
    const WITHIN: Duration = Duration::from_secs(2);
    let own = NetNs::current().ok()?.id();
    let engine = find(&mut EngineSearch::default(), config, own).await?;
    let request = async { DockerClient::connect(&engine, WITHIN).await?.info().await };
    let info = tokio::time::timeout(WITHIN, request).await.ok()?.ok()?;
    info.is_in_swarm_mode().then_some(IN_SWARM_MODE)
}

/// Stops and removes the containers of this node's tasks, because the host leaves the cluster. An engine that fails does not prevent that.
pub(crate) async fn remove_tasks(host: &WorkerContext) {
    let Some(config) = &host.config.docker else { return };
    if let Some(engine) = find(&mut EngineSearch::default(), config, host.sandboxes.live.own_netns).await
        && let Err(e) = follow::remove_tasks(&engine, host).await
    {
        tracing::warn!("task containers may still be running on this node: {e}");
    }
}

/// Removes the cluster's networks from the engine, because the host leaves the cluster. Returns the names of the containers that lose
/// interfaces by this.
pub(crate) async fn leave(host: &WorkerContext) -> Vec<String> {
    let Some(config) = &host.config.docker else { return Vec::new() };
    host.engine.withdrawing.cancel();
    let containers = match find(&mut EngineSearch::default(), config, host.sandboxes.live.own_netns).await {
        Some(engine) => follow::withdraw(&engine).await,
        None => Vec::new(),
    };
    plugin_link::remove(&host.config.plugin_socket(), &config.plugins);
    containers
}
