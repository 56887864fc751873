//! The decisions of the HTTP proxy: which route a request takes, and how its head is rewritten. There is no I/O.

mod table;

pub use table::{RouteEntry, RouteTable};
