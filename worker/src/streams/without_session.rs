//! Polls the managers for streams while this node has no session, so that its volumes can be exported without a quorum.
//!
//! A node with a session does not poll, so a manager that is cut off from a working majority cannot reach it this way.

use super::StreamServer;
use futures::future::join_all;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1::{self, dispatcher_client::DispatcherClient};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// Longer than an election, so that nodes that only change their manager open no further connections.
const POLL_AFTER: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Longer than a manager that has just started waits for a leader.
const CALL_DEADLINE: Duration = Duration::from_secs(6);
/// After this time, the managers' addresses are read again.
const ROUND: Duration = Duration::from_secs(60);

pub(crate) async fn poll_without_session(server: Arc<StreamServer>) {
    let mut session = server.host.cluster.managers.watch_current();
    let polling = async {
        while session.wait_for(Option::is_none).await.is_ok() {
            let connected = async { session.wait_for(Option::is_some).await.is_ok() };
            tokio::select! {
                _ = connected => {}
                _ = timeout(ROUND, poll_all(&server)) => {}
            }
        }
    };
    server.host.tasks.stop.run_until_cancelled(polling).await;
}

async fn poll_all(server: &StreamServer) {
    sleep(POLL_AFTER).await;
    let addresses = server.host.cluster.managers.candidates();
    join_all(addresses.into_iter().map(|addr| keep_polling(server, addr))).await;
}

async fn keep_polling(server: &StreamServer, addr: String) {
    while !server.host.cluster.managers.is_refused() {
        let Err(status) = connect_and_poll(server, &addr).await;
        tracing::debug!(%addr, reason = status.message(), "could not poll a manager for streams");
        sleep(POLL_INTERVAL).await;
    }
}

async fn connect_and_poll(server: &StreamServer, addr: &str) -> Result<Infallible, Status> {
    let cluster = &server.host.cluster;
    let mut manager = DispatcherClient::new(cluster.managers.dial(addr).await.map_err(Status::unavailable)?);
    loop {
        let poll = v1::ListDialBacksRequest { epoch: cluster.assignments.lineage().epoch.as_u64() };
        let listed = in_time(manager.list_dial_backs(poll)).await?.into_inner();
        for request in listed.requests {
            // Behind NAT, the manager's advertised address may not work.
            in_time(server.dial_back(v1::DialBack { addr: addr.to_owned(), ..request })).await?;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(CALL_DEADLINE, call)
        .await
        .map_err(|_| Status::deadline_exceeded("the manager did not respond"))?
}
