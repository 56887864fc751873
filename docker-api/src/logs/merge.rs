//! Merges the log lines of several tasks by timestamp.

use super::line::Line;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

/// How long the merge waits for a task's next line before it continues with the other tasks.
const MAX_WAIT: Duration = Duration::from_millis(200);

/// The lines of one task, in order.
struct Source {
    lines: Receiver<Line>,
    /// The next line.
    head: Option<Line>,
    has_ended: bool,
    /// Nothing has arrived for some time. The others no longer wait for it.
    is_quiet: bool,
}

impl Source {
    /// Fetches the next line into `head` if that is empty. Returns true if a line or the end has arrived just now.
    fn poll(&mut self, context: &mut Context<'_>) -> bool {
        if self.head.is_some() || self.has_ended {
            return false;
        }
        let Poll::Ready(arrived) = self.lines.poll_recv(context) else { return false };
        self.has_ended = arrived.is_none();
        self.head = arrived;
        self.is_quiet = false;
        true
    }

    /// True if the merge must wait for this task before it returns the line of another.
    fn is_awaited(&self) -> bool {
        self.head.is_none() && !self.has_ended && !self.is_quiet
    }
}

#[derive(Default)]
pub struct Merge(Vec<Source>);

impl Merge {
    pub fn add(&mut self, lines: Receiver<Line>) {
        self.0.push(Source { lines, head: None, has_ended: false, is_quiet: false });
    }

    /// True if all tasks have ended and all their lines were returned.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The earliest line; `None` once all tasks have ended. Canceling the wait loses nothing.
    pub async fn next(&mut self) -> Option<Line> {
        loop {
            // Poll once without waiting: a quiet task may have written something since.
            poll_fn(|context| Poll::Ready(self.poll(context))).await;
            self.0.retain(|source| source.head.is_some() || !source.has_ended);
            if self.0.is_empty() {
                return None;
            }
            let has_line = self.0.iter().any(|source| source.head.is_some());
            if !has_line {
                self.arrival().await;
            } else if self.0.iter().any(Source::is_awaited) {
                // That task's next line may be earlier than the lines that have arrived.
                let has_timed_out = timeout(MAX_WAIT, self.arrival()).await.is_err();
                if has_timed_out {
                    self.0.iter_mut().for_each(|source| source.is_quiet = source.head.is_none());
                }
            } else {
                return self.take_earliest();
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> bool {
        // Poll every source without stopping early, so that each one registers the waker.
        let mut has_arrived = false;
        for source in &mut self.0 {
            has_arrived |= source.poll(context);
        }
        has_arrived
    }

    async fn arrival(&mut self) {
        poll_fn(|context| if self.poll(context) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    fn take_earliest(&mut self) -> Option<Line> {
        let with_line = self.0.iter_mut().filter(|source| source.head.is_some());
        let time = |source: &&mut Source| source.head.as_ref().map(|line| line.time.clone());
        with_line.min_by_key(time)?.head.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;
    use swarm_engine::log::Channel;
    use tokio::sync::mpsc::{Sender, channel};

    fn source(merge: &mut Merge) -> Sender<Line> {
        let (sender, lines) = channel(32);
        merge.add(lines);
        sender
    }

    async fn send(sender: &Sender<Line>, time: &str) {
        let line = Line { channel: Channel::Stdout, time: time.into(), text: Vec::new() };
        sender.send(line).await.unwrap();
    }

    async fn next(merge: &mut Merge) -> Option<String> {
        merge.next().await.map(|line| String::from_utf8(line.time).unwrap())
    }

    #[tokio::test]
    async fn lines_are_ordered_by_timestamp() {
        let mut merge = Merge::default();
        let (one, other) = (source(&mut merge), source(&mut merge));
        for time in ["1", "4", "5"] {
            send(&one, time).await;
        }
        for time in ["2", "3", "6"] {
            send(&other, time).await;
        }
        drop((one, other));
        let mut seen = String::new();
        while let Some(time) = next(&mut merge).await {
            seen.push_str(&time);
        }
        assert_eq!((seen.as_str(), merge.is_empty()), ("123456", true));
    }

    #[tokio::test]
    async fn silent_task_holds_up_the_others_only_once() {
        let mut merge = Merge::default();
        let (one, silent) = (source(&mut merge), source(&mut merge));
        let begun = Instant::now();
        for time in 100..120 {
            send(&one, &time.to_string()).await;
        }
        for time in 100..119 {
            assert_eq!(next(&mut merge).await, Some(time.to_string()));
        }
        let waited = begun.elapsed();
        assert!((MAX_WAIT..MAX_WAIT * 10).contains(&waited), "{waited:?}");
        send(&silent, "001").await;
        assert_eq!(next(&mut merge).await.unwrap(), "001");
    }
}
