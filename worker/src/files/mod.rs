//! File access that needs more than the standard library offers: size limits and crash safety.

pub mod bounded;
pub mod open_sockets;
pub mod two_slots;
