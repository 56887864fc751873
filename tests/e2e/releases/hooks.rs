//! Tests that `pre_start` steps run once, before any task of their version.

use super::{Shop, TWO_STEPS, WEB, Web, ensure_contains, printed};
use crate::code;
use crate::docker_api::through;
use crate::services::wait_for_engines;
use anyhow::{Result, ensure};
use std::fs;
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{Fix, ensure_healthy};
use swarm_tests::{Setup, World, eventually, scenario, within};

pub(super) const HOOKED: Web<'static> = Web { keys: TWO_STEPS, ..WEB };
/// The managers must notice that the node is down, and then wait for its return.
const LOST_NODE_LIMIT: Duration = Duration::from_secs(180);

#[test]
fn steps_run_once_in_order_and_only_for_a_new_container() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let (shop, web) = (Shop::form(w)?, Web { replicas: 3, ..HOOKED });
        for output in [
            shop.deploy(web, "")?,
            shop.ctl("service logs shop_web")?,
            shop.ctl("stack logs shop")?,
            through(shop.manager, "service logs shop_web")?,
        ] {
            let shown = printed(output, 0)?;
            ensure!(["of a1", "of b1"].iter().all(|line| shown.matches(line).count() == 1), "{shown}");
        }
        shop.deploy(web, "")?.ok()?;
        shop.ctl("service scale shop_web=1")?.ok()?;
        shop.deploy(Web { version: 2, ..HOOKED }, "")?.ok()?;
        shop.ctl("service rollback shop_web")?.ok()?;
        shop.wait_for_versions("1")?;
        shop.wait_for_steps("a1 b1 a2 b2")
    });
}

#[test]
fn failed_step_keeps_the_old_tasks_until_a_deploy_retries_it() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let shop = Shop::form(w)?;
        shop.create("fail-a")?;
        ensure_contains(&printed(shop.deploy(HOOKED, "")?, code::FAILED)?, &["step 1 of 2", "of a1"])?;
        shop.wait_for_versions("")?;
        shop.ctl("stack rollback --to 1 shop")?.refused_naming(&[code::FAILED], &["never succeeded"])?;
        shop.remove("fail-a")?;
        shop.deploy(HOOKED, "")?.ok()?;
        let old = shop.wait_for_versions("1")?;

        let rest = &format!("  mail: {{image: {IMAGE}, init: true, command: sleep 1000, depends_on: [web]}}");
        let next = Web { version: 2, rest, ..HOOKED };
        shop.create("fail-a")?;
        ensure_contains(&printed(shop.deploy(next, "")?, code::FAILED)?, &["step 1 of 2", "of a2"])?;
        ensure!(shop.wait_for_versions("1")? == old, "the old task was replaced");
        ensure!(!shop.ctl("service ls")?.ok()?.contains("shop_mail"), "the dependent was deployed");
        Fix::new("service-hook-failed", commands::show_service_logs("shop_web"))
            .run(shop.manager, shop.manager)?;
        ensure_contains(
            &printed(shop.ctl("service run shop_web -- busybox env")?, 0)?,
            &["V=2", "has failed"],
        )?;

        shop.remove("fail-a")?;
        shop.ctl("service scale shop_web=2")?.ok()?;
        shop.wait_for_versions("11")?;
        shop.wait_until_served("1")?;
        shop.wait_for_steps("a1 a1 b1 a2")?;
        shop.deploy(Web { replicas: 2, ..next }, "")?.ok()?;
        shop.wait_for_versions("22")?;
        shop.wait_for_steps("a1 a1 b1 a2 a2 b2")?;
        shop.wait_for_results(&["failed", "succeeded", "failed", "succeeded"]).map(drop)
    });
}

#[test]
fn step_gets_the_new_secret_and_the_local_volume_of_its_task() {
    scenario(Setup::hosts(2), |w| {
        let shop = Shop::form(w)?;
        let keys = "secrets: [key], pre_start: [{command: [sh, -c, 'cat /run/secrets/key >>/data/seen']}]";
        let rest = "volumes: {data: }\nsecrets: {key: {file: ./key}}";
        for (version, key) in [(1, "old,"), (2, "new")] {
            fs::write(w.dir().join("key"), key)?;
            shop.deploy(Web { version, keys, volumes: "'data:/data'", rest, ..WEB }, "")?.ok()?;
        }
        let seen = shop.ctl("service exec shop_web -- cat /data/seen")?.ok()?;
        ensure!(seen == "old,new", "{seen}");
        Ok(())
    });
}

#[test]
fn hanging_step_gets_no_traffic_and_ends_by_removal_or_timeout() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let shop = Shop::form(w)?;
        shop.deploy(HOOKED, "")?.ok()?;
        shop.spawn("followed", "swarmctl service logs --follow shop_web")?;
        shop.wait_for_text("followed", "of b1")?;
        shop.create("hold-a")?;
        shop.deploy(Web { version: 2, ..HOOKED }, "-d")?.ok()?;
        shop.wait_for_text("followed", "of a2")?;
        shop.wait_until_served("1")?;
        let names = shop.ctl("service exec shop_web -- nslookup -type=a tasks.shop_web.")?;
        ensure!(names.stdout.matches("Name:").count() == 1, "{names}");
        eventually("a running step is no finding", || ensure_healthy(shop.manager))?;
        ensure_contains(
            &printed(shop.ctl("stack rollback shop")?, 0)?,
            &["is still running", "job stop shop_web"],
        )?;
        shop.ctl("stack rm shop")?.ok()?;
        shop.wait_until_empty()?;
        shop.wait_for_steps("a1 b1 a2")?;

        let keys = "pre_start: [{command: sh /shared/step a, x-timeout: 3s}]";
        shop.deploy(Web { keys, ..WEB }, "")?.refused_naming(&[code::FAILED], &["timeout"])?;
        eventually("the step is stopped", || {
            let running = shop.engines[0].docker("ps -q")?.ok()?;
            ensure!(running.is_empty(), "{running}");
            Ok(())
        })
    });
}

#[test]
fn no_step_is_repeated_when_the_leader_or_its_node_is_lost() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        let node = w.host(4);
        let shop = Shop::new(w, vec![Engine::start_on(node, w.dir())?])?;
        w.form(&["manager", "manager", "worker"])?;
        wait_for_engines(shop.manager, 1)?;
        shop.create("hold-a")?;
        shop.create("hold-b")?;
        shop.deploy(Web { replicas: 2, ..HOOKED }, "-d")?.ok()?;
        shop.wait_for_steps("a1")?;
        replace_leader(w, || Ok(()))?;
        // The first step ends during an election, so the next leader takes over between the steps.
        replace_leader(w, || shop.remove("hold-a"))?;
        shop.wait_for_steps("a1 b1")?;
        shop.wait_for_versions("")?;
        replace_leader(w, || shop.remove("hold-b"))?;
        shop.wait_for_results(&["succeeded"])?;
        shop.wait_for_versions("11")?;

        shop.create("hold-a")?;
        shop.deploy(Web { version: 2, replicas: 2, ..HOOKED }, "-d")?.ok()?;
        shop.wait_for_steps("a1 b1 a2")?;
        node.fail()?;
        within(LOST_NODE_LIMIT, "the hook fails", || {
            ensure_contains(&shop.ctl("service inspect shop_web")?.ok()?, &["result unknown"])
        })?;
        shop.remove("hold-a")?;
        node.recover()?;
        w.wait_until_ready(4)?;
        shop.wait_for_results(&["succeeded", "failed"])?;
        shop.wait_for_versions("11")?;
        shop.wait_for_steps("a1 b1 a2")
    });
}

/// Kills the leader, calls `act`, and starts the manager again once another one leads.
pub(super) fn replace_leader(w: &World, act: impl FnOnce() -> Result<()>) -> Result<()> {
    let old = w.leader()?;
    old.kill()?;
    act()?;
    eventually("another manager leads", || {
        ensure!(w.leader()?.name != old.name);
        Ok(())
    })?;
    old.start()?;
    w.wait_until_ready(w.hosts().len())
}
