//! Keeps the recent requests of each route in memory.
//!
//! Each route has one ring for failed requests and one for the others, so neither a busy site nor a flood of 404s displaces a failure.
//! Recording copies a request's bytes into the buffer of the record that it replaces. Only a reader escapes and formats them.

mod read;
mod store;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use read::LogReader;
pub use read::{LogPage, LogQuery, LoggedRequest};
pub use store::RecentResults;
pub(crate) use store::{LogSetup, RouteLog};
