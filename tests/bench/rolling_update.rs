//! Compares a rolling update with default settings on our cluster and on Docker's own swarm.

use crate::docker_cli::CLIENT;
use crate::peers::docker_name;
use crate::peers::http::ask;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::{Side, end, sides, wait_for};
use crate::stats::{Sample, in_turn};
use anyhow::Result;
use serde_json::json;
use std::time::{Duration, Instant};
use swarm_tests::run::run;

const SERVICE: &str = "rolled";
const REPLICAS: usize = 3;
const LIMIT: Duration = Duration::from_secs(120);

/// The row's name, the shell script of the containers, and the number of updates.
const CASES: [(&str, &str, usize); 2] = [
    ("Rolling update of 3 replicas, default settings", "trap 'exit 0' TERM; sleep 10000 & wait", 5),
    ("Rolling update of 3 replicas that ignore SIGTERM", "exec sleep 10000", 2),
];

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (engines, [ours, peer]) = sides(rig)?;
    let mut rows = Vec::new();
    for (what, script, rounds) in CASES {
        [&ours, &peer].into_iter().try_for_each(|side| create(side, script))?;
        let (mut our, mut their) = (Sample::default(), Sample::default());
        in_turn(rounds, |round| update(&ours, round, &mut our), |round| update(&peer, round, &mut their))?;
        rows.push(Row::new(what, our.range("ms")).beside_time(docker_name(), &our, &their));
        for side in [&ours, &peer] {
            side.cli.docker(&format!("service rm {SERVICE}"))?;
        }
        wait_for("no container is left", || Ok(ours.containers()? + peer.containers()? == 0))?;
    }
    end([&ours, &peer])?;
    drop(engines);
    Ok(rows)
}

fn create(side: &Side<'_>, script: &str) -> Result<()> {
    let spec = json!({
        "Name": SERVICE,
        "TaskTemplate": { "ContainerSpec": { "Image": side.image, "Args": ["sh", "-c", script] } },
        "Mode": { "Replicated": { "Replicas": REPLICAS } },
    });
    ask(&side.swarm, "POST", "/services/create", Some(&spec))?;
    wait_for("all tasks run", || Ok(side.running()? == REPLICAS))
}

/// Measures until `docker service update` has returned and the update's status is `completed`.
fn update(side: &Side<'_>, round: usize, times: &mut Sample) -> Result<()> {
    let begun = Instant::now();
    let mut command = side.cli.space.limited(LIMIT, CLIENT);
    command.args(["-H", &side.cli.socket, "service", "update", "--quiet", "--no-resolve-image"]);
    command.args(["--env-add", &format!("ROUND={round}"), SERVICE]);
    run(command, LIMIT)?.ok()?;
    wait_for("the update is complete", || {
        let service = ask(&side.swarm, "GET", &format!("/services/{SERVICE}"), None)?;
        Ok(service["UpdateStatus"]["State"] == "completed")
    })?;
    times.push_time(begun.elapsed());
    Ok(())
}
