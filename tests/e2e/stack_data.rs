//! Tests that a deploy finds existing data, and starts no second writer on it.

mod slow {
    use crate::code;
    use crate::services::{all_run, form};
    use crate::volume_data::deploy;
    use anyhow::ensure;
    use swarm_tests::docker::IMAGE;
    use swarm_tests::{Setup, eventually, scenario};

    const SLOW_WRITER: &str = "trap \"echo stop >>/d/log; sleep 5; echo exit >>/d/log; exit\" TERM; echo start >>/d/log; sleep 999 & wait";

    fn file(name: &str, source: &str) -> String {
        let keys = format!("image: {IMAGE}, command: [sh, -c, '{SLOW_WRITER}'], volumes: ['{source}:/d']");
        format!("services: {{{name}: {{{keys}}}}}\nvolumes: {{data: }}")
    }

    #[test]
    fn renamed_service_starts_after_its_predecessor_has_exited() {
        scenario(Setup::hosts(1), |w| {
            let _engines = form(w, 1)?;
            let directory = w.dir().display().to_string();
            let log = || std::fs::read_to_string(w.dir().join("log"));
            deploy(w, &file("db", &directory))?;
            let renamed = file("pg", &directory);
            ensure!(deploy(w, &renamed).is_err_and(|error| format!("{error:#}").contains("--prune")));
            w.host(1).ctl("service scale -d shop_db=0")?.ok()?;
            eventually("the old task begins to stop", || {
                ensure!(log()?.contains("stop"));
                Ok(())
            })?;
            deploy(w, &renamed)?;
            ensure!(log()? == "start\nstop\nexit\nstart\n");
            w.host(1).ctl("service scale shop_db=1")?.refused_naming(&[code::FAILED], &["shop_pg=0"])?;
            w.host(1).ctl("service scale shop_pg=0")?.ok()?;
            w.host(1).ctl("service scale shop_db=1")?.ok()?;
            w.host(1).ctl("service scale shop_pg=1")?.refused_naming(&[code::FAILED], &["shop_db=0"])?;
            Ok(())
        });
    }

    fn pair(of_a: &str, of_b: &str) -> String {
        let keys = format!(
            "image: {IMAGE}, command: sleep 999, stop_grace_period: 0s, deploy: {{update_config: {{monitor: 1s}}}}"
        );
        format!(
            "services: {{a: {{{keys}, volumes: [{of_a}]}}, b: {{{keys}, volumes: [{of_b}]}}}}\nvolumes: {{data: }}"
        )
    }

    #[test]
    fn rollback_regains_a_volume_only_if_a_file_has_shared_it() {
        scenario(Setup::hosts(1), |w| {
            let _engines = form(w, 1)?;
            let manager = w.host(1);
            let mount = "'data:/d'";
            deploy(w, &pair(mount, ""))?;
            deploy(w, &pair("", mount))?;
            manager.ctl("service rollback shop_a")?.refused_naming(&[code::FAILED], &["shop_b=0"])?;
            let said = manager.ctl("service rollback shop_b")?.stderr;
            ensure!(said.contains("stays behind in volume \"shop_data\""), "{said}");
            manager.ctl("service rollback shop_a")?.ok()?;

            deploy(w, &pair(mount, mount))?;
            deploy(w, &pair("", mount))?;
            for command in ["rollback shop_a", "scale shop_a=0", "scale shop_a=1"] {
                manager.ctl(&format!("service {command}"))?.ok()?;
            }
            let said = manager.ctl("service update -d --mount-add source=other,target=/d shop_a")?.stderr;
            ensure!(said.contains("stays behind in volume \"shop_data\""), "{said}");
            Ok(())
        });
    }

    #[test]
    fn automatic_rollback_restores_no_second_writer() {
        scenario(Setup::hosts(1), |w| {
            let _engines = form(w, 1)?;
            let mount = "'data:/d'";
            let moved = pair("", mount);
            deploy(w, &pair(mount, ""))?;
            // Without tasks, this version never becomes the stable one.
            deploy(w, &moved.replacen("deploy: {", "deploy: {replicas: 0, ", 1))?;
            let failing = moved
                .replacen("sleep 999", "missing", 1)
                .replace("monitor", "failure_action: rollback, monitor");
            let said = format!("{:?}", deploy(w, &failing));
            ensure!(said.contains("there is no way back") && said.contains("shop_b=0"), "{said}");
            Ok(())
        });
    }

    #[test]
    fn volume_from_compose_is_used_once_its_container_has_stopped() {
        scenario(Setup::hosts(2), |w| {
            let engines = form(w, 2)?;
            let text = file("db", "data");
            engines[1].run("shop-db-1", "-v shop_data:/d")?;
            ensure!(deploy(w, &text).is_err_and(|error| format!("{error:#}").contains("shop-db-1")));
            engines[1].docker("rm -f shop-db-1")?.ok()?;
            deploy(w, &text)?;
            ensure!(all_run(w.host(1), "shop_db", 1)?[0].starts_with("shop_db.1 h2 "));
            Ok(())
        });
    }
}
