//! Starts restic. Credentials reach it in its environment and in memory files, never in its arguments or on disk.

use crate::error::ResticError;
use crate::process::Limit;
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use swarm_model::{Repository, SSH_KEY_VARIABLE, SSH_KNOWN_HOSTS_VARIABLE};
use swarm_netns::with_host_mounts;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;

const INHERITED: [&str; 7] =
    ["PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];

pub struct Invocation<'a> {
    arguments: &'a [&'a str],
    directory: Option<&'a File>,
    pub limit: Limit,
}

impl<'a> Invocation<'a> {
    pub fn new(arguments: &'a [&'a str], limit: Limit) -> Self {
        Self { arguments, directory: None, limit }
    }

    pub fn within(self, directory: &'a File) -> Self {
        Self { directory: Some(directory), ..self }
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
        command.env("RESTIC_REPOSITORY", &repository.location.0).env("RESTIC_CACHE_DIR", cache);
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
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        // Under systemd, a repository in a directory is read-only in the daemon's own mount namespace.
        let runtime = Handle::current();
        let child = with_host_mounts(|| spawn_on(&runtime, &mut command)).map_err(io::Error::other)??;
        Ok((child, ssh_files))
    }
}

fn spawn_on(runtime: &Handle, command: &mut Command) -> io::Result<Child> {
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
