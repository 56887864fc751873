//! Calls a daemon's API over its local socket, and tells refused calls from those with an unknown outcome.

use anyhow::Result;
use std::future::Future;
use std::time::Duration;
use swarm_proto::MAX_WHOLE_BYTES;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::local_client::LocalClient;
use swarm_tests::Host;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

const CONNECT: Duration = Duration::from_secs(1);
/// A daemon answers this before anything is written, because there is no leader or because the host is no manager.
const NOTHING_WRITTEN: [&str; 2] = ["the cluster has no leader", "this node is not a manager"];

/// The outcome of a call.
#[derive(Debug)]
pub enum CallOutcome<T> {
    Answer(T),
    /// The cluster or the host refused it (nothing was changed).
    Refused(Status),
    /// No daemon accepted the call (nothing was changed).
    NotAccepted,
    /// The call may have taken effect, may still do so, or never will.
    Unknown,
}

/// Connects to one daemon. Each call opens a new connection.
#[derive(Clone)]
pub struct Caller {
    pub host: usize,
    endpoint: Endpoint,
}

impl Caller {
    pub fn of(host: &Host) -> Result<Self> {
        let socket = host.space.path("/run/swarmd/swarmd.sock");
        let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display()))?.connect_timeout(CONNECT);
        Ok(Self { host: host.number, endpoint })
    }

    async fn call<T, F>(&self, limit: Duration, ask: impl FnOnce(Channel) -> F) -> CallOutcome<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let channel = match tokio::time::timeout(CONNECT, self.endpoint.connect()).await {
            Ok(Ok(channel)) => channel,
            Ok(Err(_)) | Err(_) => return CallOutcome::NotAccepted,
        };
        match tokio::time::timeout(limit, ask(channel)).await {
            Ok(Ok(answer)) => CallOutcome::Answer(answer.into_inner()),
            Ok(Err(status)) => classify_error(status),
            Err(_) => CallOutcome::Unknown,
        }
    }

    pub async fn control<T, F>(
        &self,
        limit: Duration,
        ask: impl FnOnce(ControlClient<Channel>) -> F,
    ) -> CallOutcome<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(
            limit,
            |channel| ask(ControlClient::new(channel).max_decoding_message_size(MAX_WHOLE_BYTES)),
        )
        .await
    }

    pub async fn local<T, F>(
        &self,
        limit: Duration,
        ask: impl FnOnce(LocalClient<Channel>) -> F,
    ) -> CallOutcome<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(limit, |channel| ask(LocalClient::new(channel))).await
    }
}

fn classify_error<T>(status: Status) -> CallOutcome<T> {
    match status.code() {
        Code::NotFound
        | Code::AlreadyExists
        | Code::FailedPrecondition
        | Code::InvalidArgument
        | Code::OutOfRange
        | Code::ResourceExhausted => CallOutcome::Refused(status),
        // The daemon's manager may have been demoted just now, so that its requests are not accepted.
        Code::PermissionDenied | Code::Unauthenticated => CallOutcome::NotAccepted,
        _ if NOTHING_WRITTEN.iter().any(|words| status.message().starts_with(words)) => {
            CallOutcome::NotAccepted
        }
        _ => CallOutcome::Unknown,
    }
}
