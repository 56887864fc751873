//! Compares exec, logs and volume moves across nodes with doing the same by hand on the task's host.

use crate::peers::docker_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::services::wait_for;
use crate::stats::{Sample, in_turn};
use crate::stopwatch::timed;
use anyhow::{Result, bail, ensure};
use std::time::Instant;
use swarm_tests::Host;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::host::binary;

/// Lines of 100 bytes.
const LOG_LINES: usize = 1_000_000;
const VOLUME_DIR: &str = "$(docker volume inspect --format '{{.Mountpoint}}' data)";

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, _) = rig.clusters()?;
    let [manager, source, target] = hosts else { bail!("expected three hosts") };
    let _engines =
        hosts.iter().map(|host| Engine::start_on(host, rig.world.dir())).collect::<Result<Vec<_>>>()?;
    let docker = |words: &str| manager.sh(&format!("docker -H unix:///run/swarmd/docker.sock {words}"))?.ok();
    let constraint = format!("node.hostname=={}", source.name);
    let script =
        format!("busybox yes {} | busybox head -n {LOG_LINES}; echo end; sleep 10000", "x".repeat(99));
    docker(&format!(
        "service create -d --name chatty --no-resolve-image --stop-grace-period 0s --constraint {constraint} \
         --mount src=data,dst=/data {IMAGE} sh -c '{script}'"
    ))?;
    wait_for("the log is written", || {
        Ok(source.sh("docker logs --tail 1 $(docker ps -q)")?.stdout.trim() == "end")
    })?;
    let (container, swarmctl) = (source.sh("docker ps -q")?.ok()?, binary("swarmctl")?);
    let mut rows = vec![
        compare(
            "`service exec true` on another node",
            25,
            [
                (manager, format!("{swarmctl} service exec chatty -- true")),
                (source, format!("docker exec {container} true")),
            ],
        )?,
        compare(
            "100 MB of logs from another node",
            3,
            [
                (manager, format!("{swarmctl} service logs chatty | wc -l")),
                (source, format!("docker logs {container} | wc -l")),
            ],
        )?,
    ];
    docker(&format!(
        "service update -d --no-resolve-image --replicas 0 --constraint-rm {constraint} chatty"
    ))?;
    wait_for("the task has stopped", || Ok(source.sh("docker ps -q")?.ok()?.is_empty()))?;
    rows.extend(moves(manager, source, target)?);
    docker("service rm chatty")?;
    Ok(rows)
}

/// Runs our script and Docker's in turn. Both must print the same.
fn compare(what: &str, rounds: usize, [ours, peer]: [(&Host, String); 2]) -> Result<Row> {
    let expected = peer.0.sh(&peer.1)?.ok()?;
    let measure = |(host, script): &(&Host, String), times: &mut Sample| {
        let (took, printed) = timed(&host.space, "sh", &["-c", script])?;
        ensure!(printed == expected, "`{script}` printed {printed:?}, not {expected:?}");
        times.push_time(took);
        Ok(())
    };
    let (mut our, mut their) = (Sample::default(), Sample::default());
    in_turn(rounds, |_| measure(&ours, &mut our), |_| measure(&peer, &mut their))?;
    let name = format!("{}, on that node", docker_name());
    Ok(Row::new(what, our.range("ms")).beside_time(&name, &our, &their))
}

fn moves<'h>(manager: &Host, mut source: &'h Host, mut target: &'h Host) -> Result<[Row; 2]> {
    let fill = "head -c 900M /dev/urandom | split -b 100M - large; head -c 100M /dev/urandom | split -a 3 -b 50K - small";
    source.sh(&format!("set -e; dir={VOLUME_DIR}; cd \"$dir\"; {fill}; sync"))?.ok()?;
    let (mut moved, mut copied, mut synced) = (Sample::default(), Sample::default(), Sample::default());
    for _ in 0..5 {
        copy_by_hand(source, target, &mut copied, &mut synced)?;
        moved.push_time(
            timed(&manager.space, &binary("swarmctl")?, &["volume", "move", "data", &target.name])?.0,
        );
        manager.ctl("volume rm --outdated data")?.ok()?;
        source.sh("sync")?.ok()?;
        (source, target) = (target, source);
    }
    let row = |what, name, peer| Row::new(what, moved.range("ms")).beside_time(name, &moved, peer);
    Ok([
        row("`volume move` of 1 GB, against a plain copy", "`tar` through `nc`", &copied),
        row("`volume move` of 1 GB, against a durable copy", "`tar` through `nc`, then `sync`", &synced),
    ])
}

fn copy_by_hand(source: &Host, target: &Host, copied: &mut Sample, synced: &mut Sample) -> Result<()> {
    let from = source.sh(&format!("echo {VOLUME_DIR}"))?.ok()?;
    let to = target.state_dir().with_file_name("copy").display().to_string();
    std::thread::scope(|scope| {
        let receiver = scope
            .spawn(|| target.sh(&format!("mkdir {to} && nc -dl {} 9000 | tar -xC {to}", target.ip))?.ok());
        wait_for("nc listens", || Ok(!target.sh("ss -Hlt sport = 9000")?.ok()?.is_empty()))?;
        let begun = Instant::now();
        source.sh(&format!("tar -cC {from} . | nc -N {} 9000", target.ip))?.ok()?;
        receiver.join().expect("the receiver panicked")?;
        copied.push_time(begun.elapsed());
        target.sh(&format!("sync -f {to}"))?.ok()?;
        synced.push_time(begun.elapsed());
        target.sh(&format!("rm -r {to}; sync"))?.ok().map(drop)
    })
}
