//! Runs real managers in one process: Raft on disk, TLS on loopback. Uses only the crate's public API and the wire.
#![cfg(test)]

mod access;
mod admission;
mod blobs;
mod dispatcher;
mod failover;
mod golden;
mod harness;
mod image_uploads;
mod lists;
mod poll;
mod release_commits;
mod releases;
mod removed;
mod rotation;
mod routes;
mod sessions;
mod single_manager;
mod skew;
mod three_managers;
