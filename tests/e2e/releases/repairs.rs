//! Tests the commands with which an operator recovers from a hung or failed `pre_start` step.

mod slow {
    use super::super::{Shop, TWO_STEPS, WEB, Web, ensure_contains, printed};
    use crate::code;
    use anyhow::ensure;
    use std::fs;
    use swarm_tests::{Setup, scenario};

    #[test]
    fn restart_skips_a_failing_hook_but_a_stopped_migration_cannot() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let web = Web { keys: TWO_STEPS, ..WEB };
            shop.deploy(web, "")?.ok()?;
            let old = shop.wait_for_versions("1")?;
            shop.create("fail-a")?;
            ensure_contains(&printed(shop.ctl("service restart shop_web")?, code::FAILED)?, &["--no-hook"])?;
            shop.ctl("service restart --no-hook shop_web")?.ok()?;
            ensure!(shop.wait_for_versions("1")? != old, "the task was not replaced");

            shop.create("hold-a")?;
            shop.deploy(Web { version: 2, ..web }, "-d")?.ok()?;
            shop.wait_for_steps("a1 b1 a1 a2")?;
            shop.ctl("job stop shop_web")?.ok()?;
            shop.wait_for_results(&["succeeded", "failed"])?;
            let restart = shop.ctl("service restart --no-hook shop_web")?;
            ensure_contains(&printed(restart, code::FAILED)?, &["cannot skip"])
        });
    }

    #[test]
    fn run_gets_the_secret_of_the_chosen_version_after_a_rollback() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let keys = "secrets: [key], pre_start: [{command: sh /shared/step a}]";
            let web = Web {
                keys,
                update: "failure_action: rollback",
                rest: "secrets: {key: {file: ./key}}",
                ..WEB
            };
            fs::write(w.dir().join("key"), "1")?;
            shop.deploy(web, "")?.ok()?;
            shop.create("fail-a")?;
            // After the third release, only the history has the secret of the second.
            for version in [2, 3] {
                fs::write(w.dir().join("key"), version.to_string())?;
                printed(shop.deploy(Web { version, ..web }, "")?, code::FAILED)?;
            }
            for (flags, expected) in [("", "1"), ("--release 2", "2"), ("--release 3", "3")] {
                let seen =
                    shop.ctl(&format!("service run {flags} shop_web -- cat /run/secrets/key"))?.ok()?;
                ensure!(seen == expected, "{flags}: {seen}");
            }
            Ok(())
        });
    }
}
