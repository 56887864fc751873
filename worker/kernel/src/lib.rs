//! Makes this host's kernel match the desired state: netlink, nftables, sysctls, network namespaces, WireGuard and IPsec.
//!
//! The desired state flows in one direction. [`reconcile`] decides which operations are needed and when, `scope`
//! executes them, and `netlink` and `netfilter` send them to the kernel. [`wireguard`] and [`esp`] do the same for encryption.
//! This crate does not talk to managers: its callers give it the desired state.
//!
//! Entry points:
//!
//! - `reconcile/handle.rs`: takes the desired state
//! - `reconcile/pass.rs`: one pass over a network
//! - `scope/execute.rs`: executes its operations
//! - `inspect/`: read-only queries

mod error;
pub mod esp;
#[doc(hidden)]
pub mod fuzz;
mod inspect;
mod netfilter;
mod netlink;
mod notifications;
mod packets;
pub mod reconcile;
mod return_path;
mod scope;
mod sysctl;
pub mod wireguard;

pub use error::KernelError;
pub use inspect::address_holders::{AddressHolders, address_holders};
pub use inspect::counters::network_counters;
pub use inspect::facts::{DataPathSource, FactsWatch, LinkReader, check_parent, outbound_interfaces};
pub use inspect::inbound_probe::InboundProbe;
pub use inspect::interface_addresses::{addresses_in_use, interface_with};
pub use inspect::inventory::{InterfaceState, interfaces};
pub use inspect::lookup::{
    NeighbourMac, Outgoing, RouteTo, encrypted_packets, is_silent, mtu_if_up, neighbour_mac, outgoing,
    outgoing_vxlan, refusal_of,
};
pub use inspect::open_sockets::{OpenSocket, open_sockets};
pub use inspect::wrong_neighbor::{WrongNeighbour, wrong_neighbour};
pub use netfilter::conntrack::{
    connections_to, conntrack_setting, delete_bypassing_queries, delete_flows_from, delete_outdated_flows,
    delete_unanswered,
};
pub use netfilter::guard_loader::GuardLoader;
pub use netfilter::isolation::ensure_isolation;
pub use netfilter::nft::{list as list_rules, load as load_rules};
pub use netfilter::owned_redirects::OwnedRedirects;
pub use netfilter::policy_counts::{DeniedCount, RuleCount, denied_counts, rule_counts};
pub use netfilter::redirect::{LoadedRedirect, PortRedirect};
pub use netfilter::rule_trace::RuleTrace;
pub use netfilter::stalled_targets::stalled_targets;
pub use netfilter::tables::ensure as ensure_table;
pub use netlink::routes::host_routes;
pub use notifications::arrival::InterfaceArrival;
pub use notifications::cached::CachedReading;
pub use notifications::receive::{EventSocket, Notification, Source, foreign_table_changed};
pub use packets::echo::answers_ping;
pub use packets::path_socket::{PathSocket, is_dropped_here};
pub use packets::port_watch::{HelloWatch, Response, ResponseWatch};
pub use packets::tcp::{TargetProbe, reset_connections};
pub use return_path::ensure_return_path;
pub use scope::execute::FailedOp;
pub use scope::open::NetlinkScope;
pub use swarm_overlay::InterfaceCounters;
pub use sysctl::{
    enable_forwarding_on_all, interfaces_not_forwarding, is_gateway_forwarding, is_probing_mtu,
    is_reverse_path_strict, reverse_path_drops, set_ipv4,
};
