//! Tests moving, exporting, importing and removing the data of volumes.

use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, World, eventually, scenario, within};

const FILL: &str = "mkdir d; head -c 30000000 /dev/urandom >d/big; ln d/big hard; ln -s /etc link; mkfifo fifo; \
    dd if=/dev/null of=sparse bs=1M seek=9; chown -h 70:71 . link hard; chmod 2750 d";
const LIST: &str = "find . | sort | xargs stat -c '%N %A %u %g %h %Y'; md5sum hard sparse; du sparse";
/// An election, several attempts, and the start of a task.
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);

/// Runs a script in a container, in the volume `data`.
pub fn in_volume(engine: &Engine<'_>, script: &str) -> Result<String> {
    let script = format!("cd /data; {script}");
    engine
        .docker_args(&["run", "--rm", "--network=none", "-v", "data:/data", IMAGE, "sh", "-ec", &script])?
        .ok()
}

/// Creates a service that stops and restarts quickly. `words` are further flags, the image and the command.
pub fn create_service(manager: &Host, words: &str) -> Result<()> {
    let flags = "-d --no-resolve-image --stop-grace-period 1s --restart-delay 1s";
    swarm(manager, &format!("docker service create {flags} {words}"))?.ok().map(drop)
}

pub fn create_database(manager: &Host) -> Result<()> {
    create_service(
        manager,
        &format!("--name db --update-monitor 1s --mount src=data,dst=/data {IMAGE} sleep 1000"),
    )
}

/// Deploys the stack `shop`, and waits for it. Relative paths begin in `World::dir`.
pub fn deploy(w: &World, text: &str) -> Result<()> {
    let file = w.dir().join("compose.yml");
    std::fs::write(&file, text)?;
    w.host(1).ctl(&format!("stack deploy --resolve-image never -c {} shop", file.display()))?.ok().map(drop)
}

pub fn copies(manager: &Host) -> Result<String> {
    Ok(manager.ctl("volume ls --format {{.Node}}:{{.Status}}")?.ok()?.trim().replace('\n', ", "))
}

#[test]
fn volume_is_exported_imported_moved_and_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let engines = form(w, 2)?;
        let h1 = w.host(1);
        in_volume(&engines[0], FILL)?;
        let files = in_volume(&engines[0], LIST)?;
        let archive = w.dir().join("data.tar").display().to_string();
        h1.ctl(&format!("volume export --sparse --node h1 data {archive}"))?.ok()?;
        h1.ctl(&format!("volume import --node h2 data {archive}"))?.ok()?;
        h1.ctl(&format!("volume import data {archive}"))?.refused_naming(&[1], &["--replace"])?;
        h1.sh(&format!("truncate -s 1M {archive}"))?.ok()?;
        h1.ctl(&format!("volume import --replace data {archive}"))?.refused_naming(&[1], &["truncated"])?;
        h1.sh(&format!("head -c 10240 /dev/zero >{archive}"))?.ok()?;
        h1.ctl(&format!("volume import --replace data {archive}"))?.refused_naming(&[1], &["no entries"])?;
        create_database(h1)?;
        ensure!(all_run(h1, "db", 1)?[0].starts_with("db.1 h2 "));
        h1.ctl("volume export data -")?.refused_naming(&[1], &["in use", "--live"])?;
        h1.ctl("volume rm --force data")?.refused_naming(&[1], &["in use"])?;

        h1.ctl("volume move data h1")?.refused_naming(&[1], &["already has files"])?;
        engines[0].docker("volume rm data")?.ok()?;
        engines[1].run("mine", "-v data:/data")?;
        h1.ctl("volume move data h1")?.refused_naming(&[1], &["mine"])?;
        engines[1].docker("rm -f mine")?.ok()?;
        h1.ctl("volume move data h1")?.ok()?;
        ensure!(copies(h1)? == "h1:in use, h2:outdated");
        ensure!(in_volume(&engines[0], LIST)? == files);

        h1.ctl("volume export --node h2 data -")?.refused_naming(&[1], &["is outdated"])?;
        h1.ctl("volume rm data")?.refused_naming(&[1], &["--outdated"])?;
        h1.ctl("volume rm --outdated data")?.ok()?;
        eventually("only the current copy is left", || {
            let left = [engines[0].docker("volume ls -q")?.ok()?, engines[1].docker("volume ls -q")?.ok()?];
            ensure!(left[0].trim() == "data" && left[1].trim().is_empty(), "{left:?}");
            let size: u64 = h1.ctl("volume ls --format {{.SizeBytes}}")?.ok()?.trim().parse()?;
            ensure!((30_000_000..31_000_000).contains(&size), "{size}");
            Ok(())
        })
    });
}

#[test]
fn move_survives_the_death_of_the_leader_and_of_either_node() {
    scenario(Setup::hosts(2).quick_elections().never_retried(), |w| {
        let engines = form(w, 2)?;
        let h1 = w.host(1);
        create_database(h1)?;
        let mut home = if all_run(h1, "db", 1)?[0].starts_with("db.1 h1 ") { 1 } else { 2 };
        in_volume(&engines[home - 1], FILL)?;
        let attempts = || h1.log().matches("copying volumes to another node").count();
        for (round, victim) in [2, 2, 1].into_iter().enumerate() {
            let (files, before) =
                (in_volume(&engines[home - 1], &format!("touch round{round}; {LIST}"))?, attempts());
            home = 3 - home;
            eventually("the move begins", || h1.ctl(&format!("volume move --detach data h{home}"))?.ok())?;
            within(RECOVERY_LIMIT, "the copy begins", || {
                ensure!(attempts() > before);
                Ok(())
            })?;
            w.host(victim).kill()?;
            w.host(victim).start()?;
            within(RECOVERY_LIMIT, "the move completes", || {
                let copies = copies(h1)?;
                ensure!(copies == format!("h{home}:in use, h{}:outdated", 3 - home), "{copies}");
                Ok(())
            })?;
            ensure!(all_run(h1, "db", 1)?[0].starts_with(&format!("db.1 h{home} ")));
            ensure!(in_volume(&engines[home - 1], LIST)? == files);
        }
        Ok(())
    });
}

#[test]
fn move_to_a_node_where_the_task_cannot_run_stops_nothing_or_returns() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        // Each host has its own /run.
        h1.sh("mkdir -p /run/media/disk && touch /run/media/disk/licence")?.ok()?;
        h1.ctl("node update --availability pause h2")?.ok()?;
        let flags = "--name db --mount src=data,dst=/data --mount type=bind,src=/run/media/disk,dst=/disk \
            -p mode=host,published=8080,target=80";
        create_service(h1, &format!("{flags} {IMAGE} sh -ec 'test -e /disk/licence; exec sleep 1000'"))?;
        all_run(h1, "db", 1)?;
        h1.ctl("node update --availability active h2")?.ok()?;
        in_volume(&engines[0], "echo saved >rows")?;
        let container = container_of(h1, "db", "")?;
        let move_fails = |facts: &[&str]| h1.ctl("volume move data h2")?.refused_naming(&[1], facts);

        move_fails(&["stays on h1", "bind source path does not exist"])?;
        h2.sh("mkdir -p /run/media/disk")?.ok()?;
        engines[1].run("mine", "-p 8080:80")?;
        move_fails(&["stays on h1", "cannot open host port"])?;
        ensure!(container_of(h1, "db", "")? == container, "the container was replaced");

        engines[1].docker("rm -f mine")?.ok()?;
        move_fails(&["its tasks have returned to h1", "does not run on h2"])?;
        ensure!(all_run(h1, "db", 1)?[0].starts_with("db.1 h1 "));
        ensure!(copies(h1)? == "h1:in use, h2:outdated");
        ensure!(in_volume(&engines[0], "cat rows")? == "saved");
        Ok(())
    });
}

#[test]
fn external_volume_is_found_and_global_ones_are_listed_and_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (engines, h1) = (form(w, 2)?, w.host(1));
        in_volume(&engines[1], "echo saved >rows")?;
        // This makes the scheduler prefer h1.
        create_service(h1, &format!("--name busy --constraint node.hostname==h2 {IMAGE} sleep 1000"))?;
        all_run(h1, "busy", 1)?;
        let common = format!("image: {IMAGE}, command: sleep 1000, stop_grace_period: 1s");
        let stack = format!(
            "services:\n  db: {{{common}, volumes: ['data:/data']}}\n  \
             agent: {{{common}, volumes: ['cache:/cache'], deploy: {{mode: global}}}}\n\
             volumes: {{data: {{external: true}}, cache: {{}}}}"
        );
        deploy(w, &stack)?;
        ensure!(all_run(h1, "shop_db", 1)?[0].starts_with("shop_db.1 h2 "));

        let lists = |expected: &[&str]| -> Result<()> {
            let listed = h1.ctl("volume ls --format {{.Name}}@{{.Node}}")?.ok()?;
            let mut volumes: Vec<&str> = listed.lines().collect();
            volumes.sort_unstable();
            ensure!(volumes == expected, "{volumes:?}");
            Ok(())
        };
        let remove = "volume rm --node h2 shop_cache";
        h1.ctl(remove)?.refused_naming(&[1], &["in use"])?;
        h1.ctl("stack rm shop")?.ok()?;
        lists(&["data@h2", "shop_cache@h1", "shop_cache@h2"])?;
        eventually("the volume is removed", || h1.ctl(remove)?.ok())?;
        engines[1].docker("volume inspect shop_cache")?.fails()?;
        engines[0].docker("volume inspect shop_cache")?.ok()?;
        lists(&["data@h2", "shop_cache@h1"])
    });
}
