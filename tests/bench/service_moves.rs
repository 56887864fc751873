//! Compares how services of both clusters outlive a lost host, a drained one and an update.

use crate::interrupt;
use crate::peers::docker_name;
use crate::peers::http::ask;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{Side, end, sides, wait_for};
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::time::Instant;
use swarm_tests::space::Space;

const LOSSES: usize = 3;
const DRAINS: usize = 3;
const LOST_TASKS: usize = 6;
/// A third of them is on the drained host.
const DRAINED_TASKS: usize = 60;
const UPDATED_TASKS: usize = 10;

/// One of the two clusters, and its last host, which is cut off or drained.
struct Moved<'s> {
    side: &'s Side<'s>,
    last: &'s Space,
    /// The node id of the last host.
    node: String,
}

#[derive(Default)]
struct Times {
    lost: Sample,
    returned: Sample,
    drained: Sample,
}

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (engines, [our_side, peer_side]) = sides(rig)?;
    let (hosts, swarm) = rig.clusters()?;
    let ours = Moved::new(&our_side, &hosts.last().context("a host")?.space, "h3")?;
    let last = swarm.last().context("an engine")?;
    let peer = Moved::new(&peer_side, &last.space, &last.name)?;
    let (mut our, mut their) = (Times::default(), Times::default());
    in_turn(LOSSES, |_| ours.lose(&mut our), |_| peer.lose(&mut their))?;
    in_turn(DRAINS, |_| ours.drain(&mut our), |_| peer.drain(&mut their))?;
    let rows = vec![
        Row::new("Host lost, until its tasks run on other hosts", our.lost.range("ms")).beside_time(
            docker_name(),
            &our.lost,
            &their.lost,
        ),
        Row::new("Lost host returns, until no task runs twice", our.returned.range("ms")).beside_time(
            docker_name(),
            &our.returned,
            &their.returned,
        ),
        Row::new("Host with 20 tasks drained, until all run on other hosts", our.drained.range("ms"))
            .beside_time(docker_name(), &our.drained, &their.drained),
        update(&ours, hosts.first().context("a host")?)?,
    ];
    end([&our_side, &peer_side])?;
    drop(engines);
    Ok(rows)
}

impl<'s> Moved<'s> {
    fn new(side: &'s Side<'s>, last: &'s Space, name: &str) -> Result<Self> {
        let node = side.cli.docker(&format!("node inspect --format {{{{.ID}}}} {name}"))?.1.trim().to_owned();
        Ok(Self { side, last, node })
    }

    /// The running tasks on the other hosts, and on the last one.
    fn running(&self) -> Result<(usize, usize)> {
        let tasks = ask(&self.side.swarm, "GET", "/tasks", None)?;
        let runs = |task: &&Value| {
            let is = |path: &str| task.pointer(path).is_some_and(|state| state == "running");
            is("/Status/State") && is("/DesiredState")
        };
        let running: Vec<&Value> = tasks.as_array().context("tasks")?.iter().filter(runs).collect();
        let there = running.iter().filter(|task| task["NodeID"] == self.node.as_str()).count();
        Ok((running.len() - there, there))
    }

    fn create(&self, tasks: usize) -> Result<()> {
        self.side.create("moved", tasks, "")?;
        wait_for("all tasks run", || Ok(self.running()? == (tasks - tasks / 3, tasks / 3)))
    }

    fn remove(&self) -> Result<()> {
        self.side.cli.docker("service rm moved")?;
        wait_for("no container is left", || Ok(self.side.containers()? == 0))
    }

    fn lose(&self, times: &mut Times) -> Result<()> {
        self.create(LOST_TASKS)?;
        let cut = Instant::now();
        self.last.sh("ip link set eth0 down")?.ok()?;
        wait_for("the tasks run elsewhere", || Ok(self.running()?.0 == LOST_TASKS))?;
        times.lost.push_time(cut.elapsed());
        let back = Instant::now();
        self.last.sh("ip link set eth0 up && ip route add default via 10.88.0.253")?.ok()?;
        wait_for("no task runs twice", || Ok(self.side.running_containers()? == LOST_TASKS))?;
        times.returned.push_time(back.elapsed());
        wait_for("the host is ready", || {
            let node = ask(&self.side.swarm, "GET", &format!("/nodes/{}", self.node), None)?;
            Ok(node["Status"]["State"] == "ready")
        })?;
        self.remove()
    }

    fn drain(&self, times: &mut Times) -> Result<()> {
        self.create(DRAINED_TASKS)?;
        let begun = Instant::now();
        self.side.cli.docker(&format!("node update --availability drain {}", self.node))?;
        wait_for("the tasks run elsewhere", || Ok(self.running()? == (DRAINED_TASKS, 0)))?;
        times.drained.push_time(begun.elapsed());
        self.side.cli.docker(&format!("node update --availability active {}", self.node))?;
        self.remove()
    }
}

/// Replaces ten tasks while a client on `asking` requests a file from the published port. Only our cluster is measured: Docker's own swarm
/// needs IPVS for published ports, which not every machine has.
fn update(ours: &Moved<'_>, asking: &swarm_tests::Host) -> Result<Row> {
    let rules = "-p 8088:80 --update-order start-first --update-monitor 1s --update-parallelism 2 --stop-grace-period 5s";
    ours.side.create_running("updated", UPDATED_TASKS, rules, "httpd -f -p 80 -h /etc")?;
    wait_for("all tasks run", || Ok(ours.side.running()? == UPDATED_TASKS))?;
    let requests = "while [ -e asking ]; do timeout 5 wget -qO- http://127.0.0.1:8088/hosts >/dev/null && echo answered || echo lost; done";
    asking.sh(&format!("cd /run; touch asking; ({requests}) > answers 2>/dev/null & echo"))?.ok()?;
    let begun = Instant::now();
    ours.side.cli.docker("service update -d --env-add A=b updated")?;
    wait_for("the update is complete", || {
        let service = ask(&ours.side.swarm, "GET", "/services/updated", None)?;
        Ok(service["UpdateStatus"]["State"] == "completed")
    })?;
    let took = begun.elapsed();
    let answers = asking.sh("cd /run; rm asking; sleep 1; cat answers")?.ok()?;
    let (all, lost) = (answers.lines().count(), answers.lines().filter(|line| *line == "lost").count());
    ensure!(all > 100, "only {all} requests");
    interrupt::check()?;
    ours.side.cli.docker("service rm updated")?;
    wait_for("no container is left", || Ok(ours.side.containers()? == 0))?;
    let shown = format!("{lost} of {all}, in {:.0} s", took.as_secs_f64());
    Ok(Row::new("Requests lost in a start-first rolling update of 10 replicas", shown))
}
