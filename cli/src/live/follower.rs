//! Keeps the model current: reads everything once, then watches the cluster's events and refetches the affected objects.
//!
//! Node state such as reachability also changes without an event, so nodes are polled as well.

use super::model::{Link, Model};
use super::refetch::{Endpoints, Refetch};
use super::shared::SharedModel;
use crate::client::{Client, DEADLINE, Target, allowing_stale};
use crate::error::{CliError, exit};
use std::convert::Infallible;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_model::BACKUPS_LEVEL;
use swarm_proto::{STALE, all_pages, v1};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Code, Response, Status, Streaming};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Events that arrive within this time are batched into one round of requests.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// A pause lasts this many times as long as the last round took, so that a large cluster is not kept busy.
const PAUSE_FACTOR: u32 = 10;
/// Users are told if a request has no response after this time.
const SLOW_AFTER: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

pub struct Follower {
    client: Client,
    events: Streaming<v1::WatchEventsResponse>,
    model: Arc<SharedModel>,
}

impl Follower {
    /// Connects and reads everything.
    pub async fn start(target: &Target, model: &Arc<SharedModel>) -> Result<Self, CliError> {
        let client = Client::connect(target).await?;
        // Subscribe to the events before reading the state, so that no change is missed in between.
        let with_history = model.read(|model| model.wants_history);
        let request = v1::WatchEventsRequest { with_history, ..Default::default() };
        let events = with_deadline(client.control().watch_events(request)).await?.into_inner();
        model.set_client(client.clone());
        let follower = Self { client, events, model: model.clone() };
        follower.refetch(Refetch::everything()).await?;
        Ok(follower)
    }

    /// Follows the cluster forever. Reconnects whenever the connection fails.
    pub async fn run(mut self, target: &Target) -> Infallible {
        loop {
            let error = self.follow().await;
            self = Self::reconnect(target, &self.model, error).await;
        }
    }

    /// Retries until it is connected. In the meantime, the model shows the last error.
    async fn reconnect(target: &Target, model: &Arc<SharedModel>, mut last_error: CliError) -> Self {
        loop {
            model.change(|model| model.set_link(Link::Lost(last_error.to_string())));
            sleep(RETRY_INTERVAL).await;
            match Self::start(target, model).await {
                Ok(connected) => return connected,
                Err(error) => last_error = error,
            }
        }
    }

    /// Returns when the connection fails.
    async fn follow(&mut self) -> CliError {
        let mut pending = Refetch::default();
        // `next_round` is the earliest time to fetch what events have marked. `next_poll` is when to fetch without an event.
        let (mut next_round, mut next_poll) = (Instant::now(), Instant::now() + POLL_INTERVAL);
        loop {
            let due = if pending.is_empty() { next_poll } else { next_round };
            tokio::select! {
                received = self.events.message() => match received {
                    Ok(Some(message)) => self.handle_message(message, &mut pending),
                    Ok(None) => return CliError::Unavailable("the manager closed the event stream".into()),
                    Err(status) => return read_error(status),
                },
                () = sleep_until(due) => {
                    let began = Instant::now();
                    if began >= next_poll {
                        pending.cluster = true;
                        // Tasks have events only when they fail.
                        pending.services = true;
                    }
                    let includes_cluster = pending.cluster;
                    let pause = match self.refetch(std::mem::take(&mut pending)).await {
                        Ok(Link::Stale) if self.client.has_quorum_elsewhere().await => {
                            return CliError::Unavailable("the manager has lost its quorum".into());
                        }
                        // Most of the time was spent waiting for a leader, which puts no load on the cluster.
                        Ok(Link::Stale) => MIN_PAUSE,
                        Ok(_) => began.elapsed() * PAUSE_FACTOR,
                        Err(error) => return error,
                    };
                    next_round = Instant::now() + pause.max(MIN_PAUSE);
                    if includes_cluster {
                        next_poll = Instant::now() + pause.max(POLL_INTERVAL);
                    }
                }
            }
        }
    }

    /// Records an event, and marks what to refetch. An empty message means that events were missed, so everything is refetched.
    fn handle_message(&self, message: v1::WatchEventsResponse, pending: &mut Refetch) {
        if !message.history.is_empty() {
            self.model.change(|model| Some(model.add_history(message.history)));
            return;
        }
        let Some(event) = message.event else {
            *pending = Refetch::everything();
            return;
        };
        pending.add(&event, |host| self.model.read(|model| model.nodes_named(host)));
        self.model.change(|model| Some(model.add_event(event)));
    }

    /// Sends the requests and updates the model. Returns `Link::Stale` if a response may be out of date, else `Link::Live`.
    async fn refetch(&self, wanted: Refetch) -> Result<Link, CliError> {
        let mut requests = pin!(self.send_requests(wanted));
        let is_stale = match timeout(SLOW_AFTER, &mut requests).await {
            Ok(done) => done?,
            Err(_) => {
                self.model.change(|model| model.set_link(Link::Slow));
                requests.await?
            }
        };
        let link = if is_stale { Link::Stale } else { Link::Live };
        self.model.change(|model| model.set_link(link.clone()));
        Ok(link)
    }

    /// Returns true if a response may be out of date.
    async fn send_requests(&self, wanted: Refetch) -> Result<bool, CliError> {
        let (mut control, model) = (self.client.control(), &self.model);
        let mut is_stale = false;
        if wanted.cluster {
            // This request is answered even without a quorum. It comes first, so that users see why the rest is missing.
            self.fetch_cluster().await?;
            let nodes = with_deadline(control.list_nodes(allowing_stale(v1::ListNodesRequest {}))).await?;
            is_stale |= nodes.metadata().contains_key(STALE);
            model.change(|model| model.set_nodes(nodes.into_inner().nodes));
            if is_stale && model.read(Model::has_leader) {
                // The first response may be from before the managers noticed that they have no quorum.
                self.fetch_cluster().await?;
            }
        }
        if wanted.networks {
            let networks =
                with_deadline(control.list_networks(allowing_stale(v1::ListNetworksRequest {}))).await?;
            is_stale |= networks.metadata().contains_key(STALE);
            model.change(|model| model.set_networks(networks.into_inner().networks));
        }
        if wanted.services {
            is_stale |= self.fetch_services().await?;
            self.fetch_volumes().await?;
        }
        match wanted.endpoints {
            Endpoints::All => {
                let all = with_deadline(control.list_endpoints(allowing_stale(v1::ListEndpointsRequest {})))
                    .await?;
                is_stale |= all.metadata().contains_key(STALE);
                model.change(|model| model.set_endpoints(None, all.into_inner().endpoints));
            }
            Endpoints::Of(nodes) => {
                for node in nodes {
                    is_stale |= self.fetch_endpoints(&node).await?;
                }
            }
        }
        Ok(is_stale)
    }

    /// Returns true if the response may be out of date.
    async fn fetch_services(&self) -> Result<bool, CliError> {
        // Atomic only because the closure sets it through a shared reference.
        let is_stale = AtomicBool::new(false);
        let services = all_pages(v1::ListServicesRequest::default(), async |page| {
            let response = with_deadline(self.list_services(page)).await?;
            is_stale.fetch_or(response.metadata().contains_key(STALE), Ordering::Relaxed);
            Ok::<_, CliError>(response.into_inner())
        });
        let services = services.await?.services;
        let tasks = if services.is_empty() { Vec::new() } else { self.list_tasks().await? };
        self.model.change(|model| model.set_services(services, tasks));
        Ok(is_stale.into_inner())
    }

    /// Only for their backups.
    async fn fetch_volumes(&self) -> Result<(), CliError> {
        let level =
            self.model.read(|model| model.cluster.cluster.as_ref().map(|cluster| cluster.feature_level));
        if level >= Some(BACKUPS_LEVEL) {
            let request = allowing_stale(v1::ListVolumesRequest::default());
            let volumes =
                with_deadline(self.client.control().list_volumes(request)).await?.into_inner().volumes;
            self.model.change(|model| model.set_volumes(volumes));
        }
        Ok(())
    }

    async fn list_services(
        &self,
        page: v1::ListServicesRequest,
    ) -> Result<Response<v1::ListServicesResponse>, Status> {
        match self.client.control().list_services(allowing_stale(page)).await {
            // Managers of earlier releases have no services, or do not show them to viewers.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
                Ok(Response::new(v1::ListServicesResponse::default()))
            }
            result => result,
        }
    }

    async fn list_tasks(&self) -> Result<Vec<v1::Task>, CliError> {
        let request = v1::ListTasksRequest { without_templates: true, ..Default::default() };
        let response = all_pages(request, async |page| {
            with_deadline(self.client.control().list_tasks(allowing_stale(page)))
                .await
                .map(Response::into_inner)
        });
        Ok(response.await?.tasks)
    }

    async fn fetch_cluster(&self) -> Result<(), CliError> {
        let cluster =
            with_deadline(self.client.control().get_cluster(v1::GetClusterRequest {})).await?.into_inner();
        self.model.change(|model| model.set_cluster(cluster));
        Ok(())
    }

    /// Returns true if the response may be out of date.
    async fn fetch_endpoints(&self, node: &str) -> Result<bool, CliError> {
        let request = allowing_stale(v1::GetNodeRequest { reference: node.to_owned() });
        let (endpoints, is_stale) = match with_deadline(self.client.control().get_node(request)).await {
            Ok(response) => {
                let is_stale = response.metadata().contains_key(STALE);
                (response.into_inner().endpoints, is_stale)
            }
            // The node was removed in the meantime.
            Err(error) if error.exit_code() == exit::NOT_FOUND => (Vec::new(), false),
            Err(error) => return Err(error),
        };
        self.model.change(|model| model.set_endpoints(Some(node), endpoints));
        Ok(is_stale)
    }
}

async fn with_deadline<T>(
    request: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<Response<T>, CliError> {
    match timeout(DEADLINE, request).await {
        Ok(result) => result.map_err(read_error),
        Err(_) => {
            Err(CliError::Unavailable(format!("swarmd did not respond within {} s", DEADLINE.as_secs())))
        }
    }
}

/// Like `CliError::from`, but a broken connection gets no advice to check the outcome, because these requests only read.
fn read_error(status: Status) -> CliError {
    match status.source() {
        Some(_) => CliError::Unavailable("lost the connection to swarmd".into()),
        None => status.into(),
    }
}
