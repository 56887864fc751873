//! Tests releases of services that have no settings, and the start of their containers.

use super::{Shop, ensure_contains, printed};
use crate::code;
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::{Output, Setup, scenario};

/// The engine alone would not run this check before the test has ended.
const RARE_CHECK: &str = "healthcheck: {test: 'wget -qO- http://127.0.0.1', interval: 1h}";

/// Deploys `web`, which runs `before` and then serves its version. `keys` are further entries.
fn deploy(shop: &Shop<'_>, version: u32, before: &str, keys: &str, flags: &str) -> Result<Output> {
    let yaml = format!(
        "services:\n  web: {{image: {IMAGE}, command: [sh, -c, '{before}; exec sh /shared/serve'], environment: [V={version}], \
         labels: [v={version}], ports: ['8080:80'], volumes: ['./shared:/shared:ro'], {keys}}}\n"
    );
    shop.ctl(&shop.deploy_words(&yaml, flags)?)
}

#[test]
fn site_without_settings_survives_a_good_and_a_broken_release() {
    scenario(Setup::hosts(1), |w| {
        let shop = Shop::form(w)?;
        deploy(&shop, 1, "true", RARE_CHECK, "")?.ok()?;
        shop.under_load(|| {
            deploy(&shop, 2, "true", RARE_CHECK, "")?.ok()?;
            let good = shop.wait_for_versions("2")?;
            let broken = deploy(&shop, 3, "echo no key; exit 0", RARE_CHECK, "")?;
            ensure_contains(&printed(broken, code::FAILED)?, &["rolled back", "no key"])?;
            shop.ctl("stack rollback shop")?.ok()?;
            ensure!(shop.wait_for_versions("2")? == good, "going back has started a container");
            let limit = shop.engines[0]
                .docker_args(&["inspect", "-f", "{{.HostConfig.LogConfig}}", &good[0]])?
                .ok()?;
            ensure_contains(&limit, &["max-size:10m"])
        })
    });
}

mod slow {
    use super::*;
    use swarm_tests::eventually;

    /// Logs one request, and responds with the status in its argument.
    const RESPOND: &str = r#"read -r line; echo "$line" >/proc/1/fd/1
while read -r line && [ ${#line} -gt 1 ]; do :; done
printf 'HTTP/1.0 %s X\r\nContent-Length: 2\r\n\r\n%s\n' $1 $V"#;

    fn proxy_to(port: u16) -> String {
        format!(
            "  proxy: {{image: {IMAGE}, init: true, command: nc -ll -p 81 -e nc web {port}, ports: ['8080:81']}}\n"
        )
    }

    #[test]
    fn new_version_gets_no_connection_before_it_listens_and_then_gets_all() {
        scenario(Setup::hosts(2), |w| {
            let shop = Shop::form(w)?;
            let two = "deploy: {replicas: 2}";
            deploy(&shop, 1, "true", two, "")?.ok()?;
            shop.create("hold")?;
            shop.under_load(|| {
                deploy(&shop, 2, "while [ -e /shared/hold ]; do sleep 0.1; done", two, "--detach")?.ok()?;
                shop.wait_for_versions("1122")?;
                eventually("the tasks wait", || {
                    ensure_contains(&shop.ctl("service ps --no-trunc shop_web")?.ok()?, &["nothing listens"])
                })?;
                shop.wait_until_served("1")?;
                shop.remove("hold")?;
                shop.ctl("stack wait shop")?.ok()?;
                shop.wait_until_served("2")
            })
        });
    }

    #[test]
    fn renamed_service_has_to_listen_on_the_port_that_it_takes_over() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            deploy(&shop, 1, "true", "", "")?.ok()?;
            let deaf = format!(
                "services:\n  app: {{image: {IMAGE}, init: true, command: sleep 600, ports: ['8080:80']}}\n"
            );
            shop.ctl(&shop.deploy_words(&deaf, "--prune --detach")?)?.ok()?;
            eventually("the new task waits", || {
                ensure_contains(&shop.ctl("service ps --no-trunc shop_app")?.ok()?, &["nothing listens"])
            })
        });
    }

    #[test]
    fn application_behind_a_proxy_is_kept_until_its_successor_listens() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let deploy = |version: u32, flags| {
                let yaml = format!(
                    "services:\n  proxy: {{image: {IMAGE}, init: true, command: nc -ll -p 80 -e nc web 80, ports: ['8080:80'], \
                     depends_on: [web]}}\n  web: {{image: {IMAGE}, environment: [V={version}], labels: [v={version}], \
                     command: [sh, -c, 'while [ -e /shared/hold ]; do sleep 0.1; done; exec sh /shared/serve'], \
                     volumes: ['./shared:/shared:ro']}}\n"
                );
                shop.ctl(&shop.deploy_words(&yaml, flags)?)?.ok()
            };
            deploy(1, "")?;
            shop.create("hold")?;
            deploy(2, "--detach")?;
            eventually("the new task waits", || {
                ensure_contains(&shop.ctl("service ps --no-trunc shop_web")?.ok()?, &["nothing listens"])
            })?;
            shop.wait_for_versions("12")?;
            shop.wait_until_served("1")?;
            shop.remove("hold")?;
            shop.ctl("stack wait shop")?.ok()?;
            shop.wait_until_served("2")
        });
    }

    #[test]
    fn version_with_server_errors_gets_no_request_without_a_route() {
        let proxy = proxy_to(80);
        for (ports, other) in [("ports: ['8080:80']", ""), ("", proxy.as_str())] {
            scenario(Setup::hosts(1), |w| {
                let shop = Shop::form(w)?;
                let deploy = |version: u32, command: &str, flags| {
                    let yaml = format!(
                        "services:\n{other}  web: {{image: {IMAGE}, init: true, command: {command}, environment: [V={version}], \
                         labels: [v={version}], volumes: ['./shared:/shared:ro'], {ports}}}\n"
                    );
                    shop.ctl(&shop.deploy_words(&yaml, flags)?)?.ok()
                };
                deploy(1, "sh /shared/serve", "")?;
                std::fs::write(shop.path("respond"), RESPOND)?;
                shop.under_load(|| {
                    deploy(2, "nc -ll -p 80 -e sh /shared/respond 500", "--detach")?;
                    eventually("the new task waits", || {
                        ensure_contains(&shop.ctl("service ps --no-trunc shop_web")?.ok()?, &["status 500"])
                    })?;
                    shop.wait_for_versions("12")?;
                    shop.wait_until_served("1")
                })
            });
        }
    }

    #[test]
    fn unusual_port_gets_the_probe_once_it_has_responded_with_http() {
        let proxy = proxy_to(7000);
        for (ports, other) in [("ports: ['8080:7000']", ""), ("", proxy.as_str())] {
            scenario(Setup::hosts(1), |w| {
                let shop = Shop::form(w)?;
                let deploy = |version: u32, status: u16, flags| {
                    let yaml = format!(
                        "services:\n{other}  web: {{image: {IMAGE}, init: true, command: nc -ll -p 7000 -e sh /shared/respond {status}, \
                         environment: [V={version}], volumes: ['./shared:/shared:ro'], {ports}}}\n"
                    );
                    shop.ctl(&shop.deploy_words(&yaml, flags)?)?.ok()
                };
                std::fs::write(shop.path("respond"), RESPOND)?;
                deploy(1, 200, "")?;
                shop.under_load(|| {
                    eventually("the probe arrives", || {
                        ensure_contains(&shop.ctl("service logs shop_web")?.ok()?, &["HEAD /"])
                    })?;
                    deploy(2, 500, "--detach")?;
                    eventually("the new task waits", || {
                        ensure_contains(&shop.ctl("service ps --no-trunc shop_web")?.ok()?, &["status 500"])
                    })?;
                    shop.wait_until_served("1")
                })
            });
        }
    }

    #[test]
    fn health_check_that_calls_its_service_reaches_its_own_container() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let check = "healthcheck: {test: 'wget -qO- http://web | grep 1', interval: 2s, retries: 3}";
            deploy(&shop, 1, "true", check, "")?.ok()?;
            ensure_contains(
                &printed(deploy(&shop, 2, "echo starting", check, "")?, code::FAILED)?,
                &["unhealthy", "starting"],
            )?;
            shop.wait_until_served("1")
        });
    }

    #[test]
    fn migration_outlasts_the_retries_and_doctor_names_the_release_meanwhile() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let keys = "healthcheck: {test: 'wget -qO- http://127.0.0.1', interval: 1s, retries: 2}";
            let with_data = |version, before: &str, flags| {
                let yaml = format!(
                    "services:\n  web: {{image: {IMAGE}, command: [sh, -c, '{before}; exec sh /shared/serve'], environment: [V={version}], \
                     labels: [v={version}], ports: ['8080:80'], volumes: ['./shared:/shared'], {keys}}}\n"
                );
                printed(shop.ctl(&shop.deploy_words(&yaml, flags)?)?, 0)
            };
            with_data(1, "true", "")?;
            shop.create("hold")?;
            let plan = with_data(
                2,
                "echo migrate >>/shared/ran; while [ -e /shared/hold ]; do sleep 0.1; done",
                "--detach",
            )?;
            ensure_contains(&plan, &["its only task stops before the new one starts", "bind mount"])?;
            eventually("the check has used up its retries", || {
                ensure_contains(&shop.ctl("service ps --no-trunc shop_web")?.ok()?, &["can't connect"])
            })?;
            eventually("doctor names the release", || {
                ensure_contains(
                    &shop.ctl("doctor")?.stdout,
                    &["Release 2 of stack", "swarmctl stack rollback shop"],
                )
            })?;
            shop.remove("hold")?;
            shop.ctl("stack wait shop")?.ok()?;
            shop.wait_for_steps("migrate")
        });
    }

    #[test]
    fn dependency_whose_health_check_needs_its_dependent_comes_up() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            let server = format!("image: {IMAGE}, init: true, command: httpd -f -p 80");
            let check = "healthcheck: {test: 'nc -w 2 app 80 -e true', interval: 1h}";
            let yaml = format!(
                "services:\n  proxy: {{{server}, {check}}}\n  app: {{{server}, depends_on: [proxy]}}\n"
            );
            shop.ctl(&shop.deploy_words(&yaml, "")?)?.ok().map(drop)
        });
    }
}
