//! Tests the notes of `doctor` on services that work, but perhaps not as intended.

mod slow {
    use crate::services::{all_run, form};
    use anyhow::{Result, ensure};
    use std::time::Duration;
    use swarm_tests::docker::IMAGE;
    use swarm_tests::{Host, Setup, scenario, within};

    const CREATE: &str = "service create -d --stop-grace-period 1s";

    fn has_note(host: &Host, text: &str) -> Result<bool> {
        Ok(host.ctl("doctor")?.stderr.contains(text))
    }

    #[test]
    fn second_writer_is_rejected_for_a_database_and_noted_for_other_files() {
        scenario(Setup::hosts(1), |w| {
            let _engines = form(w, 1)?;
            let h1 = w.host(1);
            for (name, target) in [("db", "/var/lib/mysql"), ("web", "/uploads")] {
                h1.ctl(&format!(
                    "{CREATE} --name {name} --mount src={name},dst={target} {IMAGE} sleep 1000"
                ))?
                .ok()?;
            }
            h1.ctl("service scale db=2")?.refused_naming(&[1], &["corrupts a database"])?;
            h1.ctl("service scale web=2")?.ok()?;
            all_run(h1, "db", 1)?;
            all_run(h1, "web", 2)?;
            let note = "several tasks of service \"web\" write to volume \"web\" on h1";
            ensure!(has_note(h1, note)?);
            h1.ctl("service update --label-add swarm.share-volumes=true web")?.ok()?;
            ensure!(!has_note(h1, note)?);
            Ok(())
        });
    }

    #[test]
    fn task_that_stays_unready_is_noted() {
        scenario(Setup::hosts(1), |w| {
            let _engines = form(w, 1)?;
            let h1 = w.host(1);
            let check = "--health-cmd false --health-start-period 10m";
            h1.ctl(&format!("{CREATE} --name web {check} {IMAGE} sleep 1000"))?.ok()?;
            within(Duration::from_secs(120), "doctor notes the slow start", || {
                ensure!(has_note(h1, "a task of service \"web\" has been starting on h1")?);
                Ok(())
            })
            .map(drop)
        });
    }
}
