//! Measures the backups of a PostgreSQL under pgbench, at 100 MB and at 1 GB.

use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, short};
use crate::{interrupt, memory};
use anyhow::{Context, Result};
use std::time::{Duration, Instant};
use swarm_tests::backups::{Repository, database_container, in_database, postgres_service};
use swarm_tests::docker::Engine;
use swarm_tests::run::run;
use swarm_tests::{Host, Setup, World, eventually};

/// Only this group needs these programs.
pub const PROGRAMS: &[&str] = &["restic", "psql"];
const ROUNDS: usize = 5;
/// Each unit of pgbench's scale takes 15 MB.
const SCALES: [u32; 2] = [7, 70];
const LIMIT: Duration = Duration::from_secs(240);

#[derive(Default)]
struct Costs {
    pause: Sample,
    plain_pause: Sample,
    peak_mb: f64,
}

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let world = World::new(&Setup::hosts(2))?;
    interrupt::register_world(&world);
    let rows = measure(&world);
    interrupt::unregister_world(&world);
    rows
}

fn measure(world: &World) -> Result<Vec<Row>> {
    let manager = world.host(1);
    let _engine = Engine::start_on(world.host(2), world.dir())?;
    world.form(&["worker"])?;
    let repository = Repository::directory(world)?;
    repository.configure(manager)?;
    let file = world.dir().join("stack.yml");
    let policy = "x-backup: {schedule: '0 0 29 2 *', max_pause: 1m}";
    std::fs::write(
        &file,
        format!("services: {{db: {{{}}}}}\nvolumes: {{data: {{{policy}}}}}", postgres_service(world)?),
    )?;
    manager.ctl(&format!("stack deploy --resolve-image never -c {} shop", file.display()))?.ok()?;
    back_up(manager)?;
    let small = under_load(world, SCALES[0])?;
    let large = under_load(world, SCALES[1])?;
    let uploaded_kb = unchanged_upload_kb(manager, &repository)?;
    let megabytes = |costs: &Costs| format!("{} MB", short(costs.peak_mb));
    Ok(vec![
        Row::time("Backup of a busy 1 GB PostgreSQL: pause", &large.pause).beside_time(
            "`docker pause` and `cp -a`",
            &large.pause,
            &large.plain_pause,
        ),
        Row::new("Backup of an unchanged 1 GB volume: upload", format!("{} KB", short(uploaded_kb))),
        Row::new("Backup of 1 GB: peak memory of the node's swarmd, without restic", megabytes(&large))
            .beside("with 100 MB", megabytes(&small), large.peak_mb / small.peak_mb),
    ])
}

fn under_load(world: &World, scale: u32) -> Result<Costs> {
    let [manager, node] = [1, 2].map(|number| world.host(number));
    eventually("the tables are filled", || {
        in_database(node, &format!("sh /scripts/pg pgbench -iq -s {scale}"))
    })?;
    let load = in_database(node, "sh /scripts/pg pgbench -n -c 4 -T 3600 >/dev/null 2>&1 & echo $!")?;
    let mut costs = Costs::default();
    memory::forget_peak(node.daemon_pid()?)?;
    for _ in 0..ROUNDS {
        back_up(manager)?;
        let pauses = manager.ctl("volume backups shop_data --format {{.PauseMs}}")?.ok()?;
        costs.pause.push(pauses.lines().last().context("no backup")?.parse()?);
        costs.plain_pause.push_time(plain_copy(world, node)?);
    }
    costs.peak_mb = memory::peak(node.daemon_pid()?)?;
    in_database(node, &format!("kill {load}"))?;
    Ok(costs)
}

fn plain_copy(world: &World, node: &Host) -> Result<Duration> {
    let id = database_container(node)?;
    let source = node.sh("docker volume inspect -f '{{.Mountpoint}}' shop_data")?.ok()?;
    let copy = world.dir().join("copy");
    let began = Instant::now();
    node.sh(&format!("docker pause {id} && cp -a {source} {} && docker unpause {id}", copy.display()))?
        .ok()?;
    let took = began.elapsed();
    std::fs::remove_dir_all(copy)?;
    Ok(took)
}

fn unchanged_upload_kb(manager: &Host, repository: &Repository) -> Result<f64> {
    let size = || {
        anyhow::Ok(manager.sh(&format!("du -sb {} | cut -f 1", repository.location))?.ok()?.parse::<f64>()?)
    };
    manager.ctl("service scale shop_db=0")?.ok()?;
    back_up(manager)?;
    back_up(manager)?;
    let before = size()?;
    back_up(manager)?;
    Ok((size()? - before) / 1e3)
}

fn back_up(manager: &Host) -> Result<String> {
    run(manager.ctl_command(&["volume", "backup", "shop_data"])?, LIMIT)?.ok()
}
