//! The soak: a seeded operator runs a site with a database, under constant load and random faults. It checks only what a user can see.
//!
//! In each round, the operator does one or two things at once, and a fault may strike. The cluster must then converge, so that a
//! problem belongs to one round. A seed fixes the rounds, but not the timing within them. `tests/README.md` lists the checks.

mod alarms;
mod cluster;
mod exceptions;
mod growth;
mod health;
mod journal;
mod operator;
mod orders;
mod plan;
mod releases;
mod rounds;
mod server;
mod source;
mod visitors;

use crate::number;
use anyhow::{Context, Result, ensure};
use cluster::{Cluster, LAPTOP, SERVERS};
use journal::Journal;
use rounds::Soak;
use std::thread;
use std::time::{Duration, Instant};
use swarm_tests::{Setup, World};
use visitors::Visitor;

/// The duration in `make test-full`.
const MINUTES: u64 = 5;
/// The time for the cluster to converge.
const HEALS: Duration = Duration::from_secs(150);

struct Settings {
    seed: u64,
    minutes: u64,
    /// Only the rounds with all of these words in their description are played.
    only: String,
}

#[test]
fn site_survives_a_random_operator_and_faults() {
    let settings = Settings {
        seed: number("SOAK_SEED").unwrap_or(crate::SEED),
        minutes: number("SOAK_MINUTES").unwrap_or(MINUTES),
        only: std::env::var("SOAK_ONLY").unwrap_or_default(),
    };
    let Settings { seed, minutes, only } = &settings;
    let command = format!("make soak SEED={seed} MINUTES={minutes} ONLY={only:?}");
    println!("{command}");
    let setup = Setup::hosts(LAPTOP).quick_elections().never_retried();
    swarm_tests::scenario(setup, |world| run(world, &settings).context(command));
}

fn run(world: &World, settings: &Settings) -> Result<()> {
    let journal = Journal::new(settings.seed)?;
    let cluster = Cluster::form(world)?;
    let visitors = Visitor::all(&cluster.sites);
    let spared = 1 + (settings.seed % SERVERS as u64) as usize;
    let soak = Soak::begin(&cluster, &visitors, &journal, spared)?;
    journal.check(under_load(&cluster, &visitors, &journal, || play(soak, &journal, settings)));
    println!("{:#?}", journal.recorder.tally());
    let problems = journal.recorder.problems();
    if problems.is_empty() {
        return Ok(std::fs::remove_dir_all(&journal.directory)?);
    }
    journal.save_logs(&cluster)?;
    anyhow::bail!("the logs are in {}\n{}", journal.directory.display(), problems.join("\n"))
}

fn play(mut soak: Soak<'_, '_>, journal: &Journal, settings: &Settings) -> Result<()> {
    const MAX_ROUNDS: usize = 100_000;
    let end = Instant::now() + Duration::from_secs(60 * settings.minutes);
    let mut played = 0;
    for (number, round) in (1..MAX_ROUNDS).zip(plan::rounds(settings.seed)) {
        let description = format!("#{number}: {:?} {:?}", round.actions, round.fault);
        if Instant::now() < end && settings.only.split_whitespace().all(|word| description.contains(word)) {
            journal.say(&description);
            soak.play(&round).inspect_err(|_| soak.show_cluster()).context(description)?;
            played += 1;
        }
    }
    ensure!(played > 0, "no round was played");
    journal.say(&format!("{played} rounds; the database has {} acknowledged rows", soak.orders.count()));
    journal.check(soak.growth.check());
    match settings.only.is_empty() {
        true => soak.have_long_outage(),
        false => Ok(()),
    }
}

fn under_load(
    cluster: &Cluster<'_>,
    visitors: &[Visitor],
    journal: &Journal,
    play: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    thread::scope(|scope| {
        let player = scope.spawn(play);
        visit(cluster, visitors, journal, || player.is_finished());
        join(player)
    })
}

fn visit(cluster: &Cluster<'_>, visitors: &[Visitor], journal: &Journal, is_over: impl Fn() -> bool + Sync) {
    thread::scope(|scope| {
        for visitor in visitors {
            scope.spawn(|| visitor.visit_until(&is_over));
        }
        health::watch_doctor(cluster, visitors, journal, &is_over);
    });
}

fn join<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
