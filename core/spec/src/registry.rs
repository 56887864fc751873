//! Identifies the registry of an image or of a login, whichever way its name is written.

use crate::image::without_digest;
use alloc::string::String;
use core::fmt;
use swarm_model::Escaped;

const DOCKER_HUB: &str = "docker.io";
const DOCKER_HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];

/// A registry's host in lower case, with its port unless that is 443.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registry(String);

impl Registry {
    /// The registry from which an engine pulls this image.
    pub fn of_image(image: &str) -> Self {
        Self::of_server(Self::named_in(image).unwrap_or(DOCKER_HUB))
    }

    /// The registry as an image reference spells it. `None` if the reference begins with its path, which means Docker Hub.
    pub fn named_in(image: &str) -> Option<&str> {
        let (first, _) = without_digest(image.trim()).split_once('/')?;
        let is_host = first.contains(|c: char| matches!(c, '.' | ':') || c.is_ascii_uppercase());
        (is_host || first == "localhost").then_some(first)
    }

    /// `address` is a host or a URL, as in a login: `https://index.docker.io/v1/`.
    pub fn of_server(address: &str) -> Self {
        let address = address.trim().to_ascii_lowercase();
        let rest = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
        let authority = rest.split('/').next().unwrap_or_default();
        let host = authority.rsplit('@').next().unwrap_or_default();
        let host = host.strip_suffix(":443").unwrap_or(host);
        Self(if DOCKER_HUB_ALIASES.contains(&host) { DOCKER_HUB } else { host }.into())
    }

    pub fn is_docker_hub(&self) -> bool {
        self.0 == DOCKER_HUB
    }
}

impl fmt::Display for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Escaped(&self.0).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_are_equal_only_with_the_same_host_and_port() {
        let hub = "https://index.docker.io/v1/";
        for (image, server, is_same) in [
            ("nginx:1.2", hub, true),
            ("team/app", "docker.io", true),
            ("docker.io/team/app", hub, true),
            ("registry-1.docker.io/team/app", hub, true),
            ("A.example:443/app", "https://a.example/v2/", true),
            ("[::1]:5000/app@sha256:ab", "http://[::1]:5000", true),
            ("a.example:5001/app", "a.example:5000", false),
            ("a.example:5000/app", "a.example", false),
            ("docker.io.example/app", hub, false),
            ("b.example/a.example/app", "a.example", false),
            ("localhost/app", hub, false),
            ("a.example", "a.example", false),
        ] {
            assert_eq!(Registry::of_image(image) == Registry::of_server(server), is_same, "{image} {server}");
        }
    }
}
