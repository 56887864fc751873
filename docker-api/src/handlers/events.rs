//! `/events`: sends the events of the engine and of the cluster in one stream: the past ones in the order of their times, then
//! the new ones as they happen.

use super::Api;
use super::networks::all;
use crate::error::ApiError;
use crate::events::{EngineEvent, Period, classify, filters, of_cluster, take_earlier};
use crate::filter::Filters;
use crate::networks::show_cluster_ids;
use crate::node_role::is_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::timestamp;
use hyper::StatusCode;
use hyper::body::{Bytes, Frame};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::transport::Lines;
use swarm_proto::v1::{ClusterEvent, WatchEventsRequest, WatchEventsResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// How many events are queued for a slow client.
const QUEUED: usize = 64;
/// The engine sends its past events in one burst, and does not mark the end. A pause of this length counts as the end.
const END_OF_PAST: Duration = Duration::from_millis(100);

/// The stream ends at the time in the parameter `until`. Without an engine, a manager shows the cluster's events.
pub async fn follow(api: &Arc<Api>, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = filters(api_request.query.get("filters"));
    let time = |key| timestamp::parse(api_request.query.get(key), timestamp::now_ms());
    let period = Period { since: time("since"), until: time("until") };
    let mut cluster = None;
    let mut past = VecDeque::new();
    if is_manager(&api.calls.info().await?) {
        let with_history = period.includes_past();
        let watching = api.calls.control().watch_events(WatchEventsRequest { with_history }).await?;
        let stream = cluster.insert(watching.into_inner());
        if with_history {
            let history = stream.message().await?.unwrap_or_default().history;
            past.extend(history.into_iter().filter(|event| period.contains(event)));
        }
    }
    let engine = match api.engine.lines(&api_request.target).await {
        Ok(lines) => Some(lines),
        Err(error) if cluster.is_some() && error.status == StatusCode::SERVICE_UNAVAILABLE => None,
        Err(error) => return Err(error),
    };
    let (events, stream) = mpsc::channel(QUEUED);
    let merging = Merging { api: api.clone(), filters, period, events };
    tokio::spawn(merging.run(engine, cluster, past));
    Ok(response::stream("application/json", ReceiverStream::new(stream)))
}

struct Merging {
    api: Arc<Api>,
    filters: Filters,
    period: Period,
    events: mpsc::Sender<Result<Frame<Bytes>, Infallible>>,
}

impl Merging {
    /// Returns `None` once the client has disconnected.
    async fn run(
        self,
        mut engine: Option<Lines>,
        mut cluster: Option<Streaming<WatchEventsResponse>>,
        mut past: VecDeque<ClusterEvent>,
    ) -> Option<()> {
        let mut end = pin!(wait_until(self.period.until.filter(|_| engine.is_none())));
        loop {
            tokio::select! {
                biased;
                () = self.events.closed() => return None,
                response = next(&mut cluster), if past.is_empty() => match response {
                    Some(response) => {
                        // `since` must not hide a new event from a manager whose clock is behind.
                        let period = Period { since: None, ..self.period };
                        self.send_of_cluster(response.event.filter(|event| period.contains(event))).await?;
                    }
                    // This manager has stopped, or was demoted. The engine's events continue.
                    None => cluster = None,
                },
                line = next_line(&mut engine) => {
                    let Some(line) = line else { break };
                    self.send_of_cluster(take_earlier(&mut past, &line)).await?;
                    if let Some(line) = self.translate_engine_event(line).await {
                        self.send(&line).await?;
                    }
                }
                () = tokio::time::sleep(END_OF_PAST), if !past.is_empty() => {
                    self.send_of_cluster(std::mem::take(&mut past)).await?;
                }
                () = &mut end => break,
            }
        }
        self.send_of_cluster(past).await
    }

    async fn send_of_cluster(&self, events: impl IntoIterator<Item = ClusterEvent>) -> Option<()> {
        for event in events {
            if let Some(shown) = of_cluster(&event, &self.filters) {
                self.send(shown.to_string().as_bytes()).await?;
            }
        }
        Some(())
    }

    async fn send(&self, line: &[u8]) -> Option<()> {
        self.events.send(Ok(Frame::data([line, b"\n"].concat().into()))).await.ok()
    }

    async fn translate_engine_event(&self, line: Bytes) -> Option<Bytes> {
        match classify(&line) {
            EngineEvent::Unchanged => Some(line),
            EngineEvent::Hidden => None,
            EngineEvent::NamesNetwork => {
                let known = all(&self.api).await.unwrap_or_default();
                Some(show_cluster_ids(&String::from_utf8_lossy(&line), &known).into())
            }
        }
    }
}

/// Waits forever if `end` is `None`. No timer is needed if there is an engine, because the engine ends its own stream at `until`.
async fn wait_until(end: Option<i64>) {
    match end {
        Some(end) => {
            let rest = u64::try_from(end.saturating_sub(timestamp::now_ms())).unwrap_or_default();
            tokio::time::sleep(Duration::from_millis(rest)).await;
        }
        None => std::future::pending().await,
    }
}

/// `None` when the engine has ended the stream. Waits forever if there is no engine.
async fn next_line(engine: &mut Option<Lines>) -> Option<Bytes> {
    match engine {
        Some(lines) => lines.next().await.ok().flatten(),
        None => std::future::pending().await,
    }
}

/// Waits forever if there is no stream.
async fn next(cluster: &mut Option<Streaming<WatchEventsResponse>>) -> Option<WatchEventsResponse> {
    match cluster {
        Some(stream) => stream.message().await.ok().flatten(),
        None => std::future::pending().await,
    }
}
