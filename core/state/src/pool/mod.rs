//! Searches for free subnets, VNIs and addresses. The caller stores what was found.

mod addresses;
mod kept;
mod resting;
mod retired;
mod routes;
mod subnets;
mod vnis;

pub use addresses::{FreeAddress, Leases, find_address};
pub use kept::{KeptAddress, KeptAddresses};
pub use resting::Resting;
pub use retired::{RetiredAddresses, Retirement, UNTIL_RELEASED};
pub use routes::routes_to_avoid;
pub use subnets::{first_of_size, next_ipv4, next_ipv6};
pub use swarm_model::{default_gateway, is_reserved};
pub use vnis::next_vni;

use serde::{Deserialize, Serialize};

/// Where the next searches for subnets and VNIs begin. Each search continues after the last allocation, so a released subnet or
/// VNI is not used again soon. Otherwise a worker with an old assignment could take a new network for the old one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursors {
    /// The next block, counted through all default pools in order.
    pub ipv4_block: u64,
    /// The next /64 of the IPv6 pool.
    pub ipv6_block: u64,
    /// The next VNI, minus `Vni::FIRST_ALLOCATED`.
    pub vni: u32,
}
