//! Prints the log of a hook's step in portions, between the polls of a waiting command. A lost log never fails that command.

use super::print::Printer;
use crate::args::service::LogFlags;
use crate::client::Client;
use crate::error::{CliError, exit};
use crate::logs::{Selection, read_failed};
use std::time::Duration;
use swarm_engine::log::Channel;
use swarm_logs::LogReader;
use swarm_logs::batch::lines;
use swarm_model::TaskState;
use swarm_proto::v1;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long the output of a running step is copied before the command polls again.
const PORTION: Duration = Duration::from_millis(400);
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the rest of the output may take once the step has ended.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);
const FLAGS: LogFlags =
    LogFlags { follow: true, tail: None, since: None, timestamps: false, raw: false, no_trunc: false };

pub struct StepLog {
    job: String,
    reader: Option<LogReader>,
    printer: Printer,
    /// A new reader continues here. 0 until a line is printed.
    next_ns: u64,
    has_ended: bool,
    may_lack_lines: bool,
}

/// How much of a step's output the user has seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Printed {
    All,
    /// The log has no lines.
    Nothing,
    Incomplete,
}

impl StepLog {
    pub fn new(job: &str) -> Self {
        let (job, printer) = (job.to_owned(), Printer::new(&FLAGS));
        Self { job, reader: None, printer, next_ns: 0, has_ended: false, may_lack_lines: false }
    }

    /// Prints the next portion of a running step's output.
    pub async fn advance(&mut self, client: &Client) {
        if self.has_ended {
            return;
        }
        if let Err(error) = self.copy(client).await {
            self.reader = None;
            if error.exit_code() != exit::UNAVAILABLE {
                (self.has_ended, self.may_lack_lines) = (true, true);
            }
        }
    }

    /// Prints the remaining output of a step that has ended.
    pub async fn finish(mut self, client: &Client) -> Printed {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        while !self.has_ended && Instant::now() < deadline {
            self.advance(client).await;
            if !self.has_ended && self.reader.is_none() {
                sleep(PORTION).await;
            }
        }
        let _ = self.printer.end_lines().write();
        match self.next_ns {
            _ if !self.has_ended || self.may_lack_lines => Printed::Incomplete,
            0 => Printed::Nothing,
            _ => Printed::All,
        }
    }

    async fn copy(&mut self, client: &Client) -> Result<(), CliError> {
        if self.reader.is_none() {
            self.reader = timeout(OPEN_TIMEOUT, self.open(client)).await.unwrap_or(Ok(None))?;
        }
        let deadline = Instant::now() + PORTION;
        while Instant::now() < deadline {
            let Some(reader) = &mut self.reader else { break };
            let Ok(next) = timeout_at(deadline, reader.next()).await else { break };
            let Some(batch) = next.map_err(read_failed)? else {
                (self.reader, self.has_ended) = (None, true);
                break;
            };
            self.print(&batch).await?;
        }
        Ok(())
    }

    /// `None` until the step has a container. The log of a single task ends with that task; the log of its job would not.
    async fn open(&self, client: &Client) -> Result<Option<LogReader>, CliError> {
        let tasks = client.tasks(&self.job).await?;
        let Some(task) = tasks.into_iter().max_by_key(|task| task.created_ms) else { return Ok(None) };
        let status = task.status.unwrap_or_default();
        let follow = !TaskState::from(status.state()).is_final();
        if follow && status.container.is_empty() {
            return Ok(None);
        }
        let options = v1::LogOptions {
            stdout: true,
            stderr: true,
            follow,
            details: false,
            tail: None,
            since_ns: self.next_ns,
        };
        let selection = Selection::Task { id: task.id, service: task.service, container: status.container };
        selection.open(client.clone(), options).await.map(Some)
    }

    async fn print(&mut self, batch: &v1::LogBatch) -> Result<(), CliError> {
        for line in lines(batch) {
            match line.channel {
                Channel::Server => self.may_lack_lines = true,
                _ => self.next_ns = self.next_ns.max(line.time.ns().saturating_add(1)),
            }
        }
        let output = self.printer.format(batch);
        // A pager may block the write, and the connection has to keep responding to pings.
        match tokio::task::spawn_blocking(move || output.write()).await.unwrap_or_else(|e| Err(e.into())) {
            Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => {
                Err(CliError::Failed(format!("cannot write the log: {e}")))
            }
            _ => Ok(()),
        }
    }
}
