//! Reads the output of a running restic, and ends one that hangs.

use crate::error::ResticError;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::time::Duration;
use swarm_model::Repository;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Child;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// A transfer that reads and writes fewer bytes in this time hangs. Progress reports and retries stay below that.
const IDLE_PERIOD: Duration = Duration::from_secs(600);
const IDLE_BYTES: u64 = 1 << 20;
/// The time to remove its lock.
const INTERRUPT_DEADLINE: Duration = Duration::from_secs(10);
/// The list of snapshots is one line.
const MAX_OUTPUT_LINE_BYTES: u64 = 64 << 20;
const MAX_ERROR_LINE_BYTES: u64 = 2_000;
const KEPT_ERROR_LINES: usize = 100;
const SHOWN_ERROR_LINES: usize = 3;

#[derive(Debug, Clone, Copy)]
pub enum Limit {
    Total(Duration),
    /// It may take any time while it makes progress.
    Idle,
}

pub struct Finished {
    /// The last line of the output that is JSON, and no progress report.
    pub last_json: String,
    pub error: Option<ResticError>,
}

impl Finished {
    pub fn output(self) -> Result<String, ResticError> {
        self.error.map_or(Ok(self.last_json), Err)
    }
}

/// Interrupts restic when it is dropped.
struct Running(Option<Child>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(child) = self.0.take()
            && let Some(pid) = child.id()
            && let Ok(runtime) = Handle::try_current()
        {
            let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGINT);
            runtime.spawn(timeout(INTERRUPT_DEADLINE, child.wait_with_output()));
        }
    }
}

/// `Err` means that restic has not finished.
pub async fn watch(child: Child, limit: Limit, repository: &Repository) -> Result<Finished, ResticError> {
    let pid = child.id().unwrap_or_default();
    let mut running = Running(None);
    let child = running.0.insert(child);
    let mut errors = VecDeque::new();
    let ended = tokio::select! {
        ended = read_until_exit(child, &mut errors) => Some(ended),
        () = expiry(limit, pid) => None,
    };
    let errors: Vec<String> = errors.iter().map(|line| repository.redact(line)).collect();
    let Some((last_json, is_success)) = ended else {
        let last = errors.last().map(|line| format!(": {line}")).unwrap_or_default();
        return Err(ResticError::Failed(format!("{} is not responding{last}", repository.shown())));
    };
    Ok(Finished { last_json, error: (!is_success).then(|| classify(&errors)) })
}

async fn read_until_exit(child: &mut Child, errors: &mut VecDeque<String>) -> (String, bool) {
    let (last_json, ()) =
        tokio::join!(read_output(child.stdout.as_mut()), read_errors(child.stderr.as_mut(), errors));
    (last_json, child.wait().await.is_ok_and(|status| status.success()))
}

async fn read_output(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut last = String::new();
    let Some(mut pipe) = pipe.map(BufReader::new) else { return last };
    while let Some(line) = next_line(&mut pipe, MAX_OUTPUT_LINE_BYTES).await {
        if line.starts_with(['{', '[']) && !line.starts_with(r#"{"message_type":"status""#) {
            last = line;
        }
    }
    last
}

async fn read_errors(pipe: Option<impl AsyncRead + Unpin>, errors: &mut VecDeque<String>) {
    let Some(mut pipe) = pipe.map(BufReader::new) else { return };
    while let Some(line) = next_line(&mut pipe, MAX_ERROR_LINE_BYTES).await {
        errors.extend(message_in(&line));
        errors.drain(..errors.len().saturating_sub(KEPT_ERROR_LINES));
    }
}

async fn next_line(pipe: &mut BufReader<impl AsyncRead + Unpin>, max_bytes: u64) -> Option<String> {
    let mut line = Vec::new();
    pipe.take(max_bytes).read_until(b'\n', &mut line).await.ok().filter(|length| *length > 0)?;
    Some(String::from_utf8_lossy(&line).trim().to_owned())
}

/// Newer versions report errors as JSON. Older ones print stack traces, whose lines have no spaces.
fn message_in(line: &str) -> Option<String> {
    let json: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let mut messages =
        ["/message", "/error/message"].into_iter().filter_map(|path| json.pointer(path)?.as_str());
    let message = messages.next().unwrap_or(line).lines().next()?.trim_start_matches("Fatal: ");
    (message.contains(' ') && !message.starts_with("Is there a repository")).then(|| message.to_owned())
}

/// restic has exit codes for these cases only since 0.17.
fn classify(errors: &[String]) -> ResticError {
    let says = |text: &str| errors.iter().any(|line| line.contains(text));
    if says("repository is already locked") {
        return ResticError::Locked;
    }
    if says("wrong password") {
        return ResticError::WrongPassword;
    }
    let mut causes: Vec<&str> =
        errors.iter().map(String::as_str).filter(|line| !line.contains(", retrying after")).collect();
    causes.drain(..causes.len().saturating_sub(SHOWN_ERROR_LINES));
    ResticError::Failed(if causes.is_empty() {
        "it was killed, perhaps for lack of memory".into()
    } else {
        causes.join(", ")
    })
}

async fn expiry(limit: Limit, pid: u32) {
    if let Limit::Total(deadline) = limit {
        return sleep(deadline).await;
    }
    let mut before = 0;
    loop {
        sleep(IDLE_PERIOD).await;
        match transferred_bytes(pid) {
            Some(bytes) if bytes.saturating_sub(before) < IDLE_BYTES => return,
            bytes => before = bytes.unwrap_or(before),
        }
    }
}

fn transferred_bytes(pid: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    let values =
        counters.lines().filter_map(|line| line.strip_prefix("rchar: ").or(line.strip_prefix("wchar: ")));
    values.map(|value| value.parse::<u64>().ok()).sum()
}

#[cfg(test)]
#[test]
fn errors_of_old_and_new_versions_give_the_same_cause() {
    let cause = |output: &str| classify(&output.lines().filter_map(message_in).collect::<Vec<_>>());
    let old = "Fatal: no config\nIs there a repository at the following location?\n/srv\nmain.main\n";
    let new =
        r#"{"message_type":"exit_error","code":10,"message":"Fatal: no config\nIs there a repository"}"#;
    assert_eq!(cause(old), ResticError::Failed("no config".into()));
    assert_eq!(cause(new), cause(old));
}
