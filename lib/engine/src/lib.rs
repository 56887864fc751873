//! The Docker engine on this host: finds its process, and is a client of its API.
//!
//! The network plugin and the Docker API socket share this crate. It does not know the cluster.
//!
//! Entry points:
//!
//! - `client.rs`, `client/`: the calls
//! - `transport.rs`: the connection
//! - `failure.rs`: why a call failed

pub mod api;
pub mod client;
#[cfg(target_os = "linux")]
pub mod disk;
pub mod failure;
pub mod info;
pub mod log;
pub mod outline;
pub mod process;
pub mod registry;
pub mod transport;

/// The name of our network plugin and of its two drivers.
pub const DRIVER: &str = "swarmd";
/// The engine's own driver, which serves the cluster's macvlan networks.
pub const MACVLAN_DRIVER: &str = "macvlan";
/// The network option in which the engine keeps the cluster's ID of a network. The engine passes a network's options to both drivers.
/// A macvlan network has a label with this name instead.
pub const NETWORK_OPTION: &str = "swarm.network";
/// The driver option that gives an endpoint its MAC address, for engines that cannot connect a container with one.
pub const MAC_OPTION: &str = "swarm.mac-address";
