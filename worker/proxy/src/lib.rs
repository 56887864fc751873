//! The HTTP proxy of an edge node, and the socket on which the daemon controls it.
//!
//! Entry points:
//!
//! - `client/`, `tls.rs`: connections from clients
//! - `forward.rs`, `task/`: requests to tasks
//! - `control/`: both ends of the control socket

mod activity;
mod client;
pub mod control;
mod forward;
mod limits;
mod proxy;
mod routes;
mod task;
mod tcp;
mod tls;
mod upload;

pub use limits::Limits;
pub use proxy::Proxy;
pub use routes::ResponseCount;
