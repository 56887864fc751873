//! Tests that a deploy finds existing data, and starts no second writer on it.

mod slow {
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
