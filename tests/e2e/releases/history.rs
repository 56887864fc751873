//! Tests the history of a stack, and rollbacks to its releases.

use super::{HEALTH_CHECK, Shop, TWO_STEPS, WEB, Web, ensure_contains, printed};
use crate::code;
use anyhow::{Result, ensure};
use std::fs;
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::text;
use swarm_tests::{Setup, scenario};

#[test]
fn first_release_is_restored_after_an_automatic_rollback() {
    scenario(Setup::hosts(1), |w| {
        let (shop, web) = (Shop::form(w)?, Web { update: "failure_action: rollback", ..WEB });
        shop.deploy(web, "--message first")?.ok()?;
        shop.deploy(Web { version: 2, ..web }, "")?.ok()?;
        shop.create("crash-3")?;
        shop.deploy(Web { version: 3, ..web }, "")?.refused(&[code::FAILED])?;
        shop.ctl("service rollback shop_web")?
            .refused_naming(&code::BAD_INPUT, &["swarmctl stack rollback shop"])?;
        // The default target is the second release, which already runs.
        ensure_contains(&printed(shop.ctl("stack rollback shop")?, 0)?, &["--to 1"])?;
        shop.ctl("stack rollback --to 1 shop")?.ok()?;
        shop.wait_for_versions("1")?;

        let releases =
            shop.wait_for_results(&["succeeded", "succeeded", "failed", "succeeded", "succeeded"])?;
        ensure!(releases[0]["Message"] == "first" && releases[4]["RollbackTo"] == 1, "{releases:#?}");
        ensure_contains(&text(&releases[0], "User"), &["uid 0"])
    });
}

#[test]
fn history_keeps_ten_releases_and_ends_with_its_stack() {
    scenario(Setup::hosts(1), |w| {
        let shop = Shop::form(w)?;
        for version in 1..=11 {
            shop.deploy(Web { version, replicas: 0, ..WEB }, "")?.ok()?;
        }
        shop.deploy(Web { version: 12, ..WEB }, "-d")?.ok()?;
        shop.wait_for_results(&["succeeded"; 10])?;
        shop.ctl("service scale shop_web=2")?.ok()?;
        shop.ctl("service restart shop_web")?.ok()?;
        ensure_contains(&shop.ctl("stack history --diff 11 shop")?.ok()?, &["environment V", "10", "11"])?;
        shop.ctl("stack history --remove 5 shop")?.ok()?;
        let numbers = shop.ctl("stack history -q shop")?.ok()?;
        ensure!(numbers.replace('\n', " ") == "3 4 6 7 8 9 10 11 12", "{numbers}");
        for number in [2, 5, 13] {
            shop.ctl(&format!("stack rollback --to {number} shop"))?.refused(&[code::NOT_FOUND])?;
        }
        shop.ctl("stack rm shop")?.ok()?;
        shop.ctl("stack history shop")?.refused(&[code::NOT_FOUND]).map(drop)
    });
}

#[test]
fn rollback_over_three_releases_loses_no_request_and_runs_no_job() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let shop = Shop::form(w)?;
        let mail = format!("  mail: {{image: {IMAGE}, init: true, command: sleep 1000}}\n");
        deploy_with_job(&shop, 1, &mail)?;
        (2..=4).try_for_each(|version| deploy_with_job(&shop, version, ""))?;
        shop.ctl("service scale shop_web=3")?.ok()?;
        let before = shop.wait_for_versions("444")?;
        let plan = printed(shop.ctl("stack rollback --dry-run --to 1 shop")?, 0)?;
        ensure_contains(&plan, &["shop_web", "shop_mail", "shop_key"])?;
        let diff = printed(shop.ctl("stack history --diff 2 shop")?, 0)?;
        ensure!(diff.contains("shop_key") && !diff.contains("password-"), "{diff}");
        shop.wait_for_results(&["succeeded"; 4])?;
        ensure!(shop.wait_for_versions("444")? == before, "the dry run replaced a task");

        shop.wait_until_served("4")?;
        shop.under_load(|| {
            shop.ctl("stack rollback --to 1 shop")?.ok()?;
            shop.wait_for_versions("111").map(drop)
        })?;
        let key = shop.ctl("service exec shop_web -- cat /run/secrets/key")?.ok()?;
        ensure!(key == "password-1", "{key}");
        shop.ctl("service exec shop_mail -- true")?.ok()?;
        shop.wait_for_results(&["succeeded"; 5])?;
        shop.wait_for_steps("a1 b1 job1 a2 b2 job2 a3 b3 job3 a4 b4 job4")
    });
}

/// Each version has its own secret, and runs a hook and then a job.
fn deploy_with_job(shop: &Shop<'_>, version: u32, other_services: &str) -> Result<()> {
    fs::write(shop.world.dir().join("key"), format!("password-{version}"))?;
    let keys = &format!("secrets: [key], {HEALTH_CHECK}, {TWO_STEPS}");
    let rest = &format!(
        "  job: {{image: {IMAGE}, command: sh /shared/step job, environment: [V={version}], depends_on: [web], \
         volumes: ['./shared:/shared'], deploy: {{mode: replicated-job}}}}\n\
         {other_services}secrets: {{key: {{file: ./key}}}}"
    );
    shop.deploy(Web { version, replicas: 2, keys, rest, ..WEB }, "--prune")?.ok().map(drop)
}
