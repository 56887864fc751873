//! Creates and removes volumes, and finds their files.

use super::{DockerClient, checked_id};
use crate::api::{ContainerSummary, EngineVolume};
use crate::transport::{DockerError, Target, parse};
use hyper::Method;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

impl DockerClient {
    /// Creates a local volume, or returns the one that has this name.
    pub async fn create_volume(
        &self,
        name: &str,
        labels: &BTreeMap<String, String>,
    ) -> Result<EngineVolume, DockerError> {
        let (path, body) =
            ("/volumes/create", json!({ "Name": checked_id(name)?, "Driver": "local", "Labels": labels }));
        parse(path, &self.request_locked(Method::POST, path, body.to_string()).await?)
    }

    /// Succeeds if there is no such volume. Has no deadline, because the engine deletes the files first.
    pub async fn remove_volume(&self, name: &str) -> Result<(), DockerError> {
        let path = self.path(&format!("/volumes/{}", checked_id(name)?));
        match self.transport.slow_request(Method::DELETE, &path, String::new()).await {
            Ok(_) | Err(DockerError::Refused { status: 404, .. }) => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// The containers that mount any of these volumes. The engine keeps listing a container as running if its disk was full when that
    /// exited, which would block every later backup, move and restore. Inspecting it gives its true state.
    pub async fn volume_users(&self, volumes: &[&str]) -> Result<Vec<ContainerSummary>, DockerError> {
        let mut listed = self.all_containers("volume", volumes).await?;
        for container in listed.iter_mut().filter(|container| container.state == "running") {
            if self.inspect_container(&container.id).await.is_ok_and(|found| found.state.status == "exited") {
                "exited".clone_into(&mut container.state);
            }
        }
        Ok(listed)
    }

    /// Leads to a path in the engine's mount namespace. In the daemon's own, the engine's data is read-only or missing.
    pub fn engine_path(&self, path: &Path) -> Result<PathBuf, DockerError> {
        let Target::Running(engine) = &self.transport.target else { return Ok(path.to_owned()) };
        // An absolute link would lead back into this namespace.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        Ok(engine.root().ok_or(DockerError::Stopped)?.join(path.strip_prefix("/").unwrap_or(&path)))
    }
}
