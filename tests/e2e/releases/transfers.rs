//! Tests that a port returns to its service if the one that takes it over fails.

mod slow {
    use super::super::{Shop, WEB, Web, ensure_contains, printed};
    use crate::code;
    use anyhow::ensure;
    use swarm_tests::docker::IMAGE;
    use swarm_tests::{Setup, scenario};

    /// The stack with `web` renamed to `app`, in version 2.
    fn successor(web: Web<'_>) -> String {
        Web { version: 2, ..web }.yaml().replace("  web:", "  app:")
    }

    #[test]
    fn renamed_service_returns_to_its_port_and_its_anonymous_volume() {
        scenario(Setup::hosts(2), |w| {
            let shop = Shop::form(w)?;
            // With `load` on h2, the scheduler prefers h1 for a new task.
            let rest =
                &format!("  load: {{image: {IMAGE}, command: busybox httpd -f, stop_grace_period: 1s}}");
            let web = Web { rest, volumes: "/data", update: "failure_action: rollback", ..WEB };
            shop.ctl("node update --availability pause h1")?.ok()?;
            shop.deploy(web, "")?.ok()?;
            shop.ctl("node update --availability active h1")?.ok()?;
            shop.ctl("service exec shop_web -- busybox touch /data/kept")?.ok()?;
            shop.create("crash-2")?;

            let rename = shop.deploy_words(&successor(web), "--prune")?;
            ensure_contains(
                &printed(shop.ctl(&rename)?, code::FAILED)?,
                &["\"shop_web\" was created again"],
            )?;
            shop.wait_until_served("1")?;
            let files = shop.ctl("service exec shop_web -- busybox ls /data")?.ok()?;
            ensure!(files == "kept", "{files}");

            shop.remove("crash-2")?;
            shop.ctl(&rename)?.ok()?;
            shop.wait_until_served("2")
        });
    }

    #[test]
    fn deploy_supersedes_a_move_that_hangs_but_other_commands_do_not() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let web = Web { update: "failure_action: rollback", ..WEB };
            shop.deploy(web, "")?.ok()?;
            let hung = Web { keys: "healthcheck: {test: 'exit 1', interval: 1s, retries: 999}", ..web };
            shop.ctl(&shop.deploy_words(&successor(hung), "--prune --detach")?)?.ok()?;
            shop.wait_for_versions_of("app", "2")?;
            for change in ["update --env-add DEBUG=1 shop_app", "scale shop_app=0", "rm shop_app"] {
                let output = shop.ctl(&format!("service {change}"))?;
                ensure_contains(&printed(output, code::FAILED)?, &["is transferring a port"])?;
            }
            shop.ctl(&shop.deploy_words(&successor(web), "--prune")?)?.ok()?;
            shop.wait_until_served("2")
        });
    }

    #[test]
    fn service_with_data_gets_its_port_back_in_its_new_version() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            shop.deploy(WEB, "")?.ok()?;
            shop.create("crash-2")?;
            let holder = Web { version: 3, ..WEB }.yaml().replace("'8080:80'", "");
            let both = holder + &successor(WEB).replace("services:\n", "");
            shop.ctl(&shop.deploy_words(&both, "--detach")?)?.ok()?;
            shop.wait_for_results(&["succeeded", "failed"])?;
            shop.wait_until_served("3")
        });
    }
}
