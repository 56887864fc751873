//! Keeps the host's own networks and rules as the assignment and the sandboxes need them.

pub mod isolation;
pub mod local;
pub mod loops;
pub mod other_firewalls;
pub mod path_mtu;
