//! Calls the functions of `remote.sh` on a host, as root and over one ssh connection.
//!
//! The remote shell reads one call per line from its standard input, so arguments appear in no command line. It exits after a minute of
//! silence, which frees the host's lock if the client has vanished.

use super::report::progress;
use crate::client::request_id;
use crate::client::ssh::{self, DIAL_COMMAND, DIAL_MARKER, Login};
use crate::error::{CliError, with_details};
use crate::stdio::say;
use crate::verbs::passphrase;
use std::sync::{Arc, Weak};
use std::time::Duration;
use swarm_hosts::SshDestination;
use swarm_model::Escaped;
use tokio::io::AsyncWriteExt;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

const LIBRARY: &str = include_str!("remote.sh");
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// For a host that hangs. ssh notices a lost one much earlier.
const QUERY_DEADLINE: Duration = Duration::from_secs(150);
/// Includes the wait for apt's lock.
const STEP_DEADLINE: Duration = Duration::from_secs(40 * 60);
/// The largest output is a package.
pub const MAX_OUTPUT_BYTES: u64 = 1 << 30;
const PASSWORD_ATTEMPTS: usize = 3;
const MAX_ERROR_LINES: usize = 6;

pub struct Session {
    pub destination: SshDestination,
    shell: Arc<Mutex<Shell>>,
    way_to_root: WayToRoot,
}

#[derive(Clone)]
enum WayToRoot {
    None,
    Sudo,
    Password(String),
}

struct Shell {
    destination: SshDestination,
    login: Login,
    marker: String,
    /// Stays set if a call fails or is canceled halfway, after which replies would be out of step.
    is_in_call: bool,
}

impl Session {
    /// Calls run as the user until [`Self::become_root`].
    pub async fn open(destination: &SshDestination) -> Result<Self, CliError> {
        let shell = Arc::new(Mutex::new(Shell::open(destination).await?));
        tokio::spawn(send_heartbeats(Arc::downgrade(&shell)));
        Ok(Self { destination: destination.clone(), shell, way_to_root: WayToRoot::None })
    }

    /// Logs in to the same host again, as root.
    pub async fn reopen(&self) -> Result<Self, CliError> {
        let session = Self { way_to_root: self.way_to_root.clone(), ..Self::open(&self.destination).await? };
        session.shell.lock().await.become_root(&session.way_to_root).await?;
        Ok(session)
    }

    /// `last_password` is that of the previous host. It is sent only if the user says so.
    pub async fn become_root(&mut self, last_password: &mut Option<String>) -> Result<(), CliError> {
        self.way_to_root = match self.call(&["way_to_root"]).await?.as_str() {
            "root" => WayToRoot::None,
            "sudo" => WayToRoot::Sudo,
            _ => {
                let password = self.ask_for_password(last_password.as_deref()).await?;
                WayToRoot::Password(last_password.insert(password).clone())
            }
        };
        self.shell.lock().await.become_root(&self.way_to_root).await
    }

    async fn ask_for_password(&self, last: Option<&str>) -> Result<String, CliError> {
        let about = |cause: &str| format!("{}: {cause}", self.destination);
        let hint = if last.is_some() { " (Enter repeats the last one)" } else { "" };
        for _ in 0..PASSWORD_ATTEMPTS {
            let Some(typed) =
                passphrase::ask_hidden(&format!("sudo password for {}{hint}: ", self.destination)).await?
            else {
                return Err(CliError::Usage(about(
                    "sudo needs a password, and there is no terminal to ask for it",
                ))
                .with_help("log in as root, or as a user with sudo that needs no password"));
            };
            let typed = typed.trim_end_matches(['\r', '\n']);
            let password = last.filter(|_| typed.is_empty()).unwrap_or(typed);
            if self.test(&["try_password", password]).await? {
                return Ok(password.to_owned());
            }
            say("sudo has rejected that.");
        }
        Err(CliError::NotPermitted(about("sudo has rejected the user or the password"))
            .with_help("check that `sudo sh` works there"))
    }

    /// For a user who cannot open the daemon's socket yet: requests to this host then go through sudo.
    pub async fn dial_as_root(&self) -> Result<(), CliError> {
        let mut shell = Shell::open(&self.destination).await?;
        shell.become_root(&self.way_to_root).await?;
        shell.send(&format!("exec {DIAL_COMMAND}"), &[]).await?;
        shell.login.await_marker(DIAL_MARKER).await?;
        ssh::use_login(&self.destination, shell.login).await
    }

    /// Returns the function's output. It reads `upload` from descriptor 4.
    pub async fn exchange(&self, words: &[&str], upload: &[u8]) -> Result<Vec<u8>, CliError> {
        self.exchange_within(STEP_DEADLINE, words, upload).await
    }

    async fn exchange_within(
        &self,
        deadline: Duration,
        words: &[&str],
        upload: &[u8],
    ) -> Result<Vec<u8>, CliError> {
        let words = words.iter().map(|word| quote(word)).collect::<Result<Vec<_>, _>>()?.join(" ");
        let mut shell = self.shell.lock().await;
        let line = format!("reply {} {words}", shell.marker);
        shell.request(&line, upload, deadline).await
    }

    pub async fn call(&self, words: &[&str]) -> Result<String, CliError> {
        Ok(String::from_utf8_lossy(&self.exchange_within(QUERY_DEADLINE, words, &[]).await?)
            .trim()
            .to_owned())
    }

    /// With a list of further arguments.
    pub async fn call_with(
        &self,
        words: &[&str],
        more: impl IntoIterator<Item = impl ToString>,
    ) -> Result<String, CliError> {
        let more: Vec<String> = more.into_iter().map(|word| word.to_string()).collect();
        self.call(&words.iter().copied().chain(more.iter().map(String::as_str)).collect::<Vec<_>>()).await
    }

    /// For a step, which may take long.
    pub async fn run(&self, words: &[&str]) -> Result<(), CliError> {
        self.exchange(words, &[]).await.map(drop)
    }

    /// For a step that uses apt. It waits for apt's lock, which can take minutes.
    pub async fn run_apt(&self, name: &str, words: &[&str]) -> Result<(), CliError> {
        let holder = self.call(&["apt_lock_holder"]).await?;
        if !holder.is_empty() {
            progress(name, format!("wait for {}, which holds apt's lock", Escaped(&holder)));
        }
        self.run(words).await
    }

    /// For a function that prints `yes` or nothing.
    pub async fn test(&self, words: &[&str]) -> Result<bool, CliError> {
        Ok(self.call(words).await? == "yes")
    }
}

async fn send_heartbeats(shell: Weak<Mutex<Shell>>) {
    loop {
        sleep(HEARTBEAT_INTERVAL).await;
        let Some(shell) = shell.upgrade() else { return };
        // The next call reports a failure.
        let _ = shell.lock().await.login.input.write_all(b"\n").await;
    }
}

/// Runs only lines that begin with the marker. Heartbeats are skipped, and so is a password for which sudo has not asked.
fn read_loop(marker: &str) -> String {
    let run = format!(r#"case $line in "{marker} "*) eval "${{line#* }}";; esac"#);
    let read = r#"IFS= read -r line && printf %s "$line""#;
    format!(r#"sh -c 'echo; echo {marker}; while line=$(timeout 60 sh -c "$1"); do {run}; done' sh '{read}'"#)
}

impl Shell {
    async fn open(destination: &SshDestination) -> Result<Self, CliError> {
        let marker = request_id()?;
        let login = Login::start(destination, &read_loop(&marker), &marker).await?;
        let mut shell = Self { destination: destination.clone(), login, marker, is_in_call: false };
        shell.load_library().await?;
        Ok(shell)
    }

    async fn load_library(&mut self) -> Result<(), CliError> {
        let line = format!(r#"eval "$(head -c {})"; reply {} true"#, LIBRARY.len(), self.marker);
        self.request(&line, LIBRARY.as_bytes(), QUERY_DEADLINE).await.map(drop)
    }

    async fn become_root(&mut self, way: &WayToRoot) -> Result<(), CliError> {
        let (flags, input) = match way {
            WayToRoot::None => return Ok(()),
            WayToRoot::Sudo => ("-n", String::new()),
            WayToRoot::Password(password) => ("-S -k -p ''", format!("{password}\n")),
        };
        self.send(&format!("exec sudo {flags} {}", read_loop(&self.marker)), input.as_bytes()).await?;
        self.login.await_marker(&self.marker).await?;
        self.load_library().await
    }

    async fn send(&mut self, line: &str, data: &[u8]) -> Result<(), CliError> {
        let bytes = [format!("{} {line}\n", self.marker).as_bytes(), data].concat();
        match self.login.input.write_all(&bytes).await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.login.process.failure().await),
        }
    }

    async fn request(&mut self, line: &str, data: &[u8], deadline: Duration) -> Result<Vec<u8>, CliError> {
        let lost = CliError::Unavailable(format!("{}: the host has stopped responding", self.destination));
        if std::mem::replace(&mut self.is_in_call, true) {
            return Err(lost);
        }
        let [output, errors, code] =
            timeout(deadline, self.round_trip(line, data)).await.map_err(|_| lost)??;
        self.is_in_call = false;
        let errors = String::from_utf8_lossy(&errors);
        if code == b"0" {
            for warning in errors.lines().filter_map(|line| line.strip_prefix("warning: ")) {
                say(&format!("warning: {}: {warning}", self.destination));
            }
            return Ok(output);
        }
        Err(failure(&errors).with_context(&self.destination.to_string()))
    }

    async fn round_trip(&mut self, line: &str, data: &[u8]) -> Result<[Vec<u8>; 3], CliError> {
        self.send(line, data).await?;
        let mut parts = [const { Vec::new() }; 3];
        for part in &mut parts {
            *part = self.login.read_until(&self.marker, MAX_OUTPUT_BYTES).await?;
        }
        Ok(parts)
    }
}

/// Programs print their conclusion last. The next steps of a remote `swarmctl` are left out, because they do not apply on the client.
fn failure(errors: &str) -> CliError {
    let mut lines: Vec<&str> = errors
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("help: "))
        .collect();
    let last = lines.pop().unwrap_or("a step has failed without a message");
    lines.drain(..lines.len().saturating_sub(MAX_ERROR_LINES));
    CliError::Failed(with_details(last.trim_start_matches("error: "), &lines.join(" | ")))
}

fn quote(word: &str) -> Result<String, CliError> {
    if word.contains(['\n', '\0']) {
        return Err(CliError::Failed("cannot send text with a line break to a host".into()));
    }
    Ok(format!("'{}'", word.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::process::{Command, Stdio};

    #[test]
    fn arguments_stay_text_and_lines_without_the_marker_are_not_run() {
        let text = r#" a'b"c $(echo d) `echo e` \n \' * ; ü "#;
        let mut shell = Command::new("sh")
            .args(["-c", &read_loop("M")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = format!("\necho password\nM printf %s {}\nM echo cut off", quote(text).unwrap());
        shell.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        assert_eq!(
            String::from_utf8(shell.wait_with_output().unwrap().stdout).unwrap(),
            format!("\nM\n{text}")
        );
        assert!(quote("a\nM reboot").is_err());
    }

    #[test]
    fn commands_for_the_login_shell_mean_the_same_in_fish_and_csh() {
        for command in [&read_loop("M"), DIAL_COMMAND] {
            assert!(!command.contains(['\\', '!', '\n']), "{command}");
        }
        assert!(DIAL_COMMAND.contains(DIAL_MARKER));
    }
}
