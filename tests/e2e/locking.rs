//! Tests autolock, and that the disk of a locked manager holds no readable secret.

use crate::code;
use anyhow::{Context, Result, ensure};
use prost::Message;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use swarm_tests::run::{Output, run};
use swarm_tests::{Host, Setup, World, eventually, sandbox, scenario, view, wait_until_writable};

/// Returns the unlock key from the output of `update`, `init` or `unlock-key`, which have it on a line of its own.
fn key_in(said: &str) -> Result<String> {
    let key = said.lines().map(str::trim).find(|line| line.starts_with("SWMKEY-1-"));
    Ok(key.with_context(|| format!("no key in {said}"))?.to_owned())
}

fn try_key(host: &Host, key: &str) -> Result<Output> {
    let mut file = tempfile::NamedTempFile::new()?;
    writeln!(file, "{key}")?;
    host.ctl(&format!("unlock --key-file {}", file.path().display()))
}

fn unlock(host: &Host, key: &str) -> Result<()> {
    try_key(host, key)?.ok().map(drop)
}

/// Starts all daemons and initialises a cluster with autolock on h1. Returns the output of `init`.
fn init_with_autolock(w: &World) -> Result<String> {
    w.hosts().iter().try_for_each(Host::start)?;
    w.host(1).ctl("init --autolock")?.ok()
}

fn node_state(host: &Host) -> Result<String> {
    view::text(&host.info()?, "LocalNodeState").context("info tells no state")
}

fn ensure_locked(host: &Host) -> Result<()> {
    let state = node_state(host)?;
    ensure!(state == "locked", "{} is {state}", host.name);
    Ok(())
}

fn create_network(host: &Host, name: &str) -> Result<()> {
    host.ctl(&format!("network create --attachable {name}"))?.ok().map(drop)
}

fn read_key_file(host: &Host) -> Result<Vec<u8>> {
    Ok(std::fs::read(host.state_dir().join("raft.key"))?)
}

fn wait_until_sealed(host: &Host) -> Result<()> {
    eventually("the manager's files are sealed", || {
        ensure!(read_key_file(host)?.starts_with(b"SWMLOCK1"));
        Ok(())
    })
}

/// Waits until the manager has applied a change of the lock, which changes its key file.
fn wait_until_key_file_changes(host: &Host, before: &[u8]) -> Result<()> {
    eventually("the manager's key file changes", || {
        ensure!(read_key_file(host)? != before);
        Ok(())
    })
}

#[test]
fn locked_manager_refuses_commands_until_unlocked() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        let key = key_in(&init_with_autolock(w)?)?;
        ensure!(h1.ctl("unlock-key -q")?.ok()? == key);
        h1.ctl("unlock")?.refused_naming(&[code::FAILED], &["not locked"])?;
        h2.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        sandbox::all_ping(&[&a, &b])?;
        h1.restart()?;
        ensure_locked(h1)?;
        for words in [
            "node ls",
            "network create x",
            "network ls",
            "join-token worker",
            "unlock-key",
            "update --autolock=false",
            "run --network my_net -- true",
            "rejoin 10.88.0.2:2377",
            "init --force-new-cluster",
        ] {
            let codes = [code::UNAVAILABLE, code::RUN_FAILED];
            h1.ctl(words)?.refused_naming(&codes, &["locked", "swarmctl unlock"])?;
        }
        // Traffic and names of running sandboxes still work.
        sandbox::all_ping(&[&a, &b])?;
        ensure!(h1.ctl("ps")?.ok()?.split_whitespace().any(|word| word == "a"));
        let another = format!("SWMKEY-1-{}", "A".repeat(43));
        try_key(h1, &another)?.refused_naming(&[code::REFUSED], &["not the key"])?;
        try_key(h1, "SWMKEY-1-short")?.refused_naming(&[code::REFUSED], &["not an unlock key"])?;
        ensure_locked(h1)?;
        unlock(h1, &key)?;
        wait_until_writable("h1 accepts writes again", h1, "again")?;
        w.wait_until_ready(2)?;
        sandbox::all_ping(&[&a, &b])?;
        ensure!(h1.ctl("unlock-key -q")?.ok()? == key);
        h1.ctl("update --autolock=false")?.ok()?;
        h1.ctl("unlock-key")?.refused_naming(&[code::FAILED], &["not locked"])?;
        h1.restart()?;
        wait_until_writable("h1 accepts writes without a key", h1, "open")
    });
}

#[test]
fn manager_that_was_down_locks_after_catching_up() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        h3.kill()?;
        let key = key_in(&h1.ctl("update --autolock=true")?.ok()?)?;
        ensure!(
            key_in(&h1.ctl("update --autolock=true")?.ok()?)? == key,
            "turning autolock on a second time has changed the key"
        );
        h3.start()?;
        ensure!(node_state(h3)? == "active");
        wait_until_sealed(h3)?;
        h3.restart()?;
        ensure_locked(h3)?;
        create_network(h1, "without_h3")?;
        unlock(h3, &key)?;
        wait_until_writable("h3 accepts writes again", h3, "with_h3")
    });
}

#[test]
fn manager_down_during_rotation_needs_the_old_key_once() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let old = key_in(&h1.ctl("update --autolock=true")?.ok()?)?;
        [h1, h2, h3].into_iter().try_for_each(wait_until_sealed)?;
        h3.kill()?;
        let before = read_key_file(h2)?;
        let new = key_in(&h1.ctl("unlock-key --rotate")?.ok()?)?;
        ensure!(new != old);
        wait_until_key_file_changes(h2, &before)?;
        h2.restart()?;
        try_key(h2, &old)?.refused_naming(&[code::REFUSED], &["not the key"])?;
        unlock(h2, &new)?;
        let before = read_key_file(h3)?;
        h3.start()?;
        unlock(h3, &old)?;
        wait_until_key_file_changes(h3, &before)?;
        h3.restart()?;
        unlock(h3, &new)?;
        eventually("h3 lists the nodes", || h3.ctl("node ls")?.ok())?;
        wait_until_writable("h3 accepts writes", h3, "together")
    });
}

#[allow(clippy::disallowed_methods, reason = "waits for no condition: it sets the moment of the kill")]
fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// Runs `words`, kills the daemon after this time and starts it again. Returns the keys that the command has printed.
fn killed_during(host: &Host, words: &str, after: Duration) -> Result<Vec<String>> {
    let said = std::thread::scope(|scope| -> Result<String> {
        let asking = scope.spawn(|| host.ctl(words));
        sleep(after);
        host.kill()?;
        Ok(asking.join().expect("the command's thread panicked")?.stdout)
    })?;
    host.start()?;
    Ok(key_in(&said).into_iter().collect())
}

/// A key must be printed before any file depends on it. Otherwise a crash could lock the operator out.
#[test]
fn after_a_kill_at_any_moment_a_printed_key_unlocks() {
    scenario(Setup::hosts(1).quick_elections().never_retried(), |w| {
        let host = w.host(1);
        host.start()?;
        host.ctl("init")?.ok()?;
        let (mut shown, mut locked) = (Vec::new(), 0);
        for ms in [2, 4, 6, 8, 10, 12, 15, 20, 30, 60, 120, 250, 500, 1000, 2000] {
            // The longer times are only for a machine that is too busy to lock earlier.
            if ms > 60 && locked > 0 {
                break;
            }
            let words = if shown.is_empty() { "update --autolock=true" } else { "unlock-key --rotate" };
            shown.extend(killed_during(host, words, Duration::from_millis(ms))?);
            if node_state(host)? == "locked" {
                locked += 1;
                let opens = |key: &String| Ok(try_key(host, key)?.code == 0);
                let opened: Vec<bool> = shown.iter().map(opens).collect::<Result<_>>()?;
                ensure!(
                    opened.contains(&true),
                    "killed after {ms} ms: none of the {} printed keys unlocks the manager",
                    shown.len()
                );
            }
            eventually("the manager accepts writes", || create_network(host, &format!("after{ms}")))?;
            // Continues with the key that is valid now. If there is none, the next round turns autolock on.
            shown = host.ctl("unlock-key -q")?.ok().into_iter().collect();
        }
        ensure!(locked > 0, "the daemon was killed before the lock took effect in every round");
        Ok(())
    });
}

#[test]
fn locked_manager_leaves_only_with_force() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let h1 = w.host(1);
        init_with_autolock(w)?;
        create_network(h1, "my_net")?;
        h1.run("a", "--network my_net")?;
        h1.restart()?;
        h1.ctl("leave")?.refused_naming(&[code::FAILED], &["locked", "--force"])?;
        ensure_locked(h1)?;
        h1.ctl("leave --force")?.ok()?;
        h1.ensure_outside()?;
        h1.ctl("init")?.ok().map(drop)
    });
}

#[test]
fn key_rotation_during_writes_loses_nothing() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let h1 = w.host(1);
        init_with_autolock(w)?;
        let rotate = || -> Result<String> {
            let mut key = String::new();
            for _ in 0..3 {
                key = key_in(&h1.ctl("unlock-key --rotate")?.ok()?)?;
            }
            Ok(key)
        };
        let load = || (0..60).try_for_each(|n| create_network(h1, &format!("net{n}")));
        let key = std::thread::scope(|scope| {
            let load = scope.spawn(load);
            let key = rotate();
            load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(key)
        })?;
        h1.kill()?;
        h1.start()?;
        unlock(h1, &key)?;
        eventually("every network is there", || {
            let listed = h1.ctl("network ls -q")?.ok()?;
            let count = listed.lines().count();
            ensure!(count >= 60, "only {count} networks are listed");
            Ok(())
        })
    });
}

/// Returns the path and the content of every file below `dir`.
fn read_files(dir: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => found.extend(read_files(&path)?),
            false => found.push((path.display().to_string(), std::fs::read(&path)?)),
        }
    }
    Ok(found)
}

fn contains(bytes: &[u8], searched: &[u8]) -> bool {
    bytes.windows(searched.len()).any(|found| found == searched)
}

/// The secrets that a manager without a lock has, with what they are.
fn secrets_of(host: &Host) -> Result<Vec<(String, Vec<u8>)>> {
    let mut found = Vec::new();
    let mut add = |what: &str, secret: &[u8]| {
        ensure!(secret.len() >= 20, "{what} is too short to look for");
        found.push((format!("{what} of {}", host.name), secret.to_vec()));
        Ok(())
    };
    for role in ["worker", "manager"] {
        add("join token", host.token(role)?.rsplit('-').next().unwrap_or_default().as_bytes())?;
    }
    let key = std::fs::read_to_string(host.state_dir().join("certificates/swarm-node.key"))?;
    key.lines().filter(|line| line.len() >= 32).try_for_each(|line| add("node key", line.as_bytes()))?;
    read_key_file(host)?.chunks(32).try_for_each(|key| add("key of the log", key))?;
    for key in gossip_keys(host)? {
        add("gossip key", &key)?;
    }
    Ok(found)
}

fn gossip_keys(host: &Host) -> Result<Vec<Vec<u8>>> {
    let file = host.sh("od -An -v -tx1 /run/swarmd/gossip-keys")?.ok()?;
    let bytes: Vec<u8> =
        file.split_whitespace().map(|hex| u8::from_str_radix(hex, 16)).collect::<Result<_, _>>()?;
    let keys = swarm_proto::v1::DriverDefaults::decode(bytes.as_slice())?.gossip_keys;
    ensure!(!keys.is_empty(), "{} has no gossip keys", host.name);
    Ok(keys.into_iter().map(|key| key.secret).collect())
}

/// Which of these secrets are in a file of the state directory, in which form.
fn readable(host: &Host, secrets: &[(String, Vec<u8>)]) -> Result<Vec<String>> {
    let all = read_files(&host.state_dir())?;
    ensure!(all.len() > 4, "{} files only", all.len());
    let mut found = Vec::new();
    for (what, secret) in secrets {
        let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
        for (name, bytes) in &all {
            if contains(bytes, secret) || contains(bytes, hex.as_bytes()) {
                found.push(format!("{what} in {name}"));
            }
        }
    }
    Ok(found)
}

#[test]
fn disk_of_a_locked_manager_has_no_readable_secret() {
    scenario(Setup::hosts(2).quick_elections().never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        w.form(&["manager"])?;
        create_network(h1, "my_net")?;
        let password = "password-of-a-command";
        let command =
            ["run", "-d", "--name", "a", "--network", "my_net", "--", "sh", "-c", "sleep 1000", password];
        run(h1.ctl_command(&command)?, Duration::from_secs(60))?.ok()?;
        let mut secrets = [secrets_of(h1)?, secrets_of(h2)?].concat();
        // Without a lock the search must find secrets. Otherwise it would prove nothing below.
        let open = readable(h1, &secrets)?.join(", ");
        ensure!(open.contains("node key") && open.contains("key of the log"), "found only {open}");
        let key = key_in(&h1.ctl("update --autolock=true")?.ok()?)?;
        secrets.push(("unlock key".into(), key.clone().into()));
        secrets.push(("argument of a command".into(), password.into()));
        [h1, h2].into_iter().try_for_each(wait_until_sealed)?;
        let ensure_unreadable = |when: &str| {
            for host in [h1, h2] {
                let found = readable(host, &secrets)?;
                ensure!(found.is_empty(), "{when}: {found:#?}");
            }
            Ok(())
        };
        eventually("all files are encrypted again", || ensure_unreadable("unlocked"))?;
        [h1, h2].into_iter().try_for_each(Host::stop)?;
        ensure_unreadable("stopped")?;
        [h1, h2].into_iter().try_for_each(Host::start)?;
        ensure_locked(h1)?;
        ensure_unreadable("locked")?;
        // The worker keeps the commands in memory until the unlock.
        ensure!(h1.ctl("ps --no-trunc")?.ok()?.contains(password), "the command is not shown any more");
        ensure!(!gossip_keys(h1)?.is_empty());
        unlock(h1, &key)?;
        unlock(h2, &key)?;
        eventually("the managers accept changes", || h1.ctl("update --autolock=false")?.ok())?;
        eventually("the node's key is readable", || {
            ensure!(readable(h1, &secrets)?.join(", ").contains("node key"));
            Ok(())
        })
    });
}

#[test]
fn promoted_node_locks_and_demoted_node_does_not() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let key = key_in(&init_with_autolock(w)?)?;
        for host in [h2, h3] {
            host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        }
        h2.restart()?;
        ensure!(node_state(h2)? == "active", "the worker h2 is not active after a restart");
        h1.ctl("node promote h2 h3")?.ok()?;
        [h2, h3].into_iter().try_for_each(wait_until_sealed)?;
        h2.restart()?;
        ensure_locked(h2)?;
        unlock(h2, &key)?;
        wait_until_writable("h2 accepts writes", h2, "by_h2")?;
        h1.ctl("node demote h2")?.ok()?;
        eventually("h2 is a worker", || {
            let role = view::text(&h2.info()?, "role");
            ensure!(role.as_deref() == Some("worker") && !h2.state_dir().join("raft.key").exists());
            Ok(())
        })?;
        h2.restart()?;
        ensure!(node_state(h2)? == "active");
        w.wait_until_ready(3)
    });
}
