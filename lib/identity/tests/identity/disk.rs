//! Identities on disk: file modes, and interruptions of a store.

use crate::support::Cluster;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use swarm_identity::{IdentityError, NodeIdentity, StoreError};
use swarm_model::Role;

struct State {
    dir: tempfile::TempDir,
}

impl State {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("a directory") }
    }

    fn certificates(&self) -> PathBuf {
        self.dir.path().join("certificates")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.certificates().join(name)
    }

    fn entries(&self) -> Vec<String> {
        let names = fs::read_dir(self.dir.path()).expect("readable");
        names.map(|e| e.expect("an entry").file_name().to_string_lossy().into_owned()).collect()
    }

    fn load(&self) -> Result<Option<NodeIdentity>, StoreError> {
        NodeIdentity::load(&self.certificates())
    }
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("there").permissions().mode() & 0o7777
}

/// Earlier releases left such files if an operator's file contained the root certificate and its private key.
#[test]
fn ca_key_in_certificate_files_is_removed_when_loading() {
    let (state, cluster) = (State::new(), Cluster::new());
    let node = cluster.node(Role::Worker);
    node.store(&state.certificates()).expect("stored");
    let own_key = fs::read(state.file("swarm-node.key")).expect("readable");
    let key = cluster.ca.key_pem().expect("PEM");
    for name in ["swarm-root-ca.crt", "swarm-node.crt"] {
        let held = fs::read_to_string(state.file(name)).expect("readable");
        fs::write(state.file(name), format!("{held}{}", *key)).expect("written");
    }
    let read = state.load().expect("loads").expect("there");
    assert_eq!((read.chain_pem(), read.root_pem()), (node.chain_pem(), node.root_pem()));
    for (name, held) in [("swarm-root-ca.crt", node.root_pem()), ("swarm-node.crt", node.chain_pem())] {
        assert_eq!(fs::read_to_string(state.file(name)).expect("readable"), held);
        assert_eq!(mode(&state.file(name)), 0o644);
    }
    assert_eq!(fs::read(state.file("swarm-node.key")).expect("readable"), own_key);
}

#[test]
fn stored_identity_is_loaded_and_files_have_right_modes() {
    let (state, cluster) = (State::new(), Cluster::new());
    assert!(state.load().expect("no error").is_none());
    let node = cluster.node(Role::Manager);
    node.store(&state.certificates()).expect("stored");
    let read = state.load().expect("loads").expect("there");
    assert_eq!(read.peer(), node.peer());
    assert_eq!(read.chain_pem(), node.chain_pem());
    assert_eq!(read.ca_digest(), cluster.ca.digest());
    assert_eq!(mode(&state.certificates()), 0o700);
    assert_eq!(mode(&state.file("swarm-root-ca.crt")), 0o644);
    assert_eq!(mode(&state.file("swarm-node.crt")), 0o644);
    assert_eq!(mode(&state.file("swarm-node.key")), 0o600);
    assert_eq!(state.entries(), ["certificates"]);
}

#[test]
fn new_identity_replaces_the_old_one_completely() {
    let (state, cluster) = (State::new(), Cluster::new());
    cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
    let new = cluster.node(Role::Manager);
    new.store(&state.certificates()).expect("stored");
    assert_eq!(state.load().expect("loads").expect("there").peer(), new.peer());
    assert_eq!(state.entries(), ["certificates"], "files of the old identity are left over");
}

/// Simulates a kill at each point of writing the new files.
#[test]
fn interrupted_store_leaves_the_old_identity() {
    let (state, cluster) = (State::new(), Cluster::new());
    let old = cluster.node(Role::Worker);
    old.store(&state.certificates()).expect("stored");
    let swap = state.dir.path().join(".certificates.swap");
    let files = ["swarm-root-ca.crt", "swarm-node.crt", "swarm-node.key"];
    for written in 0..=files.len() {
        fs::create_dir(&swap).expect("a directory");
        for name in &files[..written] {
            fs::write(swap.join(name), "half a fi").expect("written");
        }
        assert_eq!(state.load().expect("loads").expect("there").peer(), old.peer());
        assert_eq!(state.entries(), ["certificates"]);
    }
}

/// Simulates a kill after the directories were exchanged and before the old one was removed.
#[test]
fn interrupted_cleanup_leaves_the_new_identity() {
    let (state, cluster) = (State::new(), Cluster::new());
    let elsewhere = State::new();
    let (old, new) = (cluster.node(Role::Worker), cluster.node(Role::Worker));
    new.store(&state.certificates()).expect("stored");
    old.store(&elsewhere.certificates()).expect("stored");
    let swap = state.dir.path().join(".certificates.swap");
    fs::rename(elsewhere.certificates(), &swap).expect("moved");
    assert_eq!(state.load().expect("loads").expect("there").peer(), new.peer());
    assert_eq!(state.entries(), ["certificates"]);
    new.store(&state.certificates()).expect("stored again");
}

/// Environment variable with the directory for the process that will be killed.
const STORE_UNTIL_KILLED: &str = "SWARM_IDENTITY_TEST_STORE";

/// This is not a test. `kill_in_the_middle` runs it in another process and kills that process.
#[test]
fn store_until_killed() {
    let Some(dir) = std::env::var_os(STORE_UNTIL_KILLED).map(PathBuf::from) else { return };
    let one = NodeIdentity::load(&dir.join("one")).expect("loads").expect("there");
    let other = NodeIdentity::load(&dir.join("other")).expect("loads").expect("there");
    for node in std::iter::repeat_n([&one, &other], 100_000).flatten() {
        node.store(&dir.join("certificates")).expect("stored");
        println!("stored");
    }
}

#[test]
fn killed_store_leaves_one_complete_identity() {
    let (state, cluster) = (State::new(), Cluster::new());
    let nodes = [cluster.node(Role::Worker), cluster.node(Role::Worker)];
    nodes[0].store(&state.dir.path().join("one")).expect("stored");
    nodes[1].store(&state.dir.path().join("other")).expect("stored");
    for round in 0..24 {
        kill_in_the_middle(state.dir.path(), round * 40);
        let found = state.load().expect("the files belong together").expect("an identity is there");
        assert!(nodes.iter().any(|node| node.chain_pem() == found.chain_pem()));
        assert_eq!(state.entries().len(), 3, "files are left over: {:?}", state.entries());
    }
}

/// If a store removed the directory for a moment, a kill would rarely happen in that moment. So a thread checks
/// all the time that the directory exists.
#[test]
fn identity_exists_at_every_moment_of_a_store() {
    let (state, cluster) = (State::new(), Cluster::new());
    let nodes = [cluster.node(Role::Worker), cluster.node(Role::Worker)];
    nodes[0].store(&state.certificates()).expect("stored");
    let stored = AtomicBool::new(false);
    let absent = std::thread::scope(|scope| {
        let looking = scope.spawn(|| {
            let mut absent = 0;
            while !stored.load(Ordering::Relaxed) {
                absent += u32::from(fs::symlink_metadata(state.certificates()).is_err());
            }
            absent
        });
        let outcome = nodes.iter().cycle().take(100).try_for_each(|node| node.store(&state.certificates()));
        // Set before `expect`, or the thread would never end after a failed store.
        stored.store(true, Ordering::Relaxed);
        outcome.expect("stored");
        looking.join().expect("looked")
    });
    assert_eq!(absent, 0);
}

/// Starts `store_until_killed`, and kills it a moment after its second store. `spins` determines that moment.
fn kill_in_the_middle(dir: &Path, spins: u32) {
    let mut child = Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", "disk::store_until_killed", "--nocapture"])
        .env(STORE_UNTIL_KILLED, dir)
        .stdout(Stdio::piped())
        .spawn()
        .expect("started");
    // The pipe must stay open until the kill. Otherwise the process would end by itself when it prints.
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert_eq!(lines.by_ref().filter(|line| line.ends_with("stored")).take(2).count(), 2);
    (0..spins).for_each(|_| std::thread::yield_now());
    child.kill().expect("killed");
    child.wait().expect("reaped");
    drop(lines);
}

#[test]
fn missing_file_is_named_in_the_error() {
    let cluster = Cluster::new();
    for name in ["swarm-root-ca.crt", "swarm-node.crt", "swarm-node.key"] {
        let state = State::new();
        cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
        fs::remove_file(state.file(name)).expect("removed");
        let error = state.load().expect_err("refused");
        assert!(matches!(&error, StoreError::Missing { path } if path.ends_with(name)), "{error}");
    }
}

#[test]
fn key_of_another_identity_is_rejected() {
    let (state, other, cluster) = (State::new(), State::new(), Cluster::new());
    cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
    cluster.node(Role::Worker).store(&other.certificates()).expect("stored");
    fs::copy(other.file("swarm-node.key"), state.file("swarm-node.key")).expect("copied");
    let error = state.load().expect_err("refused");
    assert!(matches!(error, StoreError::Invalid { source: IdentityError::KeyMismatch, .. }), "{error}");
}

#[test]
fn broken_files_are_rejected_and_left_unchanged() {
    let cluster = Cluster::new();
    for (name, bytes) in [
        ("swarm-node.key", &b""[..]),
        ("swarm-node.crt", b"\xff\xfe"),
        ("swarm-root-ca.crt", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
    ] {
        let state = State::new();
        cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
        fs::write(state.file(name), bytes).expect("written");
        let error = state.load().expect_err("refused");
        assert!(matches!(error, StoreError::Invalid { .. }), "{name}: {error}");
        assert_eq!(fs::read(state.file(name)).expect("there"), bytes);
    }
    let state = State::new();
    cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
    fs::write(state.file("swarm-node.crt"), vec![b'a'; 300_000]).expect("written");
    assert!(matches!(state.load(), Err(StoreError::TooLarge { .. })));
}

#[test]
fn key_readable_by_others_is_refused() {
    let (state, cluster) = (State::new(), Cluster::new());
    cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
    let key = state.file("swarm-node.key");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).expect("changed");
    let error = state.load().expect_err("refused");
    assert!(matches!(error, StoreError::Exposed { mode: 0o640, .. }), "{error}");
}

#[test]
fn erase_removes_all_files() {
    let (state, cluster) = (State::new(), Cluster::new());
    NodeIdentity::erase(&state.certificates()).expect("nothing to do");
    cluster.node(Role::Worker).store(&state.certificates()).expect("stored");
    NodeIdentity::erase(&state.certificates()).expect("erased");
    assert!(state.entries().is_empty());
    assert!(state.load().expect("no error").is_none());
}
