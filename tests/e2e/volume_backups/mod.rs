//! Tests backups into a restic repository, and the ways back from them.

mod access;
mod consistency;
mod drills;
mod faults;
mod migrations;
mod pauses;
mod restore_points;
mod server_project;

use crate::code;
use crate::services::form;
use anyhow::{Context, Result, ensure};
use swarm_tests::backups::{Repository, database_container, in_database};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::ensure_healthy;
use swarm_tests::{Host, Output, Setup, World, eventually, scenario};

/// No backup but the first runs by itself.
const RARELY: &str = "x-backup: '0 0 29 2 *'";

/// The service `db` has the volumes `data` and `logs`. `volume` has their keys.
fn files_stack(volume: &str, node: &str) -> String {
    format!(
        "services:\n  db: {{image: {IMAGE}, command: httpd -f -h /data, stop_grace_period: 0s, volumes: [data:/data, logs:/logs], \
         deploy: {{update_config: {{monitor: 1s}}, placement: {{constraints: [node.hostname=={node}]}}}}}}\n\
         volumes: {{data: {{{volume}}}, logs: {{{volume}}}}}"
    )
}

fn deploy(w: &World, text: &str) -> Result<Output> {
    let file = w.dir().join("stack.yml");
    std::fs::write(&file, text)?;
    w.host(1).ctl(&format!("stack deploy --resolve-image never -c {} shop", file.display()))
}

/// A cluster whose stack has had its first backup.
fn backed_up<'w>(w: &'w World, stack: &str) -> Result<(Vec<Engine<'w>>, Repository)> {
    let engines = form(w, w.hosts().len())?;
    let repository = Repository::directory(w)?;
    repository.configure(w.host(1))?;
    deploy(w, stack)?.ok()?;
    await_status(w.host(1), "current")?;
    Ok((engines, repository))
}

fn await_status(manager: &Host, status: &str) -> Result<()> {
    eventually(&format!("the backup is {status}"), || {
        let listed =
            manager.ctl("volume ls --format {{.Name}}={{.Backup.Status}}:{{.Backup.Error}}")?.ok()?;
        ensure!(listed.contains(&format!("shop_data={status}:")), "{listed}");
        Ok(())
    })
}

fn backup_ids(manager: &Host) -> Result<Vec<String>> {
    Ok(manager.ctl("volume backups -q shop_data")?.ok()?.lines().map(String::from).collect())
}

fn read_volume(host: &Host, volume: &str, file: &str) -> Result<String> {
    host.sh(&format!("cat $(docker volume inspect -f '{{{{.Mountpoint}}}}' {volume})/{file}"))?.ok()
}

/// Makes the only host an empty server again.
fn wipe(host: &Host) -> Result<()> {
    host.ctl("leave --force")?.ok()?;
    eventually("the volumes are deleted", || {
        host.sh("docker volume rm -f shop_data shop_logs")?.ok().map(drop)
    })
}

#[test]
fn restore_returns_both_volumes_of_a_task_and_keeps_the_current_data() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let _engines = form(w, 1)?;
        deploy(w, &files_stack("", "h1"))?.ok()?;
        let report = host.ctl("doctor")?;
        ensure!((report.stdout + &report.stderr).contains("no backup: shop_data and shop_logs"));
        in_database(
            host,
            "echo old | tee /data/a >/logs/a; ln /data/a /data/b; mkfifo /data/c; chown -R 7:8 /data; chmod 750 /data",
        )?;
        let describe = "stat -c '%n %F %a %u:%g %h %Y' /data /data/*; cat /data/a /logs/a";
        let before = in_database(host, describe)?;
        let container = database_container(host)?;

        deploy(w, &files_stack(RARELY, "h1"))?.refused_naming(&[code::FAILED], &["--backup-repository"])?;
        let unmounted = Repository::new(w, format!("{}/share/backups", w.dir().display()), "")?;
        ensure!(unmounted.configure(host).is_err_and(|e| format!("{e:#}").contains("share does not exist")));
        let repository = Repository::directory(w)?;
        repository.configure(host)?;
        deploy(w, &files_stack(RARELY, "h1"))?.ok()?;
        await_status(host, "current")?;
        host.ctl("service scale shop_db=2")?.refused_naming(&[code::FAILED], &["swarm.share-volumes"])?;
        deploy(w, &files_stack(RARELY, "h1").replace("deploy: {", "deploy: {replicas: 2, "))?
            .refused_naming(&[code::FAILED], &["swarm.share-volumes"])?;
        ensure!(database_container(host)? == container, "x-backup has replaced the container");
        ensure!(repository.restic(host, "dump --tag volume=shop_data latest /shop_data/a")?.ok()? == "old");

        in_database(host, "echo new | tee /data/a /data/d >/logs/a")?;
        let output = host.ctl("volume restore shop_data")?.ok()?;
        await_status(host, "current")?;
        ensure!(in_database(host, describe)? == before);
        let kept = output
            .split([' ', '`'])
            .find(|word| word.starts_with("shop_data-before-"))
            .context("no kept volume")?;
        ensure!(read_volume(host, kept, "d")? == "new");
        host.ctl(&format!("volume rm {kept}"))?.ok()?;
        eventually("doctor finds nothing", || ensure_healthy(host))
    });
}
