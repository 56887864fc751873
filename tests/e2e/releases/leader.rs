//! Tests that the leader carries out a release, and that the client does so for an older cluster.

mod slow {
    use crate::code;
    use crate::releases::hooks::{HOOKED, replace_leader};
    use crate::releases::{Shop, WEB, Web, ensure_contains};
    use crate::services::wait_for_engines;
    use anyhow::{Result, ensure};
    use std::fs;
    use swarm_model::{FEATURE_LEVEL, RELEASE_RUNS_LEVEL};
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::{Setup, eventually, scenario};

    const AFTER_WEB: &str = "depends_on: [web]";
    /// Serves its version, exits slowly, and records its start and its exit among the steps.
    const WRITER: &str = "echo start$V >>/shared/ran; echo $V >/data/index.html
trap 'sleep 2; echo exit$V >>/shared/ran; exit 0' TERM
httpd -f -p 80 -h /data & wait $!";

    /// A further service for `Web::rest`.
    fn sleeper(name: &str, version: u32, keys: &str) -> String {
        format!(
            "  {name}: {{image: {IMAGE}, init: true, command: sleep 1000, labels: [v={version}], \
             deploy: {{update_config: {{monitor: 1s}}, rollback_config: {{monitor: 1s}}}}, {keys}}}\n"
        )
    }

    #[test]
    fn release_completes_and_prunes_without_its_client_and_leader() {
        scenario(Setup::hosts(4).never_retried(), |w| {
            let shop = Shop::new(w, vec![Engine::start_on(w.host(4), w.dir())?])?;
            w.form(&["manager", "manager", "worker"])?;
            wait_for_engines(shop.manager, 1)?;
            shop.deploy(Web { rest: &sleeper("old", 1, ""), ..WEB }, "")?.ok()?;
            shop.create("hold-a")?;
            let rest = &sleeper("mail", 2, AFTER_WEB);
            let deploy = shop.deploy_words(&Web { version: 2, rest, ..HOOKED }.yaml(), "--prune")?;
            let until_hook = format!("until [ -s {} ]; do sleep 0.1; done", shop.path("ran").display());
            shop.spawn("client", &format!("swarmctl {deploy} & {until_hook}; kill -9 $!; wait $!"))?;
            shop.wait_for_text("client", "exit 137")?;
            shop.wait_for_versions_of("old", "1")?;
            replace_leader(w, || shop.remove("hold-a"))?;

            shop.wait_for_results(&["succeeded"; 2])?;
            shop.ctl("stack wait shop")?.ok()?;
            for (service, versions) in [("web", "2"), ("mail", "2"), ("old", "")] {
                shop.wait_for_versions_of(service, versions)?;
            }
            shop.wait_for_steps("a2 b2")
        });
    }

    #[test]
    fn newer_deploy_supersedes_the_open_release() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let shop = Shop::form(w)?;
            shop.create("hold-a")?;
            let deploy =
                shop.deploy_words(&Web { rest: &sleeper("mail", 1, AFTER_WEB), ..HOOKED }.yaml(), "")?;
            shop.spawn("older", &format!("swarmctl {deploy}"))?;
            shop.wait_for_steps("a1")?;
            shop.deploy(Web { version: 2, ..HOOKED }, "-d")?.ok()?;
            shop.wait_for_text("older", &format!("exit {}\n", code::FAILED))?;
            shop.remove("hold-a")?;
            shop.ctl("stack wait shop")?.ok()?;
            shop.wait_for_results(&["superseded", "succeeded"])?;
            shop.wait_for_versions("2")?;
            ensure!(!shop.ctl("service ls")?.ok()?.contains("shop_mail"), "the older release went on");
            shop.wait_for_steps("a1 a2 b2")
        });
    }

    /// Deploys `web` and `mail` with an image of this version. Only version 1 of `web` becomes healthy.
    fn deploy_group(shop: &Shop<'_>, version: u32, flags: &str) -> Result<()> {
        let image = format!("{IMAGE}-{version}");
        shop.engines[0].docker(&format!("tag {IMAGE} {image}"))?.ok()?;
        let keys = &format!(
            "{}, healthcheck: {{test: '[ {version} = 1 ]', interval: 1s, retries: 600}}",
            HOOKED.keys
        );
        let rest = &sleeper("mail", version, "");
        let web = Web { version, keys, update: "failure_action: rollback", rest, ..WEB };
        shop.ctl(&shop.deploy_words(&web.yaml().replace(IMAGE, &image), flags)?)?.ok().map(drop)
    }

    #[test]
    fn service_with_the_image_of_a_hook_waits_and_rolls_back_with_it() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let shop = Shop::form(w)?;
            deploy_group(&shop, 1, "")?;
            shop.create("hold-b")?;
            deploy_group(&shop, 2, "-d")?;
            shop.wait_for_steps("a1 b1 a2 b2")?;
            let held = shop.ctl("service inspect shop_mail")?.ok()?;
            ensure!(!held.contains(&format!("{IMAGE}-2")), "mail did not wait for the hook: {held}");
            shop.remove("hold-b")?;
            shop.wait_for_versions_of("mail", "2")?;

            let containers = shop.wait_for_versions("12")?;
            shop.create("crash-2")?;
            shop.engines[0].docker(&format!("kill {}", containers[1]))?.ok()?;
            shop.ctl("stack wait shop")?.refused(&[code::FAILED])?;
            shop.wait_for_versions("1")?;
            shop.wait_for_versions_of("mail", "1")?;
            shop.wait_for_results(&["succeeded", "failed"]).map(drop)
        });
    }

    #[test]
    fn renamed_service_gives_way_only_after_the_hook_has_succeeded() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let shop = Shop::form(w)?;
            fs::write(shop.path("serve"), WRITER)?;
            let web = Web { volumes: "'data:/data'", rest: "volumes: {data: }", ..HOOKED };
            let patient = web.yaml().replace("stop_grace_period: 2s", "stop_grace_period: 30s");
            shop.ctl(&shop.deploy_words(&patient, "")?)?.ok()?;
            let renamed = Web { version: 2, ..web }.yaml().replace("  web:", "  app:");
            let rename = shop.deploy_words(&renamed, "--prune")?;

            shop.create("fail-a")?;
            shop.ctl(&rename)?.refused(&[code::FAILED])?;
            shop.wait_until_served("1")?;
            shop.remove("fail-a")?;
            shop.ctl(&rename)?.ok()?;
            shop.wait_until_served("2")?;
            shop.wait_for_steps("a1 b1 start1 a2 a2 b2 exit1 start2")?;
            shop.wait_for_results(&["succeeded", "failed", "succeeded"]).map(drop)
        });
    }

    #[test]
    fn scaling_is_kept_before_and_after_the_step_of_its_service() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let shop = Shop::form(w)?;
            shop.deploy(Web { rest: &sleeper("mail", 1, ""), ..WEB }, "")?.ok()?;
            shop.create("hold-a")?;
            shop.deploy(Web { version: 2, rest: &sleeper("mail", 2, AFTER_WEB), ..HOOKED }, "-d")?.ok()?;
            shop.wait_for_steps("a2")?;
            shop.ctl("service scale -d shop_web=2 shop_mail=2")?.ok()?;
            shop.remove("hold-a")?;
            shop.ctl("stack wait shop")?.ok()?;
            shop.wait_for_versions("22")?;
            shop.wait_for_versions_of("mail", "22")?;
            shop.wait_for_results(&["succeeded"; 2]).map(drop)
        });
    }

    #[test]
    fn older_cluster_deploys_and_its_canary_survives_the_upgrade() {
        scenario(Setup::hosts(1).never_retried(), |w| {
            let shop = Shop::new(w, vec![Engine::start_on(w.host(1), w.dir())?])?;
            shop.manager.start_with(&["--feature-level", &(RELEASE_RUNS_LEVEL - 1).to_string()])?;
            shop.ctl("init")?.ok()?;
            wait_for_engines(shop.manager, 1)?;
            let rest = &sleeper("mail", 1, AFTER_WEB);
            let web = Web { replicas: 2, update: "x-canary: 1", rest, ..HOOKED };
            shop.deploy(web, "")?.ok()?;
            shop.create("fail-a")?;
            shop.deploy(Web { version: 2, rest: &sleeper("mail", 2, AFTER_WEB), ..web }, "")?
                .refused(&[code::FAILED])?;
            shop.wait_for_versions_of("mail", "1")?;
            shop.remove("fail-a")?;
            shop.deploy(Web { version: 3, ..web }, "")?.ok()?;
            let waiting = shop.wait_for_versions("13")?;

            shop.manager.restart()?;
            let risen = format!("supports this feature level level={FEATURE_LEVEL}");
            eventually("the feature level rises", || ensure_contains(&shop.manager.log(), &[&risen]))?;
            shop.wait_for_results(&["succeeded", "failed", "awaiting promotion"])?;
            ensure!(shop.wait_for_versions("13")? == waiting, "the upgrade replaced a container");
            eventually("the canary is stable", || shop.ctl("stack promote -d shop")?.ok())?;
            shop.ctl("stack wait shop")?.ok()?;
            shop.wait_for_versions("33")?;
            shop.wait_for_results(&["succeeded", "failed", "succeeded"])?;
            shop.wait_for_steps("a1 b1 a2 a3 b3")
        });
    }
}
