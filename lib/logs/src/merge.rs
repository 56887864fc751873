//! Merges logs by time.
//!
//! Existing lines are sorted, for which the merge has to wait for every input. Once all inputs are live, lines pass as they arrive, so
//! neither a silent task nor a wrong clock delays the others.

use crate::batch::Line;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::future::poll_fn;
use std::mem::take;
use std::task::{Context, Poll};
use std::time::Duration;
use swarm_proto::stream::CHUNK_BYTES;
use swarm_proto::v1::LogBatch;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// After this time the other inputs continue without a slow one, whose lines then come late.
const MAX_WAIT: Duration = Duration::from_secs(5);
const QUEUED_BATCHES: usize = 1;

#[derive(Default)]
pub struct Merge {
    inputs: Vec<Input>,
    is_live: bool,
}

struct Input {
    batches: Receiver<LogBatch>,
    batch: LogBatch,
    /// Where the next line begins in the batch.
    offset: usize,
    is_live: bool,
    awaited_until: Instant,
    _reader: AbortOnDropHandle<()>,
}

impl Input {
    fn peek(&self) -> Option<(Line<'_>, &[u8])> {
        Line::split(self.batch.lines.get(self.offset..)?)
    }

    /// Receives until there is a line. Returns false if the input has ended.
    fn refill(&mut self, context: &mut Context<'_>) -> bool {
        while self.peek().is_none() {
            self.take_batch();
            match self.batches.poll_recv(context) {
                Poll::Ready(Some(batch)) => self.batch = batch,
                Poll::Ready(None) => return false,
                Poll::Pending => break,
            }
        }
        true
    }

    fn take_batch(&mut self) -> LogBatch {
        if !self.batch.lines.is_empty() {
            self.awaited_until = Instant::now() + MAX_WAIT;
        }
        self.is_live |= self.batch.is_live;
        self.offset = 0;
        take(&mut self.batch)
    }
}

impl Merge {
    /// Adds an input. `read` runs until it returns or the merge is dropped, so it can ignore errors of its sender.
    pub fn spawn<F>(&mut self, read: impl FnOnce(Sender<LogBatch>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, batches) = mpsc::channel(QUEUED_BATCHES);
        self.inputs.push(Input {
            batches,
            batch: LogBatch::default(),
            offset: 0,
            is_live: self.is_live,
            awaited_until: Instant::now() + MAX_WAIT,
            _reader: AbortOnDropHandle::new(tokio::spawn(read(sender))),
        });
    }

    /// True if [`Self::next`] has nothing more to return, unless an input is added.
    pub fn is_drained(&self) -> bool {
        self.is_live && self.inputs.is_empty()
    }

    /// The earliest lines; `None` once all inputs have ended. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Option<LogBatch> {
        loop {
            let now = Instant::now();
            let deadlines = self.inputs.iter().map(|input| input.awaited_until);
            let deadline = deadlines.filter(|until| *until > now).min().unwrap_or(now + MAX_WAIT);
            if let Ok(batch) = timeout_at(deadline, poll_fn(|context| self.poll(context))).await {
                return batch;
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<LogBatch>> {
        self.inputs.retain_mut(|input| input.refill(context));
        if !self.is_live && self.inputs.iter().all(|input| input.is_live) {
            self.is_live = true;
            return Poll::Ready(Some(crate::batch::live()));
        }
        if self.inputs.is_empty() {
            return Poll::Ready(None);
        }
        let now = Instant::now();
        if self
            .inputs
            .iter()
            .any(|input| !input.is_live && input.peek().is_none() && now < input.awaited_until)
        {
            return Poll::Pending;
        }
        let mut ready: Vec<&mut Input> =
            self.inputs.iter_mut().filter(|input| input.peek().is_some()).collect();
        match ready.as_mut_slice() {
            [] => Poll::Pending,
            [only] if only.offset == 0 => Poll::Ready(Some(LogBatch { is_live: false, ..only.take_batch() })),
            several => Poll::Ready(Some(interleave(several))),
        }
    }
}

/// Takes lines until an input runs out, because its next batch may have the earliest line.
fn interleave(inputs: &mut [&mut Input]) -> LogBatch {
    let first_times =
        inputs.iter().enumerate().filter_map(|(index, input)| Some((input.peek()?.0.time, index)));
    let mut earliest: BinaryHeap<_> = first_times.map(Reverse).collect();
    let (mut merged, mut sources) = (LogBatch::default(), BTreeMap::new());
    while merged.lines.len() < CHUNK_BYTES
        && let Some(Reverse((_, index))) = earliest.pop()
        && let Some(input) = inputs.get_mut(index)
        && let Some((line, rest)) = input.peek()
    {
        if let Some(original) = input.batch.sources.get(line.source) {
            let source = *sources.entry((index, line.source)).or_insert_with(|| {
                merged.sources.push(original.clone());
                merged.sources.len() - 1
            });
            Line { source, ..line }.append_to(&mut merged.lines);
        }
        input.offset = input.batch.lines.len() - rest.len();
        let Some((next, _)) = input.peek() else { break };
        earliest.push(Reverse((next.time, index)));
    }
    merged
}
