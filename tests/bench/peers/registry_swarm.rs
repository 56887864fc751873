//! Runs Docker's own swarm with a registry on its manager, and deploys to it from another host.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::fs;
use std::path::Path;
use swarm_tests::docker::Engine;
use swarm_tests::project::Project;
use swarm_tests::{Host, eventually};

pub struct RegistrySwarm {
    /// The registry's `IP:PORT`.
    registry: String,
    /// The manager's API, as `tcp://…`.
    api: String,
}

impl RegistrySwarm {
    /// Makes the first node the manager and the others workers. Restarts all engines, so that they accept a registry without TLS.
    pub fn form(nodes: &[Engine<'_>], builder: &Engine<'_>, dir: &Path) -> Result<Self> {
        let (manager, workers) = nodes.split_first().context("no nodes")?;
        let ip = &manager.host.ip;
        let (registry, api) = (format!("{ip}:5000"), format!("tcp://{ip}:2375"));
        start_registry(manager.host, &registry, dir)?;
        let insecure = format!("--insecure-registry={registry}");
        restart(manager, &[&insecure, "-H", "unix:///run/docker.sock", "-H", &api, "--tls=false"])?;
        workers.iter().chain([builder]).try_for_each(|engine| restart(engine, &[&insecure]))?;

        manager.docker(&format!("swarm init --advertise-addr {ip}"))?.ok()?;
        let token = manager.docker("swarm join-token -q worker")?.ok()?;
        for worker in workers {
            worker.docker(&format!("swarm join --token {token} {ip}:2377"))?.ok()?;
        }
        eventually("Docker's nodes are ready", || {
            let listed = manager.docker("node ls --format {{.Status}}")?.ok()?;
            ensure!(listed.matches("Ready").count() == nodes.len(), "{listed}");
            Ok(())
        })?;
        Ok(Self { registry, api })
    }

    pub fn image(&self, version: &str) -> String {
        format!("{}/site:{version}", self.registry)
    }

    /// Builds and pushes this version, and runs `stack deploy` with these arguments.
    pub fn create(&self, project: &Project<'_>, version: &str, words: &str) -> Result<()> {
        self.push(project, version)?;
        self.on_manager(project, &format!("stack deploy --detach=false --quiet {words}"))
    }

    /// Builds and pushes this version, and updates a service to it.
    pub fn update(&self, project: &Project<'_>, version: &str, service: &str) -> Result<()> {
        self.push(project, version)?;
        self.roll_out(project, version, service)
    }

    /// Updates a service to a version that has been pushed.
    pub fn roll_out(&self, project: &Project<'_>, version: &str, service: &str) -> Result<()> {
        self.on_manager(project, &format!("service update --quiet --image {} {service}", self.image(version)))
    }

    /// The build adds no attestations, like that of `swarmctl`.
    pub fn push(&self, project: &Project<'_>, version: &str) -> Result<()> {
        let image = self.image(version);
        project.docker(&format!("buildx build --load --provenance=false --tag {image} ."))?.ok()?;
        project.docker(&format!("push {image}"))?.ok().map(drop)
    }

    fn on_manager(&self, project: &Project<'_>, words: &str) -> Result<()> {
        project.docker(&format!("-H {} {words}", self.api))?.ok().map(drop)
    }
}

fn restart(engine: &Engine<'_>, flags: &[&str]) -> Result<()> {
    engine.stop()?;
    engine.start(flags)
}

/// The registry exits with its host.
fn start_registry(host: &Host, address: &str, dir: &Path) -> Result<()> {
    let (file, log) = (dir.join("registry.yml"), dir.join("registry.log"));
    let config = json!({
        "version": "0.1",
        "log": {"level": "error", "accesslog": {"disabled": true}},
        "storage": {"filesystem": {"rootdirectory": dir.join("registry")}},
        "http": {"addr": address},
    });
    fs::write(&file, config.to_string())?;
    host.sh(&format!("docker-registry serve {} >{} 2>&1 &", file.display(), log.display()))?.ok()?;
    let probe = format!("busybox wget -Y off -qO- http://{address}/v2/");
    eventually("the registry responds", || host.sh(&probe)?.ok().map(drop))
        .with_context(|| fs::read_to_string(&log).unwrap_or_default())
}
