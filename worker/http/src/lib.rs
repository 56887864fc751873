//! The decisions of the HTTP proxy: which route a request takes, and how its head is rewritten. There is no I/O.

mod fields;
mod forwarded;
mod reply;
mod rewrite;
mod router;
mod table;
mod target;

pub use forwarded::{Client, filter_request_trailers};
pub use reply::{Rejection, Reply};
pub use rewrite::{BodyLength, Forward, rewrite_response};
pub use router::{Action, Decision, Router};
pub use table::{RouteEntry, RouteTable};
pub use target::HostMap;
