//! Runs a real cluster under random faults and checks what its clients saw. First faults happen on a schedule from a
//! seed. Then they end, and the cluster must recover in time. At last the clients' history must be linearizable, and
//! the invariants in `docs/development/invariants.md` must hold.
//!
//! `CHAOS_SEED=s CHAOS_SECONDS=n cargo test -p swarm-tests --test chaos -- --nocapture` runs one seed with faults for
//! n seconds. Without these variables, a short run with a fixed seed. Needs root.
//!
//! The module `soak` does the same for a whole application and its operator.
#![cfg(test)]

mod caller;
mod cut_off;
mod faults;
mod final_checks;
mod kernel;
mod monitor;
mod plan;
mod recorder;
mod roles;
mod run;
mod soak;
mod work;

use std::str::FromStr;

/// The seed and duration in `make test-full`.
const SEED: u64 = 1;
const SECONDS: usize = 20;

fn number<T: FromStr>(variable: &str) -> Option<T> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text:?} is not a number")))
}

#[test]
fn cluster_under_faults_keeps_its_invariants() {
    let seed = number("CHAOS_SEED").unwrap_or(SEED);
    let seconds = number("CHAOS_SECONDS").unwrap_or(SECONDS);
    run::run(seed, seconds);
}
