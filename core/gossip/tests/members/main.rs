//! Scenarios of many gossiping members in a simulated network.
//!
//! Each scenario runs with several seeds (`SIM_SEEDS=1000` for more); a failing seed is printed. A release build also
//! simulates a thousand and ten thousand members.
#![cfg(test)]

mod copies;
mod heartbeat;
mod memberlist;
mod protocol;
mod scale;
mod scenarios;
mod starving;
mod streams;
mod world;
