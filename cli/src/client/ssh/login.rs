//! Runs a shell script on a host, with the system's `ssh` and the user's own configuration.
//!
//! A login shell may print anything first, so the script announces itself with a marker. It may also be fish or csh, so the script is one
//! line in single quotes, which all shells read alike.

use crate::error::CliError;
use crate::stdio::say;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::pin::pin;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use swarm_hosts::SshDestination;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;
use tokio::time::timeout;

/// As long as sshd waits for a password.
const PROMPTED_DEADLINE: Duration = Duration::from_secs(120);
const UNATTENDED_DEADLINE: Duration = Duration::from_secs(45);
/// After this time, the user sees what ssh has printed. It may be a link at which to approve the login.
const SLOW_LOGIN: Duration = Duration::from_secs(4);
const EXIT_WAIT: Duration = Duration::from_secs(2);
const MAX_STRAY_BYTES: u64 = 1 << 20;
const MAX_MESSAGES: usize = 4;
const MAX_MESSAGE_BYTES: u64 = 1_000;
/// The exit code for ssh's own errors.
const SSH_FAILED: i32 = 255;
const COMMAND_NOT_FOUND: i32 = 127;

static IS_UNATTENDED: AtomicBool = AtomicBool::new(false);

/// From now on, a login that needs an answer fails.
pub fn forbid_prompts() {
    IS_UNATTENDED.store(true, Relaxed);
}

pub struct Login {
    pub input: ChildStdin,
    pub output: BufReader<ChildStdout>,
    pub process: SshProcess,
}

/// Ends when this is dropped, or when its input closes with this program.
pub struct SshProcess {
    destination: SshDestination,
    child: Child,
    /// The last lines of its standard error.
    messages: watch::Receiver<VecDeque<String>>,
}

impl Login {
    /// Returns once `command` has printed the marker, on a line of its own and after an empty one.
    pub async fn start(destination: &SshDestination, command: &str, marker: &str) -> Result<Self, CliError> {
        let mut login = Self::spawn(destination, command, &[]).await?;
        login.await_marker(marker).await?;
        Ok(login)
    }

    /// `more`: further options for ssh.
    pub(super) async fn spawn(
        destination: &SshDestination,
        command: &str,
        more: &[&str],
    ) -> Result<Self, CliError> {
        let mut ssh = Command::new("sh");
        // Ctrl-C must not end the connection, because some commands then still talk to the cluster.
        ssh.args(["-c", r#"trap "" INT QUIT; exec ssh "$@""#, "ssh", "-T"]);
        ssh.args(
            options(&configuration(destination).await?)
                .iter()
                .chain(more)
                .map(|option| format!("-o{option}")),
        );
        ssh.args(arguments(destination)).arg(command);
        let mut child = ssh
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(cannot_run)?;
        let (Some(input), Some(output), Some(errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(cannot_run(std::io::ErrorKind::BrokenPipe.into()));
        };
        let (sender, messages) = watch::channel(VecDeque::new());
        tokio::spawn(collect_messages(errors, sender));
        Ok(Self {
            input,
            output: BufReader::new(output),
            process: SshProcess { destination: destination.clone(), child, messages },
        })
    }

    pub async fn await_marker(&mut self, marker: &str) -> Result<(), CliError> {
        let destination = self.process.destination.clone();
        let messages = self.process.messages.clone();
        let mut arrival = pin!(self.skip_greeting(marker));
        if let Ok(result) = timeout(SLOW_LOGIN, &mut arrival).await {
            return result;
        }
        let has_terminal = std::fs::File::open("/dev/tty").is_ok();
        if has_terminal && !IS_UNATTENDED.load(Relaxed) {
            for message in messages.borrow().iter() {
                say(&format!("{destination}: {message}"));
            }
        }
        match timeout(if has_terminal { PROMPTED_DEADLINE } else { UNATTENDED_DEADLINE }, arrival).await {
            Ok(result) => result,
            Err(_) => Err(CliError::Unavailable(format!("{destination}: the login timed out"))),
        }
    }

    /// If the marker never comes, the greeting may say why, as when a cloud image wants another user.
    async fn skip_greeting(&mut self, marker: &str) -> Result<(), CliError> {
        match self.read_or_end(marker, MAX_STRAY_BYTES).await {
            Ok(_) => Ok(()),
            Err(greeting) => Err(self.process.failure_after(&String::from_utf8_lossy(&greeting)).await),
        }
    }

    /// The output up to the next marker, without the line break before that.
    pub async fn read_until(&mut self, marker: &str, limit: u64) -> Result<Vec<u8>, CliError> {
        match self.read_or_end(marker, limit).await {
            Ok(bytes) => Ok(bytes),
            Err(_) => Err(self.process.failure().await),
        }
    }

    /// The error has the output up to its end.
    async fn read_or_end(&mut self, marker: &str, limit: u64) -> Result<Vec<u8>, Vec<u8>> {
        let end = format!("\n{marker}\n");
        let mut output = (&mut self.output).take(limit);
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes()) {
            if !matches!(output.read_until(b'\n', &mut bytes).await, Ok(1..)) {
                return Err(bytes);
            }
        }
        bytes.truncate(bytes.len() - end.len());
        Ok(bytes)
    }
}

impl SshProcess {
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Explains why the connection has ended.
    pub async fn failure(&mut self) -> CliError {
        self.failure_after("").await
    }

    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.try_wait().ok()??.code()
    }

    async fn failure_after(&mut self, output: &str) -> CliError {
        let code = timeout(EXIT_WAIT, self.child.wait()).await.ok().and_then(|status| status.ok()?.code());
        // Returns when all messages are read.
        let _ = timeout(EXIT_WAIT, self.messages.wait_for(|_| false)).await;
        let mut messages = Vec::from(self.messages.borrow().clone());
        // ssh's own errors, and those of the shell, say more than a greeting.
        if !matches!(code, None | Some(SSH_FAILED | COMMAND_NOT_FOUND)) {
            let said = output.lines().map(str::trim).rfind(|line| !line.is_empty());
            let said = said.map(|line| line.chars().take(MAX_MESSAGE_BYTES as usize).collect());
            messages.retain(|message| !message.starts_with("Warning: Permanently added"));
            messages.splice(..0, said);
        }
        explain(&self.destination, code, &messages)
    }
}

impl Drop for SshProcess {
    /// Not SIGKILL, after which a prompt would leave the terminal without its echo.
    fn drop(&mut self) {
        if let Some(pid) = self.child.id().and_then(|pid| i32::try_from(pid).ok()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
    }
}

async fn collect_messages(errors: ChildStderr, messages: watch::Sender<VecDeque<String>>) {
    let mut errors = BufReader::new(errors);
    let mut kept = VecDeque::new();
    let mut line = Vec::new();
    while let Ok(1..) = (&mut errors).take(MAX_MESSAGE_BYTES).read_until(b'\n', &mut line).await {
        kept.extend(Some(String::from_utf8_lossy(&line).trim().to_owned()).filter(|text| !text.is_empty()));
        kept.drain(..kept.len().saturating_sub(MAX_MESSAGES));
        messages.send_replace(kept.clone());
        line.clear();
    }
}

/// ssh has one exit code for all its errors, so only its messages tell a rejected login from a dead host.
fn explain(destination: &SshDestination, code: Option<i32>, messages: &[String]) -> CliError {
    let mentions =
        |text: &str| code == Some(SSH_FAILED) && messages.iter().any(|message| message.contains(text));
    let of_swarmctl = messages.iter().find_map(|message| message.strip_prefix("error: "));
    let last = of_swarmctl.or(messages.last().map(String::as_str)).unwrap_or("the connection has ended");
    let cause = format!("{destination}: {}", last.trim_end_matches('.'));
    let check = format!("check that `ssh {}` works", destination.url());
    if mentions("has changed") {
        CliError::NotPermitted(format!("{destination}: its host key has changed")).with_help(format!(
            "if you have reinstalled it, `ssh {}` shows how to forget the old key",
            destination.url()
        ))
    } else if mentions("Host key verification failed") {
        CliError::NotPermitted(format!("{destination}: its host key is not known"))
            .with_help(format!("run `ssh {}` once at a terminal, and accept the key", destination.url()))
    } else if ["Permission denied", "authentication failures"].into_iter().any(mentions) {
        CliError::NotPermitted(cause).with_help(check)
    } else if code == Some(crate::error::exit::NOT_PERMITTED.into()) {
        CliError::NotPermitted(cause).with_help(
            "log in as root, or join the group `swarm` there, as `swarmctl host init` does for you",
        )
    } else if code == Some(COMMAND_NOT_FOUND) {
        CliError::Unavailable(cause).with_help("set up the host with `swarmctl host init` or `host add`")
    } else if mentions("Connection refused") {
        CliError::Unavailable(format!("{cause} (sshd is down, or a firewall limits the rate of logins)"))
            .with_help(check)
    } else if of_swarmctl.is_some() {
        CliError::Unavailable(cause).with_help("see `systemctl status swarmd` there")
    } else {
        CliError::Unavailable(cause).with_help(check)
    }
}

fn cannot_run(error: std::io::Error) -> CliError {
    CliError::Failed(format!("cannot run ssh: {error}")).with_help("install the OpenSSH client")
}

fn arguments(destination: &SshDestination) -> Vec<String> {
    let user = destination.user.iter().flat_map(|user| ["-l".into(), user.clone()]);
    let port = destination.port.iter().flat_map(|port| ["-p".into(), port.to_string()]);
    user.chain(port).chain(["--".into(), destination.host.clone()]).collect()
}

/// The settings that ssh would use, one per line.
async fn configuration(destination: &SshDestination) -> Result<String, CliError> {
    let mut ssh = Command::new("ssh");
    ssh.arg("-G").args(arguments(destination)).stdin(Stdio::null()).kill_on_drop(true);
    let output =
        timeout(PROMPTED_DEADLINE, ssh.output()).await.map_err(|elapsed| cannot_run(elapsed.into()))?;
    Ok(String::from_utf8_lossy(&output.map_err(cannot_run)?.stdout).into_owned())
}

/// The name or address behind an alias.
pub async fn real_host(destination: &SshDestination) -> String {
    let settings = configuration(destination).await.unwrap_or_default();
    settings.lines().find_map(|line| line.strip_prefix("hostname ")).unwrap_or(&destination.host).to_owned()
}

/// Adds time limits where the user has none, and turns off what is meant for interactive logins.
fn options(configuration: &str) -> Vec<&'static str> {
    let has = |setting: &str| configuration.lines().any(|line| line.starts_with(setting));
    // The limit includes the prompts of a jump host.
    let connect_limit =
        if has("proxyjump ") || has("proxycommand ") { "ConnectTimeout=40" } else { "ConnectTimeout=8" };
    let options = [
        (true, "RemoteCommand=none"),
        (true, "ClearAllForwardings=yes"),
        (has("connecttimeout none"), connect_limit),
        // Debian's ssh sets 300 by itself in batch mode.
        (has("serveraliveinterval 0") || has("serveraliveinterval 300"), "ServerAliveInterval=5"),
        // `no` would also accept a changed key.
        (has("stricthostkeychecking false"), "StrictHostKeyChecking=accept-new"),
        (IS_UNATTENDED.load(Relaxed), "BatchMode=yes"),
    ];
    options.into_iter().filter_map(|(is_needed, option)| is_needed.then_some(option)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_time_limits_stay_but_a_changed_key_is_never_accepted() {
        let added = options("connecttimeout 60\nserveraliveinterval 30\nstricthostkeychecking false\n");
        assert_eq!(added[2..], ["StrictHostKeyChecking=accept-new"]);
        let added = options("connecttimeout none\nserveraliveinterval 0\nstricthostkeychecking ask\n");
        assert_eq!(added[2..], ["ConnectTimeout=8", "ServerAliveInterval=5"]);
    }
}
