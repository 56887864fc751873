//! The systems that the product is compared with.

pub mod docker;
pub mod etcd;
pub mod handmade;
pub mod http;
pub mod proxies;
pub mod registry_swarm;

use std::sync::LazyLock;

/// For example `Docker 28.5.2`. Every comparison names the version, because a page can have rows of several runs.
pub fn docker_name() -> &'static str {
    static NAME: LazyLock<String> =
        LazyLock::new(|| docker::version().unwrap_or_else(|_| "Docker, unknown version".to_owned()));
    NAME.as_str()
}

pub fn etcd_name() -> &'static str {
    static NAME: LazyLock<String> =
        LazyLock::new(|| etcd::version().unwrap_or_else(|_| "etcd, unknown version".to_owned()));
    NAME.as_str()
}
