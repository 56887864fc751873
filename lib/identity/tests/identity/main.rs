//! Tests of this crate's public API, on loopback and in temporary directories.
#![cfg(test)]

mod address;
mod ca;
mod connections;
mod disk;
mod floods;
mod handshake;
mod hostile;
mod raw_http2;
mod reload;
mod rotation;
mod support;
mod token;
mod unauthenticated;
