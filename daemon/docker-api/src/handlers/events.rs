//! `/events`: sends the events of the engine and of the cluster in one stream: the past ones in the order of their times, then
//! the new ones as they happen.

use super::Api;
use super::networks::all;
use crate::error::ApiError;
use crate::event_format::EventFormat;
use crate::events::{EngineEvent, Period, classify, filters, of_cluster, take_earlier};
use crate::filter::Filters;
use crate::networks::{show_cluster_ids, use_engine_ids};
use crate::node_role::is_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::timestamp;
use hyper::StatusCode;
use hyper::body::{Bytes, Frame};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::{Pin, pin};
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
        let since_ms = period.since.and_then(|since| u64::try_from(since).ok()).unwrap_or_default();
        let watching =
            api.calls.control().watch_events(WatchEventsRequest { with_history, since_ms }).await?;
        let mut stream = watching.into_inner();
        if with_history {
            let history = stream.message().await?.unwrap_or_default().history;
            past.extend(history.into_iter().filter(|event| period.contains(event)));
        }
        cluster = Some(stream);
    }
    let target = match filters.values("network") {
        [] => api_request.target.clone(),
        _ => use_engine_ids(&api_request.target, &all(api).await?),
    };
    let engine = match api.engine.lines(&target).await {
        Ok(lines) => Some(lines),
        Err(error) if cluster.is_some() && error.status == StatusCode::SERVICE_UNAVAILABLE => None,
        Err(error) => return Err(error),
    };
    let (client, stream) = mpsc::channel(QUEUED);
    let format = EventFormat::negotiate(&api_request.accept, api_request.api_version);
    let merging = Merging { api: api.clone(), filters, period, format, client };
    tokio::spawn(merging.run(engine, cluster, past));
    Ok(response::stream(format.media_type, ReceiverStream::new(stream)))
}

/// The stream of one client. Its methods return `None` once the stream is over or the client has disconnected.
struct Merging {
    api: Arc<Api>,
    filters: Filters,
    period: Period,
    format: EventFormat,
    client: mpsc::Sender<Result<Frame<Bytes>, Infallible>>,
}

impl Merging {
    async fn run(
        self,
        mut engine: Option<Lines>,
        cluster: Option<Streaming<WatchEventsResponse>>,
        past: VecDeque<ClusterEvent>,
    ) -> Option<()> {
        // An engine ends its own stream at `until`. Without an engine, a timer does.
        let deadline = if engine.is_some() { None } else { self.period.until };
        let mut timer = pin!(wait_until(deadline));
        self.send_past(&mut engine, past, timer.as_mut()).await?;
        self.send_new(engine, cluster, timer).await
    }

    /// Sends the cluster's past events, sorted in among the engine's.
    async fn send_past(
        &self,
        engine: &mut Option<Lines>,
        mut past: VecDeque<ClusterEvent>,
        mut timer: Pin<&mut impl Future<Output = ()>>,
    ) -> Option<()> {
        while !past.is_empty() {
            let line = tokio::select! {
                biased;
                () = self.client.closed() => return None,
                line = next_line(engine) => line,
                () = tokio::time::sleep(END_OF_PAST) => break,
                () = &mut timer => None,
            };
            let Some(line) = line else {
                // The engine's stream or the timer has reached `until`, so the remaining events are the last ones.
                self.send_cluster_events(past).await?;
                return None;
            };
            self.send_cluster_events(take_earlier(&mut past, &line)).await?;
            self.send_engine_event(line).await?;
        }
        // Any events that are left are newer than all past events of the engine.
        self.send_cluster_events(past).await
    }

    /// Sends events as they happen, until the stream is over.
    async fn send_new(
        &self,
        mut engine: Option<Lines>,
        mut cluster: Option<Streaming<WatchEventsResponse>>,
        mut timer: Pin<&mut impl Future<Output = ()>>,
    ) -> Option<()> {
        // `since` must not hide a new event from a manager whose clock is behind.
        let period = Period { since: None, ..self.period };
        loop {
            tokio::select! {
                biased;
                () = self.client.closed() => return None,
                response = next_response(&mut cluster) => match response {
                    Some(response) => {
                        self.send_cluster_events(response.event.filter(|event| period.contains(event))).await?;
                    }
                    // This manager has stopped, or was demoted. The engine's events continue.
                    None => cluster = None,
                },
                line = next_line(&mut engine) => self.send_engine_event(line?).await?,
                () = &mut timer => return None,
            }
        }
    }

    async fn send_cluster_events(&self, events: impl IntoIterator<Item = ClusterEvent>) -> Option<()> {
        for event in events {
            if let Some(shown) = of_cluster(&event, &self.filters) {
                self.send(shown.to_string().as_bytes()).await?;
            }
        }
        Some(())
    }

    async fn send(&self, line: &[u8]) -> Option<()> {
        self.client.send(Ok(Frame::data(self.format.frame(line)))).await.ok()
    }

    async fn send_engine_event(&self, line: Bytes) -> Option<()> {
        match classify(&line) {
            EngineEvent::Unchanged => self.send(&line).await,
            EngineEvent::Hidden => Some(()),
            EngineEvent::NamesNetwork => {
                let known = all(&self.api).await.unwrap_or_default();
                let translated = show_cluster_ids(&String::from_utf8_lossy(&line), &known);
                self.send(translated.as_bytes()).await
            }
        }
    }
}

/// Waits forever if `end` is `None`.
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
async fn next_response(cluster: &mut Option<Streaming<WatchEventsResponse>>) -> Option<WatchEventsResponse> {
    match cluster {
        Some(stream) => stream.message().await.ok().flatten(),
        None => std::future::pending().await,
    }
}
