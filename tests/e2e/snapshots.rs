//! Tests how often a manager makes Raft snapshots and how many it keeps. The tests of the managers check their content.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::ops::RangeInclusive;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Writes at least `count` entries to the log.
fn write(host: &Host, count: u32) -> Result<()> {
    (0..count).try_for_each(|n| host.ctl(&format!("node update --label-add n={n} h1"))?.ok().map(drop))
}

/// Returns the names of the snapshots, oldest first: a name begins with the number of the last entry in the snapshot.
fn snapshots(host: &Host) -> Result<Vec<String>> {
    let files = host.state_dir().join("raft/snapshots").read_dir()?;
    let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.retain(|name| name.ends_with(".snapshot"));
    names.sort();
    Ok(names)
}

/// Checks that `count` writes lead to another snapshot. `kept`: how many there are once the older ones have been removed.
fn wait_for_another(host: &Host, count: u32, kept: RangeInclusive<usize>) -> Result<()> {
    let before = snapshots(host)?;
    write(host, count)?;
    eventually("another snapshot", || {
        let now = snapshots(host)?;
        ensure!(now.last() > before.last(), "still {now:?}");
        ensure!(kept.contains(&now.len()), "{now:?} are kept");
        Ok(())
    })
}

#[test]
fn snapshots_follow_the_settings_also_after_a_restart() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        h1.start()?;
        h1.ctl("init --snapshot-interval 20 --max-snapshots 1")?.ok()?;
        wait_for_another(h1, 25, 1..=2)?;
        // The newest snapshot and one older one.
        wait_for_another(h1, 25, 2..=2)?;
        wait_for_another(h1, 25, 2..=2)?;
        // The settings are also valid after a restart.
        h1.restart()?;
        wait_for_another(h1, 25, 2..=2)?;
        h1.ctl("update --snapshot-interval 0")?.refused_naming(&[code::USAGE], &["snapshot interval"])?;
        h1.ctl("update --snapshot-interval 10 --max-snapshots 0")?.ok()?;
        wait_for_another(h1, 15, 1..=1)?;
        h1.ctl("update --snapshot-interval 5000")?.ok()?;
        let last = snapshots(h1)?;
        write(h1, 30)?;
        ensure!(snapshots(h1)? == last, "a snapshot was made too early: {:?}", snapshots(h1)?);
        let info = h1.info()?.to_string();
        let told = info.contains("\"SnapshotInterval\":5000").then_some(());
        told.with_context(|| format!("info does not tell the interval: {info}"))
    });
}
