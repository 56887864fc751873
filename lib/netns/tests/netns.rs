//! Tests with the real kernel. They need root.
#![cfg(test)]

use std::ffi::OsString;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use swarm_netns::{
    BindMount, ExecSpec, MountChanges, NetNs, NsError, PreparedSpawn, Process, SpawnError, SpawnSpec,
    exec_in, remove, spawn_in,
};

/// A namespace whose name is removed at the end of the test.
struct TestNamespace {
    dir: tempfile::TempDir,
    ns: NetNs,
}

impl TestNamespace {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ns = NetNs::create(&dir.path().join("ns")).unwrap();
        Self { dir, ns }
    }

    fn path(&self) -> std::path::PathBuf {
        self.dir.path().join("ns")
    }

    fn spec(&self, command: &[&str]) -> SpawnSpec {
        SpawnSpec {
            viewpoint: std::process::id().cast_signed(),
            netns: self.path(),
            hostname: None,
            binds: Vec::new(),
            command: command.iter().map(OsString::from).collect(),
            env: Vec::new(),
            detached: false,
        }
    }

    /// Runs a shell command inside and returns its exit code and output.
    fn shell(&self, line: &str, change: impl FnOnce(&mut SpawnSpec)) -> (i32, String) {
        let out = self.dir.path().join("out");
        let line = format!("exec >{}; {line}", out.display());
        let mut spec = self.spec(&["sh", "-c", &line]);
        change(&mut spec);
        let mut child = spawn_in(&spec).unwrap().child.unwrap();
        let status = child.wait().unwrap();
        (status.code().unwrap(), std::fs::read_to_string(out).unwrap())
    }
}

impl Drop for TestNamespace {
    fn drop(&mut self) {
        let _ = remove(&self.path());
    }
}

#[test]
fn removed_name_cannot_be_opened() {
    let named = TestNamespace::new();
    let again = NetNs::open(&named.path()).unwrap();
    assert_eq!(again.id(), named.ns.id());
    assert_ne!(again.id(), NetNs::current().unwrap().id());
    remove(&named.path()).unwrap();
    remove(&named.path()).unwrap();
    assert!(matches!(NetNs::open(&named.path()), Err(NsError::NoSuchNetNs { .. })));
}

#[test]
fn two_names_of_a_namespace_have_one_id() {
    let named = TestNamespace::new();
    let second = named.dir.path().join("second");
    named.ns.bind_at(&second).unwrap();
    assert_eq!(NetNs::open(&second).unwrap().id(), named.ns.id());
    remove(&second).unwrap();
}

#[test]
fn files_that_are_no_network_namespace_are_refused() {
    for path in ["/proc/self/ns/uts", "/etc/passwd", "/proc"] {
        assert!(matches!(NetNs::open(Path::new(path)), Err(NsError::NotANetNs { .. })), "{path}");
    }
    assert!(matches!(NetNs::of_pid(0), Err(NsError::NoSuchProcess { pid: 0 })));
}

#[test]
fn sockets_stay_in_the_namespace_that_opened_them() {
    let named = TestNamespace::new();
    let bound = named.ns.run(|| UdpSocket::bind("127.0.0.11:53")).unwrap().unwrap();
    // The same address and port are free in a second namespace.
    let other = TestNamespace::new();
    other.ns.run(|| UdpSocket::bind("127.0.0.11:53")).unwrap().unwrap();
    let sender = named.ns.run(|| UdpSocket::bind("127.0.0.1:0")).unwrap().unwrap();
    sender.send_to(b"hello", "127.0.0.11:53").unwrap();
    bound.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut buffer = [0; 16];
    assert_eq!(bound.recv(&mut buffer).unwrap(), 5);
}

#[tokio::test]
async fn run_async_registers_sockets_with_the_runtime() {
    let named = TestNamespace::new();
    let open = || tokio::net::TcpListener::from_std(nonblocking(TcpListener::bind("127.0.0.11:53").unwrap()));
    let listener = named.ns.run_async(open).await.unwrap().unwrap();
    assert_eq!(listener.local_addr().unwrap().port(), 53);
}

fn nonblocking(listener: TcpListener) -> TcpListener {
    listener.set_nonblocking(true).unwrap();
    listener
}

#[tokio::test]
async fn process_end_is_noticed_and_reused_pid_refused() {
    let mut child = Command::new("sleep").arg("300").spawn().unwrap();
    let held = Process::open(child.id().cast_signed()).unwrap();
    assert!(!held.has_exited());
    assert!(Process::reopen(held.id()).is_ok());
    let mut other = held.id();
    other.start_ticks += 1;
    assert!(matches!(Process::reopen(other), Err(NsError::OtherProcess { .. })));
    held.signal(nix::sys::signal::Signal::SIGKILL).unwrap();
    tokio::time::timeout(Duration::from_secs(60), held.exited()).await.unwrap().unwrap();
    // A process that has exited but was not waited for counts as exited.
    assert!(matches!(Process::open(held.id().pid), Err(NsError::NoSuchProcess { .. })));
    child.wait().unwrap();
    held.signal(nix::sys::signal::Signal::SIGKILL).unwrap();
}

#[tokio::test]
async fn only_processes_of_the_namespace_are_found() {
    let (named, other) = (TestNamespace::new(), TestNamespace::new());
    let mut outside = spawn_in(&other.spec(&["sleep", "300"])).unwrap().child.unwrap();
    // The command exits and leaves a process in the background.
    let (code, out) = named.shell("sleep 300 >&- & echo $!", |_| {});
    assert_eq!(code, 0);
    let left: i32 = out.trim().parse().unwrap();
    let found = named.ns.processes_inside().unwrap();
    assert_eq!(found.iter().map(|process| process.id().pid).collect::<Vec<_>>(), [left]);
    for process in &found {
        process.signal(nix::sys::signal::Signal::SIGKILL).unwrap();
        tokio::time::timeout(Duration::from_secs(60), process.exited()).await.unwrap().unwrap();
    }
    assert!(named.ns.processes_inside().unwrap().is_empty());
    assert_eq!(other.ns.processes_inside().unwrap().len(), 1);
    outside.kill().unwrap();
    outside.wait().unwrap();
}

#[test]
fn command_has_its_own_network_hostname_and_files() {
    let named = TestNamespace::new();
    let hosts = named.dir.path().join("hosts");
    std::fs::write(&hosts, "10.0.0.9 nine\n").unwrap();
    let before = std::fs::read("/etc/hosts").unwrap();
    let (code, out) =
        named.shell("cat /etc/hosts; uname -n; echo $GREETING; readlink /proc/self/ns/net; exit 7", |spec| {
            spec.hostname = Some("box".into());
            spec.binds = vec![BindMount { source: hosts.clone(), target: "/etc/hosts".into() }];
            spec.env = vec![("GREETING".into(), "hello".into())];
        });
    assert_eq!(code, 7);
    assert_eq!(out, format!("10.0.0.9 nine\nbox\nhello\nnet:[{}]\n", named.ns.id().ino));
    assert_eq!(std::fs::read("/etc/hosts").unwrap(), before, "the host's own file was changed");
}

#[test]
fn missing_bind_target_is_skipped() {
    let named = TestNamespace::new();
    let files = named.dir.path().to_owned();
    std::fs::write(files.join("own"), "").unwrap();
    std::os::unix::fs::symlink("nowhere", files.join("link")).unwrap();
    let (code, _) = named.shell("true", |spec| {
        let bind = |target: &str| BindMount { source: files.join("own"), target: files.join(target) };
        spec.binds = ["missing", "link"].map(bind).to_vec();
    });
    assert_eq!(code, 0);
    assert!(!files.join("missing").exists() && !files.join("nowhere").exists());
}

#[test]
fn each_failed_start_has_its_exit_code() {
    let named = TestNamespace::new();
    let code = |spec: &SpawnSpec| spawn_in(spec).unwrap_err().exit_code();
    assert_eq!(code(&named.spec(&["no-such-command-anywhere"])), 127);
    assert_eq!(code(&named.spec(&["/etc/passwd"])), 126);
    assert_eq!(code(&named.spec(&["/"])), 126);
    assert!(matches!(spawn_in(&named.spec(&[])), Err(SpawnError::NoCommand)));
    let mut detached = named.spec(&["no-such-command-anywhere"]);
    detached.detached = true;
    assert_eq!(code(&detached), 127);
    let mut bind = named.spec(&["true"]);
    bind.binds = vec![BindMount { source: "/nowhere".into(), target: "/etc/hosts".into() }];
    let error = spawn_in(&bind).unwrap_err();
    assert_eq!(error.exit_code(), 125);
    assert!(error.to_string().contains("/etc/hosts"), "{error}");
}

#[tokio::test]
async fn detached_command_is_no_child_and_can_be_entered() {
    let named = TestNamespace::new();
    let mut spec = named.spec(&["sleep", "300"]);
    spec.detached = true;
    spec.hostname = Some("far".into());
    let spawned = spawn_in(&spec).unwrap();
    assert!(spawned.child.is_none());
    let held = Process::open(spawned.pid).unwrap();
    assert_eq!(NetNs::of_pid(spawned.pid).unwrap().id(), named.ns.id());
    let exec = ExecSpec {
        pid: spawned.pid,
        start_ticks: Some(held.id().start_ticks),
        command: ["sh", "-c", "test $(uname -n) = far"].map(OsString::from).to_vec(),
        env: Vec::new(),
    };
    assert!(exec_in(&exec).unwrap().child.unwrap().wait().unwrap().success());
    held.signal(nix::sys::signal::Signal::SIGKILL).unwrap();
    tokio::time::timeout(Duration::from_secs(60), held.exited()).await.unwrap().unwrap();
    assert_eq!(exec_in(&exec).unwrap_err().exit_code(), 125);
}

#[test]
fn command_sees_the_files_of_its_viewpoint_process() {
    let named = TestNamespace::new();
    // A process with its own mount namespace. Only there, the directory contains a name of the network namespace
    // and a `hosts` file.
    let place = named.dir.path().join("only-there");
    std::fs::create_dir(&place).unwrap();
    let script = format!(
        "mount -t tmpfs none {0} && touch {0}/ns && mount --bind {1} {0}/ns && echo there >{0}/hosts && echo ready && exec sleep 300",
        place.display(),
        named.path().display()
    );
    let mut daemon = Command::new("unshare")
        .args(["-m", "--propagation", "private", "sh", "-c", &script])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(daemon.stdout.take().unwrap()), &mut line)
        .unwrap();
    assert_eq!(line, "ready\n");
    let mut spec = named.spec(&["sh", "-c", "test $(cat /etc/hosts) = there"]);
    spec.viewpoint = daemon.id().cast_signed();
    spec.netns = place.join("ns");
    spec.binds = vec![BindMount { source: place.join("hosts"), target: "/etc/hosts".into() }];
    let prepared = PreparedSpawn::begin().spawn(spec.clone());
    let ended = [spawn_in(&spec), prepared].map(|spawned| spawned.unwrap().child.unwrap().wait().unwrap());
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    assert!(ended.iter().all(std::process::ExitStatus::success));
}

#[tokio::test]
async fn new_name_of_a_namespace_ends_the_wait_for_mounts() {
    let changes = MountChanges::watch().unwrap();
    for _ in 0..2 {
        let _named = TestNamespace::new();
        tokio::time::timeout(Duration::from_secs(60), changes.next()).await.unwrap();
    }
}
