//! Replaces files atomically, on Linux and macOS.

mod atomic_file;

pub use atomic_file::write_atomically;
