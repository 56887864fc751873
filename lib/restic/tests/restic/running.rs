//! Checks how restic runs, and what it leaves behind.

use crate::fixture::*;
use rustix::process::getpriority_process;
use std::fs;
use std::path::Path;
use std::sync::mpsc;
use swarm_restic::{Restic, ResticError};

#[tokio::test]
async fn bad_arguments_are_rejected() {
    let fixture = Fixture::in_directory();
    let node = fixture.node("node");
    for id in ["latest", "", "a"] {
        assert!(matches!(node.forget(&[id]).await, Err(ResticError::Invalid(_))));
    }
    for (share, shares) in [(0, 1), (2, 1), (1, 257)] {
        assert!(matches!(node.check(share, shares).await, Err(ResticError::Invalid(_))));
    }
    assert_eq!(node.forget(&[]).await, Ok(()));
    assert_eq!(node.forget(&[&"a".repeat(64)]).await, Ok(()));
}

/// The niceness and the OOM adjustment of the process that has this repository.
fn priorities(location: &str) -> Option<(i32, i32)> {
    let processes = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    let mut processes =
        processes.filter(|path| fs::read_to_string(path.join("comm")).is_ok_and(|name| name == "restic\n"));
    let parent = std::process::id().to_string();
    let process = processes.find(|path| is_restic_of(path, &parent, location))?;
    let niceness = fs::read_to_string(process.join("stat")).ok()?.split(' ').nth(18)?.parse().ok()?;
    Some((niceness, fs::read_to_string(process.join("oom_score_adj")).ok()?.trim().parse().ok()?))
}

fn is_restic_of(process: &Path, parent: &str, location: &str) -> bool {
    let read = |name| fs::read_to_string(process.join(name)).unwrap_or_default();
    read("stat").split(' ').nth(3) == Some(parent) && read("environ").contains(location)
}

#[tokio::test]
async fn backup_yields_to_others_but_a_restore_does_not() {
    let fixture = Fixture::remote();
    let server = fixture.server.as_ref().unwrap();
    let location = server.location();
    let (sender, seen) = mpsc::sync_channel(1_000);
    server.intercept(move |_| sender.try_send(priorities(&location)).ok().and(None));
    let own = getpriority_process(None).unwrap();
    let node = fixture.node("node");

    let id = fixture.store(&node).await;
    assert_eq!(seen.try_iter().last(), Some(Some((own.max(15), 1000))));
    fixture.fetch(&node, &id).await.unwrap();
    assert_eq!(seen.try_iter().last(), Some(Some((own, 1000))));
    assert_eq!(getpriority_process(None), Ok(own));
}

#[tokio::test]
async fn calls_can_run_in_a_task_of_their_own() {
    let fixture = Fixture::in_directory();
    tokio::spawn(maintain(fixture.node("node"))).await.unwrap().unwrap();
}

async fn maintain(node: Restic) -> Result<(), ResticError> {
    if let Some(damage) = node.check(1, 1).await? {
        node.repair(&damage).await?;
    }
    for backup in node.list().await?.backups {
        node.is_whole(&backup.id).await?;
    }
    node.prune(&[]).await
}
