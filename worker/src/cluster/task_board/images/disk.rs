//! Checks the free space of the engine's disk.

use parking_lot::Mutex;
use std::sync::Arc;
use swarm_engine::client::DockerClient;
use swarm_engine::disk::EngineDisk;
use swarm_engine::info::EngineInfo;

/// Remembers the engine's directories, which cannot change while it runs. Asking for them costs the engine several child processes.
#[derive(Default)]
pub(crate) struct Disk {
    /// With the engine's run.
    info: Mutex<Option<(String, Arc<EngineInfo>)>>,
}

impl Disk {
    /// False if that cannot be determined.
    pub(super) async fn is_nearly_full(&self, docker: &DockerClient) -> bool {
        self.measure(docker).await.is_some_and(|disk| disk.is_nearly_full())
    }

    pub(crate) async fn measure(&self, docker: &DockerClient) -> Option<EngineDisk> {
        let info = self.info(docker).await?;
        tokio::task::spawn_blocking(move || EngineDisk::fullest(&info)).await.ok()?.ok()
    }

    async fn info(&self, docker: &DockerClient) -> Option<Arc<EngineInfo>> {
        let known = self.info.lock().clone();
        if let Some((run, info)) = known
            && run == docker.engine_run()
        {
            return Some(info);
        }
        let info = Arc::new(docker.info().await.ok()?);
        *self.info.lock() = Some((docker.engine_run().to_owned(), info.clone()));
        Some(info)
    }
}
