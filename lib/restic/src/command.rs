//! Starts restic. Credentials reach it in its environment and in memory files, never in its arguments or on disk.

use crate::error::ResticError;
use crate::process::Limit;
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};
use rustix::process::{getpriority_process, setpriority_process};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use std::thread::{self, Builder, ScopedJoinHandle};
use std::time::Duration;
use swarm_model::{Repository, SSH_KEY_VARIABLE, SSH_KNOWN_HOSTS_VARIABLE};
use swarm_netns::with_host_mounts;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;

const INHERITED: [&str; 7] =
    ["PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
/// The kernel derives the I/O priority from it: the lowest of the best-effort class. Unlike the idle class, that never starves.
const BACKGROUND_NICENESS: i32 = 15;
const FIRST_TO_KILL: &str = "1000";
/// Someone waits for the result, or for the lock.
const SHORT_PATIENCE: Duration = Duration::from_secs(10);
/// Giving up wastes a long download.
pub const LONG_PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Invocation<'a> {
    arguments: &'a [&'a str],
    directory: Option<&'a File>,
    output: Option<&'a File>,
    is_background: bool,
    /// Replaces the node's cache.
    pub cache: Option<&'a Path>,
    pub limit: Limit,
    pub patience: Option<Duration>,
}

impl<'a> Invocation<'a> {
    pub fn new(arguments: &'a [&'a str], limit: Limit) -> Self {
        let patience = Some(SHORT_PATIENCE);
        Self { arguments, directory: None, output: None, is_background: false, cache: None, limit, patience }
    }

    /// Long work that should not slow down the services.
    pub fn background(arguments: &'a [&'a str]) -> Self {
        Self { is_background: true, ..Self::new(arguments, Limit::Idle) }
    }

    pub fn within(self, directory: &'a File) -> Self {
        Self { directory: Some(directory), ..self }
    }

    pub fn writing_to(self, output: &'a File) -> Self {
        Self { output: Some(output), ..self }
    }

    pub fn with_cache(self, cache: &'a Path) -> Self {
        Self { cache: Some(cache), ..self }
    }

    pub fn with_patience(self, patience: Option<Duration>) -> Self {
        Self { patience, ..self }
    }

    /// The files must stay open until restic has exited.
    pub fn spawn(&self, repository: &Repository, cache: &Path) -> Result<(Child, Vec<File>), ResticError> {
        self.try_spawn(repository, cache).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => ResticError::NotInstalled,
            _ => ResticError::Failed(format!("cannot start: {e}")),
        })
    }

    fn try_spawn(&self, repository: &Repository, cache: &Path) -> io::Result<(Child, Vec<File>)> {
        let mut command = Command::new("restic");
        command.env_clear().envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.envs(repository.environment.iter().map(|(name, value)| (name, &value.0)));
        command
            .env("RESTIC_REPOSITORY", &repository.location.0)
            .env("RESTIC_CACHE_DIR", self.cache.unwrap_or(cache));
        // A restic that has lost its daemon dies at its next progress report.
        command.env("RESTIC_PROGRESS_FPS", "0.5");
        let ssh_files = add_ssh_command(&mut command, repository)?;
        command.args(self.arguments).current_dir("/").stdin(Stdio::null());
        if let Some(directory) = self.directory {
            // The directory may have no path outside the engine's mount namespace. This one is also the same for each backup, which
            // restic needs to skip unchanged files.
            command
                .stdin(directory.try_clone()?)
                .current_dir(path_of(directory))
                .env("PWD", "/proc/self/cwd");
        }
        let output = self.output.map(File::try_clone).transpose()?;
        command
            .stdout(output.map_or_else(Stdio::piped, Stdio::from))
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let child = self.spawn_from_own_thread(&mut command)?;
        let adjustment = format!("/proc/{}/oom_score_adj", child.id().unwrap_or_default());
        if let Err(error) = std::fs::write(adjustment, FIRST_TO_KILL) {
            tracing::debug!(%error, "cannot make restic the first choice of the OOM killer");
        }
        Ok((child, ssh_files))
    }

    /// A priority belongs to a thread, and children inherit it. The daemon has no capability to raise it again.
    fn spawn_from_own_thread(&self, command: &mut Command) -> io::Result<Child> {
        let runtime = Handle::current();
        let spawn = || self.spawn_on(&runtime, command);
        let joined =
            thread::scope(|scope| Builder::new().spawn_scoped(scope, spawn).map(ScopedJoinHandle::join))?;
        joined.map_err(|_| io::Error::other("its thread exited unexpectedly"))?
    }

    fn spawn_on(&self, runtime: &Handle, command: &mut Command) -> io::Result<Child> {
        if self.is_background && getpriority_process(None)? < BACKGROUND_NICENESS {
            setpriority_process(None, BACKGROUND_NICENESS)?;
        }
        // Under systemd, a repository in a directory is read-only in the daemon's own mount namespace.
        with_host_mounts(|| spawn_in(runtime, command)).map_err(io::Error::other)?
    }
}

fn spawn_in(runtime: &Handle, command: &mut Command) -> io::Result<Child> {
    let _entered = runtime.enter();
    command.spawn()
}

/// Without a key in the credentials, ssh uses root's configuration.
fn add_ssh_command(command: &mut Command, repository: &Repository) -> io::Result<Vec<File>> {
    let Some(destination) = repository.ssh_destination() else { return Ok(Vec::new()) };
    let mut ssh = "ssh -oBatchMode=yes -oConnectTimeout=15 -oServerAliveInterval=30".to_owned();
    let mut files = Vec::new();
    for (variable, option) in
        [(SSH_KEY_VARIABLE, "IdentityFile"), (SSH_KNOWN_HOSTS_VARIABLE, "UserKnownHostsFile")]
    {
        let Some(text) = repository.environment.get(variable) else { continue };
        let mut file = File::from(memfd_create("ssh", MemfdFlags::CLOEXEC)?);
        fchmod(&file, Mode::RUSR)?;
        text.0.lines().try_for_each(|line| writeln!(file, "{}", line.trim()))?;
        ssh += &format!(" -o{option}={}", path_of(&file));
        command.env_remove(variable);
        files.push(file);
    }
    command.arg(format!("--option=sftp.command={ssh} -oUpdateHostKeys=no {destination} -s sftp"));
    Ok(files)
}

fn path_of(file: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}
