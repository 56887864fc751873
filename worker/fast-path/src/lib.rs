//! Loads the program that forwards a network's frames past its bridge, and writes the maps that control it.
//!
//! `bpf/forward.c` says which frames the program takes. `swarm-kernel` attaches it to devices. The kernel keeps program and maps as long as
//! a device uses them, so a daemon that stops changes nothing.

mod program;
mod records;

pub use program::{FastPathError, LoadedPrograms, Program};
pub use records::{Admitted, Amount, Destination, Role, Source, Traffic};
