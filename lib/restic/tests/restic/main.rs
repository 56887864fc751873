//! Tests the crate with the restic in `PATH`. Run them with 0.14 and with the latest release after changing how restic is used.
#![cfg(test)]

mod damage;
mod failing_storage;
mod fixture;
mod rest_server;
mod running;
