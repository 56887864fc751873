//! Tests a real PostgreSQL whose files are in a directory that all hosts share. Its lock file does not keep out a second container.

use crate::services::{all_run, form};
use crate::volume_data::deploy;
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, World, eventually, scenario};

const DRAINS: usize = 10;
/// The rows that each server must acknowledge before its node is drained.
const MIN_ROWS: usize = 10;
/// The user `nobody`. PostgreSQL does not run as root.
const USER: u32 = 65534;
/// The container takes the programs and their libraries from the machine.
const SYSTEM_PATHS: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/passwd"];
pub const SERVER: &str = "if ! test -e /data/PG_VERSION; then initdb -U test --no-locale --no-sync; \
    echo host all all all trust >>/data/pg_hba.conf; fi; exec postgres -h 0.0.0.0 -k \"\"";

/// Reaches the database through its published port.
struct Client<'a> {
    host: &'a Host,
    programs: &'a str,
    acknowledged: Mutex<Vec<usize>>,
    is_stopped: AtomicBool,
}

impl Client<'_> {
    fn query(&self, sql: &str) -> Result<String> {
        let psql = format!("{}/psql -XqAt -h {} -U test -d postgres", self.programs, self.host.ip);
        self.host.sh(&format!("PGCONNECT_TIMEOUT=2 timeout 10 {psql} -c '{sql}'"))?.ok()
    }

    fn insert_until_stopped(&self) {
        for row in (0..usize::MAX).take_while(|_| !self.is_stopped.load(Ordering::Relaxed)) {
            if self.query(&format!("insert into orders values ({row})")).is_ok() {
                self.acknowledged.lock().push(row);
            }
        }
    }

    fn wait_for_more_rows(&self) -> Result<()> {
        let before = self.acknowledged.lock().len();
        eventually("the database acknowledges rows", || {
            let added = self.acknowledged.lock().len() - before;
            ensure!(added >= MIN_ROWS, "only {added}");
            Ok(())
        })
    }

    fn lost_rows(&self) -> Result<Vec<usize>> {
        let listed = eventually("the database responds", || self.query("select id from orders"))?;
        let stored: BTreeSet<usize> = listed.lines().map(str::parse).collect::<Result<_, _>>()?;
        Ok(self.acknowledged.lock().iter().copied().filter(|row| !stored.contains(row)).collect())
    }
}

/// The directory with the programs of the newest installed version.
pub fn find_programs(host: &Host) -> Result<String> {
    let found = host.sh("ls /usr/lib/postgresql/*/bin/initdb | sort -V | tail -n 1")?.ok()?;
    Ok(found.strip_suffix("/initdb").context("no initdb (package postgresql)")?.to_owned())
}

/// The keys of a service that runs PostgreSQL's programs in `script`.
pub fn postgres_keys(w: &World, programs: &str, script: &str) -> Result<String> {
    w.host(1).sh(&format!("install -d -o {USER} -m 700 {}/share", w.dir().display()))?.ok()?;
    let system = SYSTEM_PATHS.into_iter().filter(|path| Path::new(path).exists());
    let mounts = system.map(|path| format!("'{path}:{path}:ro'")).collect::<Vec<_>>().join(", ");
    Ok(format!(
        "image: {IMAGE}, command: [sh, -ec, '{script}'], user: '{USER}', stop_signal: SIGINT, \
         environment: {{PGDATA: /data, PATH: '{programs}:/bin'}}, volumes: ['./share:/data', {mounts}]"
    ))
}

/// The service has no `update_config`, so the defaults must keep its data safe.
fn deploy_database(w: &World, programs: &str) -> Result<()> {
    let server = postgres_keys(w, programs, SERVER)?;
    let service = format!(
        "{server}, ports: ['5432:5432'], deploy: {{placement: {{constraints: [node.role==worker]}}}}"
    );
    deploy(w, &format!("services: {{db: {{{service}}}}}"))
}

fn node_of_database(manager: &Host) -> Result<String> {
    let tasks = all_run(manager, "shop_db", 1)?;
    Ok(tasks[0].split(' ').nth(1).context("the task has no node")?.to_owned())
}

fn drain_repeatedly(manager: &Host, client: &Client<'_>) -> Result<()> {
    client.wait_for_more_rows()?;
    for round in 1..=DRAINS {
        let node = node_of_database(manager)?;
        manager.ctl(&format!("node update --availability drain --wait {node}"))?.ok()?;
        ensure!(node_of_database(manager)? != node, "the database is still on {node}");
        manager.ctl(&format!("node update --availability active {node}"))?.ok()?;
        client.wait_for_more_rows().with_context(|| format!("after drain {round}"))?;
    }
    Ok(())
}

#[test]
fn postgresql_keeps_every_acknowledged_row_through_ten_drains() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let (_engines, host) = (form(w, 3)?, w.host(1));
        let programs = find_programs(host)?;
        deploy_database(w, &programs)?;
        let (acknowledged, is_stopped) = (Mutex::default(), AtomicBool::new(false));
        let client = Client { host, programs: &programs, acknowledged, is_stopped };
        eventually("the table is created", || client.query("create table if not exists orders (id int)"))?;
        std::thread::scope(|scope| {
            scope.spawn(|| client.insert_until_stopped());
            let drained = drain_repeatedly(host, &client);
            client.is_stopped.store(true, Ordering::Relaxed);
            drained
        })?;
        let lost = client.lost_rows()?;
        ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
        Ok(())
    });
}
