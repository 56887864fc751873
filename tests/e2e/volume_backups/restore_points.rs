//! Tests the restore points of a stack, the check of the repository, and a server that was given up.

mod slow {
    use crate::code;
    use crate::services::wait_for_engines;
    use crate::volume_backups::{
        RARELY, await_status, backed_up, backup_ids, deploy, files_stack, read_volume,
    };
    use anyhow::{Context, Result, ensure};
    use swarm_health::commands;
    use swarm_tests::backups::{Repository, in_database};
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::fix::{Fix, ensure_healthy};
    use swarm_tests::{Host, Setup, eventually, scenario};

    /// `db` has `data` on h1, and `web` has `uploads` on h2.
    fn two_nodes(hook: &str) -> String {
        let service = |volume: &str, node: &str| {
            format!(
                "image: {IMAGE}, command: [sleep, 1d], stop_grace_period: 0s, volumes: ['{volume}:/data'], \
                 deploy: {{update_config: {{monitor: 1s}}, placement: {{constraints: [node.hostname=={node}]}}}}"
            )
        };
        format!(
            "services:\n  db: {{{}}}\n  web: {{{}, pre_start: [{{command: [sh, -c, '{hook}']}}]}}\n\
             volumes: {{data: {{{RARELY}}}, uploads: {{{RARELY}}}}}",
            service("data", "h1"),
            service("uploads", "h2")
        )
    }

    fn id_after<'t>(text: &'t str, words: &str) -> Result<&'t str> {
        text.split_once(words)
            .and_then(|(_, rest)| rest.get(..8))
            .with_context(|| format!("no {words:?} in {text}"))
    }

    fn write(host: &Host, volume: &str, text: &str) -> Result<()> {
        host.sh(&format!("echo {text} >$(docker volume inspect -f '{{{{.Mountpoint}}}}' {volume})/a"))?
            .ok()
            .map(drop)
    }

    #[test]
    fn failed_migration_is_undone_on_both_nodes_from_the_named_point() {
        scenario(Setup::hosts(2), |w| {
            let [manager, worker] = [1, 2].map(|number| w.host(number));
            let (_engines, repository) = backed_up(w, &two_nodes("true"))?;
            write(manager, "shop_data", "good")?;
            write(worker, "shop_uploads", "good")?;
            let failed = deploy(w, &two_nodes("echo half >/data/a; false"))?;
            let id = id_after(&failed.stderr, "stack restore shop --at ")?;
            ensure!(read_volume(worker, "shop_uploads", "a")? == "half");
            write(manager, "shop_data", "later")?;

            deploy(w, &two_nodes("true"))?.ok()?;
            manager
                .ctl(&format!("stack restore shop --at {id}"))?
                .refused_naming(&[code::USAGE], &["--yes"])?;
            manager.ctl(&format!("stack restore shop --at {id} --yes"))?.ok()?;
            ensure!(read_volume(manager, "shop_data", "a")? == "good");
            ensure!(read_volume(worker, "shop_uploads", "a")? == "good");

            std::fs::rename(&repository.location, w.dir().join("away"))?;
            let unprotected = deploy(w, &two_nodes("echo new >/data/a"))?;
            ensure!(unprotected.stderr.contains("without a restore point"), "{}", unprotected.stderr);
            unprotected.ok().map(drop)
        });
    }

    #[test]
    fn damage_is_reported_until_the_backup_that_lacks_data_is_removed() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let (_engines, repository) = backed_up(w, &files_stack(RARELY, "h1"))?;
            in_database(
                host,
                "head -c 3000000 /dev/urandom >/data/a; head -c 2000000 /dev/urandom >/data/b",
            )?;
            let made = host.ctl("stack backup shop")?.ok()?;
            let damaged = id_after(&made, "--at ")?;
            let checksum = in_database(host, "rm /data/b; md5sum /data/a")?;
            host.sh(&format!("find {}/data -size +1000k -delete", repository.location))?.ok()?;
            host.ctl("volume restore shop_data")?
                .refused_naming(&[code::FAILED], &["no volume was changed", &backup_ids(host)?[0]])?;

            let removal = commands::remove_backups(&[damaged]);
            Fix::new("backup-damaged", removal.clone()).find(host)?;
            ensure!(host.ctl("volume ls")?.ok()?.contains("DAMAGED"));
            in_database(host, "rm /data/a")?;
            host.ctl("volume restore shop_data")?.ok()?;
            ensure!(in_database(host, "md5sum /data/a")? == checksum);

            host.ctl(&removal.replace("swarmctl ", ""))?.ok()?;
            eventually("doctor finds nothing", || ensure_healthy(host))?;
            ensure!(!host.ctl("volume ls --format {{.Backup.VerifiedAt}}")?.ok()?.is_empty());
            Ok(())
        });
    }

    #[test]
    fn server_that_was_given_up_stops_its_backups_until_it_is_chosen() {
        scenario(Setup::hosts(2), |w| {
            let [old, new] = [1, 2].map(|number| w.host(number));
            let _engines = [Engine::start_on(old, w.dir())?, Engine::start_on(new, w.dir())?];
            w.form_first(1, &[])?;
            wait_for_engines(old, 1)?;
            let repository = Repository::directory(w)?;
            repository.configure(old)?;
            deploy(w, &files_stack(RARELY, "h1"))?.ok()?;
            await_status(old, "current")?;
            old.ctl("volume backup")?.ok()?;
            old.fail()?;
            new.start()?;
            new.ctl(&format!("{} --advertise-addr {}", repository.restore(), new.ip))?.ok()?;
            new.ctl("update --backups resume")?.ok()?;
            write(new, "shop_data", "current")?;
            new.ctl("volume backup")?.ok()?;

            old.recover()?;
            eventually("the old server is up", || old.ctl("node ls")?.ok())?;
            old.ctl("volume backup")?.refused_naming(&[code::FAILED], &["restored on another server"])?;
            Fix::new("backups-superseded", commands::resume_backups()).find(old)?;
            old.ctl("update --backups resume")?.ok()?;
            old.ctl("volume backup")?.ok()?;
            let restored = new.ctl("volume restore shop_data")?;
            ensure!(restored.stderr.contains("another server of this cluster"), "{}", restored.stderr);
            ensure!(read_volume(new, "shop_data", "a")? == "current");
            let removal = format!("volume backups --remove {}", id_after(&restored.stderr, "pass `--at ")?);
            new.ctl(&removal)?.refused_naming(&[code::FAILED], &["another cluster or server"])?;
            new.ctl(&format!("{removal} --force"))?.ok().map(drop)
        });
    }
}
