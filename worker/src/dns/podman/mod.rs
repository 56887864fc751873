//! Adds the names of Podman's own networks to the name servers of a Podman container. `sandbox/podman.rs` sends the container's queries
//! for aardvark-dns to these servers too.

mod aardvark;
mod config;

pub(crate) use aardvark::AardvarkClient;
pub(crate) use config::AardvarkConfig;
