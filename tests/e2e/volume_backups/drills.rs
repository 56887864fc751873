//! Destroys the host of a database, and the only server of a site. Each recovery is one command.

use super::{RARELY, await_status, backed_up, files_stack, read_volume, wipe};
use crate::code;
use crate::services::wait_for_engines;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::backups::{
    PASSWORD, Repository, database_container, in_database, postgres_service, program_mounts, query,
};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{Fix, ensure_healthy};
use swarm_tests::pebble::Pebble;
use swarm_tests::project::Project;
use swarm_tests::{Host, Setup, World, eventually, scenario};

const SHOP: &str = "shop.example.test";

/// A built site. Its hook creates the table `{prefix}_hook`, and a job that it depends on creates `{prefix}_job`.
fn deploy_shop(w: &World, project: &Project<'_>, node: &Host, prefix: &str, routes: &str) -> Result<()> {
    let create = |table| {
        format!(
            "[/bin/busybox, sh, /scripts/pg, psql, -h, db, -c, 'create table if not exists {prefix}_{table} (n int)']"
        )
    };
    let common = format!("volumes: [{}], stop_grace_period: 0s", program_mounts(w)?.join(", "));
    let text = format!(
        "services:
  db: {{{}, deploy: {{update_config: {{monitor: 1s}}, placement: {{constraints: [node.labels.disk==ssd, node.hostname=={}]}}}}}}
  migrate: {{image: {IMAGE}, {common}, command: {}, restart: 'no', depends_on: {{db: {{condition: service_healthy}}}}}}
  web: {{build: ., {common}, x-ports: [{routes}], pre_start: [{{command: {}}}], deploy: {{update_config: {{monitor: 1s}}}},
    depends_on: {{db: {{condition: service_healthy}}, migrate: {{condition: service_completed_successfully}}}}}}
volumes: {{data: {{{RARELY}}}}}",
        postgres_service(w)?,
        node.name,
        create("job"),
        create("hook")
    );
    project.write("compose.yaml", &text)?;
    project.ctl("stack deploy --resolve-image never shop")?.ok().map(drop)
}

/// The backup has a row, and lacks the tables of the last release.
fn run_shop(w: &World, project: &Project<'_>, node: &Host, routes: &str) -> Result<()> {
    project.ctl(&format!("node update --label-add disk=ssd {}", node.name))?.ok()?;
    deploy_shop(w, project, node, "first", routes)?;
    await_status(project.host, "current")?;
    query(node, "insert into first_hook values (42)")?;
    project.ctl("volume backup shop_data")?.ok()?;
    project.write("page", "two")?;
    deploy_shop(w, project, node, "second", routes)
}

fn ensure_restored_and_migrated(node: &Host) -> Result<()> {
    let rows = eventually("the database responds", || {
        query(node, "table first_hook union table second_hook union table second_job")
    })?;
    ensure!(rows == "42", "{rows}");
    Ok(())
}

pub(super) fn cut_power(engine: &Engine<'_>) -> Result<()> {
    engine.host.fail()?;
    engine.host.kill_proxies()?;
    engine.host.sh("docker ps -q | xargs -r docker kill")?.ok().map(drop)
}

pub(super) fn start_engines(w: &World) -> Result<Vec<Engine<'_>>> {
    w.hosts().iter().map(|host| Engine::start_on(host, w.dir())).collect()
}

fn await_saved_state(manager: &Host) -> Result<()> {
    let now = manager.sh("date -u +%FT%TZ")?.ok()?;
    manager.ctl("node update --label-add saved=yes self")?.ok()?;
    eventually("the changed state has a backup", || {
        let listed = manager.ctl("volume backups --format {{.Volume}}@{{.CreatedAt}}")?.ok()?;
        listed
            .lines()
            .filter_map(|line| line.strip_prefix('@'))
            .any(|time| *time >= *now)
            .then_some(())
            .context("not yet")
    })
}

mod slow {
    use super::*;

    #[test]
    fn lost_database_host_is_replaced_and_its_copy_stays_idle() {
        scenario(Setup::hosts(3).never_retried(), |w| {
            let [manager, new, old] = [1, 2, 3].map(|number| w.host(number));
            let engines = start_engines(w)?;
            w.form(&["manager", "manager"])?;
            wait_for_engines(manager, 3)?;
            Repository::directory(w)?.configure(manager)?;
            let project = Project::new(manager, w.dir(), "shop")?;
            run_shop(w, &project, old, "")?;
            manager.ctl("node replace --yes h3 h2")?.refused_naming(&[code::FAILED], &["is ready"])?;

            cut_power(&engines[2])?;
            let advice = commands::replace_node("h3");
            Fix::new("service-unplaced", advice.clone()).find(manager)?;
            Fix::new("node-down", advice.clone()).find(manager)?;
            let words = advice.replace("swarmctl ", "").replace("NODE", "h2");
            let asked = project.ctl(&words)?;
            ensure!(asked.stdout.contains(" ago)"), "{}", asked.stdout);
            asked.refused_naming(&[code::USAGE], &["--yes"])?;
            eprintln!("{}", project.ctl(&format!("{words} --yes"))?.ok()?);
            ensure_restored_and_migrated(new)?;

            let returned = old.sh("date +%s")?.ok()?;
            old.recover()?;
            eventually("the old host has removed its tasks", || {
                old.sh("test -z \"$(docker ps -aq)\"")?.ok()
            })?;
            let starts =
                old.sh(&format!("docker events --since {returned} --until 0s -f event=start"))?.ok()?;
            ensure!(!starts.contains("shop_db") && database_container(old)?.is_empty(), "{starts}");
            read_volume(old, "shop_data", "PG_VERSION").map(drop)
        });
    }

    #[test]
    fn only_server_returns_from_s3_at_another_address() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            let [old, new] = [1, 2].map(|number| w.host(number));
            let ca = Pebble::start(w, Duration::from_secs(90 * 24 * 3_600))?;
            ca.set_addresses(SHOP, &[&old.ip])?;
            let engines = start_engines(w)?;
            w.form_first(1, &[])?;
            wait_for_engines(old, 1)?;
            ca.configure(old)?;
            let repository = Repository::s3(w)?;
            repository.configure(old)?;
            run_shop(w, &Project::new(old, w.dir(), "shop")?, old, &format!("'{SHOP}:80/https'"))?;
            await_saved_state(old)?;
            cut_power(&engines[0])?;
            let snapshots = || repository.restic(new, "list --no-lock snapshots")?.ok();
            let before = snapshots()?;

            new.start()?;
            eprintln!("{}", Project::new(new, w.dir(), "empty")?.ctl(&repository.restore())?.ok()?);
            let site = ca.site(SHOP, new)?;
            ensure!(site.connect()?.get("/", "")?.body == "two" && ca.issued() == 1);
            ensure_restored_and_migrated(new)?;

            new.ctl("volume backup")?.refused_naming(&[code::FAILED], &["paused"])?;
            ensure!(snapshots()? == before, "a restored cluster has changed the repository");
            ca.set_addresses(SHOP, &[&new.ip])?;
            Fix::new("backups-paused", commands::resume_backups()).run(new, new)?;
            new.ctl("volume backup")?.ok()?;
            eventually("doctor finds nothing", || ensure_healthy(new))
        });
    }

    #[test]
    fn drill_takes_a_former_password_and_fails_for_a_volume_without_a_backup() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let stack = files_stack(RARELY, "h1").replace(&format!("logs: {{{RARELY}}}"), "logs: {}");
            let (_engines, repository) = backed_up(w, &stack)?;
            in_database(host, "echo saved >/data/a")?;
            host.ctl("volume backup")?.ok()?;
            wipe(host)?;
            let file = w.dir().join("password");
            std::fs::write(&file, "another-password")?;
            repository.restic(host, "unlock --remove-all")?.ok()?;
            repository.restic(host, &format!("key passwd --new-password-file {}", file.display()))?.ok()?;
            std::fs::write(&repository.credentials, "RESTIC_PASSWORD=another-password")?;
            std::fs::write(&file, PASSWORD)?;

            let drill = format!("{} --drill", repository.restore());
            host.ctl(&drill)?.refused_naming(&[code::FAILED], &["--passphrase-file"])?;
            host.ctl(&format!("{drill} --passphrase-file {}", file.display()))?
                .refused_naming(&[code::FAILED], &["no backup: shop_logs"])?;
            ensure!(read_volume(host, "shop_data", "a")? == "saved");
            Ok(())
        });
    }

    #[test]
    fn host_that_kept_its_volumes_returns_with_them() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let (_engines, repository) = backed_up(w, &files_stack(RARELY, "h1"))?;
            await_saved_state(host)?;
            in_database(host, "echo newer >/data/a")?;
            host.ctl("leave --force")?.ok()?;

            host.ctl(&repository.restore())?.refused_naming(&[code::FAILED], &["--no-restore h1 h1"])?;
            let drill = host.ctl(&format!("{} --drill", repository.restore()))?;
            ensure!(!drill.stdout.contains("rejoin"), "{}", drill.stdout);
            drill.fails()?;
            let repeated = host.ctl(&repository.restore())?;
            ensure!(repeated.stdout.contains("node replace OLD h1"), "{}", repeated.stdout);
            repeated.fails()?;
            host.ctl("node replace --yes --no-restore h1 h1")?.ok()?;
            let without_node = host.ctl("node replace --yes --no-restore h1 h1")?.ok()?;
            ensure!(without_node.contains("volume adopt h1 --from h1"), "{without_node}");
            host.ctl("volume adopt h1 --from h1")?.ok()?;
            host.ctl("update --scheduling resume")?.ok()?;
            crate::services::all_run(host, "shop_db", 1)?;
            ensure!(read_volume(host, "shop_data", "a")? == "newer");
            Ok(())
        });
    }
}
