//! Tests which migrations a restore repeats, and in which order.

use super::{RARELY, backed_up, backup_ids, deploy, read_volume};
use crate::code;
use anyhow::ensure;
use swarm_tests::backups::in_database;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Setup, scenario};

/// Each service is a name, a script and further keys.
fn stack(services: &[(&str, &str, &str)]) -> String {
    let line = |(name, script, keys): &(&str, &str, &str)| {
        format!(
            "  {name}: {{image: {IMAGE}, command: [sh, -c, '{script}'], stop_grace_period: 0s, {keys}}}\n"
        )
    };
    format!("services:\n{}volumes: {{data: {{{RARELY}}}}}", services.iter().map(line).collect::<String>())
}

mod slow {
    use super::*;

    #[test]
    fn job_runs_before_its_dependents_unless_it_was_rolled_back() {
        let release = |word: &str| {
            stack(&[
                (
                    "job",
                    &format!("sleep 3; printf {word}, >>/data/log"),
                    "volumes: [data:/data], deploy: {mode: replicated-job}",
                ),
                (
                    "db",
                    &format!("printf app, >>/data/log; sleep 1d # {word}"),
                    "volumes: [data:/data], depends_on: {job: {condition: service_completed_successfully}}",
                ),
            ])
        };
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &release("good"))?;
            let restore = format!("volume restore shop_data --at {}", backup_ids(host)?[0]);
            host.ctl(&restore)?.ok()?;
            assert_eq!(read_volume(host, "shop_data", "log")?, "good,app,good,app,");
            deploy(w, &release("bad"))?.ok()?;
            host.ctl("stack rollback shop")?.ok()?;
            ensure!(host.ctl(&restore)?.stderr.contains("rolled back"));
            assert_eq!(read_volume(host, "shop_data", "log")?, "good,app,app,");
            Ok(())
        });
    }

    #[test]
    fn hook_waits_for_an_indirect_dependency_and_can_be_left_out() {
        let database = "volumes: [data:/data], healthcheck: {test: nc 127.0.0.1 80 -e true, interval: 1s, start_period: 1m}";
        let text = stack(&[
            ("db", "mkdir /data/www && echo >/data/www/index.html; sleep 8; httpd -f -h /data/www", database),
            ("pool", "sleep 1d", "depends_on: {db: {condition: service_healthy}}"),
            ("mail", "sleep 1d", ""),
            ("web", "sleep 1d", "depends_on: [pool, mail], pre_start: [{command: 'wget -qO- http://db'}]"),
        ]);
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &text)?;
            host.ctl("service scale shop_mail=0")?.ok()?;
            ensure!(host.ctl("volume restore shop_data")?.ok()?.contains("migrations of shop_web"));
            in_database(host, "rm /data/www/index.html")?;
            host.ctl("volume backup shop_data")?.ok()?;
            host.ctl("volume restore shop_data")?
                .refused_naming(&[code::FAILED], &["pre_start step 1", "--no-migrations"])?;
            host.ctl("volume restore --no-migrations shop_data")?.ok()?;
            crate::services::all_run(host, "shop_web", 1).map(drop)
        });
    }

    #[test]
    fn rollback_to_a_newer_release_migrates_restored_data() {
        let release = |word: &str| {
            let hook = format!("pre_start: [{{command: [sh, -c, 'printf {word}, >>/data/log']}}]");
            stack(&[("db", &format!("sleep 1d # {word}"), &format!("volumes: [data:/data], {hook}"))])
        };
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &release("old"))?;
            host.ctl("volume backup shop_data")?.ok()?;
            deploy(w, &release("new"))?.ok()?;
            host.ctl("stack rollback shop")?.ok()?;
            host.ctl("volume restore shop_data")?.ok()?;
            for number in [2, 1, 2] {
                host.ctl(&format!("stack rollback shop --to {number}"))?.ok()?;
                assert_eq!(read_volume(host, "shop_data", "log")?, "old,old,new,");
            }
            Ok(())
        });
    }

    #[test]
    fn dump_that_is_being_written_is_not_backed_up() {
        let job = "volumes: [data:/data], deploy: {mode: replicated-job, labels: {swarm.schedule: manual}}";
        let text = stack(&[
            ("reader", "sleep 1d", "volumes: ['data:/data:ro']"),
            ("db", "echo half >/data/dump; sleep 1d", job),
        ]);
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &text)?;
            host.ctl("job run --detach shop_db")?.ok()?;
            swarm_tests::eventually("the job writes", || read_volume(host, "shop_data", "dump"))?;
            host.ctl("volume backup shop_data")?
                .refused_naming(&[code::FAILED], &["job is writing"])
                .map(drop)
        });
    }
}
