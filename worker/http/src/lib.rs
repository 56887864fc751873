//! The decisions of the HTTP proxy: which route a request takes, and how its head is rewritten. There is no I/O.
//!
//! Entry points:
//!
//! - `router.rs`: finds a request's route
//! - `login.rs`: finds the login that it needs
//! - `rewrite.rs`, `forwarded.rs`: rewrite its headers
//! - `wire/`: repairs input before it is parsed
//! - `history.rs`: counts the requests of a route

mod cause;
mod fields;
mod forwarded;
mod history;
mod lifetime;
mod login;
mod owners;
mod reply;
mod rewrite;
mod router;
mod table;
mod target;
mod wire;

pub use cause::Cause;
pub use forwarded::{Client, filter_request_trailers};
pub use history::{CountedInterval, RequestHistory};
pub use lifetime::{Arrival, Lifetime};
pub use login::{Credentials, Login};
pub use owners::{Owners, TaskIdentity};
pub use reply::{Rejection, Reply};
pub use rewrite::{BodyLength, Forward, rewrite_response};
pub use router::{Action, Decision, Router};
pub use table::{RouteEntry, RouteTable};
pub use target::HostMap;
pub use wire::{FrameFilter, MAX_FRAME_BYTES, RequestLineFilter};
