//! Resolves an image's tag for a manager, through this node's engine.

use crate::context::WorkerContext;
use std::time::Duration;
use swarm_engine::registry::{ImagePlatform, RegistryImage};
use swarm_engine::transport::DockerError;
use swarm_model::ImageRef;
use swarm_proto::v1;
use tonic::Status;

/// Fails only if the engine is unavailable. A failure of the registry is part of the response.
pub(crate) async fn resolve_image(
    host: &WorkerContext,
    request: v1::ResolveImage,
    within: Duration,
) -> Result<v1::ImageResolution, Status> {
    let engine = host.task_board.engine_client();
    let docker = engine.ok_or_else(|| Status::unavailable("no Docker engine is running on this node"))?;
    if request.is_local {
        let found =
            docker.inspect_image(&request.image).await.map_err(|e| Status::unavailable(e.to_string()))?;
        return Ok(v1::ImageResolution { is_missing_locally: found.is_none(), ..Default::default() });
    }
    let login = Some(request.registry_login.as_str()).filter(|login| !login.is_empty());
    let failed =
        |error: String, needs_login| v1::ImageResolution { error, needs_login, ..Default::default() };
    if ImageRef::is_meant_by(&request.image) {
        return Ok(failed("no registry has the cluster's own images".into(), false));
    }
    match docker.resolve_image(&request.image, login, within).await {
        Ok(RegistryImage { digest, platforms }) => {
            let platform = |ImagePlatform { os, architecture }| v1::ImagePlatform { os, architecture };
            let platforms = platforms.into_iter().map(platform).collect();
            Ok(v1::ImageResolution { digest, platforms, ..Default::default() })
        }
        Err(ref error @ DockerError::Refused { ref message, .. }) => Ok(v1::ImageResolution {
            is_missing: error.is_missing_in_registry(),
            ..failed(message.clone(), error.needs_registry_login())
        }),
        Err(DockerError::Timeout(_)) => Ok(failed("the registry did not respond in time".into(), false)),
        Err(DockerError::Invalid(_)) => Ok(failed("invalid image reference".into(), false)),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}
