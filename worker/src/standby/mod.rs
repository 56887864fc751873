//! The standby: the process that answers the DNS queries of sandboxes and relays published IPv6 ports, whether or not the daemon runs.
//!
//! It has no privileges, so the daemon opens every socket for it. `keeper.rs` and `client.rs` run in the daemon, and `server.rs` is the
//! standby's main loop. `docs/development/design/standby.md` explains restarts and upgrades.

mod client;
mod duties;
mod exits;
mod keeper;
mod message;
mod ports;
mod relay;
mod server;

pub(crate) use client::RunningStandby;
pub use client::{STANDBY_NAME, stop_standbys};
pub(crate) use keeper::{adopt, keep_standby};
pub use server::StandbyServer;
