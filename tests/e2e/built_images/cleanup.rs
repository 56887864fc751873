//! Tests that unused images disappear from managers and nodes, and that needed ones stay.

use super::{
    ADMIN, DEPLOY, LONG_LIMIT, MB, form_with_engine, references, tags, wait_for_page,
    wait_until_stored_below, web_project,
};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, scenario, within};

const DATA: u64 = 4 * MB;
/// How long to look for the result of a cleanup before the engine is restarted again.
const ONE_CLEANUP: Duration = Duration::from_secs(3);

#[test]
fn cleanup_spares_kept_images_and_the_image_of_a_rollback() {
    scenario(Setup::hosts(3), |w| {
        let (manager, node, client) = (w.host(1), w.host(2), w.host(3));
        let engine = form_with_engine(w, &["worker"], node)?;
        let _builder = Engine::start_on(client, w.dir())?;
        // Ended tasks keep their images too.
        manager.ctl("update --image-retention 5s --task-history-limit 1")?.ok()?;
        let project = web_project(w, client, DATA)?.connect(manager, ADMIN)?;
        let kept = project.ctl(&format!("image push {IMAGE}"))?.ok()?;
        for page in ["one", "two", "three", "four"] {
            project.write("page", page)?;
            project.write_random("data", DATA)?;
            project.ctl(DEPLOY)?.ok()?;
        }
        // Only the history holds the first image, which has been unused for longer than the second.
        manager.ctl("stack history --remove 2 shop")?.ok()?;
        wait_for_records(manager, 4)?;
        remove_other_images(&engine)?;
        manager.ctl("service rollback shop_web")?.ok()?;
        wait_for_page(node, "shop_web", "three")?;
        manager.ctl("stack rollback --to 1 shop")?.ok()?;
        wait_for_page(node, "shop_web", "one")?;

        engine.import_image()?;
        manager.ctl("stack rm shop")?.ok()?;
        wait_for_records(manager, 1)?;
        ensure!(references(manager)? == [kept]);
        check_node_cleanup(&engine)?;
        wait_until_stored_below(manager, DATA)
    });
}

fn wait_for_records(manager: &Host, count: usize) -> Result<()> {
    let look = || {
        let listed = references(manager)?;
        ensure!(listed.len() == count, "{listed:?}");
        Ok(())
    };
    within(LONG_LIMIT, "the leader removes unused images", look).map(drop)
}

/// Only the image of the running container stays.
fn remove_other_images(engine: &Engine<'_>) -> Result<()> {
    engine.docker("system prune --all --force")?.ok()?;
    let left = tags(engine)?;
    ensure!(left.len() == 1, "{left:?}");
    Ok(())
}

fn check_node_cleanup(engine: &Engine<'_>) -> Result<()> {
    let only_users_image_is_left = || {
        let left = tags(engine)?;
        ensure!(left == [IMAGE], "{left:?}");
        Ok(())
    };
    // A node also cleans up when its engine has started.
    let restart_and_look = || {
        engine.stop()?;
        engine.start(&[])?;
        within(ONE_CLEANUP, "the node removes its images", only_users_image_is_left)
    };
    within(LONG_LIMIT, "two cleanups have run", restart_and_look).map(drop)
}
