//! Loads an image from an archive, and tests whether the engine can use an image.

use super::DockerClient;
use super::container_call::Upload;
use super::pull::parse_line;
use crate::api::LogConfig;
use crate::transport::DockerError;
use hyper::{Request, header};
use serde_json::json;

impl DockerClient {
    /// Waits for as long as the engine responds to pings. The containerd image store reports success even for an image that it could not
    /// unpack; [`Self::try_image`] finds that out.
    pub async fn load_image(&self, archive: Upload) -> Result<(), DockerError> {
        self.transport.while_alive(self.follow_load(archive)).await
    }

    async fn follow_load(&self, archive: Upload) -> Result<(), DockerError> {
        let path = self.path("/images/load?quiet=1");
        let request = Request::post(&path)
            .header(header::HOST, "docker")
            .header(header::CONTENT_TYPE, "application/x-tar")
            .body(archive);
        let request = request.map_err(|_| DockerError::Invalid(path))?;
        let mut lines = self.transport.exchange_lines(request).await?;
        while let Some(line) = lines.next().await? {
            parse_line(&line)?;
        }
        Ok(())
    }

    /// Creates a container with this name from the image, and removes it with its anonymous volumes. The container never starts.
    pub async fn try_image(&self, image: &str, container: &str) -> Result<(), DockerError> {
        let id = self.create_idle_container(image, container).await?;
        self.remove_container_if_present(&id).await
    }

    /// Like [`Self::try_image`]. The engine shows its default log options only in a container that has got them.
    pub async fn default_log_config(&self, image: &str, container: &str) -> Result<LogConfig, DockerError> {
        let id = self.create_idle_container(image, container).await?;
        let details = self.inspect_container(&id).await;
        self.remove_container_if_present(&id).await?;
        Ok(details?.host_config.log_config)
    }

    async fn create_idle_container(&self, image: &str, container: &str) -> Result<String, DockerError> {
        self.remove_container_if_present(container).await?;
        // The engine rejects a container without a command, and an image need not have one.
        let body = json!({
            "Image": image,
            "Entrypoint": ["none"],
            "NetworkDisabled": true,
            "HostConfig": { "NetworkMode": "none" },
        });
        self.create_container(container, &body).await
    }

    pub async fn remove_container_if_present(&self, container: &str) -> Result<(), DockerError> {
        match self.remove_container(container).await {
            Err(DockerError::Refused { status: 404, .. }) => Ok(()),
            removed => removed,
        }
    }
}
