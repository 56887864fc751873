//! Sends the worker's requests to the managers. Tries several managers, and repeats a request after a temporary failure.

use super::managers::{Managers, Route};
use crate::WorkerError;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::error::Error;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{
    Endpoint, EndpointId, Network, NetworkLabels, RequestId, Revision, SecretOrConfigData, SecretOrConfigId,
};
use swarm_proto::MAX_WHOLE_BYTES;
use swarm_proto::v1::attachments_client::AttachmentsClient;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::{self, answer, question};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Just below the five seconds within which a caller must get an answer. A lost leader is replaced within two seconds, so a request
/// survives that.
const DEADLINE: Duration = Duration::from_millis(4_900);
/// How long one manager may take before the next is asked as well. This is short because a manager that has no leader answers only when
/// most of the deadline is over.
const HEDGE: Duration = Duration::from_millis(300);
/// How many managers are asked at a time.
const MAX_IN_FLIGHT: usize = 3;
/// The pause after a failure, before the next manager is asked.
const PAUSE: Duration = Duration::from_millis(100);
/// Longer than the twenty seconds after which a manager answers that nothing has changed.
const LONG_POLL_DEADLINE: Duration = Duration::from_secs(30);
/// The pause before `leave` is tried again, see [`Calls::leave`].
const RESTART_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct Calls {
    managers: Arc<Managers>,
}

impl Calls {
    pub(crate) fn new(managers: Arc<Managers>) -> Self {
        Self { managers }
    }

    /// Allocates all endpoints or none. The worker chooses their ids, so a repeated request allocates nothing twice.
    pub(crate) async fn create_endpoints(
        &self,
        endpoints: Vec<v1::NewEndpoint>,
    ) -> Result<(Vec<Endpoint>, Revision), WorkerError> {
        let request = v1::CreateEndpointsRequest { endpoints, request_id: new_request_id() };
        let call = |channel| {
            let request = request.clone();
            async move { AttachmentsClient::new(channel).create_endpoints(request).await }
        };
        let response = self.call(DEADLINE, call).await?;
        let endpoints = response.endpoints.into_iter().map(Endpoint::try_from);
        let endpoints = endpoints
            .collect::<Result<Vec<_>, _>>()
            .map_err(|e| WorkerError::Internal(format!("invalid response from a manager: {e}")))?;
        Ok((endpoints, response.revision))
    }

    pub(crate) async fn release_endpoints(
        &self,
        ids: &[EndpointId],
        deadline: Duration,
    ) -> Result<(), WorkerError> {
        let ids = ids.iter().map(ToString::to_string).collect();
        let request = v1::ReleaseEndpointsRequest { ids, request_id: new_request_id() };
        let call = |channel| {
            let request = request.clone();
            async move { AttachmentsClient::new(channel).release_endpoints(request).await }
        };
        self.call(deadline, call).await.map(drop)
    }

    /// Sets an endpoint's final name.
    pub(crate) async fn name_endpoint(
        &self,
        named: v1::NameEndpointRequest,
    ) -> Result<Revision, WorkerError> {
        let request = v1::NameEndpointRequest { request_id: new_request_id(), ..named };
        let call = |channel| {
            let request = request.clone();
            async move { AttachmentsClient::new(channel).name_endpoint(request).await }
        };
        Ok(self.call(DEADLINE, call).await?.revision)
    }

    pub(crate) async fn label_endpoint(
        &self,
        id: EndpointId,
        labels: &NetworkLabels,
    ) -> Result<Revision, WorkerError> {
        let request = v1::LabelEndpointRequest {
            id: id.to_string(),
            labels: Some(labels.into()),
            request_id: new_request_id(),
        };
        let call = |channel| {
            let request = request.clone();
            async move { AttachmentsClient::new(channel).label_endpoint(request).await }
        };
        Ok(self.call(DEADLINE, call).await?.revision)
    }

    /// Fetches a secret or config that a task of this node uses.
    pub(crate) async fn fetch_file(
        &self,
        file: SecretOrConfigId,
        version: Revision,
    ) -> Result<SecretOrConfigData, WorkerError> {
        let call = |channel| {
            let request = v1::FetchFileRequest { file: file.to_string(), version };
            async move { AttachmentsClient::new(channel).fetch_file(request).await }
        };
        Ok(SecretOrConfigData(self.call(DEADLINE, call).await?.data))
    }

    pub(crate) async fn read_catalog(
        &self,
        request: v1::ReadCatalogRequest,
    ) -> Result<v1::ReadCatalogResponse, WorkerError> {
        let call = |channel| {
            let request = request.clone();
            let mut client = AttachmentsClient::new(channel).max_decoding_message_size(MAX_WHOLE_BYTES);
            async move { client.read_catalog(request).await }
        };
        self.call(DEADLINE, call).await
    }

    /// Waits until the networks that a container engine may use differ from those at revision `seen`, and returns them. `None` if the
    /// manager answers that nothing has changed.
    pub(crate) async fn offered_networks(
        &self,
        seen: Revision,
    ) -> Result<(Revision, Option<Vec<Network>>), WorkerError> {
        let current = self.managers.watch_current().borrow().clone();
        let current =
            current.ok_or_else(|| WorkerError::Unavailable(self.no_answer_message("there is no session")))?;
        let polling = async {
            let mut client =
                AttachmentsClient::new(current.channel).max_decoding_message_size(MAX_WHOLE_BYTES);
            client.offer_networks(v1::OfferNetworksRequest { seen }).await
        };
        let result = tokio::time::timeout(LONG_POLL_DEADLINE, polling).await;
        let response =
            result.map_err(|_| WorkerError::Unavailable(self.no_answer_message("timed out")))??.into_inner();
        if response.revision == seen {
            return Ok((seen, None));
        }
        let offered = response.networks.into_iter().chain(response.macvlans);
        let networks = offered.map(Network::try_from).collect::<Result<_, _>>();
        let networks =
            networks.map_err(|e| WorkerError::Internal(format!("invalid response from a manager: {e}")))?;
        Ok((response.revision, Some(networks)))
    }

    /// Sends a trace request to the host of another endpoint. The request goes only through the session's manager,
    /// because it must not be answered twice.
    pub(crate) async fn ask_about_packets(
        &self,
        endpoint: EndpointId,
        kind: question::Kind,
    ) -> Result<answer::Kind, WorkerError> {
        let current = self.managers.watch_current().borrow().clone();
        let unavailable = |why: &str| WorkerError::Unavailable(self.no_answer_message(why));
        let current = current.ok_or_else(|| unavailable("there is no session"))?;
        let question = Some(v1::Question { kind: Some(kind), ..v1::Question::default() });
        let request = v1::FollowPacketsRequest { endpoint: endpoint.to_string(), question };
        let mut client = AttachmentsClient::new(current.channel);
        let result = tokio::time::timeout(DEADLINE, client.follow_packets(request)).await;
        let response = result.map_err(|_| unavailable("timed out"))??.into_inner().answer;
        Ok(response.unwrap_or_default().into_result()?)
    }

    /// Tells the managers that this node leaves.
    ///
    /// Shortly after a restart, the managers may not have noticed yet that this node's previous session is gone. Then they refuse the
    /// request, because it could come from a second host with a copy of this node's files. So `leave` is tried again after this refusal.
    pub(crate) async fn leave(&self, deadline: Duration) -> Result<(), WorkerError> {
        let end = Instant::now() + deadline;
        loop {
            let remaining = end.saturating_duration_since(Instant::now());
            match self.send_leave(remaining).await {
                Err(error) if is_another_host(&error) && Instant::now() + RESTART_PAUSE < end => {}
                result => return result,
            }
            tokio::time::sleep(RESTART_PAUSE).await;
        }
    }

    async fn send_leave(&self, within: Duration) -> Result<(), WorkerError> {
        let request = v1::LeaveClusterRequest { last_session: Some(self.managers.last_session()) };
        let call = |channel| {
            let request = request.clone();
            async move { DispatcherClient::new(channel).leave(request).await }
        };
        self.call(within, call).await.map(drop)
    }

    /// Sends a request to one manager, and after [`HEDGE`] to others as well, until one accepts or refuses it or the time is up.
    ///
    /// All get the same request with the same request id, so it does not matter which one answers first. No manager is asked twice at a
    /// time, because a second request would slow down an overloaded manager even more.
    async fn call<T, F>(&self, within: Duration, send: impl Fn(Channel) -> F) -> Result<T, WorkerError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let end = Instant::now() + within;
        let (mut unavailable_reason, mut connection_error) = (None, String::new());
        let (mut in_flight, mut rotation) = (FuturesUnordered::new(), Rotation::default());
        while Instant::now() < end {
            if in_flight.len() < MAX_IN_FLIGHT
                && let Some(route) = rotation.next(self.managers.routes())
            {
                in_flight.push(self.call_manager(route, &send));
            }
            let hedge_at = end.min(Instant::now() + HEDGE);
            let Ok(finished) = timeout_at(hedge_at, in_flight.next()).await else { continue };
            if let Some((addr, response)) = finished {
                rotation.answered(&addr);
                match response {
                    Ok(response) => return Ok(response),
                    Err(CallFailure::Decided(status)) => return Err(status.into()),
                    Err(CallFailure::Unavailable(why)) => unavailable_reason = Some(why),
                    Err(CallFailure::NoAnswer(why)) => connection_error = why,
                }
            } else {
                // No request is in flight, so there was no manager to ask.
                connection_error = "no manager address is known".to_owned();
            }
            sleep_until(end.min(Instant::now() + PAUSE)).await;
        }
        // A manager that could not carry out the request says which managers are missing. So its message is preferred to a connection
        // error.
        Err(WorkerError::Unavailable(
            unavailable_reason.unwrap_or_else(|| self.no_answer_message(&connection_error)),
        ))
    }

    async fn call_manager<T, F>(
        &self,
        route: Route,
        send: impl Fn(Channel) -> F,
    ) -> (String, Result<T, CallFailure>)
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let sending = async {
            let channel = match route.channel {
                Some(channel) => channel,
                None => self.managers.dial(&route.addr).await.map_err(CallFailure::NoAnswer)?,
            };
            send(channel).await.map(Response::into_inner).map_err(CallFailure::from)
        };
        let response = sending.await;
        (route.addr, response)
    }

    fn no_answer_message(&self, cause: &str) -> String {
        let known = self.managers.candidates();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let why = if cause.is_empty() { String::new() } else { format!(" ({cause})") };
        format!("no manager answered in time{why}; known managers: {known}")
    }
}

/// True if a manager refused because another host has a session under this node's identity.
pub(crate) fn is_another_host(error: &WorkerError) -> bool {
    matches!(error, WorkerError::Refused(status) if status.code() == Code::AlreadyExists)
}

enum CallFailure {
    /// A manager has refused the request. Another manager would answer the same.
    Decided(Status),
    /// A manager answered that it cannot carry out the request now.
    Unavailable(String),
    NoAnswer(String),
}

impl From<Status> for CallFailure {
    fn from(status: Status) -> Self {
        match status.source() {
            // Only an error that arose on this side of the connection has a source. So no manager has answered, whatever the code says.
            Some(_) => Self::NoAnswer(status.message().to_owned()),
            None if is_decision(status.code()) => Self::Decided(status),
            None => Self::Unavailable(status.message().to_owned()),
        }
    }
}

/// Chooses the next manager to ask.
#[derive(Default)]
struct Rotation {
    next: usize,
    /// Managers that have not answered yet.
    waiting: Vec<String>,
}

impl Rotation {
    /// Returns the next of the routes in turn, but skips managers that have not answered yet.
    fn next(&mut self, routes: Vec<Route>) -> Option<Route> {
        let begin = self.next.checked_rem(routes.len())?;
        let is_idle = |i: &usize| routes.get(*i).is_some_and(|route| !self.waiting.contains(&route.addr));
        let chosen = (begin..routes.len()).chain(0..begin).find(is_idle)?;
        self.next = chosen + 1;
        let route = routes.into_iter().nth(chosen)?;
        self.waiting.push(route.addr.clone());
        Some(route)
    }

    fn answered(&mut self, addr: &str) {
        self.waiting.retain(|waiting| waiting != addr);
    }
}

fn new_request_id() -> String {
    let id: RequestId = swarm_identity::random::new_id();
    id.to_string()
}

/// True for a manager's decision. False for a failed connection or a missing leader: another try, or another manager, may succeed.
fn is_decision(code: Code) -> bool {
    match code {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Aborted => false,
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss
        | Code::Unauthenticated => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(addrs: &[&str]) -> Vec<Route> {
        addrs.iter().map(|addr| Route { addr: (*addr).to_owned(), channel: None }).collect()
    }

    fn turn(rotation: &mut Rotation, addrs: &[&str]) -> Option<String> {
        rotation.next(routes(addrs)).map(|route| route.addr)
    }

    #[test]
    fn managers_are_asked_in_turn_and_never_twice_at_a_time() {
        // The session's manager is listed twice: with its open connection, and with its address to dial.
        let known = ["h1", "h1", "h2", "h3"];
        let mut rotation = Rotation::default();
        assert_eq!(turn(&mut rotation, &known).as_deref(), Some("h1"));
        assert_eq!(turn(&mut rotation, &known).as_deref(), Some("h2"));
        rotation.answered("h1");
        assert_eq!(turn(&mut rotation, &known).as_deref(), Some("h3"));
        assert_eq!(turn(&mut rotation, &known).as_deref(), Some("h1"));
        assert_eq!(turn(&mut rotation, &known), None);
        rotation.answered("h2");
        assert_eq!(turn(&mut rotation, &known).as_deref(), Some("h2"));
        assert_eq!(turn(&mut rotation, &["h9"]).as_deref(), Some("h9"));
        assert_eq!(turn(&mut rotation, &[]), None);
    }

    #[test]
    fn connection_errors_are_not_a_managers_decision() {
        let said = Status::internal("the state cannot be read");
        assert!(matches!(CallFailure::from(said), CallFailure::Decided(_)));
        let broke = Status::from_error(Box::new(std::io::Error::other("the connection broke")));
        assert!(broke.source().is_some());
        assert!(matches!(CallFailure::from(broke), CallFailure::NoAnswer(_)));
    }
}
