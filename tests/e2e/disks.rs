//! Tests disks that fail, fill up or are slow.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::{Host, Setup, World, eventually, scenario, shim, view, wait_until_writable, within};

/// Creates a network and returns how long that took.
fn create_network(host: &Host, name: &str) -> Result<Duration> {
    let done = host.ctl(&format!("network create {name}"))?;
    let took = done.took;
    done.ok().map(|_| took)
}

fn ensure_network(host: &Host, name: &str) -> Result<()> {
    let listed = host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok()?;
    ensure!(listed.lines().any(|line| line == name), "{} does not list {name}", host.name);
    Ok(())
}

fn term(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "raft_term").context("info names no term")
}

fn hosts_except<'w>(w: &'w World, than: &Host) -> Vec<&'w Host> {
    w.hosts().iter().filter(|host| host.name != than.name).collect()
}

#[test]
fn manager_ends_when_its_disk_fails_and_the_others_go_on() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        let shims = shim::load_everywhere(w)?;
        w.form(&["manager", "manager"])?;
        w.hosts().iter().try_for_each(shim::ensure_loaded)?;
        for (round, leads) in [false, true].into_iter().enumerate() {
            let leader = w.leader()?;
            let broken = if leads { leader } else { hosts_except(w, leader)[0] };
            let asked = hosts_except(w, broken)[0];
            create_network(asked, &format!("before{round}"))?;
            // The daemon must end at the first failed flush of Raft, whatever else it flushes before.
            shims[broken.number - 1].broken_disk(1_000)?;
            let name = format!("during{round}");
            let written = asked.ctl(&format!("network create {name}"))?;
            let code = broken.wait_for_exit()?;
            ensure!(code == 1, "the daemon ended with {code}");
            let said = broken.log_end(5);
            ensure!(said.contains("swarmd: "), "the daemon should say why it ended: {said}");
            // An acknowledged write must not be lost.
            if written.code == 0 {
                ensure_network(asked, &name)?;
            }
            wait_until_writable("the others go on", asked, &format!("after{round}"))?;
            shims[broken.number - 1].broken_disk(0)?;
            broken.start()?;
            w.wait_until_ready(3)?;
            for host in w.hosts() {
                for name in [format!("before{round}"), format!("after{round}")] {
                    eventually("every manager knows it", || ensure_network(host, &name))?;
                }
            }
        }
        Ok(())
    });
}

/// Gives the host a small disk for its state. To be called before its daemon starts.
pub(crate) fn mount_small_disk(host: &Host) -> Result<()> {
    let dir = host.state_dir();
    let dir = dir.display();
    host.sh(&format!("mkdir -p {dir} && mount -t tmpfs -o size=160m tmpfs {dir}"))?.ok().map(drop)
}

/// Fills the disk except for 8 MiB, which writes in progress still need. If the disk became full in the middle of a write, that
/// would count as a broken disk.
pub(crate) fn fill_disk(host: &Host) -> Result<()> {
    let dir = host.state_dir();
    let dir = dir.display();
    let left = "$(($(stat -f -c '%a * %S' .) - 8388608))";
    host.sh(&format!("cd {dir} && fallocate -l {left} ballast"))?.ok().map(drop)
}

pub(crate) fn free_disk(host: &Host) -> Result<()> {
    host.sh(&format!("rm {}/ballast", host.state_dir().display()))?.ok().map(drop)
}

#[test]
fn full_disks_stop_writes_and_nothing_else() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.hosts().iter().try_for_each(mount_small_disk)?;
        w.form(&["manager", "manager"])?;
        create_network(w.host(1), "before")?;
        // A follower's disk is full: the other managers keep working.
        let leader = w.leader()?;
        let follower = hosts_except(w, leader)[1];
        fill_disk(follower)?;
        create_network(leader, "without_the_follower")?;
        free_disk(follower)?;
        w.wait_until_ready(3)?;
        eventually("the follower catches up", || ensure_network(follower, "without_the_follower"))?;
        // The leader's disk is full: another manager takes over.
        fill_disk(leader)?;
        eventually("another manager leads", || {
            let now = w.leader()?;
            ensure!(now.name != leader.name, "{} still leads", leader.name);
            Ok(())
        })?;
        wait_until_writable("the others write", hosts_except(w, leader)[0], "without_the_leader")?;
        free_disk(leader)?;
        eventually("the former leader catches up", || ensure_network(leader, "without_the_leader"))?;
        w.wait_until_ready(3)?;
        // All disks are full: writes are refused with the reason, and reads still work.
        w.hosts().iter().try_for_each(fill_disk)?;
        eventually("writes are refused with the reason", || {
            let refused = w.host(1).ctl("network create too_much")?;
            let said = refused.refused(&[code::FAILED, code::UNAVAILABLE])?;
            ensure!(said.contains("disk") || said.contains("space"), "{said}");
            Ok(())
        })?;
        ensure_network(w.host(2), "without_the_leader")?;
        w.hosts().iter().try_for_each(free_disk)?;
        wait_until_writable("there is space, and writes pass", w.host(1), "after")?;
        w.wait_until_ready(3)
    });
}

/// Returns the host whose manager holds the session of `worker`.
fn session_holder<'w>(w: &'w World, worker: &Host) -> Result<&'w Host> {
    let manager = view::text(&worker.info()?, "session_manager").context("there is no session")?;
    let is_holder = |host: &&Host| {
        host.info().ok().and_then(|info| view::text(&info, "node_id")) == Some(manager.clone())
    };
    w.hosts()
        .iter()
        .find(is_holder)
        .with_context(|| format!("the session is with {manager}, which is no host"))
}

fn ensure_manager_status(asked: &Host, host: &Host, as_what: &str) -> Result<()> {
    let row = asked.nodes()?.into_iter().find(|row| row.hostname == host.name).context("it is not listed")?;
    ensure!(row.manager == as_what, "{} is listed as {:?}", host.name, row.manager);
    Ok(())
}

/// A manager with a full disk still answers heartbeats. It must be shown as unreachable and count as lost, and its workers must
/// move to another manager, because what it tells them is out of date.
#[test]
fn manager_with_a_full_disk_counts_as_lost() {
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.hosts().iter().take(3).try_for_each(mount_small_disk)?;
        w.form(&["manager", "manager", "worker"])?;
        let worker = w.host(4);
        let full = session_holder(w, worker)?;
        let asked = hosts_except(w, full)[0];
        fill_disk(full)?;
        within(Duration::from_secs(15), "the full disk is shown", || {
            ensure_manager_status(asked, full, "Unreachable (disk full)")?;
            let said = asked.ctl("info")?.ok()?;
            ensure!(said.contains("3 (2 reachable)") && said.contains("the loss of no manager"), "{said}");
            let warned = asked.ctl("node ls")?.stderr;
            ensure!(warned.contains("no space left") && warned.contains(&full.name), "{warned}");
            let pretty = asked.ctl(&format!("node inspect --pretty {}", full.name))?.ok()?;
            ensure!(pretty.contains("Unreachable (disk full)"), "{pretty}");
            Ok(())
        })?;
        // If another manager were demoted now, the quorum would be lost. So the demotion is refused.
        let other = hosts_except(w, full)[1];
        let refused = asked.ctl(&format!("node demote {}", other.name))?;
        ensure!(refused.code != 0 && refused.stderr.contains("full"), "{refused}");
        within(Duration::from_secs(20), "the worker's session is elsewhere", || {
            let now = session_holder(w, worker)?;
            ensure!(now.name != full.name, "the session is still with {}", now.name);
            Ok(())
        })?;
        asked.ctl("network create --attachable after")?.ok()?;
        eventually("the worker can use the new network", || worker.run("a", "--network after").map(drop))?;
        free_disk(full)?;
        within(Duration::from_secs(15), "the manager is shown as reachable again", || {
            let row =
                asked.nodes()?.into_iter().find(|row| row.hostname == full.name).context("not listed")?;
            ensure!(row.manager == "Reachable" || row.manager == "Leader", "{row:?}");
            ensure_network(full, "after")
        })?;
        w.wait_until_ready(4)
    });
}

/// Gives the host a disk for its state that is too small for a manager.
fn mount_tiny_disk(host: &Host) -> Result<()> {
    let dir = host.state_dir();
    let dir = dir.display();
    let make = "truncate -s 48M /run/disk && mkfs.ext4 -q /run/disk";
    host.sh(&format!("{make} && mkdir -p {dir} && mount -o loop /run/disk {dir}"))?.ok().map(drop)
}

fn unmount_tiny_disk(host: &Host) -> Result<()> {
    host.stop()?;
    host.sh(&format!("umount {}", host.state_dir().display()))?.ok().map(drop)
}

#[test]
fn manager_does_not_begin_on_a_disk_that_is_too_small() {
    scenario(Setup::hosts(2), |w| {
        let too_little = ["not enough disk space", "MiB there", "MiB are free"];
        let (first, tiny) = (w.host(1), w.host(2));
        mount_tiny_disk(tiny)?;
        w.hosts().iter().try_for_each(Host::start)?;
        first.ctl("init")?.ok()?;
        let join = |role: &str| -> Result<String> {
            Ok(format!("join --token {} {}:2377", first.token(role)?, first.ip))
        };
        for begin in ["init".to_owned(), join("manager")?] {
            tiny.ctl(&begin)?.refused_naming(&[code::FAILED], &too_little)?;
            let dir = tiny.state_dir();
            let left = format!("ls -d {0}/raft* {0}/certificates 2>/dev/null; true", dir.display());
            let left = tiny.sh(&left)?.ok()?;
            ensure!(left.is_empty(), "`{begin}` left {left}");
        }
        // The managers had already admitted h2 when its join failed, and h2 has left again. Its record can be removed.
        first.ctl("node rm h2")?.ok()?;
        // A worker needs hardly any disk space.
        tiny.ctl(&join("worker")?)?.ok()?;
        unmount_tiny_disk(tiny)
    });
}

/// Gives the host a disk for its state that can be frozen.
fn mount_own_disk(host: &Host) -> Result<()> {
    let dir = host.state_dir();
    let dir = dir.display();
    let make = "truncate -s 400M /run/disk && mkfs.ext4 -q /run/disk";
    host.sh(&format!("{make} && mkdir -p {dir} && mount -o loop /run/disk {dir}"))?.ok().map(drop)
}

/// `abort` does what ext4 does after a disk error. Newer kernels then still list the file system as writable.
#[test]
fn doctor_names_the_failed_disk_of_a_worker() {
    scenario(Setup::hosts(2), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        mount_own_disk(h2)?;
        w.form(&["worker"])?;
        let dir = h2.state_dir();
        let dir = dir.display();
        eventually("h2 has stored its assignment", || {
            h2.sh(&format!("test -e {dir}/worker/assignment"))?.ok()
        })?;
        h2.sh(&format!("mount -o remount,abort {dir}"))?.ok()?;
        let found = swarm_tests::fix::finding(h1, "disk-read-only")?;
        ensure!(found.to_string().contains("on h2"), "{found}");
        unmount_tiny_disk(h2)
    });
}

/// A frozen file system answers no write until it is thawed. It is thawed even if the test fails, because nothing could end the
/// daemon otherwise.
struct FrozenDisk<'w>(&'w Host);

impl<'w> FrozenDisk<'w> {
    fn new(host: &'w Host) -> Result<Self> {
        host.sh(&format!("fsfreeze -f {}", host.state_dir().display()))?.ok()?;
        Ok(Self(host))
    }
}

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        let _ = self.0.sh(&format!("fsfreeze -u {}", self.0.state_dir().display()));
    }
}

/// Regression: a manager whose disk hung counted as one on which others can rely.
#[test]
fn manager_with_a_hanging_disk_counts_as_lost() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.hosts().iter().try_for_each(mount_own_disk)?;
        w.form(&["manager", "manager"])?;
        for round in ["follower", "leader"] {
            let leader = w.leader()?;
            let hanging = if round == "leader" { leader } else { hosts_except(w, leader)[0] };
            let asked = hosts_except(w, hanging)[0];
            let frozen = FrozenDisk::new(hanging)?;
            wait_until_writable("the others write", asked, &format!("beside_the_{round}"))?;
            within(Duration::from_secs(20), "the others lead and name the hanging disk", || {
                ensure!(w.leader()?.name != hanging.name, "{} still leads", hanging.name);
                let said = asked.ctl("info")?.ok()?;
                ensure!(
                    said.contains("3 (2 reachable)") && said.contains("the loss of no manager"),
                    "{said}"
                );
                let found = asked.ctl("doctor")?;
                ensure!(found.code != 0 && found.stdout.contains(&hanging.name), "{found}");
                Ok(())
            })?;
            create_network(asked, &format!("without_the_{round}"))?;
            drop(frozen);
            within(Duration::from_secs(30), "the manager catches up", || {
                ensure_network(hanging, &format!("without_the_{round}"))
            })?;
            w.wait_until_ready(3)?;
        }
        w.hosts().iter().try_for_each(unmount_tiny_disk)
    });
}

/// Creates `count` networks and returns the median time. Fails if a write fails or there is an election.
fn median_write_time(asked: &Host, name: &str, count: usize) -> Result<Duration> {
    let before = term(asked)?;
    let times: Result<Vec<Duration>> =
        (0..count).map(|n| create_network(asked, &format!("{name}{n}"))).collect();
    let mut times = times.with_context(|| name.to_owned())?;
    ensure!(term(asked)? == before, "{name}: there was an election");
    times.sort();
    Ok(times[times.len() / 2])
}

/// One slow follower must not slow down writes either.
#[test]
fn slow_disks_cause_no_election() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        let shims = shim::load_everywhere(w)?;
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let usual = median_write_time(leader, "usual", 15)?;
        let slow = hosts_except(w, leader)[0].number - 1;
        shims[slow].slow_disk(Duration::from_secs(1))?;
        let beside = median_write_time(leader, "beside", 15)?;
        shims[slow].slow_disk(Duration::ZERO)?;
        println!("a write: {usual:?}, with one slow follower: {beside:?}");
        ensure!(
            beside < usual * 2 + Duration::from_millis(100),
            "a write usually took {usual:?}, and with one slow follower {beside:?}"
        );
        for (ms, count) in [(20, 10), (200, 6), (1000, 2)] {
            shims.iter().try_for_each(|shim| shim.slow_disk(Duration::from_millis(ms)))?;
            let all = median_write_time(leader, &format!("all{ms}n"), count)?;
            println!("with {ms} ms more for each fsync: {all:?}");
        }
        shims.iter().try_for_each(|shim| shim.slow_disk(Duration::ZERO))?;
        w.wait_until_ready(3)
    });
}
