//! Reads the log of one task from its node.

use super::line::{Line, Shown};
use super::options::LogOptions;
use crate::error::ApiError;
use hyper::body::Bytes;
use std::sync::Arc;
use swarm_engine::log::{Channel, Splitter};
use tokio::sync::mpsc::{self, Receiver, Sender};

/// How many lines of a task, or pieces of an engine's response, are queued for a slow client.
const QUEUED: usize = 64;

/// A task whose log is read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoggedTask {
    pub id: String,
    pub service: String,
    pub node: String,
    /// The container's ID or name in the engine.
    pub container: String,
    /// True if the container has a terminal.
    pub is_terminal: bool,
}

/// Reads logs from the engines of the nodes.
pub trait LogSource: Send + Sync + 'static {
    /// Sends the response of the engine on the task's node to `GET /containers/{container}/logs?{query}`, in pieces of any length, until it
    /// ends. The error is for the client, and names the node.
    fn read(
        &self,
        task: &LoggedTask,
        query: &str,
        pieces: Sender<Bytes>,
    ) -> impl Future<Output = Result<(), ApiError>> + Send;
}

/// Returns the task's lines as they arrive. If its log cannot be read, the last line says why.
pub fn start_reading<S: LogSource>(source: Arc<S>, task: LoggedTask, options: LogOptions) -> Receiver<Line> {
    let (lines, received) = mpsc::channel(QUEUED);
    tokio::spawn(async move {
        tokio::select! {
            () = lines.closed() => {}
            () = read(&*source, &task, &options, &lines) => {}
        }
    });
    received
}

async fn read<S: LogSource>(source: &S, task: &LoggedTask, options: &LogOptions, lines: &Sender<Line>) {
    let (pieces, received) = mpsc::channel(QUEUED);
    let query = options.engine_query();
    let shown = Shown { timestamps: options.timestamps, details: options.details.then(|| details(task)) };
    let splitter = Splitter::new(task.is_terminal);
    let (result, ()) =
        tokio::join!(source.read(task, &query, pieces), pass_lines(received, splitter, &shown, lines));
    if let Err(error) = result {
        let line = if options.follow {
            // Clients stop reading at a server error. The logs of the other tasks must continue, so this is an ordinary line.
            shown.message(&error.message)
        } else {
            Line { channel: Channel::Server, time: Vec::new(), text: error.message.into_bytes() }
        };
        // It fails only if the client has disconnected.
        let _ = lines.send(line).await;
    }
}

async fn pass_lines(
    mut pieces: Receiver<Bytes>,
    mut splitter: Splitter,
    shown: &Shown,
    lines: &Sender<Line>,
) {
    while let Some(piece) = pieces.recv().await {
        splitter.add(&piece);
        while let Some((channel, entry)) = splitter.next_entry() {
            if lines.send(shown.line(channel, &entry)).await.is_err() {
                return;
            }
        }
    }
    if let Some((channel, entry)) = splitter.rest() {
        let _ = lines.send(shown.line(channel, &entry)).await;
    }
}

/// Docker's client needs all three to name the task before each line.
fn details(task: &LoggedTask) -> Vec<(String, String)> {
    [("node.id", &task.node), ("service.id", &task.service), ("task.id", &task.id)]
        .map(|(key, id)| (format!("com.docker.swarm.{key}"), id.clone()))
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::Query;
    use swarm_engine::log::frame;

    struct OneNode;

    impl LogSource for OneNode {
        async fn read(&self, task: &LoggedTask, query: &str, pieces: Sender<Bytes>) -> Result<(), ApiError> {
            assert!(query.contains("timestamps=1"), "{query}");
            if task.node != "h1" {
                return Err(ApiError::unavailable(format!("node {} is not available", task.node)));
            }
            pieces
                .send(frame(Channel::Stdout, b"2026-12-22T04:14:17.044000000Z  hello\n", false))
                .await
                .unwrap();
            Ok(())
        }
    }

    #[tokio::test]
    async fn log_becomes_lines_and_a_missing_node_an_error() {
        let details = |node: &str| {
            format!(
                "com.docker.swarm.node.id={node},com.docker.swarm.service.id=s,com.docker.swarm.task.id=t"
            )
        };
        let away = "node h2 is not available";
        for (query, node, channel, text) in [
            ("stdout=1&details=1", "h1", Channel::Stdout, format!("{} hello\n", details("h1"))),
            ("stdout=1&details=1", "h2", Channel::Server, away.to_owned()),
            (
                "stdout=1&details=1&follow=1",
                "h2",
                Channel::Stderr,
                format!("{} swarmd: {away}\n", details("h2")),
            ),
        ] {
            let options = LogOptions::read(&Query::parse(Some(query))).unwrap();
            let task =
                LoggedTask { id: "t".into(), service: "s".into(), node: node.into(), ..Default::default() };
            let mut lines = start_reading(Arc::new(OneNode), task, options);
            let line = lines.recv().await.unwrap();
            assert_eq!((line.channel, String::from_utf8(line.text).unwrap()), (channel, text));
            assert_eq!(lines.recv().await, None);
        }
    }
}
