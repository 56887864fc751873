//! Tests that nodes get their images although managers die, stall, lose files or are replaced.

use super::{
    ADMIN, DEPLOY, LONG_LIMIT, MB, form_with_engine, join, scale, stop_and_prune, stored_bytes, stored_files,
    wait_for_copies, wait_for_page, web_project,
};
use crate::services::container_of;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::os::unix::fs::FileExt;
use swarm_tests::docker::Engine;
use swarm_tests::meter::Meter;
use swarm_tests::wire::{TcpFilter, one_way};
use swarm_tests::{Host, Setup, World, eventually, scenario, within};

const DATA: u64 = 8 * MB;

#[test]
fn new_node_gets_the_image_after_the_receiving_manager_died() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        let _builder = form_with_engine(w, &["manager", "manager"], h1)?;
        let engine = Engine::start_on(h4, w.dir())?;
        h4.start()?;
        web_project(w, h1, DATA)?.ctl("stack deploy --detach shop")?.ok()?;
        h1.fail()?;
        join(h4, h2)?;
        scale(h2, 2)?;
        let first = wait_for_page(h4, "shop_web", "one")?;
        wait_for_copies(h2, 2)?;

        h2.kill()?;
        h3.kill()?;
        engine.docker(&format!("kill {first}"))?.ok()?;
        container_of(h4, "shop_web", &first).map(drop).context("the container restarts without a manager")
    });
}

#[test]
fn node_gets_the_image_despite_damaged_files_and_a_stalled_manager() {
    scenario(Setup::hosts(5), |w| {
        let (h1, node, client) = (w.host(1), w.host(4), w.host(5));
        let engine = form_with_engine(w, &["manager", "manager", "worker"], node)?;
        let _builder = Engine::start_on(client, w.dir())?;
        web_project(w, client, DATA)?.connect(h1, ADMIN)?.ctl(DEPLOY)?.ok()?;
        wait_for_copies(h1, 3)?;
        stop_and_prune(h1, &engine)?;
        check_damaged_files(w, node)?;
        stop_and_prune(h1, &engine)?;
        check_stalled_manager(w, node)
    });
}

/// The node reaches only the managers with a damaged file, so one of them must replace its file first.
fn check_damaged_files(w: &World, node: &Host) -> Result<()> {
    for manager in &w.hosts()[..2] {
        let (size, path) = stored_files(manager)?.pop().context("the manager stores nothing")?;
        File::options().write(true).open(path)?.write_all_at(b"damaged", size / 2)?;
    }
    let filter = TcpFilter::new(w.wire.net());
    let blocked = filter.block(&[one_way(&node.ip, &w.host(3).ip)])?;
    scale(w.host(1), 1)?;
    wait_for_page(node, "shop_web", "one")?;
    filter.unblock(blocked)
}

fn check_stalled_manager(w: &World, node: &Host) -> Result<()> {
    let managers = &w.hosts()[..3];
    let meters: Vec<Meter> = managers.iter().map(|from| Meter::new(w, from, node)).collect::<Result<_>>()?;
    meters.iter().try_for_each(|meter| meter.stall_after(DATA / 2))?;
    scale(w.host(1), 1)?;
    let serving = eventually("a manager serves the layer", || {
        meters.iter().position(|meter| meter.ensure_stalled().is_ok()).context("no transfer has stalled")
    })?;
    managers[serving].freeze()?;
    meters.iter().try_for_each(Meter::resume)?;
    wait_for_page(node, "shop_web", "one")?;
    managers[serving].thaw()
}

#[test]
fn only_manager_is_demoted_after_its_successor_has_the_images() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        let _builder = form_with_engine(w, &[], h1)?;
        web_project(w, h1, DATA)?.ctl(DEPLOY)?.ok()?;
        h2.start()?;
        join(h2, h1)?;
        w.wait_until_ready(2)?;
        h1.ctl("node promote h2")?.ok()?;
        eventually("the demotion is accepted", || h1.ctl("node demote h1")?.ok())?;
        within(LONG_LIMIT, "h2 is the only manager", || {
            let nodes = h2.nodes()?;
            ensure!(nodes.iter().all(|node| node.manager.is_empty() == (node.hostname == "h1")), "{nodes:?}");
            Ok(())
        })?;
        eventually("h1 says that it keeps its images", || {
            ensure!(h1.log().contains("may hold the last copies of images"), "no warning");
            Ok(())
        })?;
        ensure!(stored_bytes(h1)? > DATA, "{:?}", stored_files(h1)?);
        h1.fail()?;
        let _engine = Engine::start_on(h2, w.dir())?;
        scale(h2, 2)?;
        wait_for_page(h2, "shop_web", "one").map(drop)
    });
}
