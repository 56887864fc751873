//! Decides the next steps of a release, and its verdict.
//!
//! The leader calls [`next`] after each change, takes the actions, and calls it again until the release ends. The result depends on the
//! steps and on facts about their services, so a new leader continues where the last one stopped. Below `RELEASE_RUNS_LEVEL`, `swarmctl`
//! does the same with facts from the API.
//!
//! One decision reads in this order:
//!
//! 1. `health`: how far the service of a step that was taken has got.
//! 2. `turn`: whether a pending step may be taken. `takeover` looks for containers that must exit first.
//! 3. `group`: the services that stop or roll back with one that has failed. `handback` restores those that made way for it.
//! 4. `decide`: the actions and the verdict. `patience` ends the waits that make no progress.
//!
//! `progress` describes the same for users, and `single` judges the `service` commands by it. The crate is `no_std`, so it has no I/O, clocks or randomness.
#![no_std]

extern crate alloc;

mod action;
mod decide;
mod facts;
mod group;
mod handback;
mod health;
mod patience;
mod progress;
mod single;
mod takeover;
#[cfg(test)]
mod tests;
mod turn;

pub use action::Action;
pub use decide::{Next, after_rejection, next};
pub use facts::{HookFacts, ServiceFacts, StackFacts, TaskFacts};
pub use health::{MAX_FAILURES, unexpected_exits};
pub use patience::Patience;
pub use progress::progress;
pub use single::{ServiceResult, judge_service};
