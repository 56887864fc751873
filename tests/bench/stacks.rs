//! Compares `swarmctl stack deploy` with Docker's client and swarm.

use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{Side, end, sides, wait_for};
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result};
use std::fmt::Write;
use std::time::Instant;
use swarm_tests::Host;

const SERVICES: usize = 20;
const ROUNDS: usize = 3;
const UNCHANGED_ROUNDS: usize = 10;

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (engines, [ours, peer]) = sides(rig)?;
    let first = rig.clusters()?.0.first().context("a host")?;
    let file = rig.world.dir().join("stack.yml");
    let mut text = String::from("version: '3.8'\nservices:\n");
    for number in 0..SERVICES {
        writeln!(
            text,
            "  s{number}: {{image: '{}', command: sleep 10000, stop_grace_period: 0s}}",
            ours.image
        )?;
    }
    std::fs::write(&file, text)?;
    let deploy = format!("stack deploy --resolve-image never -c {} many", file.display());
    let (mut our, mut their) = (Sample::default(), Sample::default());
    let round = |side: &Side<'_>, times: &mut Sample, deploy: &dyn Fn() -> Result<()>| {
        let begun = Instant::now();
        deploy()?;
        wait_for("all services run", || Ok(side.running()? == SERVICES))?;
        times.push_time(begun.elapsed());
        remove_stack(side)
    };
    in_turn(
        ROUNDS,
        |_| round(&ours, &mut our, &|| first.ctl(&format!("{deploy} -d"))?.ok().map(drop)),
        |_| round(&peer, &mut their, &|| peer.cli.docker(&deploy).map(drop)),
    )?;
    let unchanged = unchanged_row(first, &peer, &deploy)?;
    for side in [&ours, &peer] {
        remove_stack(side)?;
    }
    end([&ours, &peer])?;
    drop(engines);
    let what = format!("Stack of {SERVICES} services: `stack deploy` until all run");
    Ok(vec![Row::new(&what, our.range("ms")).beside_time(docker_name(), &our, &their), unchanged])
}

/// `swarmctl` waits for the verdict. Docker's client does not wait for anything.
fn unchanged_row(manager: &Host, peer: &Side<'_>, deploy: &str) -> Result<Row> {
    manager.ctl(deploy)?.ok()?;
    peer.cli.docker(deploy)?;
    wait_for("all services run", || Ok(peer.running()? == SERVICES))?;
    let mut our = Sample::default();
    let mut their = Sample::default();
    in_turn(
        UNCHANGED_ROUNDS,
        |_| record_time(&mut our, || manager.ctl(deploy)?.ok()),
        |_| record_time(&mut their, || peer.cli.docker(deploy)),
    )?;
    let what = format!("Stack of {SERVICES} services: `stack deploy` without changes");
    Ok(Row::new(&what, our.range("ms")).beside_time(docker_name(), &our, &their))
}

fn record_time<T>(times: &mut Sample, command: impl FnOnce() -> Result<T>) -> Result<()> {
    let begun = Instant::now();
    command()?;
    times.push_time(begun.elapsed());
    Ok(())
}

fn remove_stack(side: &Side<'_>) -> Result<()> {
    side.cli.docker("stack rm many")?;
    wait_for("no container is left", || Ok(side.containers()? == 0))
}
