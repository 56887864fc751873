//! Deploys a project on the server itself, where its files stay bind mounts, and restores it on another server.

mod slow {
    use super::super::drills::{cut_power, start_engines};
    use super::super::{RARELY, deploy};
    use crate::services::wait_for_engines;
    use anyhow::{Result, ensure};
    use std::fs;
    use swarm_tests::backups::{Repository, database_container, in_database};
    use swarm_tests::docker::IMAGE;
    use swarm_tests::{Host, Setup, eventually, scenario};

    fn await_text(host: &Host, command: &str, expected: &str) -> Result<()> {
        eventually(&format!("`{command}` says {expected:?}"), || {
            let output = host.ctl(command)?.to_string();
            ensure!(output.contains(expected), "{output}");
            Ok(())
        })
    }

    fn await_files(host: &Host, expected: &str) -> Result<()> {
        eventually(&format!("the container has {expected:?}"), || {
            let found = in_database(host, "cat /app.conf /conf/site /data/rows")?;
            ensure!(found == expected, "{found}");
            Ok(())
        })
    }

    #[test]
    fn site_returns_with_copies_of_its_files_until_the_new_server_has_them() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            let [old, new] = [1, 2].map(|number| w.host(number));
            let [file, conf, uploads] = ["app.conf", "conf", "uploads"].map(|name| w.dir().join(name));
            let stack = format!(
                "{RARELY}\nservices:\n  db: {{image: {IMAGE}, command: httpd -f, stop_grace_period: 0s, \
                 volumes: ['./app.conf:/app.conf', './conf:/conf:ro', './data:/data', './uploads:/uploads'], \
                 pre_start: [{{command: cat /app.conf}}], deploy: {{update_config: {{monitor: 1s}}}}}}"
            );
            let engines = start_engines(w)?;
            w.form_first(1, &[])?;
            wait_for_engines(old, 1)?;
            let repository = Repository::directory(w)?;
            repository.configure(old)?;
            [&conf, &uploads].into_iter().try_for_each(fs::create_dir)?;
            fs::write(&file, "one ")?;
            fs::write(conf.join("site"), "site ")?;
            let first = deploy(w, &stack)?;
            ensure!(first.stderr.contains("no backup has ./uploads"), "{first}");
            first.ok()?;
            in_database(old, "printf rows >/data/rows")?;
            await_text(old, "doctor", &format!("lack them: {} (shop_db);", uploads.display()))?;

            let container = database_container(old)?;
            fs::write(&file, "two ")?;
            await_files(old, "two site rows")?;
            let plan = deploy(w, &stack)?.ok()?;
            ensure!(plan.contains("shop_db: backup copy of ./app.conf\n"), "{plan}");
            ensure!(database_container(old)? == container, "a new copy has replaced the container");
            old.ctl("volume backup")?.ok()?;

            cut_power(&engines[0])?;
            fs::remove_file(&file)?;
            // An engine leaves such an empty directory for a missing source.
            fs::remove_file(conf.join("site"))?;
            new.start()?;
            new.ctl(&repository.restore())?.ok()?;
            await_files(new, "two site rows")?;
            await_text(new, "doctor", &format!("because {} was missing on h2", conf.display()))?;
            await_text(new, "service ps --no-trunc shop_db", "has a read-only copy of")?;
            ensure!(!file.exists() && !conf.join("site").exists(), "the node has written to its host");

            fs::write(&file, "three ")?;
            new.ctl("service update --force shop_db")?.ok()?;
            await_files(new, "three site rows")
        });
    }
}
