//! Runs Docker's command line on a host, for any engine that listens there.

use crate::overlay_end::OverlayEnd;
use crate::stopwatch;
use anyhow::{Context, Result};
use std::time::Duration;
use swarm_tests::Host;
use swarm_tests::docker::IMAGE;
use swarm_tests::space::Space;

/// Found in `PATH` like `dockerd`, so that `make bench` runs the client that belongs to the engine.
pub const CLIENT: &str = "docker";

pub struct DockerCli<'s> {
    pub space: &'s Space,
    /// The engine's address, `unix://…`.
    pub socket: String,
}

impl<'s> DockerCli<'s> {
    /// For an engine with the default socket, on a host with a daemon.
    pub fn beside_daemon(host: &'s Host) -> Self {
        Self { space: &host.space, socket: "unix:///run/docker.sock".to_owned() }
    }

    /// Runs `docker` with these arguments. Returns the time, measured inside the host, and the output.
    pub fn docker(&self, words: &str) -> Result<(Duration, String)> {
        let args: Vec<&str> = ["-H", &self.socket].into_iter().chain(words.split_whitespace()).collect();
        stopwatch::timed(self.space, CLIENT, &args).with_context(|| format!("docker {words}"))
    }

    /// Starts a container that sleeps. `flags` are for example `--network my_net`.
    pub fn run(&self, name: &str, flags: &str) -> Result<Duration> {
        let words = format!("run -d --name {name} {flags} --stop-timeout 0 {IMAGE} sleep 10000");
        self.docker(&words).map(|(took, _)| took)
    }

    pub fn remove(&self, containers: &str) -> Result<()> {
        self.docker(&format!("rm -f {containers}")).map(drop)
    }

    /// The namespace and address of a container on a network.
    pub fn overlay_end(&self, container: &str, network: &str) -> Result<OverlayEnd<'s>> {
        let format = format!("{{{{.State.Pid}}}}/{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}");
        let (_, said) = self.docker(&format!("inspect --format {format} {container}"))?;
        let (pid, ip) =
            said.trim().split_once('/').with_context(|| format!("no process id and address in {said:?}"))?;
        Ok(OverlayEnd { space: self.space, netns: format!("/proc/{pid}/ns/net"), ip: ip.to_owned() })
    }
}
