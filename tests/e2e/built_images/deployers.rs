//! A deployer on `h2` builds with the engine of `h3`. Neither host is in the cluster.

use super::{
    ANY_FAILURE, DEPLOY, MB, form_with_engine, references, service, wait_for_page, web_project,
    write_services,
};
use crate::code;
use anyhow::{Result, ensure};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::meter::Meter;
use swarm_tests::project::Project;
use swarm_tests::{Setup, scenario};

const DATA: u64 = 2 * MB;

#[test]
fn remote_deployer_uses_only_its_own_images_within_its_quota() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let (manager, client, remote) = (w.host(1), w.host(2), w.host(3));
        let _engine = form_with_engine(w, &[], manager)?;
        let builder = Engine::start_on(remote, w.dir())?;
        let url = format!("tcp://{}:2375", remote.ip);
        builder.stop()?;
        builder.start(&["--tls=false", "-H", &url, "-H", "unix:///var/run/docker.sock"])?;
        manager.ctl("update --image-storage 40MiB")?.ok()?;

        let project = web_project(w, client, DATA)?.with_engine(url.clone());
        let project = project.connect(manager, "ci --role deployer --stack shop")?;
        project.build("web")?;
        let owner = Project::new(manager, w.dir(), "bank")?.with_engine(url);
        let foreign = owner.ctl("image push --stack bank web")?.ok()?;
        check_foreign_image_is_unknown(&project, &foreign)?;

        let upload = Meter::new(w, client, manager)?;
        write_services(&project, &[service("web", "build: .")])?;
        project.ctl(DEPLOY)?.ok()?;
        wait_for_page(manager, "shop_web", "one")?;
        ensure!(upload.bytes()? > DATA, "the deployer got another stack's layer without uploading it");
        let pushed = project.ctl(&format!("image push {IMAGE}"))?.ok()?;
        ensure!(pushed.starts_with("cluster.invalid/shop/busybox@"), "{pushed}");

        let before = references(manager)?;
        project.write_random("data", 12 * MB)?;
        project.ctl(DEPLOY)?.refused_naming(ANY_FAILURE, &["shop", "quota"])?;
        ensure!(references(manager)? == before, "an image beyond the quota was recorded");
        manager.ctl("update --image-storage 400MiB")?.ok()?;
        project.ctl(DEPLOY)?.ok().map(drop)
    });
}

fn check_foreign_image_is_unknown(project: &Project<'_>, foreign: &str) -> Result<()> {
    let listed = project.ctl("image ls -q")?.ok()?;
    ensure!(listed.is_empty(), "{listed}");
    project.ctl(&format!("image rm {foreign}"))?.refused(&[code::NOT_FOUND])?;
    project.ctl("image push --stack bank web")?.refused(ANY_FAILURE)?;
    let rejection = |image: &str| -> Result<String> {
        write_services(project, &[service("web", &format!("image: '{image}'"))])?;
        project.ctl(DEPLOY)?.refused(ANY_FAILURE)
    };
    let existing = rejection(foreign)?;
    let missing = rejection(&foreign.replace("/bank/", "/bunk/"))?;
    ensure!(existing == missing.replace("bunk", "bank"), "the errors differ:\n{existing}\n{missing}");
    Ok(())
}
