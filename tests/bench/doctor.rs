//! Measures `doctor` in a healthy cluster, and right after hosts were cut off: one of three, and five of fifty.

use crate::interrupt;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use anyhow::{Result, ensure};
use std::time::Instant;
use swarm_tests::{Host, Setup, World, eventually};

const ROUNDS: usize = 5;

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let [three, fifty] = [(3, 1), (50, 5)].map(|(hosts, lost)| -> Result<Vec<Row>> {
        let world = World::new(&Setup::hosts(hosts).quick_elections())?;
        interrupt::register_world(&world);
        let measured = measure(&world, lost);
        interrupt::unregister_world(&world);
        let (healthy, broken) = measured?;
        Ok(vec![
            Row::time(&format!("`swarmctl doctor`, {hosts} hosts"), &healthy),
            Row::time(&format!("`swarmctl doctor`, {hosts} hosts, {lost} just disconnected"), &broken),
        ])
    });
    Ok([three?, fifty?].concat())
}

/// Returns the times of `doctor` in the healthy cluster, and right after the last `lost` hosts were cut off. The first three hosts are
/// managers, the others workers.
fn measure(world: &World, lost: usize) -> Result<(Sample, Sample)> {
    let hosts = world.hosts();
    let mut roles = vec!["manager"; 2];
    roles.resize(hosts.len() - 1, "worker");
    world.form(&roles)?;
    let first = world.host(1);
    // Nothing here answers names of the outside, which `doctor` would report.
    first.ctl("network create --attachable --internal checked")?.ok()?;
    hosts.iter().try_for_each(|host| host.ctl("run -d --network checked -- sleep 10000")?.ok().map(drop))?;
    eventually("the cluster is healthy", || doctor(first)?.1.ok().map(drop))?;
    let (mut healthy, mut broken) = (Sample::default(), Sample::default());
    for _ in 0..ROUNDS {
        interrupt::check()?;
        let (took, output) = doctor(first)?;
        output.ok()?;
        healthy.push(took);
    }
    let cut_off = &hosts[hosts.len() - lost..];
    cut_off.iter().try_for_each(|host| host.sh("ip link set eth0 down")?.ok().map(drop))?;
    let (took, output) = doctor(first)?;
    ensure!(output.code == 1 && !output.stdout.is_empty(), "nothing was found: {output}");
    broken.push(took);
    eventually("doctor names exactly the hosts that are cut off", || {
        let found = doctor(first)?.1.stdout;
        let names = |host: &Host| found.split(|c: char| !c.is_alphanumeric()).any(|word| word == host.name);
        let named: Vec<&str> =
            hosts[1..].iter().filter(|host| names(host)).map(|host| host.name.as_str()).collect();
        ensure!(named.len() == lost && cut_off.iter().all(names), "{named:?}: {found}");
        Ok(())
    })?;
    Ok((healthy, broken))
}

/// Runs `doctor`. Returns its time in milliseconds, which includes entering the host's namespaces, and its output.
fn doctor(host: &Host) -> Result<(f64, swarm_tests::run::Output)> {
    let begun = Instant::now();
    let output = host.ctl("doctor")?;
    Ok((begun.elapsed().as_secs_f64() * 1e3, output))
}
