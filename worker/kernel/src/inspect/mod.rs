//! Inspects the host and its sandboxes. Nothing here changes the kernel.

pub mod address_holders;
pub mod counters;
pub mod facts;
pub mod inbound_probe;
pub mod interface_addresses;
pub mod inventory;
pub mod lookup;
pub mod open_sockets;
pub mod wrong_neighbor;
