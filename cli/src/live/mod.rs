//! A live model of the cluster, its traffic and its resource usage, read from the control API. `ui` shows it in a browser, `top` in a terminal.

mod follower;
mod hosts;
mod model;
mod rates;
mod refetch;
mod shared;
mod sites;
mod traffic;
mod usage;

pub use follower::Follower;
pub use hosts::poll_hosts;
pub use model::{Link, Model, Traffic};
pub use rates::Rates;
pub use shared::SharedModel;
pub use sites::poll_site_traffic;
pub use traffic::{INTERVAL, TrafficReader};
pub use usage::{poll_usage, read_usage};
