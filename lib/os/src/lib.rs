//! Reads the wall clock and replaces files atomically, on Linux and macOS.

mod atomic_file;
mod clock;

pub use atomic_file::write_atomically;
pub use clock::{now_ms, now_ns, since_epoch};
