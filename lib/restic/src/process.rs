//! Reads the output of a running restic, and ends one that hangs or retries in vain.

use crate::error::ResticError;
use crate::messages::message_in;
use crate::report::{Report, Verdict};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::ops::ControlFlow;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use swarm_model::Repository;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Child;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// A transfer that reads and writes fewer bytes in this time hangs. Progress reports and retries stay below that.
const IDLE_PERIOD: Duration = Duration::from_secs(600);
const IDLE_BYTES: u64 = 1 << 20;
/// The time to remove its lock.
const INTERRUPT_DEADLINE: Duration = Duration::from_secs(10);
/// The list of snapshots is one line.
const MAX_OUTPUT_LINE_BYTES: u64 = 64 << 20;
const MAX_ERROR_LINE_BYTES: u64 = 2_000;
const QUEUED_LINES: usize = 16;

#[derive(Debug, Clone, Copy)]
pub enum Limit {
    Total(Duration),
    /// It may take any time while it makes progress.
    Idle,
}

/// Sees each line of both outputs, and may end the run.
pub trait Reader: Send {
    fn read(&mut self, line: &str) -> ControlFlow<()>;
}

impl Reader for () {
    fn read(&mut self, _: &str) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

pub struct Finished {
    /// The last line of the output that is JSON, and no progress report.
    pub last_json: String,
    pub error: Option<ResticError>,
    /// It was ended by its reader, or because a file seems lost.
    pub is_cut_short: bool,
    pub report: Report,
}

impl Finished {
    pub fn output(self) -> Result<String, ResticError> {
        self.error.map_or(Ok(self.last_json), Err)
    }
}

pub struct Watch<'a> {
    pub repository: &'a Repository,
    pub limit: Limit,
    /// How long one request to the storage may be retried. `None` leaves that to restic.
    pub patience: Option<Duration>,
    pub reader: &'a mut dyn Reader,
}

enum Line {
    Output(String),
    Error(String),
}

enum Ending {
    Exited(Option<ExitStatus>),
    EndedByReader,
    Judged(Verdict),
    Expired,
}

/// Interrupts restic when it is dropped.
struct Running(Option<Child>);

impl Running {
    /// The future ends once restic has removed its lock, and kills it if that takes too long.
    fn interrupt(&mut self) -> Option<impl Future<Output: Send> + Send + use<>> {
        let child = self.0.take()?;
        let _ = kill(Pid::from_raw(child.id()?.cast_signed()), Signal::SIGINT);
        Some(timeout(INTERRUPT_DEADLINE, child.wait_with_output()))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current()
            && let Some(exit) = self.interrupt()
        {
            runtime.spawn(exit);
        }
    }
}

impl Watch<'_> {
    /// `Err` means that restic has not finished, and that its output proves nothing.
    pub async fn until_exit(mut self, child: Child) -> Result<Finished, ResticError> {
        let expired = expiry(self.limit, child.id().unwrap_or_default());
        let mut running = Running(None);
        let child = running.0.insert(child);
        let mut finished = Finished {
            last_json: String::new(),
            error: None,
            is_cut_short: false,
            report: Report::default(),
        };
        let ending = tokio::select! {
            ending = self.follow(child, &mut finished) => ending,
            () = expired => Ending::Expired,
        };
        // The next run would find its lock.
        if let Some(exit) = running.interrupt() {
            let _ = tokio::spawn(exit).await;
        }
        self.conclude(&ending, finished)
    }

    async fn follow(&mut self, child: &mut Child, finished: &mut Finished) -> Ending {
        let (sender, lines) = mpsc::channel(QUEUED_LINES);
        let output = forward(child.stdout.as_mut(), MAX_OUTPUT_LINE_BYTES, Line::Output, sender.clone());
        let errors = forward(child.stderr.as_mut(), MAX_ERROR_LINE_BYTES, Line::Error, sender);
        let (early, (), ()) = tokio::join!(self.read_lines(lines, finished), output, errors);
        match early {
            Some(ending) => ending,
            None => Ending::Exited(child.wait().await.ok()),
        }
    }

    async fn read_lines(
        &mut self,
        mut lines: mpsc::Receiver<Line>,
        finished: &mut Finished,
    ) -> Option<Ending> {
        loop {
            let ending = match lines.recv().await? {
                Line::Output(line) => self.read_output(line, finished),
                Line::Error(line) => self.read_error(&line, &mut finished.report),
            };
            if ending.is_some() {
                return ending;
            }
        }
    }

    fn read_output(&mut self, line: String, finished: &mut Finished) -> Option<Ending> {
        let flow = self.reader.read(&line);
        if line.starts_with(['{', '[']) && !line.starts_with(r#"{"message_type":"status""#) {
            finished.last_json = line;
        }
        flow.is_break().then_some(Ending::EndedByReader)
    }

    fn read_error(&mut self, line: &str, report: &mut Report) -> Option<Ending> {
        let message = self.repository.redact(&message_in(line)?);
        let verdict = report.add(&message, Instant::now(), self.patience.unwrap_or(Duration::MAX));
        if self.reader.read(&message).is_break() {
            return Some(Ending::EndedByReader);
        }
        self.patience.and(verdict).map(Ending::Judged)
    }

    fn conclude(&self, ending: &Ending, finished: Finished) -> Result<Finished, ResticError> {
        let shown = self.repository.shown();
        let trouble = finished.report.last_trouble().map(|line| format!(": {line}")).unwrap_or_default();
        let failed = |text: String| Err(ResticError::Failed(text));
        match ending {
            Ending::Exited(Some(status)) if status.success() => Ok(finished),
            Ending::Exited(Some(status)) if status.signal().is_some() => {
                failed("it was killed, perhaps for lack of memory".into())
            }
            Ending::Exited(_) => Ok(Finished { error: Some(finished.report.error()), ..finished }),
            Ending::EndedByReader | Ending::Judged(Verdict::FileLost) => {
                Ok(Finished { error: Some(finished.report.error()), is_cut_short: true, ..finished })
            }
            Ending::Judged(Verdict::StorageFails) => failed(format!("{shown} keeps failing{trouble}")),
            Ending::Expired => failed(format!("{shown} is not responding{trouble}")),
        }
    }
}

async fn forward(
    pipe: Option<impl AsyncRead + Unpin>,
    max_bytes: u64,
    label: fn(String) -> Line,
    lines: mpsc::Sender<Line>,
) {
    let Some(mut pipe) = pipe.map(BufReader::new) else { return };
    loop {
        let line = tokio::select! {
            line = next_line(&mut pipe, max_bytes) => line,
            () = lines.closed() => None,
        };
        let Some(line) = line else { return };
        let _ = lines.send(label(line)).await;
    }
}

/// Skips the end of a longer line, which would pass for another message.
async fn next_line(pipe: &mut BufReader<impl AsyncRead + Unpin>, max_bytes: u64) -> Option<String> {
    let line = next_piece(pipe, max_bytes).await?;
    let mut is_complete = line.ends_with(b"\n");
    while !is_complete {
        is_complete = next_piece(pipe, max_bytes).await.is_none_or(|rest| rest.ends_with(b"\n"));
    }
    Some(String::from_utf8_lossy(&line).trim().to_owned())
}

async fn next_piece(pipe: &mut BufReader<impl AsyncRead + Unpin>, max_bytes: u64) -> Option<Vec<u8>> {
    let mut piece = Vec::new();
    pipe.take(max_bytes).read_until(b'\n', &mut piece).await.ok().filter(|length| *length > 0)?;
    Some(piece)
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
