//! Fifty hollow workers: the load program of the benchmarks, on a small scale.

use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::hollow::Fleet;
use swarm_tests::{Host, Setup, create_network, eventually, scenario};

const WORKERS: usize = 50;
const LIMIT: Duration = Duration::from_secs(30);

fn ready(host: &Host) -> Result<usize> {
    Ok(host.nodes()?.iter().filter(|node| node.status == "Ready").count())
}

#[test]
fn fifty_workers_follow_changes_and_survive_their_leader() {
    scenario(Setup::hosts(4).quick_elections().never_retried(), |w| {
        w.form_first(3, &["manager", "manager"])?;
        let managers = &w.hosts()[..3];
        create_network(w.host(1), "shared")?;
        let mut fleet = Fleet::new(&[w.host(4)], managers)?;
        fleet.join(&w.host(1).token("worker")?, WORKERS)?;
        fleet.attach(|_| vec!["shared".to_owned()])?;
        ensure!(ready(w.host(2))? == 3 + WORKERS, "{:?}", w.host(2).nodes()?);
        ensure!(fleet.measure_change("shared", WORKERS)?.len() == WORKERS);
        let leader = w.leader()?;
        leader.kill()?;
        let other = managers.iter().find(|host| host.number != leader.number);
        let other = other.ok_or_else(|| anyhow::anyhow!("no other manager"))?;
        eventually("the two others and all workers are ready", || {
            let ready = ready(other)?;
            ensure!(ready == 2 + WORKERS, "{ready} nodes are ready");
            Ok(())
        })?;
        fleet.wait_until_connected(LIMIT)?;
        ensure!(fleet.measure_change("shared", WORKERS)?.len() == WORKERS);
        fleet.check_assignments()
    });
}
