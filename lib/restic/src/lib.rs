//! Stores, lists, fetches, checks, repairs and deletes backups by running restic, 0.14 or later. Dropping a call stops restic.
//!
//! Reading takes no lock. So a drill writes nothing to the repository, and the lock of a lost host delays no restore.

mod cache;
mod check;
mod command;
mod damage;
mod error;
mod fetch;
mod forget;
mod listing;
mod messages;
mod process;
mod repair;
mod report;
mod restic;
mod salvage;
mod store;
mod tags;

pub use damage::Damage;
pub use error::ResticError;
pub use fetch::{FETCHED, Zeros};
pub use listing::Listing;
pub use restic::Restic;
pub use store::Stored;
