//! Tests real nodes in one process that talk over gRPC on loopback. Their connections can be cut.
#![cfg(test)]

mod dials;
mod disk;
mod elections;
mod handover;
mod keys;
mod membership;
mod recovery;
mod refusals;
mod restored_disks;
mod rig;
mod silent_leader;
