//! Tests real nodes in one process that talk over gRPC on loopback. Their connections can be cut and delayed.
#![cfg(test)]

mod dials;
mod disk;
mod elections;
mod half_done_changes;
mod handover;
mod keys;
mod membership;
mod network;
mod random;
mod recovery;
mod refusals;
mod regions;
mod restored_disks;
mod rig;
mod silent_leader;
mod simulation;
