//! Follows the guides to a PostgreSQL standby and to a major upgrade while an application writes, and looks for every acknowledged row.
//!
//! The pages are read at run time. Each test prints their commands with the real output.

mod shop;

use anyhow::{Context, Result, ensure};
use shop::Shop;
use swarm_tests::docker::docker;
use swarm_tests::{Setup, eventually, scenario};

const STANDBY: &str = "postgres-standby.md";
const UPGRADE: &str = "postgres-upgrade.md";
const HOSTS: [&str; 3] = ["host1", "host2", "host3"];
/// A standby may lack the last writes. This is about two seconds of them.
const MAX_LOST_ROWS: usize = 6;
/// A service without secrets, which a node restarts without a manager.
const WITNESS: &str = "services: {witness: {image: busybox:test, command: sleep 9999, stop_grace_period: 0s, deploy: {mode: global}}}";
const SECOND_AS_ONLY_SERVER: &str = r#"
services:
  db:
    volumes: ["data2:/var/lib/postgresql/data"]
    deploy: {placement: {constraints: !override ["node.labels.db2 == true"]}}
volumes:
  data2: {x-backup: "@hourly"}
"#;

mod slow {
    use super::*;

    #[test]
    fn standby_takes_over_and_the_old_primary_never_serves_again() {
        scenario(Setup::named(&HOSTS).never_retried(), |w| {
            let mut shop = Shop::deploy(w)?;
            shop.edit(WITNESS);
            let old_file = shop.stack_file.clone();
            add_standby(&mut shop)?;
            shop.await_write_from("host2")?;

            shop.cut_power("host2")?;
            shop.follow(STANDBY, "Fail over")?;
            shop.await_write()?;
            let lost = shop.lost_rows("db2")?;
            ensure!(lost <= MAX_LOST_ROWS, "the failover has lost {lost} rows");

            boot_old_primary_cut_off(&shop)?;
            w.host(2).reconnect()?;
            eventually("the removed node stops its tasks", || {
                ensure!(docker(w.host(2), &["ps", "-q"])?.ok()?.is_empty());
                Ok(())
            })?;

            deploy_old_file(&mut shop, &old_file)?;
            ensure!(shop.lost_rows("db2")? == lost, "an old stack file has cost rows");

            shop.follow(STANDBY, "Get a new standby")?;
            eventually("the new standby has all rows", || {
                ensure!(shop.lost_rows("db")? == lost);
                Ok(())
            })?;
            deploy_old_file(&mut shop, &old_file)?;

            shop.stack_file = old_file;
            shop.edit(SECOND_AS_ONLY_SERVER);
            shop.follow(STANDBY, "Remove the standby")?;
            shop.await_write()?;
            ensure!(shop.lost_rows("db")? == lost);
            shop.finish()
        });
    }

    #[test]
    fn restored_backup_of_the_old_primary_does_not_serve_after_a_failover() {
        scenario(Setup::named(&HOSTS).never_retried(), |w| {
            let mut shop = Shop::deploy(w)?;
            add_standby(&mut shop)?;
            shop.cut_power("host2")?;
            shop.follow(STANDBY, "Fail over")?;
            let lost = shop.lost_rows("db2")?;

            // It would wait for the database to start.
            let replace =
                "swarmctl node update --label-add db=true host1 && swarmctl node replace --yes host2 host1";
            shop.run(&format!("({replace}) >/dev/null 2>&1 &"))?.ok()?;
            shop.await_output("swarmctl service logs shop_db 2>&1 | grep @host1", "not starting: db2")?;
            shop.await_write()?;
            shop.query("db", "SELECT 1").err().context("the old primary runs")?;
            ensure!(shop.lost_rows("db2")? == lost);

            shop.follow(STANDBY, "Get a new standby")?;
            shop.finish()
        });
    }

    #[test]
    fn stopped_standby_fills_no_disk_and_is_replaced() {
        scenario(Setup::named(&HOSTS).never_retried(), |w| {
            let mut shop = Shop::deploy(w)?;
            shop.substitutions.push(("'10GB'", "'64MB'"));
            add_standby(&mut shop)?;

            shop.run("swarmctl service scale shop_db2=0")?.ok()?;
            eventually("the primary gives up the standby's log", || {
                shop.query("db", "SELECT pg_switch_wal(); CHECKPOINT")?;
                ensure!(shop.query("db", "SELECT wal_status FROM pg_replication_slots")? == "lost");
                Ok(())
            })?;
            shop.await_write()?;
            shop.run("swarmctl service scale shop_db2=1")?.ok()?;
            shop.await_output("! swarmctl job run shop_db-check 2>&1", "disconnected or behind")?;
            shop.follow(STANDBY, "Replace the standby")?;

            shop.run("swarmctl service scale shop_db2=0 && swarmctl service restart --detach shop_db")?
                .ok()?;
            shop.follow(STANDBY, "Start the primary without its standby")?;
            shop.await_write()?;
            ensure!(shop.lost_rows("db")? == 0);
            shop.finish()
        });
    }

    #[test]
    fn backups_every_minute_keep_the_rows_from_before_the_last_one() {
        scenario(Setup::named(&HOSTS).never_retried(), |w| {
            let mut shop = Shop::deploy(w)?;
            shop.follow(STANDBY, "Back up every minute")?;
            let earlier = shop.acknowledged()?;
            // The first of them may have begun already.
            shop.await_backups(2)?;

            shop.cut_power("host2")?;
            shop.follow(STANDBY, "Restore the last backup")?;
            shop.await_write()?;
            shop.lost_rows("db")?;
            ensure!(earlier.is_subset(&shop.rows("db")?), "rows from before the last backup are lost");
            shop.finish()
        });
    }

    #[test]
    fn upgrade_loses_no_row_and_both_ways_back_work() {
        scenario(Setup::named(&HOSTS).never_retried(), |w| {
            let mut shop = Shop::deploy(w)?;
            let old_file = shop.stack_file.clone();
            copy_to_new_version(&mut shop)?;
            shop.run("swarmctl service exec shop_db18 -- bash /copy-db.sh")?.fails()?;
            shop.stack_file.clone_from(&old_file);
            shop.follow(UPGRADE, "Go back")?;
            shop.await_write()?;
            ensure!(shop.lost_rows("db")? == 0);
            shop.follow(UPGRADE, "Before you try again")?;

            copy_to_new_version(&mut shop)?;
            let copied = shop.rows("db")?;
            shop.edit("services: {db18: !reset null}\nconfigs: {copy-db: !reset null}");
            shop.follow(UPGRADE, "4. Switch to the new version")?;
            ensure!(shop.rows("db")? == copied, "the new version has other rows before it is open");
            shop.follow(UPGRADE, "5. Open the database")?;
            shop.await_write()?;
            ensure!(shop.lost_rows("db")? == 0);

            let new_file = std::mem::replace(&mut shop.stack_file, old_file.clone());
            shop.run("swarmctl stack deploy --resolve-image never shop")?.ok()?;
            shop.run("swarmctl service exec shop_web -- sh /write.sh")?
                .refused_naming(&[2], &["too many"])?;
            shop.stack_file = new_file;
            shop.run("swarmctl stack deploy --resolve-image never shop")?.ok()?;
            ensure!(shop.lost_rows("db")? == 0, "an old stack file has cost rows");

            let new_file = std::mem::replace(&mut shop.stack_file, old_file);
            shop.follow(UPGRADE, "Go back")?;
            shop.await_write()?;
            ensure!(copied.is_subset(&shop.rows("db")?));

            shop.stack_file = new_file;
            shop.run("swarmctl stack deploy --resolve-image never shop")?.ok()?;
            shop.follow(UPGRADE, "Delete the old volume")?;
            shop.await_write()?;
            shop.finish()
        });
    }
}

fn add_standby(shop: &mut Shop) -> Result<()> {
    shop.follow(STANDBY, "Add a standby")?;
    shop.follow(STANDBY, "Check that it keeps up")
}

fn boot_old_primary_cut_off(shop: &Shop) -> Result<()> {
    let engine = shop.engine("host2")?;
    engine.host.start()?;
    engine.start(&[])?;
    eventually("the node restarts containers by itself", || {
        ensure!(!engine.docker("ps -qf name=shop_witness")?.ok()?.is_empty());
        Ok(())
    })?;
    shop.await_write()?;
    ensure!(engine.docker("ps -qf name=shop_db")?.ok()?.is_empty(), "the old primary has a container");
    Ok(())
}

/// The release stays open, because it waits for the old volume.
fn deploy_old_file(shop: &mut Shop, old_file: &str) -> Result<()> {
    let current_file = std::mem::replace(&mut shop.stack_file, old_file.to_owned());
    shop.run("swarmctl stack deploy --resolve-image never --detach shop")?.ok()?;
    shop.await_output("swarmctl service inspect shop_db", "shop_roles")?;
    shop.await_output("swarmctl service ps shop_db", "no longer a member")?;
    shop.stack_file = current_file;
    shop.await_write()
}

fn copy_to_new_version(shop: &mut Shop) -> Result<()> {
    shop.follow(UPGRADE, "1. Start the new version beside the old one")?;
    shop.await_write()?;
    shop.follow(UPGRADE, "2. Close the database")?;
    shop.follow(UPGRADE, "3. Copy the data")
}
