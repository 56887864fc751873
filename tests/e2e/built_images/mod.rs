//! Tests images that a client builds and the managers store, without a registry.

mod cleanup;
mod commands;
mod compose;
mod deployers;
mod feature_levels;
mod main_path;
mod managers;
mod project_files;
mod project_volumes;
mod restore;
mod single_layers;
mod uploads;

use crate::code;
use crate::services::swarm;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;
use swarm_tests::docker::{Engine, docker};
use swarm_tests::project::Project;
use swarm_tests::{Host, World, eventually, view, within};

const MB: u64 = 1_000_000;
const DEPLOY: &str = "stack deploy shop";
const ADMIN: &str = "admin --role admin";
const ANY_FAILURE: &[i32] = &[code::FAILED, code::USAGE, code::NOT_FOUND, code::UNAVAILABLE, code::REFUSED];
/// This limit allows for an idle deadline, a grace period, or a retry's backoff.
const LONG_LIMIT: Duration = Duration::from_secs(180);

/// A line of a Compose file. Each further replica of the service needs another node.
fn service(name: &str, keys: &str) -> String {
    let deploy = "{placement: {max_replicas_per_node: 1}, restart_policy: {delay: 0s}, \
                  update_config: {monitor: 1s, order: stop-first}, rollback_config: {monitor: 1s, order: stop-first}}";
    format!("  {name}: {{{keys}, stop_grace_period: 0s, deploy: {deploy}}}\n")
}

fn write_services(project: &Project<'_>, lines: &[String]) -> Result<()> {
    project.write("compose.yaml", &format!("services:\n{}", lines.concat()))
}

/// A project with the service `web`, whose second layer has this size.
fn web_project<'w>(w: &World, host: &'w Host, data_bytes: u64) -> Result<Project<'w>> {
    let project = Project::new(host, w.dir(), "web")?;
    project.write_random("data", data_bytes)?;
    write_services(&project, &[service("web", "build: .")])?;
    Ok(project)
}

/// Forms a cluster of `h1` and the next hosts in these roles, in which only `node` has an engine.
fn form_with_engine<'w>(w: &World, others: &[&str], node: &'w Host) -> Result<Engine<'w>> {
    let engine = Engine::start_on(node, w.dir())?;
    w.form_first(others.len() + 1, others)?;
    wait_for_engine(w.host(1), node)?;
    Ok(engine)
}

fn wait_for_engine(manager: &Host, node: &Host) -> Result<()> {
    eventually("the node reports its engine", || {
        let format = "{{.Description.Engine.EngineVersion}}";
        let version =
            swarm(manager, &format!("docker node inspect --format '{format}' {}", node.name))?.ok()?;
        ensure!(!version.is_empty(), "no version");
        Ok(())
    })
}

fn join(host: &Host, manager: &Host) -> Result<()> {
    let token = eventually("the manager has a leader", || manager.token("worker"))?;
    host.ctl(&format!("join --token {token} {}:2377", manager.ip))?.ok().map(drop)
}

fn scale(manager: &Host, replicas: usize) -> Result<()> {
    manager.ctl(&format!("service scale -d shop_web={replicas}"))?.ok().map(drop)
}

/// Waits until the service's container on this node has this page, and returns the container's id.
fn wait_for_page(node: &Host, service: &str, page: &str) -> Result<String> {
    let filter = format!("label=com.docker.swarm.service.name={service}");
    let look = || {
        let id = docker(node, &["ps", "-q", "--no-trunc", "-f", &filter])?.ok()?;
        let found = docker(node, &["exec", &id, "/bin/busybox", "cat", "/www/index.html"])?.ok()?;
        ensure!(found == page, "{found:?}");
        Ok(id)
    };
    within(LONG_LIMIT, &format!("{service} has the page {page:?} on {}", node.name), look).map(|(id, _)| id)
}

/// Stops `shop_web`, and removes every image from the node as its user would.
fn stop_and_prune(manager: &Host, node: &Engine<'_>) -> Result<()> {
    scale(manager, 0)?;
    eventually("the node has no image", || {
        node.docker("system prune --all --force")?.ok()?;
        let left = tags(node)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
}

fn tags(engine: &Engine<'_>) -> Result<Vec<String>> {
    let listed = engine.docker("images --format {{.Repository}}:{{.Tag}}")?.ok()?;
    let mut tags: Vec<String> =
        listed.lines().filter(|tag| !tag.contains("<none>")).map(str::to_owned).collect();
    tags.sort_unstable();
    Ok(tags)
}

fn images(manager: &Host) -> Result<Vec<Value>> {
    view::lines(&manager.ctl("image ls --format json")?.ok()?)
}

fn references(manager: &Host) -> Result<Vec<String>> {
    images(manager)?.iter().map(|image| view::text(image, "Reference").context("no reference")).collect()
}

fn wait_for_copies(manager: &Host, copies: i64) -> Result<()> {
    let look = || {
        let all = images(manager)?;
        ensure!(
            !all.is_empty() && all.iter().all(|one| view::number(one, "Copies") == Some(copies)),
            "{all:?}"
        );
        Ok(())
    };
    within(LONG_LIMIT, &format!("each image has {copies} copies"), look).map(drop)
}

/// The size and the path of each file in a manager's store, partial ones too. The largest comes last.
fn stored_files(manager: &Host) -> Result<Vec<(u64, PathBuf)>> {
    let dir = manager.state_dir().join("images");
    let find =
        format!("[ ! -d {0} ] || find {0} -ignore_readdir_race -type f -printf '%s %p\\n'", dir.display());
    let mut files = Vec::new();
    for line in manager.sh(&find)?.ok()?.lines() {
        let (size, path) = line.split_once(' ').context("no size")?;
        files.push((size.parse::<u64>()?, PathBuf::from(path)));
    }
    files.sort_unstable();
    Ok(files)
}

fn stored_bytes(manager: &Host) -> Result<u64> {
    Ok(stored_files(manager)?.iter().map(|(size, _)| size).sum())
}

fn wait_until_stored_below(manager: &Host, bytes: u64) -> Result<()> {
    let look = || {
        ensure!(stored_bytes(manager)? < bytes, "{:?}", stored_files(manager)?);
        Ok(())
    };
    within(LONG_LIMIT, &format!("{} stores less than {bytes} bytes", manager.name), look).map(drop)
}
