//! Streams the cluster's events to one watcher, until it disconnects or loses its permission.

use crate::access::Authorized;
use crate::peers::{Leader, leader};
use crate::replica::{FeedItem, Watcher, leader_event};
use crate::rpc::ManagerContext;
use crate::rpc::health::FindingList;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::{ClusterFinding, new_findings};
use swarm_os::now_ms;
use swarm_proto::v1::{ClusterEvent, WatchEventsRequest, WatchEventsResponse};
use swarm_raft::Status as RaftStatus;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub type EventStream = ReceiverStream<Result<WatchEventsResponse, Status>>;

const MESSAGES_IN_FLIGHT: usize = 16;
/// How often the caller's permission is checked. A removed user gets events for no longer than this.
const PERMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a watch. It includes everything that happens after the caller has received the first byte of the response.
pub fn watch(
    ctx: &Arc<ManagerContext>,
    permit: Authorized<WatchEventsRequest>,
) -> Result<EventStream, Status> {
    let (watcher, history) = ctx.replica.watch().ok_or_else(|| {
        Status::resource_exhausted("this manager has too many event watchers; use another manager")
    })?;
    let (out, stream) = mpsc::channel(MESSAGES_IN_FLIGHT);
    let (permit, request) = permit.split();
    if request.with_history || request.since_ms > 0 {
        // The channel is empty, so this cannot fail.
        let _ = out.try_send(Ok(history.as_response(request.since_ms, now_ms())));
    }
    let findings = ctx.health.watch();
    let task =
        WatchTask { ctx: ctx.clone(), permit, status: ctx.raft.watch_status(), leader: None, findings, out };
    ctx.tasks.spawn(task.run(watcher));
    Ok(ReceiverStream::new(stream))
}

/// Sends the events of `Watcher`, and changes of the leader and the findings, to one client.
struct WatchTask {
    ctx: Arc<ManagerContext>,
    permit: Authorized<()>,
    status: watch::Receiver<RaftStatus>,
    /// The node ID of the leader that the client knows of.
    leader: Option<String>,
    findings: watch::Receiver<FindingList>,
    out: mpsc::Sender<Result<WatchEventsResponse, Status>>,
}

impl WatchTask {
    async fn run(mut self, watcher: Watcher) {
        let (stopped, out) = (watcher.stopped.clone(), self.out.clone());
        let ended = tokio::select! {
            ended = self.serve(watcher) => ended,
            () = stopped.cancelled() => Status::unavailable("this manager is stopping; watch events on another manager"),
            () = out.closed() => return,
        };
        // If the stream is full, only the reason is lost.
        let _ = out.try_send(Err(ended));
    }

    /// Returns the reason why the watch ends.
    async fn serve(&mut self, mut watcher: Watcher) -> Status {
        let mut permission_checks = tokio::time::interval(PERMISSION_CHECK_INTERVAL);
        self.leader = leader_id(&self.status.borrow_and_update());
        let mut known = self.findings.borrow_and_update().clone();
        loop {
            let step = tokio::select! {
                _ = permission_checks.tick() => self.check_permission(),
                item = watcher.items.recv() => self.send_item(item).await,
                Ok(()) = self.findings.changed() => self.send_finding_changes(&mut known).await,
                changed = self.status.changed() => match changed {
                    Ok(()) => self.send_leader_change().await,
                    Err(_) => Err(Status::unavailable("this manager is stopping")),
                },
            };
            if let Err(reason) = step {
                return reason;
            }
        }
    }

    fn check_permission(&self) -> Result<(), Status> {
        Ok(self.ctx.access.recheck(&self.permit)?)
    }

    async fn send_item(&self, item: Result<FeedItem, RecvError>) -> Result<(), Status> {
        match item {
            Ok(FeedItem::Event(event)) => self.send(Some(ClusterEvent::clone(&event))).await,
            // A response without an event tells the watcher that it has missed some.
            Ok(FeedItem::Gap) | Err(RecvError::Lagged(_)) => self.send(None).await,
            Err(RecvError::Closed) => Err(Status::unavailable("this manager is stopping")),
        }
    }

    async fn send_finding_changes(&mut self, known: &mut FindingList) -> Result<(), Status> {
        let now = self.findings.borrow_and_update().clone();
        for event in finding_events(known, &now, now_ms()) {
            self.send(Some(event)).await?;
        }
        *known = now;
        Ok(())
    }

    async fn send_leader_change(&mut self) -> Result<(), Status> {
        let leader = leader_id(&self.status.borrow_and_update());
        if leader == self.leader {
            return Ok(());
        }
        self.leader = leader;
        let event = self.ctx.replica.read(|state| leader_event(state, self.leader.as_deref(), now_ms()));
        self.send(Some(event)).await
    }

    async fn send(&self, event: Option<ClusterEvent>) -> Result<(), Status> {
        let sent = self.out.send(Ok(WatchEventsResponse { event, ..Default::default() })).await;
        sent.map_err(|_| Status::cancelled("the event watcher has disconnected"))
    }
}

/// The findings that have appeared and gone.
fn finding_events(before: &[ClusterFinding], now: &[ClusterFinding], at_ms: u64) -> Vec<ClusterEvent> {
    let event = |action: &str, merged: &ClusterFinding| {
        let finding = &merged.finding;
        let attributes = [
            ("node", finding.node.as_ref().map(|node| node.hostname.clone()).unwrap_or_default()),
            ("severity", finding.severity.as_str().to_owned()),
            ("what", finding.what.clone()),
        ];
        ClusterEvent {
            at_ms,
            r#type: "finding".to_owned(),
            action: action.to_owned(),
            id: finding.code.clone(),
            name: finding.object.clone(),
            attributes: attributes
                .into_iter()
                .filter(|(_, value)| !value.is_empty())
                .map(|(key, value)| (key.to_owned(), value))
                .collect(),
        }
    };
    // With the lists swapped, `new_findings` returns the findings that are gone.
    let ended = new_findings(now, before).map(|merged| event("end", merged));
    let begun = new_findings(before, now).map(|merged| event("begin", merged));
    ended.chain(begun).collect()
}

fn leader_id(status: &RaftStatus) -> Option<String> {
    match leader(status) {
        Leader::There(member) => Some(member.node),
        Leader::Here => status.leader.as_ref().map(|(_, member)| member.node.clone()),
        Leader::Nowhere => None,
    }
}
