//! Tests what users can still read after most managers are lost.

mod slow {
    use crate::code;
    use crate::services::wait_for_engines;
    use crate::volume_data::{deploy, in_volume};
    use anyhow::{Result, ensure};
    use std::fs;
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::{Host, Setup, World, eventually, scenario};

    const READS: [&str; 11] = [
        "node ls",
        "network ls",
        "network inspect shop_default",
        "service ls",
        "service ps shop_db",
        "service inspect shop_db",
        "stack ls",
        "stack ps shop",
        "stack history shop",
        "job ls",
        "volume ls -q",
    ];

    /// Returns the flags with which the user connects to `h1`.
    fn create_user(w: &World, name: &str, role: &str) -> Result<String> {
        let file = w.dir().join(name).display().to_string();
        w.host(1).ctl(&format!("user create {name} --role {role} --output {file}"))?.ok()?;
        Ok(format!("-H tcp://{} --identity {file}", w.host(1).ip))
    }

    fn stale_output(host: &Host, words: &str) -> Result<String> {
        let output = host.ctl(words.trim())?;
        ensure!(output.stderr.matches("out of date").count() == 1, "{output}");
        output.ok()
    }

    #[test]
    fn lists_and_exports_work_without_a_quorum_also_after_a_crash() {
        scenario(Setup::hosts(4).quick_elections(), |w| {
            let h1 = w.host(1);
            let engines = [Engine::start_on(h1, w.dir())?, Engine::start_on(w.host(4), w.dir())?];
            w.form(&["manager", "manager", "worker"])?;
            wait_for_engines(h1, 2)?;
            in_volume(&engines[0], "echo rows-of-h1 >table")?;
            in_volume(&engines[1], "echo rows-of-h4 >table")?;
            deploy(
                w,
                &format!("services: {{db: {{image: {IMAGE}, init: true, command: [sleep, '1000']}}}}"),
            )?;
            let admin = create_user(w, "anna", "admin")?;
            let viewer = create_user(w, "vera", "viewer")?;
            let deployer = create_user(w, "ci", "deployer --stack blog")?;
            let removed = create_user(w, "greta", "admin")?;
            // The last entry of the log, which the crash must not undo.
            h1.ctl("user rm greta")?.ok()?;
            w.host(2).kill()?;
            w.host(3).kill()?;
            for has_crashed in [false, true] {
                if has_crashed {
                    h1.kill()?;
                    h1.start()?;
                }
                eventually("the admin gets the last known state", || {
                    stale_output(h1, &format!("{admin} secret ls"))
                })?;
                for read in READS {
                    stale_output(h1, read)?;
                    stale_output(h1, &format!("{viewer} {read}"))?;
                }
                stale_output(h1, &format!("{viewer} top --once"))?;
                ensure!(!stale_output(h1, &format!("{deployer} service ls"))?.contains("shop_db"));
                for (flags, node) in [("", "h4"), (admin.as_str(), "h1"), (admin.as_str(), "h4")] {
                    let archive = stale_output(h1, &format!("{flags} volume export --node {node} data -"))?;
                    ensure!(
                        archive.contains(&format!("rows-of-{node}")),
                        "the archive of {node} lacks its file"
                    );
                }
                h1.ctl(&format!("{viewer} volume export --node h1 data -"))?
                    .refused_naming(&[code::REFUSED], &["viewer"])?;
                h1.ctl(&format!("{removed} node ls"))?.refused(&[code::UNAVAILABLE])?;
                h1.ctl(&format!("{admin} volume rm --force --node h1 data"))?
                    .refused(&[code::UNAVAILABLE])?;
            }
            let backup = w.dir().join("backup.tar");
            let export = format!("volume export --live --force --node h1 data {}", backup.display());
            stale_output(h1, &export)?;
            fs::write(&backup, "good")?;
            h1.ctl(&export)?.refused_naming(&[code::UNAVAILABLE], &["not replaced"])?;
            ensure!(fs::read(&backup)? == b"good", "the backup was replaced");
            let audit = fs::read_to_string(h1.state_dir().join("audit/audit.log"))?;
            let is_export = |line: &str| line.contains("anna") && line.contains("export volume data on h4");
            ensure!(audit.lines().any(is_export), "{audit}");
            Ok(())
        });
    }
}
