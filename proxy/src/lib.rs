//! The HTTP proxy of an edge node, and the socket on which the daemon controls it.

pub mod control;
