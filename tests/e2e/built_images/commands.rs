//! Tests `swarmctl image push`, `ls` and `rm`.

use super::{ANY_FAILURE, form_with_engine, images, references, tags, wait_for_page, web_project};
use crate::code;
use crate::services::swarm;
use anyhow::{Result, ensure};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Setup, eventually, scenario, view};

#[test]
fn pushed_image_runs_changes_no_tag_and_is_removed_when_unused() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let engine = form_with_engine(w, &[], host)?;
        let project = web_project(w, host, 1)?;
        project.ctl("image push postgres:17")?.refused_naming(ANY_FAILURE, &["postgres:17"])?;
        project.build("postgres:17")?;
        let reference = project.ctl("image push postgres:17")?.ok()?;
        ensure!(reference.starts_with("cluster.invalid/postgres@sha256:"), "{reference}");
        ensure!(
            project.ctl("image push postgres:17")?.ok()? == reference,
            "a second push has another reference"
        );
        // From here on, the node has an image of its own with the pushed tag.
        engine.docker("rmi postgres:17")?.ok()?;
        engine.docker(&format!("tag {IMAGE} postgres:17"))?.ok()?;

        swarm(host, &format!("docker service create -d --name db --stop-grace-period 0s {reference}"))?
            .ok()?;
        wait_for_page(host, "db", "one")?;
        ensure!(id(&engine, "postgres:17")? == id(&engine, IMAGE)?, "the node's tag has changed");
        let local_tag = reference.replace("@sha256", "");
        let found = tags(&engine)?;
        ensure!(found == [IMAGE, local_tag.as_str(), "postgres:17"], "{found:?}");

        let listed = images(host)?;
        ensure!(listed.len() == 1 && listed[0]["Kept"] == true, "{listed:?}");
        ensure!(view::texts(&listed[0]["Services"]) == ["db"], "{listed:?}");
        let remove = format!("image rm {reference}");
        host.ctl(&remove)?.refused_naming(ANY_FAILURE, &["postgres", "db"])?;
        host.ctl("service rm db")?.ok()?;
        eventually("the unused image is removed", || host.ctl(&remove)?.ok())?;
        ensure!(references(host)?.is_empty());
        host.ctl(&remove)?.refused(&[code::NOT_FOUND])?;
        swarm(host, &format!("docker service create -d --name db {reference}"))?.fails()
    });
}

fn id(engine: &Engine<'_>, image: &str) -> Result<String> {
    engine.docker(&format!("image inspect --format {{{{.Id}}}} {image}"))?.ok()
}
