//! The HTTP proxy of an edge node, and the socket on which the daemon controls it.
//!
//! Entry points:
//!
//! - `client/`, `tls.rs`: connections from clients
//! - `client/exchange.rs`, `task/`: requests to tasks
//! - `options.rs`: the settings of hyper and h2
//! - `request_log/`: the recent requests
//! - `login/`: password checks
//! - `control/`: both ends of the control socket

mod activity;
mod broken_body;
mod client;
pub mod control;
mod filtered;
mod http2;
mod inbound;
mod limits;
mod login;
mod options;
mod outcome;
mod proxy;
pub mod request_log;
mod routes;
mod task;
mod tcp;
mod tls;
mod upload;

pub use limits::Limits;
pub use proxy::Proxy;
pub use routes::ResponseCount;
