//! Compares `swarmctl stack deploy` with Docker's client and swarm.

use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{Side, end, sides, wait_for};
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result};
use std::fmt::Write;
use std::time::Instant;

const SERVICES: usize = 20;
const ROUNDS: usize = 3;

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
        side.cli.docker("stack rm many")?;
        wait_for("no container is left", || Ok(side.containers()? == 0))
    };
    in_turn(
        ROUNDS,
        |_| round(&ours, &mut our, &|| first.ctl(&format!("{deploy} -d"))?.ok().map(drop)),
        |_| round(&peer, &mut their, &|| peer.cli.docker(&deploy).map(drop)),
    )?;
    end([&ours, &peer])?;
    drop(engines);
    let what = format!("Stack of {SERVICES} services: `stack deploy` until all run");
    Ok(vec![Row::new(&what, our.range("ms")).beside_time(docker_name(), &our, &their).ratio_at_most(1.0)])
}
