//! Netlink: the wire format, sockets, requests and the parsing of responses.

pub mod messages;
pub mod policy_routing;
pub mod port_links;
pub mod query;
pub mod read;
pub mod routes;
pub mod socket;
pub mod tc;
pub mod tunnel_routing;
pub mod uapi;
pub mod wire;
pub mod xfrm;
