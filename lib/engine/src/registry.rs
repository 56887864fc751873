//! Looks up an image in its registry through the engine, which knows the host's mirrors, proxies and certificates.

use crate::transport::{DockerError, Transport, parse, request_without_body};
use hyper::Method;
use serde::Deserialize;
use tokio::time::timeout;

/// The image that a tag points to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryImage {
    pub digest: String,
    pub platforms: Vec<ImagePlatform>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ImagePlatform {
    pub os: String,
    pub architecture: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Distribution {
    descriptor: Descriptor,
    platforms: Option<Vec<ImagePlatform>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
}

/// `login` is the value of `X-Registry-Auth`. The registry has the time of the transport's deadline.
pub async fn resolve_image(
    transport: &Transport,
    image: &str,
    login: Option<&str>,
) -> Result<RegistryImage, DockerError> {
    // The engine resolves `..` in the path, so `a.example/../b.example/app` would take the login to another registry.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-:/[]".contains(&byte);
    if !image.bytes().all(is_allowed) || image.split('/').any(|part| part.is_empty() || part.starts_with('.'))
    {
        return Err(DockerError::Invalid(image.to_owned()));
    }
    let path = format!("/distribution/{image}/json");
    let exchange = transport.exchange(request_without_body(Method::GET, &path, login)?);
    let response = timeout(transport.deadline, exchange)
        .await
        .map_err(|_| DockerError::Timeout(transport.deadline))??;
    if !response.status().is_success() {
        return Err(DockerError::refused(response.status(), response.body()));
    }
    let Distribution { descriptor, platforms } = parse(&path, response.body())?;
    Ok(RegistryImage { digest: descriptor.digest, platforms: platforms.unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::Target;
    use std::path::Path;
    use std::time::Duration;

    #[tokio::test]
    async fn reference_that_could_leave_its_registry_is_not_sent() {
        let target = Target::Socket(Path::new("/nonexistent").into());
        let transport = Transport { target, deadline: Duration::from_secs(1) };
        for image in ["a.example/../b.example/app", "a.example/%2e%2e/b", "a.example//app", "app?x=1"] {
            let result = resolve_image(&transport, image, Some("login")).await;
            assert!(matches!(result, Err(DockerError::Invalid(_))), "{image}: {result:?}");
        }
        let valid = resolve_image(&transport, "[::1]:5000/team/app:1.0", None).await;
        assert!(matches!(valid, Err(DockerError::Connect(_))), "{valid:?}");
    }
}
