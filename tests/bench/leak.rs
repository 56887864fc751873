//! Deploys 2,000 times on one server, and fails if swarmd's memory still grows in the second half.
//!
//! Bounded buffers look like a leak until they are full. So the proxy's request log is filled first, and the first half fills the
//! daemon's: remembered requests, recent events and the histories of tasks and releases.

use crate::memory;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::short;
use crate::{interrupt, services};
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::docker::{Engine, IMAGE, add_http_echo};
use swarm_tests::http::Site;
use swarm_tests::http_load::Load;
use swarm_tests::metrics::{METRICS, read_metric};
use swarm_tests::pebble::Pebble;
use swarm_tests::{Host, Setup, World};

/// Only this group needs these programs.
pub const PROGRAMS: &[&str] = &["pebble"];

/// In each round, all stacks are deployed at the same time.
const STACKS: usize = 25;
const ROUNDS: usize = 80;
/// More than the request log keeps.
const FIRST_REQUESTS: usize = 25_000;
/// A deploy makes a task, a release, a container and an endpoint, and the record of each is larger than this.
const MAX_BYTES_PER_DEPLOY: f64 = 200.0;
/// The kernel counts whole pages, and an allocator keeps freed ones.
const MAX_HELPER_BYTES_PER_DEPLOY: f64 = 1_000.0;

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let world = World::new(&Setup::hosts(1))?;
    interrupt::register_world(&world);
    let rows = measure(&world);
    interrupt::unregister_world(&world);
    rows
}

fn measure(world: &World) -> Result<Vec<Row>> {
    let host = world.host(1);
    add_http_echo(world.dir())?;
    let _engine = Engine::start_on(host, world.dir())?;
    host.start_with(&["--metrics-addr", METRICS])?;
    host.ctl("init")?.ok()?;
    let ca = Pebble::start(world, Duration::from_secs(24 * 3_600))?;
    (0..STACKS).try_for_each(|stack| ca.set_addresses(&site_name(stack), &[&host.ip]))?;
    ca.configure(host)?;
    deploy_all(world, 0)?;
    let site = ca.site(&site_name(0), host)?;
    fill_request_log(&site)?;
    let load = Load::start(&[site])?;
    let mut daemon = Series::default();
    let mut helpers = Series::default();
    for round in 1..=ROUNDS {
        interrupt::check()?;
        deploy_all(world, round)?;
        daemon.0.push(heap_bytes(host)?);
        helpers.0.push(helper_bytes(host)?);
    }
    load.ensure_no_loss("a deploy")?;
    eprintln!("bench: bytes after each round: daemon {:?}, proxy and standby {:?}", daemon.0, helpers.0);
    Ok(vec![
        daemon.flat_row("the daemon's heap in use", MAX_BYTES_PER_DEPLOY)?,
        helpers.flat_row("anonymous memory of the proxy and the standby", MAX_HELPER_BYTES_PER_DEPLOY)?,
    ])
}

fn site_name(stack: usize) -> String {
    format!("site-{stack}.example.test")
}

fn fill_request_log(site: &Site) -> Result<()> {
    services::wait_for("the site responds", || Ok(site.version().is_ok()))?;
    let mut connection = site.connect()?;
    (0..FIRST_REQUESTS).try_for_each(|_| connection.post()?.ensure_status(200))
}

fn deploy_all(world: &World, round: usize) -> Result<()> {
    std::thread::scope(|scope| {
        let running: Vec<_> =
            (0..STACKS).map(|stack| scope.spawn(move || deploy(world, stack, round))).collect();
        running.into_iter().try_for_each(|one| one.join().unwrap_or_else(|e| std::panic::resume_unwind(e)))
    })
}

fn deploy(world: &World, stack: usize, round: usize) -> Result<()> {
    let file = world.dir().join(format!("stack-{stack}.yml"));
    let web = format!(
        "image: {IMAGE}, command: [http-echo, '8000', v{round:03}], x-ports: ['{}:8000/https']",
        site_name(stack)
    );
    std::fs::write(&file, format!("services:\n  web: {{{web}}}\n"))?;
    let words = format!("stack deploy --resolve-image never -c {} site-{stack}", file.display());
    world.host(1).ctl(&words)?.ok().map(drop)
}

fn heap_bytes(host: &Host) -> Result<f64> {
    let lines = read_metric(host, "swarmd_heap_bytes")?;
    let value = lines.first().and_then(|line| line.rsplit(' ').next());
    Ok(value.context("the daemon does not export the size of its heap")?.parse()?)
}

fn helper_bytes(host: &Host) -> Result<f64> {
    let helpers = memory::processes(&host.space, "swarmd-")?;
    ensure!(!helpers.is_empty(), "the host has neither a proxy nor a standby");
    helpers.into_iter().map(|pid| Ok(memory::anonymous(pid)? * 1e6)).sum()
}

/// Bytes after each round.
#[derive(Default)]
struct Series(Vec<f64>);

impl Series {
    /// The lowest value of each quarter. Requests in flight, and what is cleaned up now and then, do not raise it.
    fn floors(&self) -> Vec<f64> {
        self.0.chunks(ROUNDS / 4).map(|quarter| quarter.iter().copied().fold(f64::MAX, f64::min)).collect()
    }

    fn late_growth_per_deploy(&self) -> f64 {
        let floors = self.floors();
        (floors[3] - floors[2]) / (STACKS * ROUNDS / 4) as f64
    }

    fn flat_row(&self, what: &str, max_growth: f64) -> Result<Row> {
        let growth = self.late_growth_per_deploy();
        let floors: Vec<String> = self.floors().iter().map(|bytes| short(bytes / 1e6)).collect();
        let shown = format!("{} MB; in the second half {growth:+.0} bytes per deploy", floors.join(", "));
        ensure!(growth <= max_growth, "{what} keeps growing: {shown}");
        Ok(Row::new(&format!("2,000 deploys, by quarters: {what}"), shown))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_is_a_leak_and_a_buffer_that_fills_is_not() {
        let growth = |bytes: fn(usize) -> usize| {
            Series((0..ROUNDS).map(|round| bytes(round) as f64).collect()).late_growth_per_deploy()
        };
        assert_eq!(growth(|round| round * STACKS * 300), 300.0);
        assert_eq!(growth(|round| round.min(ROUNDS / 2) * 100_000 + round % 5 * 70_000), 0.0);
    }
}
