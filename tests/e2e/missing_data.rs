//! Tests that no task starts without the data that it had, and that none takes its data with it.

use crate::services::{all_run, container_of, form, swarm};
use crate::volume_data::{copies, create_database, create_service, deploy, in_volume};
use anyhow::{Result, ensure};
use std::fs;
use swarm_health::commands;
use swarm_tests::docker::{Engine, IMAGE, image};
use swarm_tests::fix::{Fix, finding, text};
use swarm_tests::{Setup, World, eventually, scenario};

const MISSING: &str = "service-data-missing";
const REMOVE_CONTAINERS: &str = "docker ps -aq | xargs -r docker rm -f";

#[test]
fn task_waits_for_lost_data_and_leaves_its_anonymous_volume() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let engines = form(w, 1)?;
        lost_volume_is_imported(w, &engines[0])?;
        lost_volume_is_forgotten(&engines[0])?;
        lost_directory_is_awaited(w, &engines[0])?;
        anonymous_volume_is_kept(w, &engines[0])
    });
}

fn lost_volume_is_imported(w: &World, engine: &Engine<'_>) -> Result<()> {
    let (host, archive) = (engine.host, w.dir().join("data.tar").display().to_string());
    create_database(host)?;
    all_run(host, "db", 1)?;
    in_volume(engine, "echo saved >rows")?;
    host.ctl(&format!("volume export --live data {archive}"))?.ok()?;

    // The daemon is stopped, so that it starts no container in between.
    host.stop()?;
    host.sh(&format!("{REMOVE_CONTAINERS} && docker volume rm data"))?.ok()?;
    host.start()?;
    finding(host, MISSING)?;
    ensure!(copies(host)? == "h1:missing");
    engine.docker("volume inspect data")?.fails()?;

    let import = Fix::new(MISSING, commands::import_volume("h1", "data"));
    Fix { words: &[("FILE", archive.as_str())], ..import }.clears_finding(host, host)?;
    all_run(host, "db", 1)?;
    ensure!(in_volume(engine, "cat rows")? == "saved");
    Ok(())
}

fn lost_volume_is_forgotten(engine: &Engine<'_>) -> Result<()> {
    let host = engine.host;
    host.ctl("service scale db=0")?.ok()?;
    eventually("the volume is deleted", || {
        host.sh(&format!("{REMOVE_CONTAINERS} && docker volume rm data"))?.ok()
    })?;
    swarm(host, "docker service scale -d db=1")?.ok()?;
    Fix::new(MISSING, commands::forget_volume("h1", "data")).clears_finding(host, host)?;
    all_run(host, "db", 1)?;
    ensure!(in_volume(engine, "ls")?.is_empty());
    host.ctl("service rm db")?.ok().map(drop)
}

fn lost_directory_is_awaited(w: &World, engine: &Engine<'_>) -> Result<()> {
    let (host, share, away) = (engine.host, w.dir().join("share"), w.dir().join("away"));
    fs::create_dir(&share)?;
    fs::write(share.join("rows"), "saved")?;
    // With the short syntax, the engine would create the directory.
    let service = format!(
        "image: {IMAGE}, command: sleep 1000, stop_grace_period: 1s, volumes: ['./share:/data'], \
         deploy: {{update_config: {{monitor: 1s}}, restart_policy: {{delay: 1s}}}}"
    );
    deploy(w, &format!("services: {{db: {{{service}}}}}"))?;

    host.stop()?;
    host.sh(REMOVE_CONTAINERS)?.ok()?;
    fs::rename(&share, &away)?;
    host.start()?;
    let found = finding(host, MISSING)?;
    ensure!(text(&found, "What").contains("/share\""), "{found:#}");
    ensure!(!share.exists(), "the directory was created");

    fs::rename(&away, &share)?;
    let container = container_of(host, "shop_db", "")?;
    ensure!(engine.docker(&format!("exec {container} cat /data/rows"))?.ok()? == "saved");
    Ok(())
}

fn anonymous_volume_is_kept(w: &World, engine: &Engine<'_>) -> Result<()> {
    let (host, image_file) = (engine.host, image(w.dir())?.display().to_string());
    engine.docker_args(&["import", "-c", "VOLUME /data", &image_file, "notes:test"])?.ok()?;
    create_service(host, "--name notes notes:test sh -c 'echo saved >/data/rows; exec sleep 1000'")?;
    let container = container_of(host, "notes", "")?;
    let volume = engine.docker_args(&["inspect", "-f", "{{(index .Mounts 0).Name}}", &container])?.ok()?;
    eventually("a rebalance skips the service", || {
        let shown = host.ctl("service rebalance")?.ok()?;
        ensure!(shown.contains("notes   skipped unless you name it"), "{shown}");
        Ok(())
    })?;

    host.ctl("service scale notes=0")?.ok()?;
    eventually("the container is removed", || engine.docker(&format!("inspect {container}"))?.fails())?;
    let read = format!("run --rm --network=none -v {volume}:/data {IMAGE} cat /data/rows");
    ensure!(engine.docker(&read)?.ok()? == "saved");
    Ok(())
}
