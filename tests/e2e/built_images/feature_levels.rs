//! Tests managers and nodes of the release before images.

use super::{ANY_FAILURE, DEPLOY, join, scale, stored_bytes, wait_for_engine, wait_for_page, web_project};
use anyhow::{Result, ensure};
use swarm_model::IMAGES_LEVEL;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, eventually, scenario};

fn start_older(host: &Host) -> Result<()> {
    host.start_with(&["--feature-level", &(IMAGES_LEVEL - 1).to_string()])
}

#[test]
fn older_cluster_rejects_images_and_older_node_gets_no_task() {
    scenario(Setup::hosts(2), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        let _engines = [Engine::start_on(h1, w.dir())?, Engine::start_on(h2, w.dir())?];
        w.hosts().iter().try_for_each(start_older)?;
        h1.ctl("init")?.ok()?;
        join(h2, h1)?;
        w.hosts().iter().try_for_each(|node| wait_for_engine(h1, node))?;
        let project = web_project(w, h1, 1)?;
        let push = format!("image push {IMAGE}");
        for words in [DEPLOY, push.as_str()] {
            project.ctl(words)?.refused_naming(ANY_FAILURE, &["upgrade"])?;
        }
        ensure!(
            stored_bytes(h1)? == 0 && h1.ctl("service ls -q")?.ok()?.is_empty(),
            "the cluster has changed"
        );

        h1.restart()?;
        eventually("the feature level rises", || project.ctl(&push)?.ok())?;
        w.wait_until_ready(2)?;
        project.ctl(DEPLOY)?.ok()?;
        wait_for_page(h1, "shop_web", "one")?;
        scale(h1, 2)?;
        eventually("the second task waits for a node", || {
            let tasks = h1.ctl("service ps --format json shop_web")?.ok()?;
            ensure!(tasks.contains("no suitable node"), "{tasks}");
            Ok(())
        })?;
        h2.restart()?;
        wait_for_page(h2, "shop_web", "one").map(drop)
    });
}
