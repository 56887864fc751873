//! Backs up busy databases many times, and lets each database check every restored copy.

use super::{RARELY, backed_up};
use anyhow::{Context, Result, ensure};
use swarm_tests::backups::{database_container, in_database, postgres_service, program_mounts, query};
use swarm_tests::docker::{IMAGE, docker};
use swarm_tests::{World, eventually};

const BACKUPS: usize = 50;

/// Prints the number of transactions if the balances agree. Reading every table also verifies the pages' checksums.
const CHECK_POSTGRES: &str = "rm /data/postmaster.pid; sh /scripts/pg pg_ctl -s -w -l /data/log -o '-F -k /data' start
sh /scripts/pg psql -XqAt -c 'select count(*) from pgbench_history having sum(delta) = (select sum(abalance) from pgbench_accounts)
    and sum(delta) = (select sum(tbalance) from pgbench_tellers) and sum(delta) = (select sum(bbalance) from pgbench_branches)'";

/// The file grows, old pages change, and checkpoints are frequent.
const SQLITE_WRITER: &str =
    "{ echo 'pragma journal_mode=wal; pragma wal_autocheckpoint=50; pragma busy_timeout=9000;
    create table t(id integer primary key, b); create index i on t(b);'
  while sleep 0.01; do echo 'begin; insert into t(b) values (randomblob(500));
    update t set b = randomblob(500) where id = (select abs(random()) % max(id) from t); commit;'; done
} | /usr/bin/sqlite3 -bail /data/db";
const CHECK_SQLITE: &str = "test \"$(/usr/bin/sqlite3 /data/db 'pragma integrity_check')\" = ok
/usr/bin/sqlite3 /data/db 'select count(*) from t having count(*) = max(id)'";

/// `committed` counts the rows of the running database, and the script `check` those of a consistent copy.
fn restore_each_backup(w: &World, committed: impl Fn() -> Result<String>, check: &str) -> Result<()> {
    let host = w.host(1);
    let container = database_container(host)?;
    let mounts: Vec<String> = program_mounts(w)?.iter().map(|mount| format!("--volume={mount}")).collect();
    let mut run = vec!["run", "--rm", "--network=none", "--volume=drill:/data"];
    run.extend(mounts.iter().map(String::as_str).chain([IMAGE, "sh", "-ec", check]));
    let mut restored = 0;
    for round in 1..=BACKUPS {
        let has_more =
            || Some(committed()?.parse::<u64>()?).filter(|rows| *rows > restored).context("no new rows");
        let acknowledged = eventually("the load continues", has_more)?;
        host.ctl("volume backup shop_data")?.ok()?;
        host.ctl("volume restore shop_data --as drill")?.ok()?;
        restored =
            docker(host, &run)?.ok()?.parse().with_context(|| format!("backup {round} is inconsistent"))?;
        ensure!(restored >= acknowledged, "backup {round} has {restored} of {acknowledged} rows");
        host.ctl("volume rm drill")?.ok()?;
    }
    ensure!(database_container(host)? == container, "the database was restarted");
    Ok(())
}

mod slow {
    use super::*;
    use swarm_tests::{Setup, scenario};

    #[test]
    fn fifty_backups_of_busy_postgres_have_every_acknowledged_row() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let host = w.host(1);
            let _cluster = backed_up(
                w,
                &format!("services: {{db: {{{}}}}}\nvolumes: {{data: {{{RARELY}}}}}", postgres_service(w)?),
            )?;
            in_database(host, "sh /scripts/pg pgbench -iq")?;
            in_database(host, "sh /scripts/pg pgbench -n -c 4 -R 200 -T 3600 >/dev/null 2>&1 &")?;
            in_database(host, "while sleep 2; do sh /scripts/pg psql -c checkpoint; done >/dev/null 2>&1 &")?;
            restore_each_backup(w, || query(host, "select count(*) from pgbench_history"), CHECK_POSTGRES)
        });
    }

    #[test]
    fn fifty_backups_of_busy_sqlite_have_every_acknowledged_row() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let mounts = program_mounts(w)?.join(", ");
            let service = format!(
                "image: {IMAGE}, command: [sh, -c, {SQLITE_WRITER:?}], volumes: [data:/data, {mounts}]"
            );
            let _cluster =
                backed_up(w, &format!("services: {{db: {{{service}}}}}\nvolumes: {{data: {{{RARELY}}}}}"))?;
            restore_each_backup(
                w,
                || in_database(w.host(1), "/usr/bin/sqlite3 /data/db 'select max(id) from t'"),
                CHECK_SQLITE,
            )
        });
    }
}
