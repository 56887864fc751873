//! The test harness: runs the real programs on hosts made of namespaces. The end-to-end tests, the chaos test and the
//! benchmarks use it.
//!
//! It uses `swarmd` and `swarmctl` through their command lines only and must not link their crates.
#![allow(clippy::restriction, reason = "test code may panic")]

pub mod backups;
pub mod boot;
pub mod capture;
pub mod cni;
mod control_group;
pub mod create_network;
pub mod dns;
pub mod docker;
pub mod fix;
pub mod hollow;
pub mod host;
pub mod http;
pub mod http_load;
pub mod linear;
pub mod meter;
pub mod metrics;
pub mod pebble;
pub mod podman;
pub mod poll;
pub mod project;
pub mod regions;
pub mod rng;
pub mod run;
pub mod sandbox;
pub mod service;
pub mod shim;
pub mod space;
pub mod stream;
pub mod traffic;
pub mod view;
pub mod webhook;
pub mod wire;
pub mod world;

pub use create_network::{create_network, wait_until_writable};
pub use host::{Daemon, Host};
pub use poll::{eventually, within};
pub use run::Output;
pub use sandbox::Sandbox;
pub use world::{Setup, World, scenario};
