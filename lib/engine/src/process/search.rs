//! Finds the process that serves the engine's socket, without connecting to it.
//!
//! While the engine is stopped, systemd listens on the socket, and a connection would start the engine again. So the daemon reads in
//! `/proc` which process holds the socket, also before each later connection.
//!
//! Only an engine in the daemon's own network namespace is used. Otherwise several daemons on one host would all serve the same engine.

use super::EngineProcess;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use swarm_netns::{NetNs, NsId, Process, ProcessId};

/// Searches for the engine. It remembers processes that need not be checked again.
#[derive(Debug, Default)]
pub struct EngineSearch {
    /// The listening sockets, in the form in which `/proc` shows descriptors.
    listeners: BTreeSet<PathBuf>,
    /// Processes that have none of these sockets. An engine creates or inherits its socket, so they are not checked again.
    ruled_out: BTreeSet<i32>,
}

impl EngineSearch {
    /// Finds the engine that serves this socket in the daemon's network namespace. An engine in another namespace could not use the
    /// interfaces made here.
    pub fn find(&mut self, socket: &Path, own_netns: NsId) -> Option<EngineProcess> {
        let path = socket.canonicalize().ok()?;
        let table = fs::read("/proc/net/unix").unwrap_or_default();
        let listeners = listeners(&String::from_utf8_lossy(&table), &path);
        if self.listeners != listeners {
            // A process that was ruled out may hold one of the new sockets.
            *self = Self { listeners, ruled_out: BTreeSet::new() };
        }
        if self.listeners.is_empty() {
            return None;
        }
        let pids = running_pids();
        // The PID of a process that has exited can be reused by an engine.
        self.ruled_out.retain(|pid| pids.contains(pid));
        for pid in pids {
            if self.ruled_out.contains(&pid) {
                continue;
            }
            let Some((descriptor, listener)) = held_listener(pid, &self.listeners) else {
                self.ruled_out.insert(pid);
                continue;
            };
            let is_in_own_namespace = || NetNs::of_pid(pid).is_ok_and(|netns| netns.id() == own_netns);
            if is_engine(pid)
                && sees_socket(pid, &path)
                && is_in_own_namespace()
                && let Some(run) = run_id(pid)
            {
                return Some(EngineProcess { socket: path, pid, run, descriptor, listener });
            }
        }
        None
    }
}

/// The sockets that listen at this path. `table` is the content of `/proc/net/unix`, whose last column is the path.
fn listeners(table: &str, path: &Path) -> BTreeSet<PathBuf> {
    /// The flag `__SO_ACCEPTCON`: the socket listens.
    const LISTENS: &str = "00010000";
    let listener = |line: &str| {
        // The path may contain spaces, so the line is split at the path's leading slash.
        let (columns, after_slash) = line.split_once(" /")?;
        let bound = Path::new("/").join(after_slash);
        let columns: Vec<&str> = columns.split_ascii_whitespace().collect();
        let [_number, _references, _protocol, flags, _type, _state, inode, ..] = *columns.as_slice() else {
            return None;
        };
        // Directories in the path may be symlinks, such as /var/run.
        let is_match = flags == LISTENS
            && bound.file_name() == path.file_name()
            && bound.canonicalize().is_ok_and(|bound| bound == path);
        is_match.then(|| format!("socket:[{inode}]").into())
    };
    table.lines().filter_map(listener).collect()
}

/// `None` if the process has exited.
fn run_id(pid: i32) -> Option<String> {
    let ProcessId { start_ticks, .. } = Process::open(pid).ok()?.id();
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Some(format!("{}/{start_ticks}", boot.trim()))
}

fn running_pids() -> BTreeSet<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// The process's descriptor of one of the listening sockets, and the socket.
fn held_listener(pid: i32, listeners: &BTreeSet<PathBuf>) -> Option<(PathBuf, PathBuf)> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    descriptors.map(|descriptor| descriptor.path()).find_map(|descriptor| {
        let target = fs::read_link(&descriptor).ok()?;
        listeners.contains(&target).then_some((descriptor, target))
    })
}

/// True if a process that holds the socket is an engine. These processes are not:
///
/// - systemd, which holds the sockets of stopped services.
/// - A child of systemd that has not executed the service's binary yet. Its name is in parentheses.
/// - Podman, which offers the engine's API but has no plugins.
/// - swarmd, which offers that API too and forwards the requests.
fn is_engine(pid: i32) -> bool {
    const INIT: i32 = 1;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    pid != INIT
        && !name.starts_with("systemd")
        && !name.starts_with('(')
        && !matches!(name.trim_end(), "podman" | "swarmd")
}

/// True if the process sees the same file at this path. An engine in a container on the host's network sees another one.
fn sees_socket(pid: i32, path: &Path) -> bool {
    let file = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let path_in_process = format!("/proc/{pid}/root{}", path.display());
    file(path).is_some() && file(Path::new(&path_in_process)) == file(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixListener;
    use std::process::{Child, Command};

    /// A process that holds the socket and does nothing.
    struct Holder(Child);

    impl Holder {
        fn start(dir: &Path, name: &str, listener: &UnixListener) -> Self {
            let program = dir.join(name);
            std::os::unix::fs::symlink("/bin/sleep", &program).unwrap();
            let socket = OwnedFd::from(listener.try_clone().unwrap());
            Self(Command::new(program).arg("60").stdin(socket).spawn().unwrap())
        }
    }

    impl Drop for Holder {
        fn drop(&mut self) {
            self.0.kill().unwrap();
            self.0.wait().unwrap();
        }
    }

    fn own() -> NsId {
        NetNs::current().unwrap().id()
    }

    /// Looks several times: a process that another test is just starting has inherited all sockets of this process for a moment.
    fn is_gone(search: &mut EngineSearch, path: &Path) -> bool {
        (0..100).any(|_| search.find(path, own()).is_none())
    }

    #[test]
    fn stopped_engine_and_podman_are_not_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker.sock");
        let mut search = EngineSearch::default();
        assert_eq!(search.find(&path, own()), None, "an engine was found without a socket");
        let listener = UnixListener::bind(&path).unwrap();
        let found = search.find(&path, own()).expect("this process serves it");
        assert!(found.listens());
        let _others = ["systemd", "podman", "swarmd"].map(|name| Holder::start(dir.path(), name, &listener));
        listener.set_nonblocking(true).unwrap();
        assert_eq!(
            listener.accept().unwrap_err().kind(),
            ErrorKind::WouldBlock,
            "the search has connected to the socket"
        );
        drop(listener);
        assert!(!found.listens());
        assert!(is_gone(&mut search, &path));
    }

    #[test]
    fn engine_started_by_its_socket_is_found_while_it_runs() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let _systemd = Holder::start(dir.path(), "systemd", &listener);
        let engine = Holder::start(dir.path(), "dockerd", &listener);
        drop(listener);
        let mut search = EngineSearch::default();
        let found = search.find(&path, own()).expect("the engine holds the socket");
        assert!(found.listens());
        let elsewhere = NsId { dev: 0, ino: 0 };
        assert_eq!(
            EngineSearch::default().find(&path, elsewhere),
            None,
            "an engine in another network namespace was found"
        );
        drop(engine);
        assert!(!found.listens());
        assert!(is_gone(&mut search, &path));
    }
}
