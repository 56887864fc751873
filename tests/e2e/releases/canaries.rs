//! Tests that an update stops at its canaries until a user promotes them or rolls back.

use super::{GET, HEALTH_CHECK, Shop, TWO_STEPS, WEB, Web, ensure_contains, printed};
use crate::code;
use crate::docker_api::through;
use anyhow::{Context, Result, ensure};
use swarm_health::commands;
use swarm_tests::fix::run_as_operator;
use swarm_tests::{Setup, eventually, scenario};

const STAGED: Web<'static> = Web { replicas: 2, update: "x-canary: 1", ..WEB };
const WAITING: &str = "waiting for promotion";

fn ensure_listed_canaries(shop: &Shop<'_>, count: usize) -> Result<()> {
    let listed = shop.ctl("service ps shop_web")?.ok()?;
    ensure!(listed.matches("(canary)").count() == count, "{listed}");
    Ok(())
}

#[test]
fn canary_waits_until_the_command_of_doctor_promotes_it() {
    scenario(Setup::hosts(1), |w| {
        let shop = Shop::form(w)?;
        shop.deploy(STAGED, "")?.ok()?;
        let shown = printed(shop.deploy(Web { version: 2, ..STAGED }, "")?, 0)?;
        ensure_contains(&shown, &["incomplete", "service promote", "service rollback"])?;
        let waiting = shop.wait_for_versions("12")?;
        ensure_contains(&shop.ctl("service ls")?.ok()?, &[WAITING])?;
        ensure_listed_canaries(&shop, 1)?;
        shop.wait_for_results(&["succeeded", "awaiting promotion"])?;

        let promote = commands::promote_service("shop_web");
        eventually("doctor has a note", || ensure_contains(&printed(shop.ctl("doctor")?, 0)?, &[&promote]))?;
        run_as_operator(shop.manager, &promote)?.ok()?;
        ensure!(shop.wait_for_versions("22")?.contains(&waiting[1]), "the canary was replaced");
        ensure_listed_canaries(&shop, 0)?;
        shop.wait_for_results(&["succeeded"; 2]).map(drop)
    });
}

#[test]
fn only_promotion_spreads_a_version_and_it_loses_no_request() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (shop, web) = (Shop::form(w)?, Web { replicas: 3, keys: HEALTH_CHECK, ..STAGED });
        shop.deploy(web, "")?.ok()?;
        shop.ctl("service scale shop_web=1")?.refused_naming(&code::BAD_INPUT, &["canaries"])?;
        check_newer_version_and_rollback(&shop, web)?;

        shop.deploy(Web { version: 4, ..web }, "")?.ok()?;
        shop.wait_until_served("14")?;
        shop.spawn("forward", "swarmctl service port-forward shop_web 9090:80")?;
        shop.wait_for_text("forward", "127.0.0.1:9090")?;
        let forwarded = shop.manager.sh(&format!("{GET}:9090"))?.ok()?;
        ensure!(forwarded == "4", "port-forward reached version {forwarded}");

        shop.under_load(|| {
            shop.ctl("service scale shop_web=4")?.ok()?;
            shop.wait_for_versions("1114")?;
            shop.ctl("node update --availability drain h2")?.ok()?;
            eventually("the drained node is empty", || {
                ensure!(shop.engines[1].docker("ps -q")?.ok()?.is_empty());
                Ok(())
            })?;
            shop.wait_for_versions("1114")?;
            eventually("the canary is stable", || shop.ctl("stack promote -d shop")?.ok())?;
            shop.wait_for_versions("4444").map(drop)
        })
    });
}

fn check_newer_version_and_rollback(shop: &Shop<'_>, web: Web<'_>) -> Result<()> {
    let shown = printed(shop.deploy(Web { version: 2, ..web }, "")?, 0)?;
    let former = shown.split_whitespace().skip_while(|word| *word != "--version").nth(1);
    let former = former.with_context(|| format!("no version in {shown}"))?;
    let waiting = shop.wait_for_versions("112")?;
    shop.deploy(Web { version: 2, ..web }, "")?.ok()?;
    ensure!(shop.wait_for_versions("112")? == waiting, "the same file replaced a task");

    shop.deploy(Web { version: 3, ..web }, "")?.ok()?;
    shop.ctl(&format!("service promote --version {former} shop_web"))?
        .refused_naming(&[code::FAILED], &["by now"])?;
    shop.wait_for_versions("113")?;
    run_as_operator(shop.manager, &commands::roll_service_back("shop_web"))?.ok()?;
    let restored = shop.wait_for_versions("111")?;
    ensure!(waiting[..2].iter().all(|stable| restored.contains(stable)), "a stable task was replaced");
    Ok(())
}

#[test]
fn docker_waits_for_the_promotion_and_lists_no_step() {
    scenario(Setup::hosts(1), |w| {
        let shop = Shop::form(w)?;
        shop.deploy(Web { keys: TWO_STEPS, ..STAGED }, "")?.ok()?;
        let update = "docker -H unix:///run/swarmd/docker.sock service update --no-resolve-image \
                      --env-add V=2 --container-label-add v=2 shop_web";
        shop.spawn("update", update)?;
        let shown = shop.wait_for_text("update", WAITING)?;
        ensure!(!shown.contains("exit"), "{shown}");
        shop.wait_for_versions("12")?;
        for words in ["service ls", "stack ps shop"] {
            for output in [shop.ctl(words)?, through(shop.manager, words)?] {
                let listed = output.ok()?;
                ensure!(listed.contains("shop_web") && !listed.contains("-hook-"), "{listed}");
            }
        }
        shop.ctl("service promote shop_web")?.ok()?;
        shop.wait_for_text("update", "exit 0")?;
        shop.wait_for_versions("22")?;
        shop.wait_for_steps("a1 b1 a2 b2")?;
        through(shop.manager, "stack rm shop")?.ok()?;
        shop.wait_until_empty()
    });
}
