//! Compares how long a single replica stays away after its host has been paused.

use crate::interrupt;
use crate::peers::docker_name;
use crate::peers::http::ask;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{NETWORK, Side, end, sides, wait_for};
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::time::Duration;
use swarm_tests::space::Space;

const PAUSES_S: [u64; 3] = [3, 6, 15];
const ROUNDS: usize = 3;
/// Long enough for a replacement that is placed at the return to become ready.
const WATCH: Duration = Duration::from_secs(25);
/// A request that times out is logged after ten later ones.
const STEADY_REQUESTS: usize = 20;
const SERVER: &str = "sleep 10; exec httpd -f -h /etc";
/// Prints the uptime at which each request began, and its exit code.
const CALLER: &str = "while sleep 0.1; do (read at _ </proc/uptime; timeout 1 wget -qO/dev/null http://paused/hostname 2>/dev/null; echo $at $?) & done";

struct Paused<'s> {
    side: &'s Side<'s>,
    /// By hostname.
    hosts: Vec<(&'s str, &'s Space)>,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (engines, [our_side, peer_side]) = sides(rig)?;
    let (hosts, swarm) = rig.clusters()?;
    let ours = Paused {
        side: &our_side,
        hosts: hosts.iter().map(|host| (host.name.as_str(), &host.space)).collect(),
    };
    let peer = Paused {
        side: &peer_side,
        hosts: swarm.iter().map(|host| (host.name.as_str(), &host.space)).collect(),
    };
    ours.create_services("vip")?;
    // Docker's virtual IPs need IPVS, which not every machine has.
    peer.create_services("dnsrr")?;
    let rows = PAUSES_S.into_iter().map(|seconds| row(seconds, &ours, &peer)).collect::<Result<_>>()?;
    for side in [&our_side, &peer_side] {
        side.cli.docker("service rm paused caller")?;
        wait_for("no container is left", || Ok(side.containers()? == 0))?;
    }
    end([&our_side, &peer_side])?;
    drop(engines);
    Ok(rows)
}

fn row(seconds: u64, ours: &Paused<'_>, peer: &Paused<'_>) -> Result<Row> {
    let pause = Duration::from_secs(seconds);
    let mut our = Sample::default();
    let mut their = Sample::default();
    in_turn(
        ROUNDS,
        |_| ours.measure(pause, &mut our).context("swarmd"),
        |_| peer.measure(pause, &mut their).context("Docker"),
    )?;
    let what = format!("Host paused for {seconds} s: from its return until a single replica serves again");
    Ok(Row::time(&what, &our).beside_time(docker_name(), &our, &their))
}

impl Paused<'_> {
    fn create_services(&self, endpoint_mode: &str) -> Result<()> {
        let test = ["CMD", "wget", "-qO/dev/null", "http://127.0.0.1/hostname"];
        let check = json!({ "Test": test, "Interval": 1_000_000_000_u64, "StartPeriod": 60_000_000_000_u64 });
        for (name, role, script, check) in
            [("paused", "worker", SERVER, check), ("caller", "manager", CALLER, Value::Null)]
        {
            let container = json!({ "Image": self.side.image, "Command": ["sh", "-c", script], "Healthcheck": check, "StopGracePeriod": 0 });
            let placement = json!({ "Constraints": [format!("node.role=={role}")] });
            let task = json!({ "ContainerSpec": container, "Placement": placement, "Networks": [{ "Target": NETWORK }] });
            let spec =
                json!({ "Name": name, "TaskTemplate": task, "EndpointSpec": { "Mode": endpoint_mode } });
            ask(&self.side.swarm, "POST", "/services/create", Some(&spec))?;
        }
        Ok(())
    }

    fn measure(&self, pause: Duration, times: &mut Sample) -> Result<()> {
        wait_for("each service runs once", || {
            Ok(self.side.running()? == 2 && self.side.running_containers()? == 2)
        })?;
        wait_for("the replica serves", || self.is_serving())?;
        let node = self.side.cli.docker("service ps -f desired-state=running --format {{.Node}} paused")?.1;
        let (_, host) = self.hosts.iter().find(|(name, _)| *name == node.trim()).context(node.clone())?;
        host.pause(pause)?;
        let returned_s = uptime_s()?;
        interrupt::wait(WATCH)?;
        wait_for("the replica serves again", || self.is_serving())?;
        let requests = self.requests()?;
        let last_failure_s = requests
            .iter()
            .filter(|(_, has_succeeded)| !has_succeeded)
            .map(|(at_s, _)| *at_s)
            .fold(returned_s, f64::max);
        let recovered_s = requests
            .iter()
            .map(|(at_s, _)| *at_s)
            .filter(|at_s| *at_s > last_failure_s)
            .fold(f64::INFINITY, f64::min);
        ensure!(recovered_s.is_finite(), "the replica has failed again");
        times.push_time(Duration::from_secs_f64(recovered_s - returned_s));
        Ok(())
    }

    fn is_serving(&self) -> Result<bool> {
        let requests = self.requests()?;
        Ok(requests
            .last_chunk::<STEADY_REQUESTS>()
            .is_some_and(|last| last.iter().all(|(_, has_succeeded)| *has_succeeded)))
    }

    /// The uptime at which each of the latest requests began, and whether it succeeded.
    fn requests(&self) -> Result<Vec<(f64, bool)>> {
        let log = self.side.cli.docker("service logs --raw --tail 600 caller")?.1;
        let lines = log.lines().filter_map(|line| line.split_once(' '));
        Ok(lines.filter_map(|(at_s, code)| Some((at_s.parse().ok()?, code == "0"))).collect())
    }
}

fn uptime_s() -> Result<f64> {
    Ok(std::fs::read_to_string("/proc/uptime")?.split(' ').next().context("no uptime")?.parse()?)
}
