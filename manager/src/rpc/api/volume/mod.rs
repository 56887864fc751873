//! Lists and changes the records of local volumes.

mod adopt;
mod forget;
mod holders;
mod list;
mod locate;
mod locations;

pub use adopt::adopt;
pub use forget::forget;
pub use list::list;
pub use locate::{VolumeSearch, record_existing, record_imports};
