//! Starts and kills the processes that outlive the daemon: the proxy, the standby, the guard of a pause and wireguard-go.

use nix::sys::signal::Signal;
use std::ffi::{CStr, OsStr};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use swarm_netns::Process;
use swarm_proxy::control::FileId;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// This path works even if an upgrade has replaced the binary.
const EXECUTABLE: &str = "/proc/self/exe";
/// The ports of a killed helper are free when it has exited.
const EXIT_DEADLINE: Duration = Duration::from_secs(2);

pub(crate) fn own_executable() -> io::Result<FileId> {
    std::fs::metadata(EXECUTABLE).map(|file| FileId { device: file.dev(), inode: file.ino() })
}

/// The child inherits the calling thread's network namespace, and drops its privileges itself. Its standard input is the control socket.
/// Returns `None` if it has exited already.
pub(crate) fn spawn(
    name: &'static CStr,
    flag: &str,
    socket: impl Into<OwnedFd>,
) -> io::Result<Option<Process>> {
    let mut command = Command::new(EXECUTABLE);
    command.arg0(OsStr::from_bytes(name.to_bytes())).arg(flag).env_clear().current_dir("/");
    command.stdin(socket.into()).stdout(Stdio::null()).stderr(log_destination());
    // In its own process group, the helper gets no signals from the daemon's terminal.
    let child = command.process_group(0).spawn()?;
    let process = child.id().and_then(|pid| Process::open(pid.try_into().ok()?).ok());
    tokio::spawn(reap(name, child));
    Ok(process)
}

/// wireguard-go logs to its standard output.
pub(crate) fn spawn_wireguard(program: &Path, arguments: &[&str]) -> io::Result<()> {
    let mut command = Command::new(program);
    // With this variable, it prints no advice to use the kernel's driver.
    command.args(arguments).env_clear().env("WG_PROCESS_FOREGROUND", "1").current_dir("/");
    command.stdin(Stdio::null()).stdout(log_destination()).stderr(log_destination());
    tokio::spawn(reap(c"swarmd-wireguard", command.process_group(0).spawn()?));
    Ok(())
}

pub(crate) async fn kill(process: Option<Process>) {
    let Some(process) = process else { return };
    match process.signal(Signal::SIGKILL) {
        Ok(()) => drop(timeout(EXIT_DEADLINE, process.exited()).await),
        Err(error) => tracing::warn!(%error, pid = process.id().pid, "cannot kill a helper process"),
    }
}

/// A helper shares the daemon's journal or log file. It gets no terminal, and no pipe, whose reader would wait for it to exit.
fn log_destination() -> Stdio {
    let kind = std::fs::metadata("/proc/self/fd/2").map(|file| file.file_type());
    let is_shared = kind.is_ok_and(|kind| kind.is_file() || kind.is_socket());
    io::stderr().as_fd().try_clone_to_owned().ok().filter(|_| is_shared).map_or_else(Stdio::null, Stdio::from)
}

async fn reap(name: &CStr, mut child: Child) {
    let name = name.to_string_lossy();
    // The id cannot be reused before the wait below.
    if let Some(pid) = child.id().filter(|_| is_systemd_service())
        && let Err(error) = move_to_own_scope(&name, pid).await
    {
        tracing::info!("{name} stays in the daemon's control group: busctl: {error}");
    }
    if let Ok(status) = child.wait().await
        && !status.success()
    {
        tracing::info!("{name} has exited with {status}");
    }
}

fn is_systemd_service() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some() && std::os::unix::process::parent_id() == 1
}

/// `systemctl kill` and systemd-oomd kill a unit's whole control group. The scope has no default dependencies, so the helper serves
/// until the end of a shutdown.
async fn move_to_own_scope(name: &str, pid: u32) -> io::Result<()> {
    let call = format!(
        "--timeout=10 call org.freedesktop.systemd1 /org/freedesktop/systemd1 org.freedesktop.systemd1.Manager \
         StartTransientUnit ssa(sv)a(sa(sv)) {name}-{pid}.scope fail \
         3 PIDs au 1 {pid} DefaultDependencies b false CollectMode s inactive-or-failed 0"
    );
    let output = Command::new("busctl").args(call.split(' ')).env_remove("NOTIFY_SOCKET").output().await?;
    if output.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()))
    }
}
