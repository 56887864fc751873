//! Words the error for a user who starts a task's container, or asks for a task's address.

use alloc::format;
use alloc::string::String;
use core::net::IpAddr;

const RESERVED: &str = "is reserved for a container that belongs to service";

/// The engine does not say which container asks for an address, so the text fits the task's containers and all others.
pub fn manual_start_error(address: IpAddr, service: &str) -> String {
    format!(
        "address {address} {RESERVED} \"{service}\", and only the service starts that container; to restart the service, \
         run `swarmctl service update --force {service}` on a manager"
    )
}

/// True if the error in a container's state contains [`manual_start_error`]. Such an error does not say why the container has exited.
pub fn is_manual_start_error(error: &str) -> bool {
    error.contains(RESERVED)
}
