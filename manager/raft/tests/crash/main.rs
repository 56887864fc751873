//! Kills a manager's log at any moment or cuts its power, and checks that nothing acknowledged is lost.
//!
//! The tests are short by default. `CRASH_ROUNDS=200` runs 200 rounds of each kind. `CRASH_SEED` repeats a run (except
//! for its timing). Rounds with a power cut or a full disk mount ext4 images and need root.
//!
//! `CRASH_CONTROL=1` checks the tests themselves: it runs the power cuts with an fdatasync that does nothing (by
//! strace), and fails if no loss is found.
#![cfg(test)]

mod child;
mod disk;
mod kill;
mod model;
mod node;
mod power;
mod rig;
