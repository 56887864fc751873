//! Tests the replacement of mounted sockets with the real kernel. They need root.
#![cfg(test)]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use swarm_netns::remount_sockets;

/// A process in a mount namespace of its own.
struct Container(Child);

impl Container {
    /// Runs `script` in `dir`, and returns when it has finished.
    fn start(dir: &Path, script: &str) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &format!("{script}; echo ready; exec cat")]).current_dir(dir);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        Self(child)
    }

    fn reaches(&self, socket: &Path) -> bool {
        UnixStream::connect(format!("/proc/{}/root{}", self.0.id(), socket.display())).is_ok()
    }

    /// `ro` or `rw` for each mount whose mount point ends in `name`.
    fn access(&self, name: &str) -> Vec<String> {
        let table = fs::read_to_string(format!("/proc/{}/mountinfo", self.0.id())).unwrap();
        let rows = table.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        rows.filter(|row| row[4].ends_with(name)).map(|row| row[5].chars().take(2).collect()).collect()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn bind_anew(path: &Path) -> UnixListener {
    let _ = fs::remove_file(path);
    UnixListener::bind(path).unwrap()
}

#[test]
fn mounts_of_the_given_sockets_are_replaced_and_stay_read_only() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let sockets = ["a.sock", "b.sock", "other.sock"].map(path);
    drop(sockets.each_ref().map(|socket| bind_anew(socket)));
    let container = Container::start(
        dir.path(),
        "touch 'the first' second third; mount --bind -o ro a.sock 'the first'; mount --bind b.sock second; \
         mount --bind other.sock third",
    );
    let given = [path("a.sock"), path("b.sock"), path("missing.sock")];
    for _ in 0..2 {
        let _listeners = sockets.each_ref().map(|socket| bind_anew(socket));
        let remounts = remount_sockets(&given).unwrap();
        assert!(remounts.len() == 2 && remounts.iter().all(|remount| remount.result.is_ok()), "{remounts:?}");
        assert!(container.reaches(&path("the first")) && container.reaches(&path("second")));
        assert!(!container.reaches(&path("third")));
        assert_eq!([container.access("first"), container.access("second")], [["ro"], ["rw"]]);
        assert!(remount_sockets(&given).unwrap().is_empty(), "a current mount was replaced");
    }
}

#[test]
fn mount_point_behind_a_symlink_or_another_mount_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("api.sock");
    drop(bind_anew(&socket));
    let container = Container::start(
        dir.path(),
        "mkdir -p linked/dir covered; touch linked/dir/file covered/file data
         mount --bind api.sock linked/dir/file; mount -t tmpfs tmpfs linked; ln -s ../covered linked/dir
         mount --bind api.sock covered/file; mount -t tmpfs tmpfs covered; touch covered/file; mount --bind data covered/file",
    );
    let _listener = bind_anew(&socket);
    let remounts = remount_sockets(&[socket]).unwrap();
    assert!(remounts.len() == 2 && remounts.iter().all(|remount| remount.result.is_err()), "{remounts:?}");
    assert!(!container.reaches(&dir.path().join("covered/file")));
    assert_eq!(container.access("covered/file").len(), 2);
}
