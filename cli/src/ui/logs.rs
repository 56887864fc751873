//! Follows the logs of a service for one page. The manager checks the caller's role, as it does for `service logs`.

use crate::error::{CliError, exit};
use crate::live::SharedModel;
use crate::logs::{Selection, read_failed};
use crate::render::service::slot_name;
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::log::Channel;
use swarm_logs::LogReader;
use swarm_logs::batch::{Line, describe_problem, lines};
use swarm_proto::v1::{self, LogBatch, LogSource};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;

/// The number of existing lines that are read from each container.
const TAIL: u32 = 100;
/// The page keeps this many lines, so a message needs no more.
const MAX_LINES: usize = 500;
const MAX_LINE_BYTES: usize = 2048;
/// A browser cannot slow down server-sent events, so messages have this pause between them.
const SEND_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Serialize)]
#[serde(rename_all_fields = "PascalCase")]
enum LogUpdate {
    Lines(VecDeque<LogLine>),
    /// The last message. The page connects again unless the end is final.
    End {
        reason: String,
        is_final: bool,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct LogLine {
    time: String,
    task: String,
    /// The page escapes its control characters.
    text: String,
    /// The text says why the log is incomplete, and no container wrote it.
    is_problem: bool,
}

/// Returns the messages for the page as JSON. Dropping the stream closes the streams to the nodes.
pub fn follow(model: Arc<SharedModel>, service: String) -> ReceiverStream<String> {
    let (page, messages) = mpsc::channel(1);
    tokio::spawn(serve(model, service, page));
    ReceiverStream::new(messages)
}

async fn serve(model: Arc<SharedModel>, service: String, page: mpsc::Sender<String>) {
    let result = tokio::select! {
        result = forward(&model, service, &page) => result,
        () = page.closed() => return,
    };
    let error = result.err().unwrap_or_else(service_is_gone);
    let is_final = error.exit_code() != exit::UNAVAILABLE;
    send(&page, LogUpdate::End { reason: error.to_string(), is_final }).await;
}

fn service_is_gone() -> CliError {
    CliError::NotFound("the service no longer exists".into())
}

async fn open(model: &SharedModel, id: String) -> Result<LogReader, CliError> {
    let exists = model.read(|model| model.services.iter().any(|service| service.id == id));
    let client = model.client().filter(|_| exists).ok_or_else(service_is_gone)?;
    let options =
        v1::LogOptions { stdout: true, stderr: true, follow: true, tail: Some(TAIL), ..Default::default() };
    Selection::Service { id, slot: 0, node: String::new() }.open(client, options).await
}

async fn forward(model: &SharedModel, service: String, page: &mpsc::Sender<String>) -> Result<(), CliError> {
    let mut reader = open(model, service).await?;
    let (mut unsent, mut ticks) = (VecDeque::new(), interval(SEND_INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let result = loop {
        tokio::select! {
            read = reader.next() => match read {
                Ok(Some(batch)) => keep_newest(&mut unsent, &batch),
                Ok(None) => break Ok(()),
                Err(status) => break Err(read_failed(status)),
            },
            _ = ticks.tick() => flush(page, &mut unsent).await,
        }
    };
    flush(page, &mut unsent).await;
    result
}

async fn flush(page: &mpsc::Sender<String>, unsent: &mut VecDeque<LogLine>) {
    if !unsent.is_empty() {
        send(page, LogUpdate::Lines(std::mem::take(unsent))).await;
    }
}

async fn send(page: &mpsc::Sender<String>, update: LogUpdate) {
    // This fails only if the page has gone, which `serve` notices.
    let _ = page.send(serde_json::to_string(&update).unwrap_or_default()).await;
}

fn keep_newest(unsent: &mut VecDeque<LogLine>, batch: &LogBatch) {
    for line in lines(batch).skip(lines(batch).count().saturating_sub(MAX_LINES)) {
        let Some(source) = batch.sources.get(line.source) else { continue };
        if unsent.len() == MAX_LINES {
            unsent.pop_front();
        }
        unsent.push_back(LogLine::new(source, line));
    }
}

impl LogLine {
    fn new(source: &LogSource, line: Line<'_>) -> Self {
        let whole = line.text.trim_ascii_end();
        let shown = whole.get(..MAX_LINE_BYTES).unwrap_or(whole);
        let is_problem = line.channel == Channel::Server;
        let mut text = if is_problem {
            describe_problem(source, &Line { text: shown, ..line })
        } else {
            String::from_utf8_lossy(shown).into_owned()
        };
        if shown.len() < whole.len() {
            text.push('…');
        }
        let task = slot_name(&source.service_name, source.slot, &source.hostname);
        Self { time: String::from_utf8_lossy(&line.time.0).into_owned(), task, text, is_problem }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_logs::timestamp::Timestamp;

    fn batch(text: &str, count: usize) -> LogBatch {
        let mut batch = LogBatch { sources: vec![LogSource::default()], ..Default::default() };
        let line =
            Line { source: 0, channel: Channel::Stdout, time: Timestamp::EPOCH, text: text.as_bytes() };
        (0..count).for_each(|_| line.append_to(&mut batch.lines));
        batch
    }

    #[test]
    fn flood_leaves_the_newest_lines_and_long_lines_are_cut() {
        let mut unsent = VecDeque::new();
        keep_newest(&mut unsent, &batch("old\r\n", 2 * MAX_LINES));
        keep_newest(&mut unsent, &batch(&"x".repeat(MAX_LINE_BYTES + 1), 1));
        assert_eq!((unsent.len(), unsent[0].text.as_str()), (MAX_LINES, "old"));
        assert_eq!(unsent[MAX_LINES - 1].text, format!("{}…", "x".repeat(MAX_LINE_BYTES)));
    }
}
