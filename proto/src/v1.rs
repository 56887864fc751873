//! Generated from `proto/swarm/v1/*.proto` by `make proto`. Checked in, because the generator takes longer to
//! build than this whole crate.
#![allow(clippy::all, clippy::pedantic, clippy::restriction, reason = "generated code")]

include!("generated/swarm.v1.rs");

// The released names of the protocol call a secret or config a file.
pub use FileKind as SecretOrConfigKind;
