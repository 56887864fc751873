//! The state of the Docker engine on this host.

use super::engine_setup::EngineSetup;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_health::EngineTrouble;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const CHECK_DEADLINE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct EngineStatus {
    /// Problems with the engine that an operator should know about.
    troubles: Mutex<Vec<EngineTrouble>>,
    /// The running containers, by their ids.
    containers: Mutex<BTreeMap<String, ContainerStatus>>,
    /// Cancelled when the host leaves the cluster: the engine gets no more networks.
    pub(crate) withdrawing: CancellationToken,
    /// Changes when a container was refused something that it may get later. The value is how long to wait before the container is started
    /// again.
    pub(crate) refusals: watch::Sender<Duration>,
    /// The number of the last request to check everything again. The task that serves the engine receives it, if there is one.
    pub(crate) wanted_check: watch::Sender<u64>,
    /// The last of these requests that was carried out.
    pub(crate) last_check: watch::Sender<u64>,
    /// True while there is an engine whose containers can join the cluster's networks.
    is_served: AtomicBool,
    /// Whether the engine gives containers other resolvers than the host's; `None` if that is unknown.
    pub(crate) has_dns_setting: Mutex<Option<bool>>,
    setup: Mutex<Option<Arc<EngineSetup>>>,
    /// Wakes the task that isolates the engine's gateway bridge.
    pub(crate) new_setup: Notify,
    isolation_failure: Mutex<Option<EngineTrouble>>,
}

/// The state of a running container.
#[derive(Default)]
struct ContainerStatus {
    trouble: Option<EngineTrouble>,
    files: ContainerFiles,
}

/// The paths of a container's files, as the engine reports them.
#[derive(Default)]
pub(crate) struct ContainerFiles {
    /// The container's network namespace.
    pub(crate) netns: PathBuf,
    /// The container sees this file as `/etc/resolv.conf`, unless its user has put another one there.
    pub(crate) resolv_conf: PathBuf,
}

impl EngineStatus {
    /// Requests a full check of the engine, and waits up to `CHECK_DEADLINE` for it to finish.
    pub(crate) async fn check_now(&self) {
        if self.wanted_check.receiver_count() == 0 {
            return;
        }
        let mut done = self.last_check.subscribe();
        let mut number = 0;
        self.wanted_check.send_modify(|last| {
            *last += 1;
            number = *last;
        });
        // A timeout is not an error: the result of the previous check stays valid.
        drop(timeout(CHECK_DEADLINE, done.wait_for(|done| *done >= number)).await);
    }

    pub(crate) fn troubles(&self) -> Vec<EngineTrouble> {
        let containers = self.containers.lock();
        let of_containers = containers.values().filter_map(|container| container.trouble.clone());
        let of_isolation = self.isolation_failure.lock().clone();
        self.troubles.lock().iter().cloned().chain(of_isolation).chain(of_containers).collect()
    }

    /// The `resolv.conf` of the container with this network namespace.
    pub(crate) fn resolv_conf(&self, netns: &Path) -> Option<PathBuf> {
        let containers = self.containers.lock();
        let found = containers.values().find(|container| container.files.netns == netns)?;
        Some(found.files.resolv_conf.clone())
    }

    pub(crate) fn set_files(&self, container: &str, files: ContainerFiles) {
        self.containers.lock().entry(container.into()).or_default().files = files;
    }

    /// Sets the problem of a container; `None` clears it.
    pub(crate) fn set_container_trouble(&self, container: &str, trouble: Option<EngineTrouble>) {
        let mut containers = self.containers.lock();
        replace_trouble(&mut containers.entry(container.into()).or_default().trouble, trouble);
    }

    pub(crate) fn set_isolation_failure(&self, reason: Option<String>) {
        let trouble = reason.map(|reason| EngineTrouble::NotIsolated { reason });
        replace_trouble(&mut self.isolation_failure.lock(), trouble);
    }

    /// Forgets containers that are gone.
    pub(crate) fn keep_containers(&self, is_running: impl Fn(&str) -> bool) {
        self.containers.lock().retain(|container, _| is_running(container));
    }

    pub(crate) fn is_served(&self) -> bool {
        self.is_served.load(Ordering::Relaxed)
    }

    pub(crate) fn set_served(&self, is_served: bool) {
        self.is_served.store(is_served, Ordering::Relaxed);
    }

    /// The last reading of the engine. It outlasts the engine, which may have stopped because its disk is full.
    pub(crate) fn setup(&self) -> Option<Arc<EngineSetup>> {
        self.setup.lock().clone()
    }

    pub(crate) fn set_setup(&self, setup: EngineSetup) {
        *self.setup.lock() = Some(Arc::new(setup));
        self.new_setup.notify_one();
    }

    pub(crate) fn set_troubles(&self, latest: Vec<EngineTrouble>) {
        let mut current = self.troubles.lock();
        latest
            .iter()
            .filter(|trouble| !current.contains(trouble))
            .for_each(|problem| tracing::warn!("{problem}"));
        *current = latest;
    }
}

/// Logs the problem if it is new.
fn replace_trouble(current: &mut Option<EngineTrouble>, trouble: Option<EngineTrouble>) {
    if *current != trouble
        && let Some(problem) = &trouble
    {
        tracing::warn!("{problem}");
    }
    *current = trouble;
}
