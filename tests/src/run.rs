//! Runs programs with a deadline and collects their output.

use crate::poll::{pause, within};
use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Read;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use std::{fmt, thread};

/// This environment variable marks every process of a world. When the world is closed, no process may have its mark.
pub const MARK: &str = "SWARM_TESTS_WORLD";
/// More than any `swarmctl` command may take (a join gives up after 20 s).
pub const COMMAND_LIMIT: Duration = Duration::from_secs(60);

/// The result of a program. After signal n, `code` is 128 + n, as in a shell.
#[derive(Debug, Clone)]
pub struct Output {
    pub line: String,
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, code, stdout, stderr, took } = self;
        write!(f, "`{line}` → {code} after {took:?}\n--- stdout\n{stdout}\n--- stderr\n{stderr}")
    }
}

impl Output {
    /// Standard output without the last newline. An error if the program failed.
    pub fn ok(self) -> Result<String> {
        if self.code != 0 {
            bail!("expected success: {self}");
        }
        Ok(self.stdout.trim_end().to_owned())
    }

    /// An error if the program succeeded.
    pub fn fails(self) -> Result<()> {
        if self.code == 0 {
            bail!("expected failure: {self}");
        }
        Ok(())
    }

    /// Standard error in lower case. The program must have ended with one of `codes` and printed a message there.
    pub fn refused(self, codes: &[i32]) -> Result<String> {
        if !codes.contains(&self.code) {
            bail!("expected exit code {codes:?}: {self}");
        }
        if self.stderr.trim().is_empty() {
            bail!("expected a message on stderr: {self}");
        }
        for framing in ["grpc", "tonic", "status:", "Status {", "panicked"] {
            if self.stderr.contains(framing) {
                bail!("the message shows internals ({framing:?}): {self}");
            }
        }
        Ok(self.stderr.to_lowercase())
    }

    /// Like `refused`, and the message must contain each of `facts` (compared without case).
    pub fn refused_naming(self, codes: &[i32], facts: &[&str]) -> Result<String> {
        let shown = self.to_string();
        let said = self.refused(codes)?;
        match facts.iter().find(|fact| !said.contains(&fact.to_lowercase())) {
            Some(fact) => bail!("expected the message to name {fact:?}: {shown}"),
            None => Ok(said),
        }
    }
}

/// Runs `command` to its end. If it still runs after `limit`, it is killed and an error is returned.
pub fn run(mut command: Command, limit: Duration) -> Result<Output> {
    let line = line_of(&command);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let begun = Instant::now();
    let mut child = command.spawn().with_context(|| format!("cannot start `{line}`"))?;
    let stdout = collect(child.stdout.take());
    let stderr = collect(child.stderr.take());
    let code = wait(&mut child, limit).with_context(|| format!("`{line}`"))?;
    let took = begun.elapsed();
    let text = |from: Receiver<String>| {
        from.recv_timeout(COMMAND_LIMIT)
            .with_context(|| format!("`{line}` ended, but another process keeps its output open"))
    };
    Ok(Output { code, stdout: text(stdout)?, stderr: text(stderr)?, took, line })
}

/// Waits for the exit code. Kills the child after `limit`.
pub fn wait(child: &mut Child, limit: Duration) -> Result<i32> {
    use std::os::unix::process::ExitStatusExt;
    let begun = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)));
        }
        if begun.elapsed() > limit {
            child.kill()?;
            child.wait()?;
            bail!("still running after {limit:?}");
        }
        pause(Duration::from_millis(if begun.elapsed() < Duration::from_millis(100) { 1 } else { 5 }));
    }
}

/// Resumes a process that runs below `nsenter`. That program suspends itself when its child is suspended, so both get SIGCONT.
pub(crate) fn resume(nsenter: &Child, pid: i32) -> Result<()> {
    kill(Pid::from_raw(pid), Signal::SIGCONT)?;
    Ok(kill(Pid::from_raw(i32::try_from(nsenter.id())?), Signal::SIGCONT)?)
}

/// Waits until a process is gone. It need not be our child.
pub fn wait_gone(pid: i32, limit: Duration) -> Result<()> {
    within(limit, &format!("process {pid} ends"), || {
        match std::fs::read_to_string(format!("/proc/{pid}/stat")) {
            Ok(stat) if !stat.contains(") Z ") => bail!("still there"),
            _ => Ok(()),
        }
    })
    .map(drop)
}

fn collect(stream: Option<impl Read + Send + 'static>) -> Receiver<String> {
    let (send, receive) = sync_channel(1);
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut stream) = stream {
            // After a read error, the output so far is still worth showing.
            let _ = stream.read_to_end(&mut bytes);
        }
        let _ = send.send(String::from_utf8_lossy(&bytes).into_owned());
    });
    receive
}

fn line_of(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|w| w.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
