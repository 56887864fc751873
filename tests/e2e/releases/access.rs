//! Tests what viewers, deployers and older clusters may do with releases.

use super::{Shop, TWO_STEPS, WEB, Web, ensure_contains, printed};
use crate::code;
use crate::docker_api::through;
use crate::services::wait_for_engines;
use anyhow::{Context, Result, ensure};
use std::fs;
use swarm_model::RELEASES_LEVEL;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Output, Setup, eventually, scenario};

const PASSWORD: &str = "hunter2";
const ANY_FAILURE: &[i32] = &[code::FAILED, code::USAGE, code::UNAVAILABLE, code::REFUSED];

fn as_user(shop: &Shop<'_>, user: &str, words: &str) -> Result<Output> {
    shop.ctl(&format!("-H tcp://{}:2377 --identity /run/{user} {words}", shop.manager.ip))
}

#[test]
fn viewer_and_read_only_socket_see_no_password_of_a_step() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let shop = Shop::form(w)?;
        let rest = &format!(
            "  proxy: {{image: {IMAGE}, init: true, command: sleep 1000, deploy: {{labels: [swarm.socket=read]}}}}"
        );
        shop.deploy(Web { rest, ..WEB }, "")?.ok()?;
        // The step has the password in its command, its environment and its last log line.
        let keys = &format!(
            "pre_start: [{{command: [sh, -c, 'echo {PASSWORD}; exit 3'], environment: [PW={PASSWORD}]}}]"
        );
        shop.deploy(Web { keys, rest, ..WEB }, "")?.refused(&[code::FAILED])?;
        let logs = shop.ctl("service logs shop_web")?.ok()?;
        let job = logs.split(['.', '\n']).find(|name| name.starts_with("shop_web-hook-"));
        let job = job.with_context(|| format!("no step in {logs}"))?;
        let inspect = format!("service inspect shop_web {job}");
        ensure_contains(&shop.ctl(&inspect)?.ok()?, &[PASSWORD])?;

        shop.ctl("user create eve --role viewer -o /run/eve")?.ok()?;
        let mut shown = String::new();
        for words in [
            inspect.as_str(),
            "service inspect --pretty shop_web",
            "service ls --format json",
            "stack ps --format json shop",
            "stack history --format json shop",
            "stack history --diff 2 shop",
        ] {
            shown.push_str(&printed(as_user(&shop, "eve", words)?, 0)?);
        }
        for words in ["doctor --format json", "service logs shop_web", "stack rollback --dry-run shop"] {
            shown.push_str(&as_user(&shop, "eve", words)?.to_string());
        }
        let read = |words: &str| {
            shop.manager.sh(&format!("export DOCKER_HOST=unix:///run/swarmd/read/api; docker {words}"))
        };
        for words in ["service inspect shop_web", "inspect --type task $(docker service ps -q shop_web)"] {
            shown.push_str(&eventually(words, || read(words)?.ok())?);
        }
        shown.push_str(&read(&inspect)?.to_string());
        ensure!(!shown.contains(PASSWORD), "{shown}");
        Ok(())
    });
}

#[test]
fn deployer_rolls_back_its_stack_and_gets_no_privileged_step() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let (shop, file) = (Shop::form(w)?, w.dir().join("shop.yml"));
        shop.ctl("user create ci --role deployer --stack shop -o /run/ci")?.ok()?;
        let deploy = |version: u32, privileged: bool| -> Result<Output> {
            let web = format!(
                "image: {IMAGE}, init: true, command: sleep 1000, labels: [v={version}], \
                 pre_start: [{{command: ['true'], privileged: {privileged}}}], \
                 deploy: {{update_config: {{monitor: 1s}}, rollback_config: {{monitor: 1s}}}}"
            );
            fs::write(&file, format!("services: {{web: {{{web}}}}}"))?;
            as_user(&shop, "ci", &format!("stack deploy --resolve-image never -c {} shop", file.display()))
        };
        deploy(1, false)?.ok()?;
        deploy(2, false)?.ok()?;
        deploy(3, true)?.refused_naming(&[code::REFUSED], &["privileged"])?;
        as_user(&shop, "ci", "stack rollback shop")?.ok()?;
        shop.wait_for_versions("1")?;
        shop.wait_for_results(&["succeeded"; 3])?;
        ensure_contains(&as_user(&shop, "ci", "stack history shop")?.ok()?, &[" ci "])?;
        as_user(&shop, "ci", "stack history bank")?.refused(&[code::REFUSED]).map(drop)
    });
}

#[test]
fn older_cluster_rejects_hooks_canaries_and_history_but_deploys() {
    scenario(Setup::hosts(1), |w| {
        let shop = Shop::new(w, vec![Engine::start_on(w.host(1), w.dir())?])?;
        shop.manager.start_with(&["--feature-level", &(RELEASES_LEVEL - 1).to_string()])?;
        shop.ctl("init")?.ok()?;
        wait_for_engines(shop.manager, 1)?;
        shop.deploy(Web { replicas: 2, ..WEB }, "")?.ok()?;
        let next = Web { version: 2, replicas: 2, ..WEB };
        for output in [
            shop.deploy(Web { keys: TWO_STEPS, ..next }, "")?,
            shop.deploy(Web { update: "x-canary: 1", ..next }, "")?,
            shop.deploy(next, "--message second")?,
            shop.ctl("stack history shop")?,
            shop.ctl("stack rollback shop")?,
            through(shop.manager, "service update -d --label-add swarm.canary=1 shop_web")?,
        ] {
            output.refused_naming(ANY_FAILURE, &["upgrade"])?;
        }
        shop.wait_for_versions("11")?;

        shop.manager.restart()?;
        eventually("the feature level rises", || shop.deploy(Web { keys: TWO_STEPS, ..next }, "")?.ok())?;
        shop.wait_for_steps("a2 b2")?;
        shop.wait_for_results(&["succeeded"]).map(drop)
    });
}
