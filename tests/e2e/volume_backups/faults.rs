//! Tests backups with a failing repository, disk, node or leader.

use super::{RARELY, await_status, backed_up, backup_ids, deploy, files_stack, read_volume, wipe};
use crate::code;
use crate::services::{all_run, wait_for_engines};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::backups::{Repository, database_container, in_database};
use swarm_tests::docker::Engine;
use swarm_tests::fix::{Fix, finding};
use swarm_tests::poll::pause;
use swarm_tests::{Host, Output, Setup, World, eventually, scenario, view};

/// Gives a host a restic that waits while the file `hold` exists, and that reports an unreadable file while `partial` exists.
struct FaultyRestic(PathBuf);

impl FaultyRestic {
    fn install(w: &World, host: &Host) -> Result<Self> {
        let dir = w.dir().join("faulty");
        let real = host.sh("command -v restic")?.ok()?;
        let script = format!(
            "#!/bin/sh\nd={}\nwhile test -e $d/hold; do touch $d/held; echo; sleep 0.1; done\n\
             if test -e $d/partial -a $1 = backup; then shift; {real} backup --exclude a \"$@\"; echo cannot read a >&2; exit $(cat $d/partial); fi\n\
             exec {real} \"$@\"",
            dir.display()
        );
        fs::create_dir(&dir)?;
        fs::write(dir.join("restic"), script)?;
        host.sh(&format!("chmod +x {}/restic", dir.display()))?.ok()?;
        host.set_environment("PATH", format!("{}:{}", dir.display(), std::env::var("PATH")?));
        Ok(Self(dir))
    }

    /// Presses Ctrl-C while the command waits for restic.
    fn interrupt(&self, host: &Host, words: &str) -> Result<()> {
        fs::write(self.0.join("hold"), "")?;
        let mut command = host.ctl_command(&words.split(' ').collect::<Vec<_>>())?.spawn()?;
        eventually("restic has started", || Ok(fs::metadata(self.0.join("held"))?))?;
        host.sh("pkill -INT -x swarmctl")?.ok()?;
        let status = eventually("the command has ended", || command.try_wait()?.context("it still runs"))?;
        ensure!(!status.success());
        Ok(fs::remove_file(self.0.join("hold"))?)
    }

    /// Calls `act` while the command waits for restic.
    fn hold(&self, manager: &Host, words: &str, act: impl FnOnce() -> Result<()>) -> Result<Output> {
        let _ = fs::remove_file(self.0.join("held"));
        fs::write(self.0.join("hold"), "")?;
        std::thread::scope(|scope| {
            let command = scope.spawn(|| manager.ctl(words));
            eventually("restic has started", || Ok(fs::metadata(self.0.join("held"))?))?;
            act()?;
            fs::remove_file(self.0.join("hold"))?;
            command.join().ok().context("the command's thread has panicked")?
        })
    }
}

/// Puts the files of the host's future engine on a file system of 400 MB, and returns its path.
fn small_disk(w: &World, host: &Host, mkfs: &str) -> Result<String> {
    let dir = format!("{}/docker-{}/data", w.dir().display(), host.name);
    host.sh(&format!(
        "set -e; mkdir -p {dir}; truncate -s 400M {dir}.img; {mkfs} {dir}.img; mount -o loop {dir}.img {dir}"
    ))?
    .ok()?;
    Ok(dir)
}

fn free_mib(host: &Host, dir: &str) -> Result<i64> {
    Ok(host.sh(&format!("sync -f {dir}; df -m --output=avail {dir} | tail -n 1"))?.ok()?.trim().parse()?)
}

mod slow {
    use super::*;

    #[test]
    fn failed_upload_is_a_finding_and_a_metric_and_stops_the_ping() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let (_engines, Repository { location, .. }) = backed_up(w, &files_stack(RARELY, "h1"))?;
            host.stop()?;
            host.start_with(&["--metrics-addr", "127.0.0.1:9323"])?;
            let log = w.dir().join("monitor.log");
            host.sh(&format!(
                "setsid busybox httpd -fvv -p 127.0.0.1:8000 -h /etc >{} 2>&1 &",
                log.display()
            ))?
            .ok()?;
            let has_ping = || fs::read_to_string(&log).is_ok_and(|log| log.contains("url:/passwd"));

            fs::rename(&location, format!("{location}.away"))?;
            eventually("the upload fails", || {
                host.ctl("volume backup shop_data")?.refused_naming(&[code::FAILED], &["restic", "config"])
            })?;
            host.ctl("update --backup-ping http://127.0.0.1:8000/passwd")?.ok()?;
            let fix = Fix::new("backup-failed", commands::back_up(Some("shop_data")));
            fix.find(host)?;
            let metrics = host.sh("curl -s --noproxy '*' 127.0.0.1:9323/metrics")?.ok()?;
            ensure!(
                metrics.contains(r#"swarmd_backup_failing{volume="shop_data",node="h1"} 1"#),
                "{metrics}"
            );
            pause(Duration::from_secs(3));
            ensure!(!has_ping(), "the monitor got a ping");

            fs::rename(format!("{location}.away"), &location)?;
            swarm_tests::fix::run_as_operator(host, &fix.command)?.ok()?;
            eventually("the monitor gets a ping", || has_ping().then_some(()).context("none"))?;
            host.ctl("update --backup-ping http://127.0.0.1:8000/missing")?.ok()?;
            finding(host, "backup-ping-failed").map(drop)
        });
    }

    #[test]
    fn incomplete_run_is_never_restored_and_a_blank_host_gets_its_data_back() {
        scenario(Setup::hosts(2), |w| {
            let [manager, node] = [1, 2].map(|number| w.host(number));
            let restic = FaultyRestic::install(w, node)?;
            let _cluster = backed_up(w, &files_stack(RARELY, "h2"))?;
            in_database(node, "echo good >/data/a")?;
            // Even if restic hides its failure.
            fs::write(restic.0.join("partial"), "0")?;
            manager.ctl("volume backup shop_data")?.ok()?;
            manager
                .ctl("volume restore shop_data")?
                .refused_naming(&[code::FAILED], &["incomplete", "no volume was changed"])?;
            fs::write(restic.0.join("partial"), "3")?;
            manager.ctl("volume backup shop_data")?.refused_naming(&[code::FAILED], &["cannot read a"])?;
            fs::remove_file(restic.0.join("partial"))?;
            ensure!(backup_ids(manager)?.len() == 2);

            // The container runs during a slow upload, and that write is not in the backup.
            restic
                .hold(manager, "volume backup shop_data", || {
                    in_database(node, "echo later >/data/a").map(drop)
                })?
                .ok()?;
            let lose_disk = "docker ps -aq | xargs -r docker rm -f; docker volume rm shop_data shop_logs; docker volume create shop_data";
            restic
                .hold(manager, "volume backup shop_data", || {
                    node.kill().and_then(|()| node.sh(lose_disk)?.ok().map(drop))
                })?
                .fails()?;
            node.start()?;
            finding(manager, "service-data-missing")?;
            manager.ctl("volume backup shop_data")?.refused_naming(&[code::FAILED], &["lost its data"])?;
            Fix::new("service-data-missing", commands::restore_volume("h2", "shop_data"))
                .clears_finding(manager, manager)?;
            ensure!(read_volume(node, "shop_data", "a")? == "good");
            Ok(())
        });
    }

    #[test]
    fn restore_can_be_canceled_and_survives_the_loss_of_its_leader() {
        scenario(Setup::hosts(4), |w| {
            let node = w.host(4);
            let restic = FaultyRestic::install(w, node)?;
            let _engine = Engine::start_on(node, w.dir())?;
            w.form(&["manager", "manager", "worker"])?;
            wait_for_engines(w.host(1), 1)?;
            Repository::directory(w)?.configure(w.host(1))?;
            deploy(w, &files_stack(RARELY, "h4"))?.ok()?;
            await_status(w.host(1), "current")?;
            in_database(node, "echo later >/data/a")?;
            let leader = w.leader()?;
            let other = w.hosts().iter().find(|host| host.name != leader.name).context("no follower")?;
            let container = database_container(node)?;

            let cancel = || other.ctl("volume restore --cancel shop_data")?.ok().map(drop);
            restic
                .hold(other, "volume restore shop_data", cancel)?
                .refused_naming(&[code::FAILED], &["canceled"])?;
            ensure!(
                database_container(node)? == container && read_volume(node, "shop_data", "a")? == "later"
            );
            restic.hold(other, "volume restore shop_data", || leader.kill())?.ok()?;
            ensure!(read_volume(node, "shop_data", "a").is_err());
            eventually("the staging volumes are gone", || {
                node.sh("! docker volume ls | grep incoming")?.ok().map(drop)
            })
        });
    }

    #[test]
    fn backup_and_restore_that_do_not_fit_leave_the_disk_free() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let disk = small_disk(w, host, "mkfs.ext4 -q -m 0")?;
            let _cluster = backed_up(w, &files_stack(RARELY, "h1"))?;
            in_database(host, "yes | head -c 90000000 >/data/a")?;
            host.ctl("volume backup shop_data")?.ok()?;
            in_database(host, "cp /data/a /data/b")?;
            host.ctl("volume restore shop_data")?
                .refused_naming(&[code::FAILED], &["free disk space", "no volume was changed"])?;
            let before = free_mib(host, &disk)?;
            host.ctl("volume backup shop_data")?.refused_naming(&[code::FAILED], &["free disk space"])?;
            ensure!(free_mib(host, &disk)? > before + 80, "the mirror has kept its space");
            in_database(host, "rm /data/b")?;
            host.ctl("volume backup shop_data")?.ok()?;
            // This fits only in the place of the mirror.
            host.ctl("volume restore shop_data")?.ok().map(drop)
        });
    }

    #[test]
    fn sparse_file_that_is_longer_than_the_disk_returns_with_its_holes() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            small_disk(w, host, "mkfs.ext4 -q -m 0")?;
            let _cluster = backed_up(w, &files_stack(RARELY, "h1"))?;
            in_database(host, "truncate -s 500000000 /data/a; echo end >>/data/a")?;
            host.ctl("volume backup shop_data")?.ok()?;
            in_database(host, "rm /data/a")?;
            let restored = host.ctl("volume restore shop_data")?;
            if host.sh("restic version")?.ok()?.starts_with("restic 0.14.") {
                return restored.refused_naming(&[code::FAILED], &["restic 0.15"]).map(drop);
            }
            restored.ok()?;
            ensure!(in_database(host, "stat -c %s /data/a; tail -c 4 /data/a")? == "500000004\nend");
            Ok(())
        });
    }

    #[test]
    fn interrupted_restore_of_a_cluster_names_the_steps_that_finish_it() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let restic = FaultyRestic::install(w, host)?;
            let (_engines, repository) = backed_up(w, &files_stack(RARELY, "h1"))?;
            in_database(host, "echo saved >/data/a")?;
            host.ctl("volume backup")?.ok()?;
            wipe(host)?;

            restic.interrupt(host, &repository.restore())?;
            eventually("the daemon has restored the state", || host.ctl("node ls")?.ok())?;
            let repeated = host.ctl(&repository.restore())?;
            ensure!(repeated.stdout.contains("node replace OLD h1"), "{}", repeated.stdout);
            ensure!(database_container(host)?.is_empty(), "a task has started without its data");
            eventually("the node is ready", || host.ctl("node replace --dry-run h1 h1")?.ok())?;
            host.ctl("node replace --yes h1 h1")?.ok()?;
            host.ctl("update --scheduling resume")?.ok()?;
            all_run(host, "shop_db", 1)?;
            ensure!(in_database(host, "cat /data/a")? == "saved");
            Ok(())
        });
    }

    #[test]
    fn mirror_uses_reflinks_and_goes_with_the_policy() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let disk = small_disk(w, host, "mkfs.xfs -q")?;
            let _cluster = backed_up(w, &files_stack(RARELY, "h1"))?;
            in_database(host, "yes | head -c 50000001 >/data/a")?;
            let before = free_mib(host, &disk)?;
            host.ctl("volume backup shop_data")?.ok()?;
            ensure!(free_mib(host, &disk)? > before - 5, "the mirror takes space");
            in_database(host, "echo short >/data/a")?;
            host.ctl("volume backup shop_data")?.ok()?;
            let mirror = format!("{disk}/volumes/swarmd-backup-mirrors/mirrors/shop_data");
            ensure!(host.sh(&format!("cat {mirror}/a"))?.ok()? == "short");
            let deployed = deploy(w, &files_stack("", "h1"))?;
            ensure!(deployed.stderr.contains("gets no more backups"), "{}", deployed.stderr);
            deploy(w, &files_stack(RARELY, "h1"))?.ok()?;
            let undone = host.ctl("service rollback shop_db")?;
            ensure!(undone.stderr.contains("gets no more backups"), "{}", undone.stderr);
            eventually("the mirror is gone", || host.sh(&format!("! test -e {mirror}"))?.ok().map(drop))
        });
    }

    #[test]
    fn pruning_clears_a_stale_lock_and_spares_other_snapshots() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let (_engines, repository) = backed_up(w, &files_stack(RARELY, "h1"))?;
            let listed = view::lines(&host.ctl("volume backups --format json")?.ok()?)?;
            let cluster = view::text(&listed[0], "ClusterID").context("no cluster")?;
            let other = "a".repeat(25);
            for (at, owner) in (1..=26).map(|at| (at, &cluster)).chain([(1, &other)]) {
                let tags =
                    format!("swarmd,at={at},order={at},pause=0,contents=old:1::1:0,epoch=0,reason=schedule");
                repository.restic(host, &format!("backup --host {owner} --tag {tags} /etc/passwd"))?.ok()?;
            }
            let locks = format!("{}/locks", repository.location);
            let die = format!(
                "backup --stdin </dev/zero >/dev/null & sleep 3; until ls {locks} | grep -q .; do sleep 0.1; done; kill -9 $!; wait"
            );
            repository.restic(host, &die)?;
            ensure!(fs::read_dir(&locks)?.count() > 0);
            repository.configure(host)?;
            eventually("the two oldest are gone", || {
                let owners = host.ctl("volume backups old --format {{.OtherCluster}}")?.ok()?;
                ensure!(["false", "true"].map(|word| owners.matches(word).count()) == [24, 1], "{owners}");
                Ok(())
            })
        });
    }
}
