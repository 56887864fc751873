//! Tests uploads that are interrupted, concurrent, large, or too large for the disk.

use super::{
    ADMIN, ANY_FAILURE, DEPLOY, MB, form_with_engine, references, stored_bytes, stored_files,
    wait_for_copies, wait_for_page, wait_until_stored_below, web_project,
};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use swarm_tests::docker::Engine;
use swarm_tests::meter::Meter;
use swarm_tests::project::Project;
use swarm_tests::{Host, Setup, World, create_network, eventually, scenario, within};

const DATA: u64 = 8 * MB;
const LARGE_LAYER: u64 = 256 * MB;
const LARGE_LAYER_LIMIT: Duration = Duration::from_secs(240);

#[test]
fn interrupted_upload_resumes_and_concurrent_uploads_succeed() {
    scenario(Setup::hosts(2), |w| {
        let (manager, client) = (w.host(1), w.host(2));
        let _engine = form_with_engine(w, &["worker"], client)?;
        let project = web_project(w, client, DATA)?.connect(manager, ADMIN)?;
        project.write_random("page", DATA)?;
        project.build("web")?;
        let upload = Meter::new(w, client, manager)?;

        // BusyBox and `data` pass, and about half of `page`.
        upload.stall_after(DATA + 6 * MB)?;
        let interrupt = || {
            upload.wait_until_stalled()?;
            wait_for_partial_file(manager)?;
            project.kill_command()?;
            upload.resume()
        };
        project.ctl_during("image push web", interrupt)?.fails()?;
        wait_until_stored_below(manager, DATA + 2 * MB)?;
        ensure!(references(manager)?.is_empty(), "an incomplete image was recorded");
        let left = project.temporary_files()?;
        ensure!(left.is_empty(), "the killed client left {left:?}");

        let before = upload.bytes()?;
        project.ctl("image push web")?.ok()?;
        let sent = upload.bytes()? - before;
        ensure!((DATA..DATA + DATA / 2).contains(&sent), "the second push sent {sent} bytes");
        check_concurrent_uploads(w, &project, &upload)?;
        check_cleanup_during_upload(manager, &project, &upload)
    });
}

fn wait_for_partial_file(manager: &Host) -> Result<()> {
    eventually("the manager writes the last layer", || {
        ensure!(stored_bytes(manager)? > DATA + 2 * MB, "{:?}", stored_files(manager)?);
        Ok(())
    })
}

/// A second client sends the layer while the first one is in the middle of it.
fn check_concurrent_uploads(w: &World, project: &Project<'_>, upload: &Meter) -> Result<()> {
    let manager = w.host(1);
    project.write_random("page", DATA)?;
    project.build("web")?;
    let archive = w.dir().join("web.tar");
    project.docker(&format!("save -o {} web", archive.display()))?.ok()?;
    let engine = Engine::start_on(manager, w.dir())?;
    engine.docker(&format!("load -i {}", archive.display()))?.ok()?;
    let second = Project::new(manager, w.dir(), "second")?;
    let before = stored_bytes(manager)?;
    upload.stall_after(DATA / 2)?;
    let overtake = || {
        upload.wait_until_stalled()?;
        second.ctl("image push --name second web")?.ok()?;
        upload.resume()
    };
    project.ctl_during("image push --name first web", overtake)?.ok()?;
    ensure!(references(manager)?.len() == 3, "{:?}", references(manager)?);
    wait_until_stored_below(manager, before + DATA + MB)
}

/// The upload relies on layers whose last record is removed while it runs.
fn check_cleanup_during_upload(manager: &Host, project: &Project<'_>, upload: &Meter) -> Result<()> {
    project.write_random("page", DATA)?;
    project.build("web")?;
    upload.stall_after(DATA / 2)?;
    let remove_other_images = || {
        upload.wait_until_stalled()?;
        manager.ctl(&format!("image rm {}", references(manager)?.join(" ")))?.ok()?;
        // BusyBox, `data` and a part of the new `page` stay.
        wait_until_stored_below(manager, 2 * DATA)?;
        upload.resume()
    };
    project.ctl_during("image push web", remove_other_images)?.ok()?;
    ensure!(stored_bytes(manager)? > 2 * DATA, "{:?}", stored_files(manager)?);
    wait_for_copies(manager, 1)
}

#[test]
fn deploy_continues_when_the_leader_dies_during_the_upload() {
    scenario(Setup::hosts(4), |w| {
        let client = w.host(4);
        let _engine = form_with_engine(w, &["manager", "manager", "worker"], client)?;
        let leader = w.leader()?;
        let follower = w.host(leader.number % 3 + 1);
        let project = web_project(w, client, DATA)?.connect(follower, ADMIN)?;
        let upload = Meter::new(w, client, follower)?;
        upload.stall_after(DATA / 2)?;
        let kill_leader = || {
            upload.wait_until_stalled()?;
            leader.kill()?;
            upload.resume()
        };
        project.ctl_during(DEPLOY, kill_leader)?.ok()?;
        wait_for_page(client, "shop_web", "one")?;
        leader.start()?;
        wait_for_copies(follower, 3)
    });
}

#[test]
fn upload_to_a_nearly_full_disk_is_rejected_and_writes_continue() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let dir = host.state_dir().display().to_string();
        host.sh(&format!("mkdir -p {dir} && mount -t tmpfs -o size=16g,mode=700 tmpfs {dir}"))?.ok()?;
        let _engine = form_with_engine(w, &[], host)?;
        let project = web_project(w, host, 48 * MB)?;
        // The layer would fit, but leave less than the 128 MiB that a manager reserves for Raft.
        let size = format!("$(($(df -k --output=used {dir} | tail -1) + 140 * 1024))k");
        host.sh(&format!("mount -o remount,size={size} {dir}"))?.ok()?;
        project.ctl(DEPLOY)?.refused_naming(ANY_FAILURE, &["not enough disk space"])?;
        create_network(host, "written")?;
        wait_until_stored_below(host, 2 * MB)?;
        host.sh(&format!("mount -o remount,size=16g {dir}"))?.ok()?;
        project.ctl(DEPLOY)?.ok().map(drop)
    });
}

#[test]
fn large_layer_is_never_in_the_memory_of_client_manager_or_node() {
    scenario(Setup::hosts(2), |w| {
        let (manager, node) = (w.host(1), w.host(2));
        let _engine = form_with_engine(w, &["worker"], node)?;
        let project = web_project(w, node, LARGE_LAYER)?.connect(manager, ADMIN)?;
        let peak = |host: &Host| memory(Path::new(&format!("/proc/{}/status", host.daemon_pid()?)), "VmHWM:");
        let before = [peak(manager)?, peak(node)?];
        let client_peak = AtomicU64::new(0);
        let sample_until_recorded = || {
            let status = node.space.path(&format!("/proc/{}/status", project.command_pid()?));
            if let Ok(bytes) = memory(&status, "RssAnon:") {
                client_peak.fetch_max(bytes, Relaxed);
            }
            ensure!(!references(manager)?.is_empty(), "no image is recorded");
            Ok(())
        };
        let sample = || within(LARGE_LAYER_LIMIT, "the upload ends", sample_until_recorded).map(drop);
        project.ctl_during("stack deploy --detach shop", sample)?.ok()?;
        wait_for_page(node, "shop_web", "one")?;
        let used = [
            client_peak.load(Relaxed),
            peak(manager)?.saturating_sub(before[0]),
            peak(node)?.saturating_sub(before[1]),
        ];
        ensure!(
            used[0] > 0 && used.iter().all(|bytes| *bytes < LARGE_LAYER / 3),
            "client, manager, node: {used:?}"
        );
        Ok(())
    });
}

/// Reads a field of a process's status file, in bytes.
fn memory(status: &Path, field: &str) -> Result<u64> {
    let text = std::fs::read_to_string(status)?;
    let kilobytes = text.split_whitespace().skip_while(|word| *word != field).nth(1);
    Ok(kilobytes.with_context(|| format!("no {field} in {text}"))?.parse::<u64>()? * 1024)
}
