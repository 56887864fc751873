//! A live model of the cluster, its traffic and its resource usage, read from the control API. `ui` shows it in a browser, `top` in a terminal.

mod follower;
mod model;
mod rates;
mod refetch;
mod shared;
mod traffic;
mod usage;

pub use follower::Follower;
pub use model::{Link, Model, Traffic};
pub use rates::Rates;
pub use shared::SharedModel;
pub use traffic::{INTERVAL, TrafficReader};
pub use usage::{poll_usage, read_usage};
