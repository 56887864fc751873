//! Deploys from source, and counts the bytes that each deploy moves. `h1` is the manager, `h2` the node, and `h3` the client.

use super::{
    ADMIN, DEPLOY, MB, references, service, stored_bytes, tags, wait_for_engine, wait_for_page, web_project,
    write_services,
};
use anyhow::{Result, ensure};
use swarm_tests::docker::{Engine, IMAGE, ImageStore};
use swarm_tests::meter::Meter;
use swarm_tests::project::Project;
use swarm_tests::{Setup, World, eventually, scenario};

const DATA: u64 = 4 * MB;
/// A deploy's requests and small layers stay below this size, and the layer of BusyBox does not.
const SMALL: u64 = MB / 2;

#[test]
fn deploy_builds_the_source_and_sends_only_changed_layers() {
    let store = ImageStore::from_environment();
    scenario(Setup::hosts(3), |w| check_deploys(w, store, store));
}

#[test]
fn image_of_the_classic_store_runs_on_the_containerd_store() {
    scenario(Setup::hosts(3), |w| check_deploys(w, ImageStore::Classic, ImageStore::Containerd));
}

#[test]
fn image_of_the_containerd_store_runs_on_the_classic_store() {
    scenario(Setup::hosts(3), |w| check_deploys(w, ImageStore::Containerd, ImageStore::Classic));
}

fn check_deploys(w: &World, builder_store: ImageStore, node_store: ImageStore) -> Result<()> {
    let (manager, node, client) = (w.host(1), w.host(2), w.host(3));
    let _engine = Engine::start_with_store(node, w.dir(), node_store)?;
    let builder = Engine::start_with_store(client, w.dir(), builder_store)?;
    w.form_first(2, &["worker"])?;
    wait_for_engine(manager, node)?;
    let project = web_project(w, client, DATA)?.connect(manager, ADMIN)?;
    write_services(&project, &[service("web", "build: ., ports: ['8080:80']"), service("twin", "build: .")])?;
    let meters = [Meter::new(w, client, manager)?, Meter::new(w, manager, node)?];

    let plan = project.ctl("stack deploy --dry-run shop")?.ok()?;
    ensure!(plan.contains("shop_web"), "{plan}");
    ensure!(references(manager)?.is_empty() && stored_bytes(manager)? == 0, "the dry run uploaded");

    let [uploaded, fetched] = deploy(&project, &meters)?;
    ensure!((DATA..2 * DATA).contains(&uploaded), "the shared build took {uploaded} bytes to upload");
    ensure!(fetched > DATA, "the node fetched only {fetched} bytes");
    let page = eventually("the port answers", || node.sh("wget -qO- -T 2 http://127.0.0.1:8080")?.ok())?;
    ensure!(page == "one", "{page}");
    let containers = |page: &str| -> Result<[String; 2]> {
        Ok([wait_for_page(node, "shop_web", page)?, wait_for_page(node, "shop_twin", page)?])
    };
    let before = (containers("one")?, references(manager)?);
    ensure!(before.1.iter().any(|one| one.starts_with("cluster.invalid/shop/web@sha256:")), "{before:?}");

    let moved = deploy(&project, &meters)?;
    ensure!(moved.iter().all(|bytes| *bytes < SMALL), "an unchanged deploy moved {moved:?} bytes");
    ensure!((containers("one")?, references(manager)?) == before, "an unchanged deploy replaced a task");

    project.write("page", "two")?;
    let moved = deploy(&project, &meters)?;
    ensure!(moved.iter().all(|bytes| *bytes < SMALL), "one small layer moved {moved:?} bytes");
    containers("two")?;

    let left = (tags(&builder)?, project.temporary_files()?);
    ensure!(left.0 == [IMAGE] && left.1.is_empty(), "the client keeps {left:?}");
    Ok(())
}

/// Returns the bytes that each meter counted during the deploy.
fn deploy(project: &Project<'_>, [upload, fetch]: &[Meter; 2]) -> Result<[u64; 2]> {
    let before = [upload.bytes()?, fetch.bytes()?];
    project.ctl(DEPLOY)?.ok()?;
    Ok([upload.bytes()? - before[0], fetch.bytes()? - before[1]])
}
